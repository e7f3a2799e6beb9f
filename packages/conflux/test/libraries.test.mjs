// Runs the cases of `libraries/` on both hosts, and compares each state with the one that plain JavaScript gives.
// `libraries/support/cases.mjs` describes the exports of a library's file.
import assert from 'node:assert/strict'
import fs from 'node:fs'
import path from 'node:path'
import { describe, test } from 'node:test'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { start } from 'conflux/testing'
import { produce } from 'immer'
import { Programs, manualPage } from './programs.mjs'

// A script's time zone is UTC.
process.env.TZ = 'UTC'

const CORPUS = fileURLToPath(new URL('libraries/', import.meta.url))
const FILES = fs.readdirSync(CORPUS).filter((name) => name.endsWith('.mjs'))
const LIBRARIES = await Promise.all(
  FILES.map(async (file) => ({ file, ...(await import(pathToFileURL(path.join(CORPUS, file)))) })),
)

/** The mutation runs last, because it has a clock and could fill a library's cache for the other forms. */
const FORMS = ['view', 'reducer', 'mutation']

const MANUAL = manualPage('reference/scripts.md')

/** Returns the source of a container that runs a library's cases by name. A view changes a copy of the state. */
const containerOf = (file) => `import { cases } from './corpus/${file}'
export { initialState } from './corpus/${file}'
export const rooms = true
export const mutations = { mutation({ state }, name) { cases[name](state) } }
export const methods = { reducer: (context, name) => ({ name }) }
export function reduce(state, { name }) { cases[name](state) }
export const views = {
  view({ state }, name) {
    const copy = structuredClone(state)
    cases[name](copy)
    return copy
  },
}`

/** Returns the state that a case gives without conflux. */
function expectedState({ initialState, needsImmer }, change) {
  const state = structuredClone(initialState)
  if (needsImmer) return produce(state, (draft) => void change(draft))
  change(state)
  return state
}

async function resultingState(room, form, name) {
  if (form === 'view') return room.as('anna').query(form, [name])
  await room.perform(form, [name])
  return room.state()
}

function assertSameJson(actual, expected) {
  const text = JSON.stringify(expected)
  assert.deepEqual(actual, JSON.parse(text))
  assert.equal(JSON.stringify(actual), text, 'the order of the keys differs')
}

/** Runs each case in each form, in a room of its own. */
async function runCases(t, library, host) {
  const programs = new Programs(t, { 'app.mjs': containerOf(library.file) })
  fs.symlinkSync(CORPUS, path.join(programs.directory, 'corpus'), 'junction')
  const app = pathToFileURL(path.join(programs.directory, 'app.mjs'))
  const log = t.mock.method(console, 'log', () => {})
  const warn = t.mock.method(process, 'emitWarning', () => {})
  const site = await start(host === 'script' ? app : await import(app))
  t.after(site.close)

  // A view has no draft. Inside Node, the development check also refuses the harmless reads of the clock that a bundle removes.
  const hasViews = host === 'script' && !library.needsImmer
  const forms = FORMS.filter((form) => hasViews || form !== 'view')
  for (const form of forms) {
    for (const [nth, [name, change]] of Object.entries(library.cases).entries()) {
      await t.test(`${name}, as a ${form}`, async () => {
        const expected = expectedState(library, change)
        assert.notDeepEqual(expected, library.initialState, 'the case changes nothing')
        const result = resultingState(site.room(`${form}-${nth}`), form, name)
        const { limit } = change
        if (host === 'script' && limit?.forms.includes(form))
          await assert.rejects(result, { code: 'failed', message: limit.message })
        else assertSameJson(await result, expected)
      })
    }
  }
  const logged = log.mock.calls.map((call) => call.arguments.at(-1))
  const warnings = [...logged, ...warn.mock.calls.map((call) => String(call.arguments[0]))]
  assert.deepEqual(
    warnings.filter((text) => !library.allowedWarning?.test(text)),
    [],
  )
}

for (const library of LIBRARIES) {
  describe(library.file, () => {
    test('a script gives the states of plain JavaScript', (t) => runCases(t, library, 'script'))
    test('a node inside Node gives the states of plain JavaScript', (t) => runCases(t, library, 'Node'))
  })
}

test('the manual names exactly the packages of the corpus as tested', () => {
  const [sentence] = /^These packages are tested .*/m.exec(MANUAL)
  const named = Array.from(sentence.matchAll(/`([^`]+)`/g), ([, name]) => name)
  const imported = FILES.flatMap((file) => {
    const source = fs.readFileSync(path.join(CORPUS, file), 'utf8')
    return Array.from(source.matchAll(/ from '((?:@[^/']+\/)?[^./'][^/']*)/g), ([, name]) => name)
  })
  const packages = new Set(imported.filter((name) => name !== 'conflux'))
  assert.deepEqual(named.toSorted(), [...packages].toSorted())
})

test('the manual lists exactly the cases that fail', () => {
  const [, table] = /^### Functions that fail\n[^]*?^\|-.*\n((?:\|.*\n)+)/m.exec(MANUAL)
  const listed = table
    .trimEnd()
    .split('\n')
    .map((row) => row.split(' | ').slice(0, 2).join(' | '))
  const limits = LIBRARIES.flatMap(({ cases }) => Object.values(cases).flatMap(({ limit }) => limit ?? []))
  const declared = limits.map(
    ({ subject, forms }) =>
      `| ${subject} | ${forms.includes('mutation') ? 'everywhere' : 'in reducers and views'}`,
  )
  assert.deepEqual(listed.toSorted(), [...new Set(declared)].toSorted())
})
