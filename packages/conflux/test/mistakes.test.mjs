// Makes the likely mistakes of a container's author. Each must end with a clear error, and must change and show nothing.
import assert from 'node:assert/strict'
import fs from 'node:fs'
import path from 'node:path'
import { test } from 'node:test'
import { pathToFileURL } from 'node:url'
import { start, until } from 'conflux/testing'
import { onBothHosts, startOn } from './hosts.mjs'
import { BY_NODE, Programs } from './programs.mjs'

const MINUTE = 60_000
const SECRET = 'the salary of Anna'

const CHECKS = `export const rooms = true
export const initialState = { owner: 'anna', theme: 'dark', secrets: { anna: '${SECRET}' } }
const requireOwner = ({ state, caller, reject }) => { if (caller !== state.owner) reject('only the owner', { by: caller }) }
const swallowing = (context) => { try { requireOwner(context) } catch {} }
export const mutations = {
  caught(context) { swallowing(context); context.state.theme = 'light' },
  overridden(context) { try { requireOwner(context) } finally { context.state.theme = 'light'; return 'done' } },
  rethrown(context) { try { requireOwner(context) } catch { throw new Error('other') } },
  rejectedAgain(context) { try { requireOwner(context) } catch { context.reject('other') } },
  async inPromise(context) { requireOwner(context) },
  queued({ state, also }) { state.theme = 'light'; also('other', 'caught') },
  allowed: ({ state }) => state.theme,
  thrown({ state }) { state.theme = 'light'; throw new Error(state.secrets.anna) },
  returned: () => Object.assign(new RangeError('too many'), { data: 3 }),
}
export const methods = {
  method(context) { swallowing(context); return 'light' },
  thrownByMethod({ state }) { throw new Error(state.secrets.anna) },
}
export const reduce = (state, theme) => ({ ...state, theme })
export const views = {
  view(context) { swallowing(context); return context.state.secrets },
  theme: ({ state }) => state.theme,
  thrownByView({ state }) { throw new Error(state.secrets.anna) },
  returnedByView: () => new Error('not for you'),
}
export const signals = { signal(context) { swallowing(context); return 1 } }
export function audience(context) { swallowing(context); return true }
export const tables = { rooms: { from: '', columns: { theme: 'text' } } }
const sql = 'select 1 as one'
const memberOf = ({ state, caller }) => [{ user: state.owner }].find(({ user }) => user === caller)
export const selects = {
  select: { sql, params(context) { swallowing(context); return {} } },
  byHelper: { sql, params: (viewer) => memberOf(viewer) },
  byBlock: { sql, params(viewer) { memberOf(viewer) } },
  publicButChecked: { sql, public: true, params: (viewer) => memberOf(viewer) },
  open: { sql, public: true },
}`

const RESULTS = `import { current, produce } from 'immer'
export const initialState = { topic: '', secrets: { anna: '${SECRET}' } }
const copies = {
  itself: (state) => state,
  spread: (state) => ({ ...state }),
  behindOthers: (state) => ({ isDone: true, ...state }),
  assigned: (state) => Object.assign({}, state),
  cloned: (state) => structuredClone(state),
  parsed: (state) => JSON.parse(JSON.stringify(state)),
  entries: (state) => Object.fromEntries(Object.entries(state)),
  current,
  wrapped: (state) => ({ isDone: true, data: [state] }),
  wrappedCopy: (state) => ({ state: { ...state } }),
}
export const mutations = {
  copy({ state }, how, topic) {
    if (topic) state.topic = topic
    return copies[how](state)
  },
  likeReducer: ({ state }) => ({ ...state, topic: 'lost' }),
  namingReducer: ({ state }) => ({ topic: 'lost', secrets: state.secrets }),
  cloningReducer({ state }) { const next = structuredClone(state); next.secrets.ben = 'lost'; return next },
  immerReducer: ({ state }) => produce(state, (draft) => { draft.topic = 'lost' }),
  named({ state }, topic) { state.topic = topic; return { topic: state.topic, secrets: {} } },
  counted: ({ state }) => ({ topic: state.topic, secrets: Object.keys(state.secrets).length }),
  redacted: ({ state }) => ({ ...state, secrets: undefined }),
  withoutSecrets({ state }) { const { secrets, ...rest } = state; return rest },
}
export const views = { topic: ({ state }) => state.topic }`

const WORK = `export const rooms = true
export const initialState = { log: [], isBroken: true }
export const mutations = {
  duration({ state, schedule }, time) { state.log.push('erasing'); schedule('erase', time, 'note', ['erased']) },
  start({ state, run }, kind, args, options) { state.log.push('started'); run(kind, args, options) },
  later({ schedule, time }) { schedule('later', time + 1, 'parse', ['timer']) },
  repair({ state }) { state.isBroken = false },
}
export const internalMutations = {
  note({ state }, entry) { state.log.push(entry) },
  parse({ state }, entry) {
    if (state.isBroken) throw new Error('invalid amount')
    state.log.push(entry)
  },
}
export const views = { log: ({ state }) => state.log }`

onBothHosts((host) => {
  test('reject is final, whatever a function catches or returns', async (t) => {
    const site = await startOn(t, host, CHECKS)
    const room = site.room('room')
    const guest = room.as('guest')
    const rejection = { code: 'rejected', message: 'only the owner', data: { by: 'guest' } }
    for (const name of [
      'caught',
      'overridden',
      'rethrown',
      'rejectedAgain',
      'inPromise',
      'queued',
      'method',
    ]) {
      await assert.rejects(guest.perform(name), rejection, name)
      assert.equal(await guest.perform('allowed'), 'dark', `the call after ${name}`)
    }
    for (const name of ['view', 'select']) {
      await assert.rejects(guest.query(name), rejection, name)
      assert.equal(await guest.query('theme'), 'dark', `the view after ${name}`)
    }
    await assert.rejects(guest.signal('signal'), rejection)
    assert.deepEqual(
      [await guest.receives('signal'), await room.as('anna').receives('signal')],
      [false, true],
    )
    assert.deepEqual(site.rooms(), [])
  })

  test('a thrown error fails, and a returned error rejects', async (t) => {
    const site = await startOn(t, host, CHECKS)
    const guest = site.room('room').as('guest')
    const failure = { code: 'failed', message: /Error: the salary of Anna.*app\.mjs:\d+/s }
    await assert.rejects(guest.perform('thrown'), failure)
    await assert.rejects(guest.perform('thrownByMethod'), failure)
    await assert.rejects(guest.query('thrownByView'), failure)
    await assert.rejects(guest.perform('returned'), { code: 'rejected', message: 'too many', data: 3 })
    await assert.rejects(guest.query('returnedByView'), { code: 'rejected', message: 'not for you' })
    assert.deepEqual(site.rooms(), [])
  })

  test('only an object admits a user to a select', async (t) => {
    const room = (await startOn(t, host, CHECKS)).room('room')
    for (const name of ['byHelper', 'byBlock', 'publicButChecked'])
      await assert.rejects(
        room.as('guest').query(name),
        /`params` must return an object .* not nothing/,
        name,
      )
    assert.deepEqual(await room.as('anna').query('byHelper'), [{ one: 1 }])
    assert.deepEqual(await room.as('guest').query('open'), [{ one: 1 }])
  })

  test('a mutation cannot give a user its state, or return a changed copy', async (t) => {
    const site = await startOn(t, host, RESULTS, ['immer'])
    const guest = site.as('guest')
    const failure = { code: 'failed', message: /returned (its whole state|a changed copy of its state)/ }
    for (const how of [
      'itself',
      'spread',
      'behindOthers',
      'assigned',
      'cloned',
      'parsed',
      'entries',
      'current',
      'wrapped',
      'wrappedCopy',
    ]) {
      await assert.rejects(guest.perform('copy', [how]), failure, how)
      await assert.rejects(guest.perform('copy', [how, 'changed']), failure, `${how}, after a change`)
    }
    for (const name of ['likeReducer', 'namingReducer', 'cloningReducer', 'immerReducer']) {
      await assert.rejects(guest.perform(name), failure, name)
      await assert.rejects(site.perform(name), failure, `${name}, as an operator`)
    }
    const initial = { topic: '', secrets: { anna: SECRET } }
    assert.deepEqual(await site.state(), initial)
    for (const how of ['itself', 'cloned']) assert.deepEqual(await site.perform('copy', [how]), initial)
    for (const name of ['withoutSecrets', 'redacted'])
      assert.deepEqual(await guest.perform(name), { topic: '' })
    assert.deepEqual(await guest.perform('counted'), { topic: '', secrets: 1 })
    assert.deepEqual(await guest.perform('named', ['new']), { topic: 'new', secrets: {} })
  })

  test('a mutation may list a state that is a map, even an empty one', async (t) => {
    const source = `export const initialState = { a: 1 }, views = { none: () => null }
    export const mutations = { clear: ({ state }) => ({ removed: Object.keys(state).filter((key) => delete state[key]) }) }`
    const guest = (await startOn(t, host, source)).as('guest')
    assert.deepEqual(
      [await guest.perform('clear'), await guest.perform('clear')],
      [{ removed: ['a'] }, { removed: [] }],
    )
  })

  test('a mistaken room effect is noticed, and tells done nothing of the other room', async (t) => {
    const site = await startOn(t, host, WORK)
    const room = site.room('room')
    const send = (call) =>
      room.perform('start', ['room', { room: 'other', ...call }, { done: 'note', attempts: 1 }])
    await assert.rejects(send({ mutation: 'note' }), /takes \{ room, method, args \}.* not "mutation"/)
    await assert.rejects(send({ method: 'nte' }), /"room" is stuck.*"nte"/)
    await assert.rejects(send({ method: 'parse' }), /"room" is stuck.*invalid amount/)
    const outcome = { error: 'no result after 1 attempt' }
    assert.deepEqual((await room.state()).log, ['started', outcome, 'started', outcome])
  })

  test('a duration or a public receiver fails the call', async (t) => {
    const site = await startOn(t, host, WORK)
    const room = site.room('room')
    await site.advance(2 * MINUTE)
    for (const time of [30 * 86_400_000, Math.floor(site.now() / 1000)])
      await assert.rejects(
        room.perform('duration', [time]),
        /schedule got \d+ as the time .* write time \+ 60000/,
      )
    const mail = (options) => room.perform('start', ['mail', null, options])
    await assert.rejects(mail({ until: MINUTE }), /run got 60000 as `until` .* write elapsed \+ 60000/)
    await assert.rejects(mail({ done: 'repair' }), /public mutation repair as `done`.*"internalMutations"/)
    await assert.rejects(mail({ progress: 'repair' }), /public mutation repair as `progress`/)
    assert.deepEqual([site.rooms(), site.effects()], [[], []])
  })

  test('a thrown error keeps a timer, an outcome and a room effect', async (t) => {
    const site = await startOn(t, host, WORK)
    const [timer, payment, sender, receiver] = ['timer', 'payment', 'sender', 'receiver'].map(site.room)
    await timer.perform('later')
    await assert.rejects(site.advance(1), /"later" has failed in the mutation parse.*invalid amount/)
    await timer.perform('repair')
    await site.advance(MINUTE)
    assert.deepEqual(await timer.as('u').query('log'), ['timer'])

    await payment.perform('start', ['charge', null, { done: 'parse' }])
    await assert.rejects(site.effects('charge')[0].answer('paid'), /an effect is stuck.*invalid amount/)
    await payment.perform('repair')
    await site.advance(MINUTE)
    assert.deepEqual(await payment.as('u').query('log'), ['started', { result: 'paid' }])

    const call = { room: 'receiver', method: 'parse', args: ['transfer'] }
    await assert.rejects(
      sender.perform('start', ['room', call, { done: 'note' }]),
      /"room" is stuck.*invalid amount/,
    )
    await assert.rejects(site.advance(10_000), /"room" is stuck/)
    assert.deepEqual(await sender.as('u').query('log'), ['started'])
    await receiver.perform('repair')
    await site.advance(MINUTE)
    assert.deepEqual(await receiver.as('u').query('log'), ['transfer'])
    assert.deepEqual(await sender.as('u').query('log'), ['started', { result: null }])
  })

  test('an unusable result reaches done as an error, after one attempt', async (t) => {
    const programs = new Programs(t, { 'app.mjs': WORK })
    const app = pathToFileURL(path.join(programs.directory, 'app.mjs'))
    const results = [
      { status: 'declined', share: NaN },
      new Response('declined'),
      { id: 2 ** 63 },
      'x'.repeat(2 << 20),
    ]
    const charge = t.mock.fn((nth) => results[nth])
    const site = await start(host === 'script' ? app : await import(app), { server: { effects: { charge } } })
    t.after(site.close)
    for (const nth of results.keys()) {
      const room = site.room(`room-${nth}`)
      await room.perform('start', ['charge', nth, { done: 'note' }])
      const outcome = await until('the outcome', async () => (await room.state()).log[1])
      assert.deepEqual(Object.keys(outcome), ['error'], `result ${nth}`)
      assert.match(outcome.error, /^the work was done, but its result is unusable: /)
    }
    assert.equal(charge.mock.callCount(), results.length)
  })

  test('new code with a function that would do nothing is refused', async (t) => {
    const base = 'export const initialState = {}, mutations = { touch({ state }) { state.n = 1 } }\n'
    for (const [more, message] of [
      ['export const ended = () => true', /"ended" would never run: it needs "rooms"/],
      ['export const migration = (state) => state', /did you mean "migrate"/],
      ['export const present = () => []', /"present" would never run/],
      ['export const invariantOfAll = () => false', /"invariantOfAll" would never run/],
      ['export const views = { all: ({ state }) => { n: state.n } }', /all returns nothing, because braces/],
    ])
      await assert.rejects(startOn(t, host, base + more), message)
  })
})

const LOCALES = `export const initialState = { text: '' }
const formats = {
  zone: () => new Date(0).toLocaleDateString('en-US', { timeZone: 'Asia/Tokyo' }),
  onlyZone: () => new Date(0).toLocaleTimeString(undefined, { timeZone: 'Asia/Tokyo' }),
  month: () => new Date(0).toLocaleString(undefined, { timeZone: 'UTC', month: 'long' }),
  currency: () => (1234.5).toLocaleString('de-DE', { style: 'currency', currency: 'EUR' }),
  bigint: () => 1234n.toLocaleString('de-DE'),
  list: () => [1234.5].toLocaleString('de-DE'),
  turkish: () => 'i'.toLocaleUpperCase('tr-TR'),
  swedish: () => String('ä'.localeCompare('z', 'sv')),
  right: () => [new Date(0).toLocaleDateString('en-CA', { timeZone: 'UTC' }), 'i'.toLocaleUpperCase('en')].join(),
}
export const mutations = { format({ state }, name) { state.text = formats[name]() } }
export const methods = { formatLater: (_, name) => name }
export function reduce(state, name) { try { state.text = formats[name]() } catch { state.text = 'caught' } }
export const views = { formatted: (_, name) => formats[name]() }`

test('a script fails a call that would ignore a zone or a format', async (t) => {
  const site = await startOn(t, 'script', LOCALES)
  const failure = {
    code: 'failed',
    message: /would ignore its locale or options|cannot sort for the locale "sv"/,
  }
  for (const name of ['zone', 'onlyZone', 'month', 'currency', 'bigint', 'list', 'turkish', 'swedish']) {
    await assert.rejects(site.perform('format', [name]), failure, name)
    await assert.rejects(site.as('guest').query('formatted', [name]), failure, name)
  }
  await assert.rejects(site.perform('formatLater', ['zone']), failure)
  assert.deepEqual(await site.state(), { text: '' })
  await assert.rejects(startOn(t, 'script', `${LOCALES}\nformats.zone()`), /would ignore its locale/)
  await site.perform('formatLater', ['right'])
  assert.deepEqual(await site.state(), { text: '1970-01-01,I' })
})

test('check names the mistakes in the own files of a bundle', async (t) => {
  const programs = new Programs(t, {
    'rights.ts': `import Decimal from 'decimal.js'
export function requireOwner(context: any): void {
  if (new Decimal(1).gt(2)) context.reject('only the owner')
}`,
    'app.ts': `import { requireOwner } from './rights.ts'
export const initialState = { n: 0 }
export const mutations = {
  caught(context: any) { try { requireOwner(context) } catch { context.state.n = 1 } },
  thrown() { throw new Error('the table is full') },
  pay({ run }: any) { run('charge', null, { done: 'caught' }) },
}`,
  })
  programs.link('decimal.js')
  async function check() {
    const command = programs.start(['check', 'app.ts'], { env: BY_NODE })
    return [await command.ended, command.stdout.match(/^(?:warning|error): \S+/gm)]
  }
  const warnings = ['warning: app.ts:4:', 'warning: app.ts:5:']
  assert.deepEqual(await check(), [1, [...warnings, 'error: app.ts:6:']], programs.log)
  const source = fs.readFileSync(path.join(programs.directory, 'app.ts'), 'utf8')
  programs.write({ 'app.ts': source.replace(", { done: 'caught' }", '') })
  assert.deepEqual(await check(), [0, warnings], programs.log)
})
