// Generates bodies of reducers from a seed. They keep the shape of the state, so that most of them succeed in a row.

const OBJECTS = ['map', 'wide', 'deep.inner']
const LISTS = ['list', 'rows', 'deep.items']
const KEYS = ['a', 'b', 'n', 'k39', 'z', '2', '7', '100', 'a/b~c', '']

export function generate(seed, count) {
  let bits = Math.imul(seed + 1, 0x9e37_79b9) | 1
  const below = (limit) => {
    bits ^= bits << 13
    bits ^= bits >>> 17
    bits ^= bits << 5
    return (bits >>> 0) % limit
  }
  const pick = (items) => items[below(items.length)]
  const choose = (...makers) => pick(makers)()
  const key = () => `'${pick(KEYS)}'`
  const object = () => `s.${pick(OBJECTS)}`
  const list = () => `s.${pick(LISTS)}`

  const value = () => choose(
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

  const write = () => choose(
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

  const statement = () => choose(
    write, write, write, write,
    () => `try { ${write()}; ${write()} } catch {}`,
    () => `try { ${write()}; s.missing.n = 1 } catch { ${write()} }`,
    () => `if (${list()}.length > ${below(5)}) { ${write()} }`,
  )

  const changedList = (from) => choose(
    () => `[...${from}, ${value()}]`,
    () => `[${value()}, ...${from}.slice(1)]`,
    () => `${from}.filter((_, i) => i !== ${below(3)})`,
    () => `${from}.map((item, i) => (i === ${below(3)} ? ${value()} : item))`,
    () => `${from}.concat(${list()}.slice(0, 1))`,
  )

  const changedObject = (from) => choose(
    () => `{ ...${from}, [${key()}]: ${value()} }`,
    () => `{ [${key()}]: ${value()}, ...${from} }`,
    () => `Object.fromEntries(Object.entries(${from}).filter(([key]) => key !== ${key()}).reverse())`,
  )

  const spread = () => choose(
    () => `list: ${changedList('s.list')}`,
    () => `rows: ${changedList('s.rows')}`,
    () => `map: ${changedObject('s.map')}`,
    () => `wide: ${changedObject('s.wide')}`,
    () => `deep: { ...s.deep, items: ${changedList('s.deep.items')}, inner: ${changedObject('s.deep.inner')} }`,
  )

  const inPlace = () => Array.from({ length: 1 + below(4) }, statement).join('; ')

  const body = () => choose(
    inPlace, inPlace, inPlace,
    () => `${inPlace()}; return s`,
    () => `return { ...s, ${spread()} }`,
    () => `return { ...s, ${spread()}, out: ${value()} }`,
    () => `${inPlace()}; return { ...s, ${spread()} }`,
    () => `${inPlace()}; if (s.list.length % 2) throw new Error('odd')`,
  )

  return Array.from({ length: count }, () => `const shared = { n: 1, tags: [] }; ${body()}`)
}
