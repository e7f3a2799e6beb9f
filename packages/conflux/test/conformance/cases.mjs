// The table of cases. The differences that remain on purpose are in docs/reference/scripts.md, and not here.
import { UNPREDICTABLE } from './conform.mjs'

const lines = (text) =>
  text
    .trim()
    .split('\n')
    .map((line) => line.trim())

/** Bodies of reducers that succeed, as `reducers.mjs` packs them. */
export const SUCCEEDING = lines(`
  s.map[1] = 0; s.map.c = 0; s.map['-1'] = 0; s.map['01'] = 0; s.out = Object.keys(s.map)
  s.map[4294967294] = 0; s.map[4294967295] = 0; s.map[5] = 0; s.out = Object.keys(s.map)
  s.wide[5] = 0; delete s.wide.k39; s.wide.k39 = 1
  delete s.map.b; s.map.b = 1
  s.map = { a: 2, b: 1, 10: 3, 2: 4 }
  s.map.a = undefined
  s.out = []; for (const k in s.map) { s.out.push(k); delete s.map.a; s.map.z = 1 }
  s.out = []; for (const x of s.list) { s.out.push(x); if (s.out.length < 3) s.list.push(9) }
  s.out = []; s.list.forEach((x, i) => { s.out.push(x); s.list.splice(i, 1) })
  s.rows.sort((x, y) => (x.k < y.k ? -1 : x.k > y.k ? 1 : 0))
  s.rows.reverse(); s.rows[0].k = 'z'
  s.list.length = 0
  s.list.length = 5; s.list.fill(0, 3)
  s.list[4] = 1; s.list[3] = 1
  s.list.copyWithin(0, 1)
  s.list.splice(-1); s.list.splice(0, undefined, 5); s.list.splice(1, Infinity)
  Array.prototype.unshift.apply(s.list, [7, 8])
  Array.prototype.splice.call(s.list, 1, 0, 7, 8)
  s.out = [s.deep.items.flat(Infinity), s.list.toSorted(), s.list.with(0, 1), s.list.at(-1), s.list.findLast((x) => x > 1)]
  s.out = [s.list instanceof Array, Array.isArray(s.rows), String(s.deep.items), s.map.constructor === Object]
  s.out = JSON.stringify(s.deep, null, 1)
  s.out = [s.rows.indexOf(s.rows[1]), s.rows.includes(s.rows.find((row) => row.id === 2)), new Set([...s.rows, ...s.rows]).size]
  const copy = [...s.rows]; copy[0].k = 'z'
  const copy = { ...s }; copy.map.a = 9
  const { a: first, ...rest } = s.map; s.out = [first, rest]
  s.out = { ...s.map, a: s.map.b = 7 }
  s.out = [...s.list, s.list.pop()]
  s.out = structuredClone(s.rows); s.out[0].id = 9
  s.out = Object.freeze({ ...s.map })
  s.map.constructor = 1; s.map.toString = 2; s.map.length = 3; s.map['a/b~'] = 4; s.map[''] = 5
  Object.assign(s.map, { a: 5 })
  Object.defineProperty(s.map, 'a', { value: 5 })
  Reflect.set(s.map, 'a', 5); Reflect.deleteProperty(s.map, 'b')
  try { s.map.a = 5 } catch {}
  try { s.list.push(4); s.missing.n = 1 } catch { s.out = 'caught' }
  s.rows.push(s.rows[0]); s.rows[3].k = 'z'
  const shared = { n: 1 }; s.map.x = shared; s.map.y = shared; shared.n = 2
  s.out = s.deep.inner; s.deep.inner.n = 4
  s.out = s.rows.shift(); s.out.k = 'moved'
  s.rows.push(a.row)
  s.out = CONSTANT
  s.out = [random(), random()]; s.list.push(random())
  s.out = [uuid(), random(), uuid(), ...Array.from({ length: 40 }, random), uuid()]
  s.out = [-0, 1e21, 2 ** 53, 1.5, 'Zoë 名 👩‍👩‍👧']
  s.list.push(4); return s
  s.map.a = 5; return { ...s, out: 1 }
  return { out: 1, ...s, rows: s.rows.map((row) => (row.id === 2 ? { ...row, k: 'z' } : row)) }
  return { deep: s.deep, list: s.list }
  return [s.list]
  s.list.sort(() => 0); return { ...s, list: [] }
  s.deep.inner.tags.reverse(); return { ...s, deep: null }
  delete s.map.missing; return { ...s, map: {} }
  s.list.push(); s.rows.push(); s.list.length = 3; return { ...s, list: [], rows: [] }
  return 7
  return null
  return s
  return undefined
`)

/** Bodies of reducers that fail the call, and leave the state as it was. */
export const FAILING = lines(`
  s.list.push(4); throw new Error('late')
  s.missing.n = 1
  return s.list.push(4)
  s.map.a = 5; return { list: s.list }
  s.map.a = 5; return s.map
  s.list.sort(); return { ...s, list: [] }
  s.map.a = 2; return { ...s, map: {} }
  s.list.splice(1, 0); return { ...s, list: [] }
  s.out = NaN
  s.out = new Map()
  s.out = new Date(0)
  s.out = () => 1
  s.out = 1n
  s.out = [undefined]
  s.out = s
  s.list[5] = 1
  delete s.list[1]
  s.list.total = 3
  s.out = '\\ud800'
  s.map['😀'[0]] = 1
  return { ...s, wide: { ...s.wide, ['😀'[0]]: 1 } }
  for (let i = 0; i < 200; i++) s.out = [s.out]
  return Promise.resolve(s)
`)

export const TOOLKIT_IMPORTS =
  "import { createNextState as produce, createEntityAdapter, createReducer, current, original } from '@reduxjs/toolkit'"

/** Bodies of reducers that use Immer or Redux Toolkit. */
export const TOOLKIT = lines(`
  return produce(s, (draft) => { draft.list.push(4) })
  return produce(s, (draft) => { draft.rows.sort((x, y) => y.id - x.id); draft.rows[0].k = 'z' })
  return produce(s, (draft) => { draft.map.a = 5; draft.out = [current(draft.map), original(draft.map)] })
  return produce(s, (draft) => { delete draft.wide.k39; draft.wide.k39 = random() })
  return produce(s, () => {})
  return produce(s, (draft) => { draft.out = Object.isFrozen(original(draft.map)) })
  return { ...s, map: produce(s.map, (draft) => { draft.c = random() }) }
  return { ...produce(s, (draft) => { draft.map.a = 5 }), out: s.map }
  s.map = produce(s.map, (draft) => { draft.c = 1 }) ${UNPREDICTABLE}
  return createReducer(null, (builder) => builder.addCase('run', (draft, { row }) => { draft.rows.push(row) }))(s, a)
  const adapter = createEntityAdapter(); return { ...s, out: adapter.addMany(adapter.getInitialState(), s.rows) }
`)

/** Methods, each with the code of its outcome. */
export const METHODS = [
  ['({ state }) => ({ n: state.n })', 'action'],
  ['({ state }) => state.list', 'action'],
  ['({ index, random, time }) => ({ index, drawn: random(), time })', 'action'],
  ['() => ({ b: 1, a: undefined, 1: 2 })', 'action'],
  ['() => 0', 'action'],
  ['() => false', 'action'],
  ["() => ''", 'action'],
  ['() => null', 'action'],
  ['() => {}', 'action'],
  ["({ reject }) => reject('no')", 'rejected'],
  ["({ reject }) => reject('no', { left: 2 })", 'rejected'],
  ['({ reject }) => reject()', 'rejected'],
  ["({ reject }) => reject(new Error('no'))", 'rejected'],
  ["() => new Error('no')", 'rejected'],
  ["() => { throw new Error('no') }", 'failed'],
  ["() => Object.assign(new TypeError('no'), { data: [1] })", 'rejected'],
  ["() => { throw 'no' }", 'failed'],
  ['({ state }) => state.missing.n', 'failed'],
  ['({ state }) => { state.n = 5; return 1 }', 'failed'],
  ['({ state }) => { state.list.push(5); return 1 }', 'failed'],
  ['async () => 1', 'failed'],
  ['() => ({ n: NaN })', 'failed'],
  ['() => new Date(0)', 'failed'],
  ['() => () => 1', 'failed'],
  [`() => 'x'.repeat(2 ** 21) ${UNPREDICTABLE}`, 'failed'],
]

/** Methods that a user calls, and the codes of their outcomes. */
export const USER_METHODS = [
  ['({ caller, claims }) => ({ caller, claims })', 'action'],
  ['(context) => Object.keys(context).sort()', 'action'],
  ['({ caller, claims, reject }) => reject(`not ${caller}`, claims.roles)', 'rejected'],
  ['({ claims }) => { claims.roles.push("admin"); return 1 }', 'failed'],
  ['({ claims }) => { claims.isAdmin = true; return 1 }', 'failed'],
]

/** Views, which get the argument `{ list: [1] }`, and the codes of their outcomes. */
export const VIEWS = [
  ['({ state }) => state', 'action'],
  ['({ caller, claims }) => [caller, claims]', 'action'],
  ['(context) => ({ ...context, reject: null, read: null })', 'action'],
  ['(_, ...args) => args', 'action'],
  ['() => {}', 'action'],
  ['() => false', 'action'],
  ['() => ({ b: -0, a: undefined, 1: "名\\u2028" })', 'action'],
  ['({ state }) => state.list.toSorted((a, b) => b - a)', 'action'],
  ['() => new Date(86_400_000).toISOString()', 'action'],
  ['({ reject }) => reject()', 'rejected'],
  ['({ caller, reject }) => reject("not yours", { caller })', 'rejected'],
  ['() => { throw Object.assign(new Error("no"), { data: [1] }) }', 'failed'],
  ['({ reject }) => reject("no", new Map())', 'failed'],
  ['() => new Error("no")', 'rejected'],
  ['() => { throw "no" }', 'failed'],
  ['({ state }) => state.missing.name', 'failed'],
  ['({ state }) => { state.list.push(1) }', 'failed'],
  ['({ state }) => state.list.sort()', 'failed'],
  ['({ claims }) => claims.roles.push("admin")', 'failed'],
  ['(_, { list }) => list.push(2)', 'failed'],
  ['(context) => { context.caller = "root" }', 'failed'],
  ['({ random }) => random()', 'failed'],
  ['async () => 1', 'failed'],
  ['() => [undefined]', 'failed'],
  ['() => NaN', 'failed'],
  ['() => new Set()', 'failed'],
  ['() => "x".repeat(2 ** 20)', 'failed'],
]
