// Tests that no call makes a node allocate without bound, whatever its value shares, repeats or nests.
// CONFLUX_SEEDS sets the number of seeds for each place.
import assert from 'node:assert/strict'
import fs from 'node:fs'
import path from 'node:path'
import { test } from 'node:test'
import { pathToFileURL } from 'node:url'
import v8 from 'node:v8'
import vm from 'node:vm'
import conflux from 'conflux'
import { freePort, until } from 'conflux/testing'
import { onBothHosts, startOn } from './hosts.mjs'
import { Programs } from './programs.mjs'
import { seededRandom } from './users-model/clock.mjs'

const SEEDS = Array.from({ length: Number(process.env.CONFLUX_SEEDS ?? 4) }, (_, seed) => seed)
const MEMORY_MAX = 512 << 20

// V8 lets garbage pile up while the machine has memory. Collecting it between calls leaves what one call needs.
v8.setFlagsFromString('--expose-gc')
const collectGarbage = vm.runInNewContext('gc')

/** The JSON of each value would have at least this many characters. */
const LENGTH_MIN = 2 ** 36

/** Builds a small value whose JSON is huge. It runs inside the containers. */
function build({ leaf, steps }, given) {
  const leaves = { number: 0, object: {}, word: 'é"', text: 'x'.repeat(50_000), given }
  let value = leaves[leaf]
  for (const [shape, count] of steps) {
    const part = value
    const names = (prefix) => Array.from({ length: count }, (_, nth) => prefix + nth)
    if (shape === 'list') value = Array(count).fill(part)
    if (shape === 'object') value = Object.fromEntries(names('').map((name) => [name, part]))
    if (shape === 'keys') value = Object.fromEntries(names('k'.repeat(1000)).map((name) => [name, part]))
    if (shape === 'frozen') value = Object.freeze(Array(count).fill(part))
    if (shape === 'wrapped') value = names('').map((name) => ({ name, part }))
    if (shape === 'nested') for (let level = 0; level < count; level++) value = [value]
  }
  return value
}

function recipeOf(seed) {
  const random = seededRandom(seed)
  const pick = (...choices) => choices[Math.floor(random() * choices.length)]
  const leaf = pick('number', 'object', 'word', 'text', 'given')
  const steps = []
  const widths = pick([2], [2, 3, 10], [2, 100, 1000])
  for (let length = leaf === 'text' ? 50_000 : 2; length < LENGTH_MIN;) {
    const count = pick(...widths)
    steps.push([pick('list', 'object', 'keys', 'frozen', 'wrapped'), count])
    length *= count
  }
  if (random() < 0.2) steps.splice(Math.floor(random() * steps.length), 0, ['nested', pick(5, 200, 5000)])
  return { leaf, steps }
}

const APP = `${build}
export const rooms = true
export const initialState = { items: { first: { value: 1 } } }
const huge = (state, recipe) => build(recipe, state.items)
const LIST = Array(400_000).fill(0)
export const mutations = {
  holes({ state }) { state.huge = new Array(4e8) },
  escapes({ state }) { state.huge = Array(60).fill('\\0'.repeat(1e6)) },
  returnedEscapes: () => Array(30).fill('\\0'.repeat(1e6)),
  manyEffects({ run }) { for (let nth = 0; nth < 300; nth++) run('mail', LIST) },
  manyCalls({ also }) { for (let nth = 0; nth < 300; nth++) also('other', 'touch', [LIST]) },
  thrownList() { throw build({ leaf: 'number', steps: Array(40).fill(['list', 2]) }) },
  touch({ state }) { state.items.first.value += 1 },
  patch({ state }, recipe) { state.huge = huge(state, recipe) },
  row({ state }, recipe) { state.items.second = { value: build(recipe, state.items.first) } },
  result: ({ state }, recipe) => huge(state, recipe),
  rejection: ({ state, reject }, recipe) => reject('no', huge(state, recipe)),
  thrown({ state }, recipe) { throw huge(state, recipe) },
  also({ state, also }, recipe) { also('other', 'touch', [huge(state, recipe)]) },
  schedule({ state, schedule, time }, recipe) { schedule('later', time, 'touch', [huge(state, recipe)]) },
  run({ state, run }, recipe) { run('mail', huge(state, recipe)) },
}
export const methods = {
  action: ({ state }, recipe) => ({ value: huge(state, recipe) }),
  reducer: (context, recipe) => ({ recipe }),
  returningReducer: (context, recipe) => ({ recipe, returns: true }),
  reducedRow: (context, recipe) => ({ recipe, isRow: true }),
}
export function reduce(state, { recipe, returns, isRow }) {
  if (returns) return { ...state, huge: huge(state, recipe) }
  if (isRow) state.items.second = { value: build(recipe, state.items.first) }
  else state.huge = huge(state, recipe)
}
export const views = { view: ({ state }, recipe) => huge(state, recipe) }
export const signals = { signal: ({ state }, recipe) => huge(state, recipe) }
export const audience = () => true
export const tables = { items: { from: 'items.$id', columns: { value: 'json' } } }
export const selects = {
  select: { sql: 'select id from items where value = :value', params: ({ state }, recipe) => ({ value: huge(state, recipe) }) },
}`

const CALLS = ['patch', 'row', 'result', 'rejection', 'thrown', 'also', 'schedule', 'run', 'action']
const REDUCERS = ['reducer', 'returningReducer', 'reducedRow']

/** The places that can produce a value, each with the function of a user that reaches it. */
const PLACES = [
  ...[...CALLS, ...REDUCERS].map((name) => [name, 'perform']),
  ['view', 'query'],
  ['select', 'query'],
  ['signal', 'signal'],
]

/** Asserts that neither this process nor its children have ever needed much memory. Only Linux tells that of children. */
function assertMemoryIsBounded() {
  assert.ok(process.resourceUsage().maxRSS << 10 < MEMORY_MAX, `${process.resourceUsage().maxRSS} KiB`)
  if (process.platform !== 'linux') return
  const children = fs.readFileSync(`/proc/self/task/${process.pid}/children`, 'utf8').match(/\d+/g) ?? []
  for (const pid of children) {
    const kibibytes = /VmHWM:\s+(\d+)/.exec(fs.readFileSync(`/proc/${pid}/status`, 'utf8'))?.[1] ?? 0
    assert.ok(kibibytes * 1024 < MEMORY_MAX, `a node has needed ${kibibytes} KiB`)
  }
}

const REASON = /far too|was stopped|at most \d+|nest|deep/

onBothHosts((host) => {
  for (const [nth, [place, verb]] of PLACES.entries()) {
    test(`a huge value is refused: ${place}`, async (t) => {
      const site = await startOn(t, host, APP)
      const room = site.room('room')
      await room.perform('touch')
      for (const seed of SEEDS) {
        collectGarbage()
        const recipe = recipeOf(seed * PLACES.length + nth)
        // Each seed has its own user, because the leader pauses a user whose calls waste its time.
        const user = room.as(`user-${seed}`)
        const error = await user[verb](place, [recipe]).then(
          () => null,
          (thrown) => thrown,
        )
        const seen = `${JSON.stringify(recipe)}: ${error?.message.slice(0, 300)}`
        assert.ok(['failed', 'rejected'].includes(error?.code), seen)
        assert.ok(error.message.length < 5000, seen)
        if (place !== 'thrown') assert.match(error.message, REASON, seen)
      }
      assert.deepEqual(await room.state(), { items: { first: { value: 2 } } })
      assert.deepEqual(site.rooms(), ['room'])
      assert.deepEqual(await site.sql('select id from items'), [{ id: 'first' }])
      await room.perform('touch')
      assertMemoryIsBounded()
    })
  }

  test('values that are large in other ways are refused', async (t) => {
    const site = await startOn(t, host, APP)
    for (const name of ['holes', 'escapes', 'returnedEscapes', 'manyEffects', 'manyCalls', 'thrownList']) {
      collectGarbage()
      await assert.rejects(site.room('room').perform(name), { code: 'failed' }, name)
    }
    assert.deepEqual(site.rooms(), [])
    assertMemoryIsBounded()
  })
})

const OLD = `export const initialState = { count: 0 }
export const mutations = { count({ state }) { return ++state.count } }
export const views = { count: ({ state }) => state.count }`

const migrating = (seed) => `${build}
${OLD}
export const version = 2
export const migrate = (state) => ({ ...state, huge: build(${JSON.stringify(recipeOf(1000 + seed))}, state) })`

test('an upgrade to a script whose migration builds a huge state is refused', async (t) => {
  const programs = new Programs(t, { 'app.js': OLD })
  const http = `127.0.0.1:${await freePort()}`
  await programs.node(['--data', 'data', '--http', http, '--guests'])
  const operate = (...args) => programs.run(...args, '--at', http)
  operate('perform', 'count')
  for (const seed of SEEDS) {
    programs.write({ 'new.js': migrating(seed) })
    assert.throws(() => operate('upgrade', 'new.js'), { message: REASON })
  }
  assert.deepEqual(JSON.parse(operate('state')).state, { count: 1 })
  assertMemoryIsBounded()
})

test('inside Node, an upgrade whose migration builds a huge state is refused', async (t) => {
  const programs = new Programs(t, { 'old.mjs': OLD })
  const load = async (name) => ({ ...(await import(pathToFileURL(path.join(programs.directory, name)))) })
  const channel = { name: 'memory', channelName: 'bounds' }
  const place = { id: 'a', clusterSize: 1, channel, disk: path.join(programs.directory, 'data') }
  const previous = await load('old.mjs')
  const first = conflux({ ...previous, ...place })
  await first.perform('count', [])
  await first.close()
  t.mock.method(process, 'emitWarning', () => {})
  for (const seed of SEEDS) {
    collectGarbage()
    programs.write({ [`${seed}.mjs`]: migrating(seed) })
    const node = conflux({ ...(await load(`${seed}.mjs`)), ...place, previous })
    try {
      await node.ready()
      let status
      await until(async () => REASON.test((status = JSON.stringify(await node.status()))), {
        seen: () => status,
      })
      assert.deepEqual(node.getState(), { count: 1 })
    } finally {
      await node.close()
    }
  }
  assertMemoryIsBounded()
})
