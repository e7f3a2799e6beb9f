// Generates programs from seeds: bodies of reducers, and calls of `operations.mjs`.
import { initialState, methods, reduce } from './operations.mjs'

const OBJECTS = ['map', 'wide', 'deep.inner']
const LISTS = ['list', 'rows', 'deep.items']
const KEYS = ['a', 'b', 'n', 'k39', 'z', '2', '7', '100', 'a/b~c', '']

const [firstSeed, endSeed] = (process.env.CONFORMANCE_SEEDS ?? '0..1').split('..').map(Number)

export const SEEDS = Array.from({ length: endSeed - firstSeed }, (_, i) => firstSeed + i)

/** Returns a function that draws integers below its argument. */
export function drawing(seed) {
  let bits = Math.imul(seed + 1, 0x9e37_79b9) | 1
  return (limit) => {
    bits ^= bits << 13
    bits ^= bits >>> 17
    bits ^= bits << 5
    return (bits >>> 0) % limit
  }
}

/** Returns the arguments of `count` calls of the method `run` in `operations.mjs`. */
export function generateOperations(seed, count) {
  const below = drawing(seed)
  return Array.from({ length: count }, () => [
    below(256),
    Array.from({ length: 6 * (1 + below(1 + below(12))) }, () => below(256)),
  ])
}

const copied = (value) => JSON.parse(JSON.stringify(value))

/** Returns the action of such a call, and the state that it leads to on plain values. The state is `undefined` if the reducer throws on purpose. */
export function onPlainValues(args, state = initialState) {
  const action = copied(methods.run({ state: copied(state) }, ...args))
  return { action, state: action.style === 'throws' ? undefined : copied(reduce(copied(state), action)) }
}

/** Returns bodies of reducers. They keep the shape of the state, so that most of them succeed in a row. */
export function generate(seed, count) {
  const below = drawing(seed)
  const pick = (items) => items[below(items.length)]
  const choose = (...makers) => pick(makers)()
  const key = () => `'${pick(KEYS)}'`
  const object = () => `s.${pick(OBJECTS)}`
  const list = () => `s.${pick(LISTS)}`

  const value = () =>
    choose(
      () => String(below(9) + 1),
      () => pick(["'text'", 'null', 'true', '[]', '{}']),
      () => 'random()',
      () => `{ n: ${value()}, tags: [${value()}] }`,
      () => pick(['shared', 'shared', 'a.row', 'CONSTANT']),
      () => `${list()}.length`,
      () => `(${list()}[${below(3)}] ?? null)`,
      () => `(s.deep.inner.tags ?? null)`,
      () => `{ ...s.rows.find((row) => row?.id > ${below(3)}) }`,
      () => `s.list.slice(${below(2)}, 3)`,
      () => `Object.keys(${object()}).slice(-3)`,
    )

  const write = () =>
    choose(
      () => `${object()}[${key()}] = ${value()}`,
      () => `delete ${object()}[${key()}]`,
      () => `Object.assign(${object()}, { [${key()}]: ${value()}, [${key()}]: ${value()} })`,
      () => `${list()}.${pick(['push', 'unshift'])}(${value()})`,
      () => `${list()}.${pick(['pop', 'shift', 'reverse'])}()`,
      () => `${list()}.splice(${below(3)}, ${below(2)}, ${value()})`,
      () => `${list()}[0] = ${value()}`,
      () => `${list()}.sort((x, y) => (typeof x).length - (typeof y).length)`,
      (target = list()) => `${target} = ${changedList(target)}`,
      (target = object()) => `${target} = ${changedObject(target)}`,
      () => `for (const row of ${list()}) if (row?.id) row.k = ${value()}`,
      () => `(${list()}.find((row) => row?.tags) ?? shared).tags.push(${below(9)})`,
      () => `shared.n = ${below(9) + 1}`,
      () => 'random()',
    )

  const statement = () =>
    choose(
      write,
      write,
      write,
      write,
      () => `try { ${write()}; ${write()} } catch {}`,
      () => `try { ${write()}; s.missing.n = 1 } catch { ${write()} }`,
      () => `if (${list()}.length > ${below(5)}) { ${write()} }`,
    )

  const changedList = (from) =>
    choose(
      () => `[...${from}, ${value()}]`,
      () => `[${value()}, ...${from}.slice(1)]`,
      () => `${from}.filter((_, i) => i !== ${below(3)})`,
      () => `${from}.map((item, i) => (i === ${below(3)} ? ${value()} : item))`,
      () => `${from}.concat(${list()}.slice(0, 1))`,
    )

  const changedObject = (from) =>
    choose(
      () => `{ ...${from}, [${key()}]: ${value()} }`,
      () => `{ [${key()}]: ${value()}, ...${from} }`,
      () => `Object.fromEntries(Object.entries(${from}).filter(([key]) => key !== ${key()}).reverse())`,
    )

  const spread = () =>
    choose(
      () => `list: ${changedList('s.list')}`,
      () => `rows: ${changedList('s.rows')}`,
      () => `map: ${changedObject('s.map')}`,
      () => `wide: ${changedObject('s.wide')}`,
      () =>
        `deep: { ...s.deep, items: ${changedList('s.deep.items')}, inner: ${changedObject('s.deep.inner')} }`,
    )

  const inPlace = () => Array.from({ length: 1 + below(4) }, statement).join('; ')

  const body = () =>
    choose(
      inPlace,
      inPlace,
      inPlace,
      () => `${inPlace()}; return s`,
      () => `return { ...s, ${spread()} }`,
      () => `return { ...s, ${spread()}, out: ${value()} }`,
      () => `${inPlace()}; return { ...s, ${spread()} }`,
      () => `${inPlace()}; if (s.list.length % 2) throw new Error('odd')`,
    )

  return Array.from({ length: count }, () => `const shared = { n: 1, tags: [] }; ${body()}`)
}
