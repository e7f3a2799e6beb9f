// Compares the output of a script's `console` with that of Node.
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { format } from 'node:util'
import { runInThisContext } from 'node:vm'
import { Programs } from './programs.mjs'

const STATE = { title: "Anna's", cards: [{ id: 1, tags: ['a'] }, null], deep: { a: { b: { c: 1 } } } }

/** Lists of arguments. `state` is a draft in the script, and plain JSON in Node. */
const CASES = [
  '"text", 1, -0, NaN, 10n, true, null, undefined, Symbol("s")',
  '{ total: 0 / 0, gone: undefined, tags: new Set(["red"]), ids: new Map([[1, { a: [] }]]) }',
  'state',
  'state.cards, { ...state.deep }, [state.title]',
  '"%d of %s, %i%% %f %j %O %c|", "3", "all", 7.9, "1.5", { a: 1 }, [1], "color: red", "rest"',
  '"%s %s %s %d", { a: { b: 1 } }, null, 5n',
  '"100%"',
  'new Date(0), new Date(NaN), /a+/gi, new Number(1), new String("s")',
  'function named() {}, () => {}, async () => {}, class Shape {}, class Circle extends Array {}',
  'new (class Point { x = 1 })(), Object.create(null), Object.assign(Object.create(null), { a: 1 })',
  '[1, , , 4], Object.assign([1], { extra: true }), new Uint8Array(3), [], {}, new Set(), new WeakMap()',
  '{ get a() { throw 1 }, set b(_) {}, [Symbol("k")]: 1, "a-b": 2, $x: 3, toJSON() {} }',
  '(() => { const loop = { list: [] }; loop.list.push(loop); return loop })()',
  'Array.from({ length: 120 }, (_, nth) => nth * 7)',
  'Array.from({ length: 30 }, (_, nth) => "word".repeat(1 + (nth % 3)))',
  'Array.from({ length: 8 }, (_, id) => ({ id, title: "a title of some length", isDone: id % 2 === 0 }))',
  '["a\\nb", "tab\\t", "it\'s \\"so\\"", "\\ud800", "\\x01"], { text: "a line of a long text\\n".repeat(5) }',
]

/** Runs each body as a mutation, and returns what each has printed. */
async function printed(t, bodies) {
  const mutations = bodies.map((body, nth) => `m${nth}({ state }) { ${body}; console.log("(end)") }`)
  const source = `export const initialState = ${JSON.stringify(STATE)}\nexport const mutations = {\n${mutations.join(',\n')}\n}`
  const programs = new Programs(t, { 'app.js': source })
  const dev = programs.start(['dev', 'app.js', '--nodes', '1', '--devtools', 'off'])
  dev.stdin.end(bodies.map((_, nth) => `m${nth}\n`).join(''))
  await programs.until(() => dev.status !== null)
  assert.doesNotMatch(dev.stdout, /"failed"/)
  const log = dev.log.replace(/^\{"method".*\n/gm, '').replace(/^app\.js:\d+: /gm, '')
  return log.split('\n(end)\n').slice(0, -1)
}

test('console.log prints values as Node does', async (t) => {
  const expected = CASES.map((list) => format(...runInThisContext(`(state) => [${list}]`)(STATE)))
  assert.deepEqual(
    await printed(
      t,
      CASES.map((list) => `console.log(${list})`),
    ),
    expected,
  )
})

test('the other functions of console print, and fail no call', async (t) => {
  const [counted, timed, grouped, table, error, traced, unprintable, ...huge] = await printed(t, [
    'console.count(); console.count(); console.countReset(); console.count("x"); console.count()',
    'console.time("t"); console.timeLog("t", 1); console.timeEnd("t"); console.timeEnd("t"); console.clear()',
    'console.group("g"); console.assert(false, "a\\nb"); console.groupEnd(); console.dir(state.deep, { depth: 0 })',
    'console.table([{ a: 1 }, { a: 2, b: "x" }])',
    'console.error(new RangeError("far", { cause: 1 }))',
    'console.trace("here")',
    'console.log(new Proxy({}, { ownKeys() { throw 1 } }))',
    'console.log(Array.from({ length: 100 }, () => Array.from({ length: 100 }, () => Array(100).fill(1))))',
    'console.log(Array(100).fill(Array(50).fill("x".repeat(10_000))))',
    'console.log(new Array(2e8))',
  ])
  assert.equal(counted, 'default: 1\ndefault: 2\nx: 1\ndefault: 1')
  assert.match(timed, /^t: [\d.]+ms 1\nt: [\d.]+ms\nno timer has the label "t"/)
  assert.equal(grouped, 'g\n  Assertion failed: a\n  b\n{ a: [Object] }')
  assert.deepEqual(table.split('\n').slice(1, 5), [
    '│ (index) │ a │ b   │',
    '├─────────┼───┼─────┤',
    '│ 0       │ 1 │     │',
    "│ 1       │ 2 │ 'x' │",
  ])
  assert.match(error, /^RangeError: far\n {4}at m4 \(app\.js:7:\d+\) \{\n {2}\[cause\]: 1\n\}$/)
  assert.equal(traced, 'Trace: here\n    at m5 (app.js:8)')
  assert.equal(unprintable, '[this value cannot be printed]')
  for (const { length } of huge) assert.ok(length < 600_000, `${length} characters`)
})

test('code that every node runs sees only the functions of earlier releases', async (t) => {
  const programs = new Programs(t, {
    'app.js': `const atLoad = typeof console.time
      console.count = () => 'replaced'
      export const initialState = []
      export const methods = { look: () => [atLoad, typeof console.time, console.count()] }
      export const reduce = (state, action) => [...action, typeof console.time, Object.keys(console).length]`,
  })
  const dev = programs.start(['dev', 'app.js', '--nodes', '1', '--devtools', 'off'])
  dev.stdin.end('look\n:state\n')
  const [state] = await dev.prints(/(?<="state":)\[.*\]/)
  assert.deepEqual(JSON.parse(state), ['undefined', 'function', 'replaced', 'undefined', 12])
})
