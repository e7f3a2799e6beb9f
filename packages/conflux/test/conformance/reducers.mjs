// Packs many bodies of reducers into one container, as starting six clusters for each would take minutes.

const firstState = (size) => ({
  list: [3, 1, 2, ...Array.from({ length: size }, (_, i) => i)],
  rows: [
    { id: 1, k: 'b' },
    { id: 2, k: 'a' },
    { id: 3, k: 'b' },
    ...Array.from({ length: size }, (_, i) => ({ id: 4 + i })),
  ],
  map: { b: 1, a: 2, 10: 3, 2: 4 },
  deep: { items: [[1], [2, [3]]], inner: { n: 0, tags: ['x'] } },
  wide: Object.fromEntries(
    Array.from({ length: 40 + size }, (_, i) => [i % 3 ? `k${40 - i}` : `${100 - i}`, i]),
  ),
  out: null,
})

/**
 * A body sees the state as `s`, the action as `a`, `random` and `uuid`. The state is reset after each `period` bodies.
 * With `asMutations`, each body is a mutation, and what it returns is dropped. `size` adds entries: scripts store large lists and objects in another way than small ones.
 */
export function packed(bodies, { period = 1, size = 0, imports = '', asMutations = false } = {}) {
  const writes = asMutations
    ? `// A reducer's action is frozen at every depth.
const actionOf = (n) => Object.freeze({ type: 'run', n, row: Object.freeze({ id: n, tags: Object.freeze(['new']) }) })
export const mutations = {
  run({ state, random, uuid }, n) { bodies[n](state, actionOf(n), random, uuid) },
  reset({ state }) { for (const key of Object.keys(state)) delete state[key]; Object.assign(state, first()) },
}`
    : `export const methods = { run: (_, n) => ({ type: 'run', n, row: { id: n, tags: ['new'] } }), reset: () => ({ type: 'reset' }) }
export const reduce = (state, action, { random, uuid }) => (action.type === 'reset' ? first() : bodies[action.n](state, action, random, uuid))`
  const source = `${imports}
const first = () => (${JSON.stringify(firstState(size))})
const CONSTANT = Object.freeze({ n: 1, tags: Object.freeze(['constant']) })
const bodies = [
${bodies.map((body) => `(s, a, random, uuid) => { ${body} },`).join('\n')}
]
export const initialState = first()
${writes}
`
  const calls = bodies.flatMap((_, n) => (n % period === 0 ? [['reset'], ['run', n]] : [['run', n]]))
  return { source, calls, describe: ([name, n]) => bodies[n] ?? name }
}
