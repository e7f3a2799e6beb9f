'use strict'
// Operations on nodes inside Node: changing the code, restarting, moving, backing up and recovering.

const assert = require('node:assert/strict')
const { execFileSync, spawnSync } = require('node:child_process')
const { once } = require('node:events')
const fs = require('node:fs')
const net = require('node:net')
const os = require('node:os')
const path = require('node:path')
const { after, test } = require('node:test')
const { combineReducers, createReducer } = require('@reduxjs/toolkit')
const { connect } = require('conflux/client')
const { freePort, until } = require('conflux/testing')
const conflux = require('..')
const { cluster, opened } = require('./cluster')

const root = fs.mkdtempSync(path.join(os.tmpdir(), 'conflux-operations-'))
after(() => fs.rmSync(root, { recursive: true, maxRetries: 5 }))

/** Returns a function that opens a node of one cluster, each time on the same disk. */
function onDisks(name, clusterSize = 1) {
  const open = (container, id = 'a') =>
    opened({
      id,
      clusterSize,
      channel: { name: 'memory', channelName: name },
      disk: open.disk(id),
      ...container,
    })
  open.disk = (id = 'a') => path.join(root, name, id)
  return open
}

const v1 = {
  initialState: { bookings: [] },
  methods: { book: (_, guest) => ({ type: 'BOOKED', guest }) },
  reduce(state, action) {
    if (action.type === 'BOOKED') state.bookings.push(action.guest)
  },
}

const v2 = {
  version: 2,
  initialState: { guests: {} },
  methods: {
    book: (_, guest) => ({ type: 'RESERVED', guest }),
    cancel: (_, guest) => ({ type: 'CANCELED', guest }),
  },
  reduce({ guests }, { type, guest }) {
    if (type === 'RESERVED') guests[guest] = (guests[guest] ?? 0) + 1
    if (type === 'CANCELED') delete guests[guest]
  },
  migrate: ({ bookings }) => ({
    guests: Object.fromEntries(
      bookings.map((guest) => [guest, bookings.filter((other) => other === guest).length]),
    ),
  }),
}

/** Waits for the snapshot that a new node writes after its first batch. Later actions stay in the log, and a restart reduces them again. */
async function firstSnapshot(node, disk) {
  await node.linearizableState()
  await until(() => fs.readdirSync(disk).some((name) => /^snapshot-[\da-f-]+$/.test(name)))
}

/** Writes a disk with three bookings of version 1 in its log, and returns how to open it. */
async function booked(name, container = v1) {
  const open = onDisks(name)
  const node = open(container)
  await firstSnapshot(node, open.disk())
  for (const guest of ['ada', 'bo', 'cy']) await node.perform('book', [guest])
  await node.close()
  return open
}

test('a rolling restart under load loses nothing, and a page of the old version shows the new state', async (t) => {
  const open = onDisks('rolling', 3)
  const ids = ['a', 'b', 'c']
  const nodes = ids.map((id) => open(v1, id))
  const ports = await Promise.all(nodes.map(async (node) => (await node.listen()).port))
  // A restarted node refuses a retry whose first try was before the oldest request id in its snapshot: see decision 31.
  await nodes[0].perform('book', ['first'], { requestId: 'first', timeout: 60_000 })
  await Promise.all(nodes.map((node) => node.linearizableState()))
  const store = connect(
    ports.map((port) => `http://127.0.0.1:${port}`),
    { ...v1, timeout: 60_000, onError() {} },
  )
  const acknowledged = { first: 1 }
  let count = 0
  let isLoading = true
  t.after(() => store.close())
  const load = (async () => {
    // oxlint-disable-next-line no-unmodified-loop-condition
    for (; isLoading; count++) acknowledged[(await store.perform('book', [`guest ${count}`])).guest] = 1
  })()
  const moreCalls = (target = count + 10) => Promise.race([load, until(() => count >= target)])
  for (const [nth, id] of ids.entries()) {
    await moreCalls()
    if (nth === 1)
      await assert.rejects(nodes[0].perform('cancel', ['x'], 60_000), {
        code: 'failed',
        message: /until all voters run the new code/,
      })
    await nodes[nth].close()
    nodes[nth] = open({ ...v2, previous: v1 }, id)
    await nodes[nth].listen({ port: ports[nth] })
    assert.deepEqual(Object.keys(await nodes[nth].linearizableState()), ['guests'])
  }
  await until(() => nodes[0].perform('cancel', ['nobody']).catch(() => false))
  await moreCalls()
  isLoading = false
  await load
  for (const node of nodes) assert.deepEqual(await node.linearizableState(), { guests: acknowledged })
  assert.deepEqual(store.getState(), { guests: acknowledged })
})

test('a single node has upgraded when it is ready, and later opens without the old code', async () => {
  const open = await booked('single')
  const upgraded = open({ ...v2, previous: v1 })
  await upgraded.perform('cancel', ['bo'])
  await upgraded.close()
  assert.deepEqual(await open(v2).linearizableState(), { guests: { ada: 1, cy: 1 } })
})

test('edited code is refused with advice, and the data stays', async () => {
  const open = await booked('edited')
  await assert.rejects(
    open({ ...v2, version: 1 }).ready(),
    /cannot open: its data was written by other functions.*previous: old/,
  )
  assert.throws(() => open({ ...v2, version: 1, previous: v1 }), /pass version: 2/)
  assert.deepEqual(await open(v1).linearizableState(), { bookings: ['ada', 'bo', 'cy'] })
})

const named = (type) => ({
  ...v1,
  reduce: (state, action) => (action.type === type ? v1.reduce(state, { ...action, type: 'BOOKED' }) : state),
})

test('a reducer that renames an action behind the same source text is refused', async () => {
  const open = await booked('renamed', named('BOOKED'))
  await assert.rejects(
    open(named('RESERVED')).ready(),
    /of type "BOOKED" at index \d has no effect with this code.*previous: old/,
  )
  assert.deepEqual(await open(named('BOOKED')).linearizableState(), { bookings: ['ada', 'bo', 'cy'] })
})

test('a migration that breaks the invariant is not applied', async () => {
  const open = await booked('invariant')
  const node = open({ ...v2, previous: v1, invariant: ({ guests }) => !guests.bo || 'bo is banned' })
  await until(async () => /bo is banned/.test((await node.status()).notice))
  await node.close()
  assert.deepEqual(await open(v1).linearizableState(), { bookings: ['ada', 'bo', 'cy'] })
})

test('a new top-level key needs no option', async () => {
  const counting = {
    ...v1,
    reduce(state, action) {
      state[action.guest === 'vip' ? 'vips' : 'bookings'].push(action.guest)
    },
  }
  const open = await booked('key', counting)
  const node = open({ ...counting, initialState: { bookings: [], vips: [] } })
  await node.perform('book', ['vip'])
  assert.deepEqual(node.getState(), { bookings: ['ada', 'bo', 'cy'], vips: ['vip'] })
})

test('a new top-level key keeps the value that actions gave it', async () => {
  const settings = {
    methods: { set: (_, key, value) => ({ key, value }) },
    reduce: (state, { key, value }) => ({ ...state, [key]: value }),
  }
  const open = onDisks('written key')
  const node = open({ ...settings, initialState: {} })
  await firstSnapshot(node, open.disk())
  await node.perform('set', ['theme', 'dark'])
  await node.perform('set', ['size', 1])
  await node.close()
  const initialState = {
    theme: 'light',
    size: 1,
    ...Object.fromEntries([...'abcdefghij'].map((key) => [key, 0])),
  }
  assert.deepEqual(await open({ ...settings, initialState }).linearizableState(), {
    ...initialState,
    theme: 'dark',
  })
})

/** A container of slices. Each counts all actions. */
const sliced = (...names) => ({
  initialState: Object.fromEntries(names.map((name) => [name, { n: 0 }])),
  methods: { count: () => ({ type: 'count' }) },
  reduce: combineReducers(
    Object.fromEntries(
      names.map((name) => [
        name,
        createReducer({ n: 0 }, (on) =>
          on.addCase('count', (state) => {
            state.n += 1
          }),
        ),
      ]),
    ),
  ),
})

test('a new slice starts with its initial state', async () => {
  const open = onDisks('slices')
  const node = open(sliced('old'))
  await firstSnapshot(node, open.disk())
  await node.perform('count')
  await node.close()
  const later = open(sliced('old', 'added'))
  await later.perform('count')
  assert.deepEqual(later.getState(), { old: { n: 2 }, added: { n: 1 } })
})

const adding = (step) => ({
  initialState: 0,
  methods: { add: () => 1 },
  reduce: (n) => n + step,
  check: false,
})

test('a node reopens a log in which a faulty leader has recorded other effects', async (t) => {
  t.mock.method(console, 'error', () => {})
  const open = onDisks('faulty leader', 3)
  const a = open(adding(1), 'a')
  const b = open(adding(1), 'b')
  const c = open(adding(2), 'c')
  await firstSnapshot(a, open.disk())
  await until(
    async () =>
      (await c.status()).role === 'leader' ||
      a
        .transferLeadership('c')
        .catch(() => {})
        .then(() => false),
  )
  await a.perform('add')
  await a.close()
  assert.deepEqual([await open(adding(1), 'a').linearizableState(), await b.linearizableState()], [1, 1])
})

test('wake performs its call once, also after the leader has closed', async () => {
  const nodes = cluster({
    initialState: { at: null, rings: 0 },
    methods: { set: ({ elapsed }, ms) => ({ at: elapsed + ms }), ring: () => ({ at: null }) },
    reduce: ({ rings }, { at }) => ({ at, rings: rings + Number(at === null) }),
    wake: ({ at }) => (at === null ? null : { at, method: 'ring' }),
  })
  await nodes[0].perform('set', [500])
  const { leader } = await nodes[0].status()
  await nodes.find(({ id }) => id === leader).close()
  const other = nodes.find(({ id }) => id !== leader)
  await until(() => other.getState().rings > 0)
  assert.deepEqual(await other.linearizableState(), { at: null, rings: 1 })
})

test('wake performs a call that is overdue by the wall clock at once', async () => {
  const [node] = cluster({
    initialState: [],
    methods: { set: ({ time }, ms) => time + ms, ring: () => 0 },
    reduce: (times, time) => (time === 0 ? times.slice(1) : [...times, time]),
    wake: ([time]) => (time === undefined ? null : { time, method: 'ring' }),
  })
  for (const ms of [-3_600_000, 100, 3_600_000]) await node.perform('set', [ms])
  await until(() => node.getState().length === 1)
  assert.ok(node.getState()[0] > Date.now())
})

test('the client and the store need one request id for each concurrent call', async (t) => {
  const node = onDisks('numbered')({ ...adding(1), requestIdsMax: 5 })
  const url = `http://127.0.0.1:${(await node.listen()).port}`
  const client = (await import('../browser/client.js')).default(url)
  // Over a socket, the store would take the 16 ids of a page.
  const store = connect(url, { WebSocket: null })
  t.after(() => Promise.all([client.close(), store.close()]))
  await node.perform('add')
  assert.deepEqual([(await node.status()).formatLevel, await node.raiseFormatLevel()], [8, 8])
  await Promise.all(
    [client, client, client, store].map(async (caller) => {
      for (let n = 0; n < 25; n++) await caller.perform('add')
    }),
  )
  assert.equal(node.getState(), 101)
})

test('a copied directory opens only with moved', async () => {
  const open = await booked('original')
  const copy = onDisks('copy')
  fs.cpSync(open.disk(), copy.disk(), { recursive: true })
  await assert.rejects(copy(v1).ready(), /pass moved: true/)
  const moved = copy({ ...v1, moved: true })
  await moved.ready()
  await moved.close()
  // It has lost its vote, and was the only voter.
  await conflux.recover({ ...v1, id: 'a', disk: copy.disk() })
  assert.deepEqual(await copy(v1).linearizableState(), { bookings: ['ada', 'bo', 'cy'] })
})

test('a backup is restored, also by a later version', async () => {
  const node = (await booked('backed up'))(v1)
  const backup = path.join(root, 'backup')
  await node.linearizableState()
  assert.deepEqual(await node.backup(backup), { index: 3 })
  for (const [name, container, state] of [
    ['restored', v1, { bookings: ['ada', 'bo', 'cy'] }],
    ['restored later', { ...v2, previous: v1 }, { guests: { ada: 1, bo: 1, cy: 1 } }],
  ]) {
    const open = onDisks(name)
    await conflux.restore({ ...container, id: 'a', disk: open.disk(), backup })
    assert.deepEqual(await open(container).linearizableState(), state)
  }
  await assert.rejects(conflux.restore({ ...v1, id: 'a', disk: onDisks('restored later').disk(), backup }))
})

test('one node of three is recovered alone', async () => {
  const open = onDisks('recovered', 3)
  const nodes = ['a', 'b', 'c'].map((id) => open(v1, id))
  await nodes[0].perform('book', ['ada'])
  await Promise.all(nodes.map((node) => node.close()))
  const options = { ...v1, id: 'a', disk: open.disk() }
  const planned = await conflux.recover({ ...options, dryRun: true })
  assert.deepEqual([planned.index, planned.voters], [1, ['a', 'b', 'c']])
  assert.equal((await conflux.recover(options)).index, 1)
  const alone = open({ ...v1, clusterSize: 1 })
  await alone.perform('book', ['bo'])
  assert.deepEqual(alone.getState(), { bookings: ['ada', 'bo'] })
})

test('a node reopens its log in the heap in which it wrote it', () => {
  const program = `
    const node = require('conflux')({
      id: 'a', clusterSize: 1, channel: { name: 'memory' }, disk: process.argv[1], check: false, timeout: 100_000,
      initialState: [], methods: { add: (_, n) => n }, reduce: (list, n) => [...list, n],
    })
    node.subscribe(() => {})
    node.linearizableState().then(async ({ length }) => {
      for (let n = length; n < 8000; n += 100) await Promise.all(Array.from({ length: 100 }, (_, i) => node.perform('add', [n + i])))
      console.log(length, node.getState().length)
      await node.close()
    })`
  const run = () =>
    execFileSync(process.execPath, ['--max-old-space-size=96', '-e', program, path.join(root, 'heap')], {
      cwd: __dirname,
      encoding: 'utf8',
    })
  assert.deepEqual([run(), run()], ['0 8000\n', '8000 8000\n'])
})

test('the development check names a reducer that depends on the time zone', () => {
  for (const hour of [
    'new Date(at).getHours()',
    'Temporal.Instant.fromEpochMilliseconds(at).toZonedDateTimeISO(Temporal.Now.timeZoneId()).hour',
  ]) {
    const program = `
      const node = require('conflux')({
        id: 'a', clusterSize: 1, channel: { name: 'memory' }, check: true,
        initialState: 0, methods: { set: () => ({ at: 0 }) }, reduce: (_, { at }) => ${hour},
      })
      node.perform('set').finally(() => node.close())`
    const { stderr } = spawnSync(process.execPath, ['-e', program], { cwd: __dirname, encoding: 'utf8' })
    assert.match(stderr, /time zone/, hour)
  }
})

/** Unpacks data that the release b5819b3 wrote, and returns a function that runs its program on it. */
function released(name) {
  const from = path.join(__dirname, 'released/b5819b3', name)
  execFileSync('tar', ['-xzf', `${from}-data.tar.gz`, '-C', root])
  const run = () =>
    JSON.parse(
      execFileSync(process.execPath, [`${from}.cjs`, path.join(root, `${name}-data`)], { encoding: 'utf8' }),
    )
  return { run, state: JSON.parse(fs.readFileSync(`${from}.state.json`, 'utf8')) }
}

for (const name of ['in-node', 'in-place']) {
  test(`the data ${name} of b5819b3 opens with its own program, and again after that`, () => {
    const { run, state } = released(name)
    assert.deepEqual([run(), run()], [state, state])
  })
}

test("a closed node's port is free at once", async () => {
  const peers = {
    a: `127.0.0.1:${await freePort()}`,
    b: `127.0.0.1:${await freePort()}`,
    c: `127.0.0.1:${await freePort()}`,
  }
  const counter = {
    initialState: 0,
    methods: { add: () => 1 },
    reduce: (state) => state + 1,
    clusterSize: 3,
    timeout: 60_000,
  }
  const open = (id) =>
    opened({
      ...counter,
      id,
      disk: path.join(root, `port ${id}`),
      channel: { name: 'tcp', listen: peers[id], peers },
    })
  const nodes = Object.fromEntries(Object.keys(peers).map((id) => [id, open(id)]))
  for (const id of 'abcabcab') {
    await nodes[id].perform('add')
    await nodes[id].close()
    const server = net.createServer().listen(Number(peers[id].split(':')[1]), '127.0.0.1')
    await once(server, 'listening')
    await once(server.close(), 'close')
    nodes[id] = open(id)
  }
  assert.equal(await nodes.b.linearizableState(), 8)
})
