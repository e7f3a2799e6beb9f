'use strict'
// Rooms, effects and presence for nodes inside Node.

const assert = require('node:assert/strict')
const { once } = require('node:events')
const fs = require('node:fs')
const os = require('node:os')
const path = require('node:path')
const { after, test } = require('node:test')
const { until } = require('conflux/testing')
const { WebSocket } = require('ws')
const conflux = require('..')
const { Editions } = require('../lib/editions')
const { Replica } = require('../lib/replica')
const { cluster, opened } = require('./cluster')

const root = fs.mkdtempSync(path.join(os.tmpdir(), 'conflux-rooms-'))
after(() => fs.rmSync(root, { recursive: true, maxRetries: 5 }))

const timeout = 60_000

const tables = {
  rooms: true,
  timeout,
  initialState: { n: 0, here: [], outbox: {}, outcomes: [] },
  methods: {
    add: ({ room }, by) => ({ by, room }),
    set: (_, changes) => ({ changes }),
    send: ({ uuid }, run, args, changes) => ({ id: uuid(), effect: { run, args, method: 'sent' }, changes }),
  },
  internal: {
    sent: (_, id, outcome) => ({ id, outcome }),
    presence: ({ state }, arrived, left) => ({
      changes: { here: [...state.here.filter((user) => !left.includes(user)), ...arrived] },
    }),
  },
  views: { table: ({ state, room }) => [room, state.n] },
  wake: ({ due }) => (due ? { at: 0, method: 'set', args: [{ due: false }] } : null),
  effects: ({ outbox }) => outbox,
  present: ({ here }) => here,
  ended: ({ isClosed }) => isClosed,
  reduce(state, { by = 0, changes, id, effect, outcome }) {
    Object.assign(state, changes).n += by
    if (effect) state.outbox[id] = effect
    if (!outcome) return
    delete state.outbox[id]
    state.outcomes.push(outcome)
  },
}

/** A node without peers can open sooner. */
const alone = { electionTimeout: { min: 60, max: 100 }, heartbeatInterval: 10 }

const single = (options) => cluster({ ...tables, ...alone, ...options }, ['a'])[0]

const code = (changes) => new Editions({ ...tables, ...changes }).own.code

const place = (name) => ({
  ...alone,
  id: 'a',
  clusterSize: 1,
  channel: { name: 'memory', channelName: name },
  disk: path.join(root, name),
})

test('rooms have their own states, views, timers and ends on every node', async () => {
  const nodes = cluster(tables)
  await Promise.all(nodes.map((node) => node.ready()))
  const events = nodes.map(() => [])
  nodes.forEach((node, nth) => node.subscribe((event) => events[nth].push(event)))
  const [a, b] = nodes
  const actions = await Promise.all([
    a.perform('add', [1], { room: 'x' }),
    a.room('__proto__').perform('add', [2]),
    a.room('x').perform('add', [4]),
  ])
  assert.deepEqual(actions[1], { by: 2, room: '__proto__' })
  assert.deepEqual(
    Object.entries(a.getState()).map(([room, { n }]) => [room, n]),
    [
      ['__proto__', 2],
      ['x', 5],
    ],
  )
  assert.deepEqual(await a.view('table', [], { room: 'x', caller: 'anna' }), ['x', 5])
  assert.deepEqual(await b.room('none').view('table', [], { caller: 'anna' }), ['none', 0])
  assert.deepEqual(b.room('none').getState(), tables.initialState)
  await b.room('__proto__').perform('set', [{ due: true }])
  await until(() => b.room('__proto__').getState().due === false)
  await b.room('x').perform('set', [{ isClosed: true }])
  await until(() => events.every((seen) => seen.at(-1)?.removed))
  for (const [nth, node] of nodes.entries()) {
    assert.deepEqual(node.rooms(), ['__proto__'])
    const [first] = events[nth]
    assert.deepEqual(
      { ...first },
      {
        index: 1,
        room: 'x',
        action: actions[0],
        state: { x: first.roomState },
        roomState: { ...tables.initialState, n: 1 },
      },
    )
    assert.deepEqual(
      { ...events[nth].at(-1) },
      { index: 7, room: 'x', state: node.getState(), removed: true },
    )
    await until(async () => (await node.status()).rooms === 1)
  }
  for await (const change of b.changes({ from: 0 })) {
    assert.deepEqual({ ...change }, { ...events[1][change.index - 1] })
    if (change.removed) break
  }
})

test('wrong rooms and options are refused', async () => {
  const node = single({ roomsMax: 1 })
  const plain = single({ rooms: false, ended: undefined })
  await assert.rejects(node.perform('add', [1]), { code: 'invalid', message: /has rooms, so name one/ })
  await assert.rejects(plain.perform('add', [1], { room: 'x' }), { code: 'invalid', message: /has no rooms/ })
  await assert.rejects(node.room('x').perform('add', [1], { room: 'y' }), /"room" is not an option/)
  for (const room of ['', 7, 'a\nb', 'é'.repeat(65), '\ud800'])
    await assert.rejects(node.perform('add', [1], { room }), { code: 'invalid' })
  assert.deepEqual(await plain.perform('add', [1]), { by: 1, room: null })
  await node.room('x').perform('add', [1], { caller: 'anna' })
  await assert.rejects(node.room('y').perform('add', [1], { caller: 'anna' }), {
    code: 'failed',
    message: /roomsMax/,
  })
  assert.throws(() => single({ roomsMax: '1' }), /"roomsMax" is "1"/)
  assert.throws(
    () => single({ runEffects: { mail: 'http://127.0.0.1' } }),
    /"runEffects.mail" must be a function/,
  )
  assert.throws(() => single({ runEffects: { room() {} } }), /built in/)
  assert.throws(
    () => single({ runEffects: { mail() {} }, effectTimeouts: { fax: 1000 } }),
    /"effectTimeouts" has the kind "fax"/,
  )
  assert.throws(
    () => single({ runEffects: { mail() {} }, effectTimeouts: { mail: '2m' } }),
    /"effectTimeouts.mail" must be a number/,
  )
  assert.throws(() => single({ effectTimeouts: 1000 }), /"effectTimeouts" must be an object/)
  assert.throws(
    () => single({ version: 2, previous: { ...tables, rooms: false } }),
    /cannot add or remove rooms/,
  )
})

test('the code digest includes rooms, but not hooks', () => {
  assert.equal(code({ effects: undefined, present: undefined, ended: undefined }), code({}))
  assert.notEqual(code({ rooms: false, ended: undefined, code: 'same' }), code({ code: 'same' }))
})

test('effects are retried, recorded once, and delay the removal of their room', async () => {
  const attempts = []
  const node = single({
    runEffects: {
      mail(args, context) {
        attempts.push(context)
        if (context.attempt === 1) throw Object.assign(new Error('busy'), { retryAfter: 1 })
        return args
      },
      refuse: () => Promise.reject(Object.assign(new Error('no such address'), { permanent: true })),
      odd: () => new Map(),
    },
  })
  const room = node.room('x')
  const { id } = await room.perform('send', ['mail', { to: 'anna' }])
  await room.perform('send', ['refuse'])
  await room.perform('send', ['odd'])
  await until(() => room.getState().outcomes.length === 3)
  assert.deepEqual(
    attempts.map((context) => [context.id, context.room, context.attempt]),
    [
      [id, 'x', 1],
      [id, 'x', 2],
    ],
  )
  assert.match(attempts[0].key, /^[\da-f]{64}$/)
  assert.match(
    room
      .getState()
      .outcomes.map((outcome) => JSON.stringify(outcome))
      .toSorted()
      .join(),
    /^{"error":"no such address"},{"error":"the work was done, .* a Map .*"},{"result":{"to":"anna"}}$/,
  )
  assert.equal((await node.status()).effects.find(({ kind }) => kind === 'mail').failed, 1)
  await room.perform('send', ['room', { room: 'lobby', method: 'add', args: [3] }, { isClosed: true }])
  await until(() => node.rooms().join() === 'lobby')
  assert.equal(node.getState().lobby.n, 3)
})

test('an attempt is aborted at the timeout of its kind', async () => {
  const signals = []
  const node = single({
    runEffects: { mail: (_, { signal }) => new Promise(() => signals.push(signal)) },
    effectTimeouts: { mail: 50 },
  })
  await node.room('x').perform('send', ['mail'])
  await until(() => signals[0]?.aborted)
  await until(async () =>
    (await node.status()).effects.some(({ problem }) => /no answer within 50ms/.test(problem)),
  )
})

test('closing a node without rooms or views aborts its attempts', async () => {
  const attempts = []
  const node = single({
    rooms: false,
    ended: undefined,
    views: undefined,
    present: undefined,
    runEffects: {
      mail: (_, { signal, room }) => new Promise((resolve) => attempts.push({ resolve, signal, room })),
    },
  })
  await node.perform('send', ['mail'])
  await until(() => attempts.length === 1)
  assert.equal(attempts[0].room, null)
  await node.close()
  await until(() => attempts[0].signal.aborted)
})

test('the outcome of a closed effect runs no method', () => {
  const replica = new Replica(new Editions(tables), { id: 'a', checks: false })
  const moment = replica.restore(0, '{"x":{"n":0,"outbox":{"one":{}},"outcomes":[]}}')
  const calls = ['x', 'x', 'y'].map((room) => ['a', room, 'sent', ['one', { result: 1 }]])
  const kinds = []
  for (let last = moment; kinds.length < calls.length;) {
    const judged = replica.judge(
      0,
      last,
      kinds.length,
      { time: 0, elapsed: 0, seed: '1' },
      {},
      calls.slice(kinds.length).flat(),
      calls.map(() => 'one'),
    )
    kinds.push(...judged.lines.map(([kind]) => kind))
    last = judged.moment
  }
  assert.deepEqual(kinds, ['A', 'N', 'N'])
})

test('a backup keeps rooms, and its effects wait until they are released', async () => {
  const node = single({})
  const backup = path.join(root, 'backup')
  for (const room of ['b', '10', '__proto__', '9']) await node.room(room).perform('add', [1])
  await node.room('b').perform('send', ['mail'])
  await node.backup(backup)
  let sent = 0
  const options = { ...tables, ...place('restored'), runEffects: { mail: () => ++sent } }
  await assert.rejects(
    conflux.restore({ ...tables, ...place('plain'), rooms: false, ended: undefined, backup, changed: true }),
    /rooms/,
  )
  const { generation } = await conflux.restore({ ...options, backup })
  const held = opened(options)
  await until(async () => (await held.status()).notice?.includes(`releaseEffects: ${generation}`))
  assert.equal(JSON.stringify(held.getState()), JSON.stringify(node.getState()))
  assert.equal((await held.status()).rooms, 4)
  await held.close()
  assert.equal(sent, 0)
  const released = opened({ ...options, releaseEffects: generation })
  await until(() => released.room('b').getState().outcomes.length > 0)
  assert.deepEqual(released.getState().b.outcomes, [{ result: 1 }])
})

test('an upgrade migrates every room', async () => {
  const first = opened({ ...tables, ...place('upgrade') })
  await first.room('x').perform('add', [1])
  await first.room('y').perform('add', [2])
  await first.close()
  const initialState = { ...tables.initialState, added: true }
  const second = opened({
    ...tables,
    ...place('upgrade'),
    initialState,
    version: 2,
    previous: tables,
    migrate: (state) => ({ ...state, n: state.n * 10 }),
  })
  await second.room('z').perform('add', [3])
  assert.deepEqual(
    Object.values(second.getState()).map(({ n, added }) => [n, added]),
    [
      [10, true],
      [20, true],
      [3, true],
    ],
  )
})

const sumOf = async (node) => (await node.view('sum', [], { caller: 'anna' }))[0].n

test('an upgrade that changes no row fails no select while rooms sleep', async () => {
  const counters = {
    rooms: true,
    timeout,
    roomsAwake: 10,
    initialState: { n: 0 },
    mutations: { add: ({ state }) => void (state.n += 1) },
    tables: { counters: { from: '', columns: { n: 'integer' } } },
    selects: { sum: { sql: 'select sum(n) as n from counters', rooms: 'all', public: true } },
  }
  const first = opened({ ...counters, ...place('kept') })
  await Promise.all(Array.from({ length: 2000 }, (_, nth) => first.room(`r${nth}`).perform('add')))
  await until(async () => (await first.status()).roomsAsleep >= 1990)
  assert.equal(await sumOf(first), 2000)
  await first.close()

  const second = opened({
    ...counters,
    ...place('kept'),
    initialState: { n: 0, note: '' },
    version: 2,
    previous: counters,
    migrate: (state) => ({ ...state, note: '' }),
  })
  for (let upgraded = 0; upgraded < 20;) {
    assert.equal(await sumOf(second), 2000)
    if ('note' in second.room('r1999').getState()) upgraded += 1
  }
})

/** @param {Record<string, string>} columns @param {string} results */
const counting = (columns, results) => ({
  rooms: true,
  timeout,
  roomsAwake: 10,
  initialState: { n: 0, label: 'labelled' },
  mutations: { add: (/** @type {any} */ { state }) => void (state.n += 1) },
  tables: { counters: { from: '', columns } },
  selects: { sum: { sql: `select ${results} from counters`, rooms: 'all', public: true } },
})

test('an open select keeps its rows through a deploy that adds a column', async (t) => {
  const before = counting({ n: 'integer' }, 'sum(n) as n')
  const withLabel = {
    ...counting({ n: 'integer', label: 'text' }, 'sum(n) as n, max(label) as label'),
    version: 2,
    previous: before,
    migrate: (/** @type {unknown} */ state) => state,
  }
  const ids = ['a', 'b', 'c']
  const channel = { name: 'memory', channelName: 'column' }
  /** @param {string} id @param {object} container */
  const open = (id, container) =>
    opened({ ...container, disk: path.join(root, `column-${id}`), id, clusterSize: 3, channel })
  const nodes = ids.map((id) => open(id, before))
  /** @param {number} nth */
  async function restart(nth) {
    await nodes[nth].close()
    nodes[nth] = open(ids[nth], withLabel)
    await nodes[nth].ready()
  }
  // The build of so many rooms takes several passes of the writer.
  await Promise.all(Array.from({ length: 2000 }, (_, nth) => nodes[0].room(`r${nth}`).perform('add')))
  await restart(0)
  await restart(1)
  await until(async () => (await sumOf(nodes[0]).catch(() => 0)) === 2000)

  const { port } = await nodes[0].listenForUsers({ authenticate: () => ({ caller: 'anna' }) })
  const socket = new WebSocket(`ws://127.0.0.1:${port}/socket`)
  t.after(() => socket.terminate())
  /** @param {object} message */
  const send = (message) => socket.send(JSON.stringify(message))
  /** @type {object[]} */
  const updates = []
  socket.on('message', (text) => {
    const { type, views = [] } = JSON.parse(String(text))
    if (type === 'ping') send({ type: 'pong' })
    updates.push(...views)
  })
  await once(socket, 'open')
  send({ type: 'hello', page: 'one', sent: 0, token: 'anna' })
  await once(socket, 'message')
  send({ type: 'view', id: 1, name: 'sum', args: [] })
  await until(() => updates.length > 0)
  assert.deepEqual(updates, [{ id: 1, value: [{ n: 2000 }] }])

  await restart(2)
  await until(() => JSON.stringify(updates).includes('labelled'))
  assert.deepEqual(
    updates.filter((update) => !('value' in update || 'patch' in update)),
    [],
  )
  assert.deepEqual(await nodes[0].view('sum', [], { caller: 'anna' }), [{ n: 2000, label: 'labelled' }])
})

const notes = {
  initialState: [],
  methods: { note: (_, text) => ({ text }) },
  reduce: (list, { text }) => [...list, text],
}

const toCents = (state, version) => (version === 1 ? { ...state, n: state.n * 100 } : state)

test('an upgrade is refused if it would skip the new migrate of a kind', async () => {
  const first = { rooms: { table: tables } }
  let node = opened({ ...first, ...place('skipped') })
  await node.room('table/x').perform('add', [12])
  await node.close()

  node = opened({
    rooms: { table: { ...tables, migrate: toCents } },
    version: 2,
    previous: first,
    ...place('skipped'),
  })
  await until(async () => /raise the `version` inside that kind/.test((await node.status()).notice ?? ''))
  await node.close()

  node = opened({
    rooms: { table: { ...tables, version: 2, migrate: toCents } },
    previous: first,
    ...place('skipped'),
  })
  await until(async () => (await node.room('table/x').linearizableState()).n === 1200)
})

test('upgrades sort rooms into kinds, and migrate only a kind with a new version', async () => {
  let node = opened({ ...tables, ...place('kinds') })
  await Promise.all([node.room('x').perform('add', [1]), node.room('old').perform('add', [2])])
  await node.close()
  const table = { ...tables, version: 2, migrate: (state) => ({ ...state, n: state.n * 10 }) }
  const second = {
    rooms: { table, notes },
    sortRoom: (name) => (name === 'old' ? null : `table/${name}`),
    previous: tables,
  }
  node = opened({ ...second, ...place('kinds'), timeout })
  await until(() => node.rooms().join() === 'table/x')
  await Promise.all([node.room('notes').perform('note', ['a']), node.room('table/x').perform('add', [1])])
  assert.throws(() => node.room('x'), /there is no kind of room "x"; the kinds are table, notes/)
  await assert.rejects(node.room('notes').perform('add', [1]), { code: 'unknown_method', methods: ['note'] })
  await node.close()

  const third = {
    rooms: {
      table,
      notes: { ...notes, version: 3, migrate: (list) => list.map((text) => text.toUpperCase()) },
    },
    previous: second,
  }
  for (let start = 0; start < 2; start++) {
    node = opened({ ...third, ...place('kinds'), timeout })
    await until(() => node.room('notes').getState()[0] === 'A')
    assert.deepEqual(
      [
        node.room('table/x').getState().n,
        (await node.stateAt((await node.status()).index, { room: 'notes' })).state,
      ],
      [11, ['A']],
    )
    await node.close()
  }

  node = opened({ rooms: { table }, version: 4, previous: third, ...place('kinds'), timeout })
  await until(async () => /no kind for the room "notes"/.test((await node.status()).notice))
})

test('a restore with changed kinds migrates them, or asks for their earlier code', async () => {
  const backup = path.join(root, 'kinds.backup')
  const previous = { rooms: { notes, table: { ...tables, version: 3 } } }
  const first = opened({ ...previous, ...place('before restore'), timeout })
  await first.room('notes').perform('note', ['a'])
  await first.backup(backup)
  const rooms = {
    ...previous.rooms,
    notes: { ...notes, version: 2, migrate: (list) => [...list, 'migrated'] },
  }
  await assert.rejects(
    conflux.restore({ rooms, ...place('not restored'), backup, changed: true }),
    /pass that code as "previous"/,
  )
  const options = { rooms, version: 4, previous, ...place('restored kinds') }
  await conflux.restore({ ...options, backup, changed: true })
  assert.deepEqual(await opened({ ...options, timeout }).linearizableState(), { notes: ['a', 'migrated'] })
})

const opening = (options) => () => conflux({ ...place('invalid'), ...options })

test('invalid kinds are refused', () => {
  assert.throws(opening({ rooms: { notes }, views: {} }), /move it into a kind/)
  assert.throws(opening({ rooms: { notes: { ...notes, methods: undefined } } }), /rooms\.notes\.methods/)
  assert.throws(opening({ rooms: { 'a/b': notes } }), /invalid name/)
})

test('both ports serve rooms, and a user with a view is present', async (t) => {
  const node = single({})
  await node.room('x').perform('add', [1])
  const operators = `http://127.0.0.1:${(await node.listen()).port}`
  assert.equal((await (await fetch(`${operators}/state?room=x`)).json()).state.n, 1)
  assert.deepEqual((await (await fetch(`${operators}/rooms`)).json()).rooms, ['x'])
  const { port } = await node.listenForUsers({ authenticate: (caller) => ({ caller }) })
  const socket = new WebSocket(`ws://127.0.0.1:${port}/socket`)
  t.after(() => socket.terminate())
  await once(socket, 'open')
  socket.send(JSON.stringify({ type: 'hello', page: 'one', sent: 0, token: 'anna' }))
  await once(socket, 'message')
  socket.send(JSON.stringify({ type: 'view', id: 1, name: 'table', args: [], room: 'x' }))
  await until(() => node.room('x').getState().here.join() === 'anna')
})

/** Takes time without reading a clock. */
const burn = () => Array.from({ length: 200_000 }, (_, n) => n).length

test('the status and the metrics name the busiest room, method and view, and failing presence', async (t) => {
  const node = single({
    methods: { work: () => ({ by: burn() }) },
    internal: { ...tables.internal, presence: ({ reject }) => reject('not now') },
    views: { slow: ({ state }) => state.n + burn() },
  })
  const room = 'a"} 1 \\'
  const operators = `http://127.0.0.1:${(await node.listen()).port}`
  await node.room(room).perform('work', [])
  assert.equal((await node.status()).presenceFailing, false)
  const { port } = await node.listenForUsers({ authenticate: (caller) => ({ caller }) })
  const socket = new WebSocket(`ws://127.0.0.1:${port}/socket`)
  t.after(() => socket.terminate())
  await once(socket, 'open')
  socket.send(JSON.stringify({ type: 'hello', page: 'one', sent: 0, token: 'anna' }))
  await once(socket, 'message')
  socket.send(JSON.stringify({ type: 'view', id: 1, name: 'slow', args: [], room }))
  const samples = [
    String.raw`conflux_busiest_room_ratio{node="a",room="a\"} 1 \\"} `,
    'conflux_busiest_method_ratio{node="a",method="work"} ',
    'conflux_busiest_view_ratio{node="a",view="slow"} ',
    'conflux_node_presence_failing{node="a"} 1',
  ]
  await until(async () => {
    await node.room(room).perform('work', [])
    const metrics = await (await fetch(`${operators}/metrics`)).text()
    return samples.every((sample) => metrics.includes(`\n${sample}`))
  })
  const own = await node.status()
  const served = await (await fetch(`${operators}/status`)).json()
  assert.deepEqual([own.presenceFailing, served.presence_failing], [true, true])
  for (const { rooms, methods, views } of [own.busiest, served.busiest]) {
    assert.deepEqual(
      [rooms, methods, views].map(([{ name, share }]) => share > 0 && name),
      [room, 'work', 'slow'],
    )
  }
})

test('a view is not charged for the time that it waits behind methods', async (t) => {
  const gate = new Int32Array(new SharedArrayBuffer(4))
  const node = single({
    check: false,
    methods: {
      work() {
        Atomics.wait(gate, 0, 0, 50)
        return { by: 1 }
      },
    },
    views: { count: ({ state }) => state.n },
  })
  await node.room('x').perform('work', [])
  const { port } = await node.listenForUsers({ authenticate: (caller) => ({ caller }) })
  const socket = new WebSocket(`ws://127.0.0.1:${port}/socket`)
  t.after(() => socket.terminate())
  await once(socket, 'open')
  socket.send(JSON.stringify({ type: 'hello', page: 'one', sent: 0, token: 'anna' }))
  await once(socket, 'message')
  socket.send(JSON.stringify({ type: 'view', id: 1, name: 'count', args: [], room: 'x' }))
  await once(socket, 'message')
  // The next method is always ready, so it occupies the thread when the view of the last one is due.
  await Promise.all(
    Array.from({ length: 4 }, async () => {
      for (let n = 0; n < 10; n++) await node.room('x').perform('work', [])
    }),
  )
  const {
    methods: [method],
    views: [view],
  } = (await node.status()).busiest
  assert.ok(view.share < method.share / 4, JSON.stringify({ method, view }))
})

test('the devtools list an invalid effect as stuck', async () => {
  const node = single({ effects: () => ({ short: { run: 'mail', method: 'sent' } }) })
  await node.room('x').perform('add', [1])
  const url = `http://127.0.0.1:${(await node.listen()).port}/inspect/agendas`
  const answer = await fetch(url, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: '{}',
  })
  const {
    agendas: [
      {
        effects: [{ id, kind, problem }],
        effect_count: count,
      },
    ],
  } = await answer.json()
  assert.deepEqual([id, kind, count], ['short', 'mail', 1])
  assert.match(problem, /uuid/i)
})

const sums = (node) => node.rooms().map((name) => node.room(name).getState().n)

test('sleeping rooms are read, loaded, migrated and restored', async () => {
  const names = Array.from({ length: 20 }, (_, nth) => `r${String(nth).padStart(2, '0')}`)
  const options = { ...tables, ...place('sleep'), roomsAwake: 2 }
  const first = opened(options)
  await first.ready()
  const events = []
  first.subscribe((event) => events.push(event))
  for (const [nth, name] of names.entries()) await first.room(name).perform('add', [nth])
  await until(async () => (await first.status()).roomsAsleep === 18)
  await assert.rejects(first.linearizableState(), { code: 'rooms_sleep', message: /node\.rooms\(\)/ })
  assert.throws(() => first.getState(), { code: 'rooms_sleep' })
  assert.throws(() => first.getProvisionalState(), { code: 'rooms_sleep' })
  assert.equal((await first.room('r03').linearizableState()).n, 3)
  assert.deepEqual(
    [first.rooms(), sums(first), (await first.status()).roomsAsleep],
    [names, [...names.keys()], 18],
  )
  assert.deepEqual(await first.room('r03').view('table', [], { caller: 'anna' }), ['r03', 3])
  await first.room('r03').perform('add', [100])
  assert.deepEqual(
    events
      .filter(({ room }) => room === 'r03')
      .map(({ asleep, loaded, roomState }) => [asleep, loaded, roomState?.n]),
    [
      [undefined, undefined, 3],
      [true, undefined, undefined],
      [undefined, true, 3],
      [undefined, undefined, 103],
    ],
  )
  await first.close()

  const next = { version: 2, previous: tables, migrate: (state) => ({ ...state, n: state.n * 10 }) }
  const expected = names.map((_, nth) => (nth === 3 ? 1030 : 10 * nth))
  const second = opened({ ...options, ...next })
  await second.ready()
  await until(() => second.room('r03').getState().n === 1030)
  assert.deepEqual(sums(second), expected)
  const backup = path.join(root, 'sleep.backup')
  await second.backup(backup)
  await second.close()

  const { id, disk } = place('sleep restored')
  const { timeout: _, ...container } = tables
  await conflux.restore({ ...container, ...next, id, disk, backup })
  const third = opened({ ...tables, ...next, ...place('sleep restored') })
  await third.ready()
  await until(() => third.linearizableState().catch(() => false))
  assert.deepEqual(Object.keys(third.getState()).toSorted(), names)
  assert.deepEqual(sums(third), expected)
})

test('followers and a learner keep up with rooms that sleep', async () => {
  const channel = { name: 'memory', channelName: 'sleep with a learner' }
  const nodes = ['a', 'b', 'c', 'd'].map((id) =>
    opened({
      ...tables,
      id,
      channel,
      roomsAwake: 1,
      ...(id === 'a' ? { learner: true } : { clusterSize: 3 }),
    }),
  )
  await Promise.all(nodes.map((node) => node.ready()))
  for (let round = 0; round < 5; round++)
    await Promise.all(
      nodes.flatMap((node) => ['x', 'y', 'z'].map((room) => node.perform('add', [1], { room }))),
    )
  for (const node of nodes)
    await until(
      async () =>
        ['x', 'y', 'z'].every((room) => node.room(room).getState().n === 20) &&
        (await node.status()).roomsAsleep === 2,
    )
  assert.equal((await nodes[0].status()).role, 'learner')
  assert.throws(() => single({ learner: 'yes' }), /"learner" must be true or false/)
})
