// One container gives the same outcomes and states as a script, inside Node and through the store.
import assert from 'node:assert/strict'
import fs from 'node:fs'
import os from 'node:os'
import path from 'node:path'
import { describe, test } from 'node:test'
import { ACROSS_SCENARIOS } from './conformance/across.mjs'
import {
  FAILING,
  METHODS,
  SUCCEEDING,
  TOOLKIT,
  TOOLKIT_IMPORTS,
  USER_METHODS,
  VIEWS,
} from './conformance/cases.mjs'
import { assertSame, conform } from './conformance/conform.mjs'
import { documents } from './conformance/documents.mjs'
import { SEEDS, generate, generateOperations, onPlainValues } from './conformance/generated.mjs'
import { GUIDES, SESSIONS } from './conformance/guides.mjs'
import { MUTATIONS, MUTATION_SCENARIOS } from './conformance/mutations.mjs'
import { packed } from './conformance/reducers.mjs'
import { SCENARIOS, WRONG_EXPORTS, conformScenario } from './conformance/scenarios.mjs'
import { PACKAGE, productAt, restarting } from './conformance/subjects.mjs'
import { conformUsers } from './conformance/users.mjs'

const codesOf = (steps) => steps.map(({ outcome }) => outcome.code ?? 'action')

for (const [title, bodies, code, imports] of [
  ['valid reducers succeed on every host', SUCCEEDING, 'action'],
  ['invalid reducers fail on every host', FAILING, 'failed'],
  ['Redux Toolkit reducers agree on every host', TOOLKIT, 'action', TOOLKIT_IMPORTS],
]) {
  test(title, async () => {
    const codes = codesOf(await conform(packed(bodies, { imports })))
    assert.deepEqual(
      bodies.filter((_, n) => codes[2 * n + 1] !== code),
      [],
    )
  })
}

test('one object at two paths is two objects in the next action, also under Immer', async () => {
  const bodies = [
    'const map = produce(s.map, () => {}); return { ...s, map, out: map }',
    'return { ...s, out: produce(s.map, () => {}) === s.out }',
  ]
  const steps = await conform(packed(bodies, { period: 2, imports: TOOLKIT_IMPORTS }))
  assert.equal(steps.at(-1).state.out, false)
})

test('methods have the same outcomes on every host', async () => {
  const source = `export const initialState = { n: 0, list: [] }
export const methods = { ${METHODS.map(([method], n) => `m${n}: ${method}`).join(',\n')} }
export function reduce(state, action) { state.n += 1; state.list = [action] }`
  const steps = await conform({
    source,
    calls: METHODS.map((_, n) => [`m${n}`]),
    describe: ([name]) => METHODS[name.slice(1)][0],
  })
  assert.deepEqual(
    codesOf(steps),
    METHODS.map(([, code]) => code),
  )
})

test('mutations have the same outcomes on every host', async () => {
  const source = `export const initialState = { n: 0, list: [], map: { b: 1, 9: 1, a: 1 } }
export const mutations = { ${MUTATIONS.map(({ written }, n) => `f${n}: ${written}`).join(',\n')} }`
  const steps = await conform({
    source,
    calls: MUTATIONS.map((_, n) => [`f${n}`]),
    describe: ([name]) => MUTATIONS[name.slice(1)].written,
  })
  for (const [nth, { written, code, value }] of MUTATIONS.entries()) {
    const { outcome, state } = steps[nth]
    assert.deepEqual([outcome.code, outcome.action], [code, value], written)
    if (code !== undefined) assert.deepEqual(state, steps[nth - 1].state, written)
  }
  assert.equal(steps.at(-1).state.$conflux, undefined)
})

/** Returns the source of an object with these functions, named `f0`, `f1` and so on. */
const numbered = (cases) => `{ ${cases.map(([written], n) => `f${n}: ${written}`).join(',\n')} }`

const FOR_USERS = `export const initialState = { list: [2, 3, 1], last: null }
export const methods = ${numbered(USER_METHODS)}
export const internal = { clear: ({ caller, claims }) => [caller, claims] }
export const views = ${numbered(VIEWS)}
export function reduce(state, action, context) { state.last = [action, 'caller' in context] }`

/** Returns steps, each with the code of its outcome. */
const casesOf = (user) => [
  ...USER_METHODS.map(([, code], n) => [{ user, method: `f${n}` }, code]),
  ...VIEWS.map(([, code], n) => [{ user, view: `f${n}`, args: [{ list: [1] }] }, code]),
  [{ user, view: 'f3', args: [2 ** 60] }, 'failed'],
  [{ user, view: 'toString' }, 'failed'],
  [{ user, method: 'clear' }, 'failed'],
  [{ method: 'clear' }, 'action'],
]

test("users' methods and views agree on every host", async () => {
  const cases = ['anna', 'ben'].flatMap(casesOf)
  const steps = await conformUsers({ source: FOR_USERS, stepsOf: () => cases.map(([step]) => step) })
  assert.deepEqual(
    cases.filter(([, code], n) => codesOf(steps)[n] !== code),
    [],
  )
  assert.equal(steps[0].state.last[0].caller, 'login:anna')
  assert.deepEqual(steps.at(-1).state.last, [[null, null], false])
})

// These mostly wait, for elections and retries.
describe('rooms, effects and presence', { concurrency: 3 }, () => {
  for (const [title, scenario] of Object.entries({
    ...SCENARIOS,
    ...ACROSS_SCENARIOS,
    ...MUTATION_SCENARIOS,
    ...GUIDES,
  }))
    test(title, () => conformScenario(scenario))
  for (const [title, session] of Object.entries(SESSIONS)) test(title, session)
})

for (const [title, scenario] of Object.entries(WRONG_EXPORTS)) test(title, () => conformScenario(scenario))

test('the documents have containers', () => assert.ok(documents.length > 12))

for (const container of documents.filter(({ source }) =>
  Object.values(GUIDES).every((guide) => guide.source !== source),
)) {
  test(container.title, async () => {
    const steps = await conform(container)
    if (/^export const views\b/m.test(container.source)) steps.push(...(await conformUsers(container)))
    assert.ok(
      new Set(steps.map(({ state }) => JSON.stringify(state))).size > 1,
      'no call changed the state: add arguments that do',
    )
  })
}

for (const seed of SEEDS) {
  test(`generated reducers, seed ${seed}`, async () => {
    const codes = codesOf(await conform(packed(generate(seed, 150), { period: 10, size: (seed % 2) * 100 })))
    assert.ok(
      codes.filter((code) => code === 'failed').length < codes.length / 2,
      'most of them fail, which tests little',
    )
  })
}

for (const seed of SEEDS) {
  test(`generated programs lead to the same states as mutations and as reducers, seed ${seed}`, async () => {
    // A mutation cannot replace its state, and draws from another stream than a reducer.
    const bodies = generate(seed, 150).filter((body) => !/\breturn\b|random\(|uuid\(/.test(body))
    const options = { period: 10, size: 100 - (seed % 2) * 100 }
    const ofMutations = await conform(packed(bodies, { ...options, asMutations: true }))
    const ofReducers = await conform(packed(bodies, options))
    assert.ok(bodies.length > 30, `only ${bodies.length} programs are compared`)
    for (const [nth, { state }] of ofReducers.entries())
      assertSame(ofMutations[nth].state, state, `call ${nth} differs as a mutation`)
  })
}

for (const seed of SEEDS.filter((_, n) => n % 2 === 0)) {
  test(`generated operations on large collections, seed ${seed}`, async () => {
    // This limit of sizes keeps a call far below the time limit of scripts.
    const calls = generateOperations(seed, 80).map(([style, bytes]) => [style, bytes, 700])
    const source = fs.readFileSync(new URL('conformance/operations.mjs', import.meta.url), 'utf8')
    const steps = await conform({
      source,
      calls: calls.map((args) => ['run', ...args]),
      more: { 'a script that restarts': restarting },
    })
    for (const [n, { outcome, state }] of steps.entries()) {
      const plain = onPlainValues(calls[n], steps[n - 1]?.state)
      if (outcome.code === 'failed') assert.match(plain.action.style, /mixed|throws/, `call ${n} failed`)
      else assertSame({ ...outcome, state }, plain, `call ${n} differs from V8 on plain values`)
    }
  })
}

/** Faults that the suite must find: a file, its text and the replacement, and the expected complaint. */
const PLANTED = {
  'a prediction changes the committed state': [
    [
      [
        'cjs/store.js',
        /\(0, import_draft\.reduced\)\(state, /,
        '((state, run) => run(state) ?? state)(state, ',
      ],
      [
        'cjs/store.js',
        /#show\(next\) \{/,
        '#show(next) { if (next) next.state = JSON.parse(JSON.stringify(next.state));',
      ],
    ],
    /changed after it was shown|differs from its cluster/,
  ],
  'the store trusts its own reducer': [
    [['cjs/store.js', /\(0, import_patch\.reusing\)\(expected, committed\.state\)/, 'expected']],
    /differs from its cluster/,
  ],
  'a node accepts a changed reducer': [
    [['lib/replica.js', /if \(changeHash === recorded\) return/, 'return']],
    /a changed reducer was accepted/,
  ],
}

for (const [fault, [edits, complaint]] of Object.entries(PLANTED)) {
  test(`the suite fails if ${fault}`, async (t) => {
    const copy = fs.mkdtempSync(path.join(os.tmpdir(), 'conflux-planted-'))
    t.after(() => fs.rmSync(copy, { recursive: true }))
    for (const part of ['package.json', 'cjs', 'lib'])
      fs.cpSync(path.join(PACKAGE, part), path.join(copy, part), { recursive: true })
    for (const part of ['native', 'node_modules'])
      fs.symlinkSync(path.join(PACKAGE, part), path.join(copy, part))
    for (const [file, old, planted] of edits) {
      const text = fs.readFileSync(path.join(copy, file), 'utf8')
      assert.match(text, old)
      fs.writeFileSync(path.join(copy, file), text.replace(old, planted))
    }
    await assert.rejects(
      conform(
        documents.find(({ title }) => title === 'examples/words/app.js'),
        productAt(copy),
      ),
      complaint,
    )
  })
}
