'use strict'
// What is hard to get right: ends, odd values, and functions that differ between nodes.

const assert = require('node:assert/strict')
const { once } = require('node:events')
const http = require('node:http')
const net = require('node:net')
const { test } = require('node:test')
const v8 = require('node:v8')
const vm = require('node:vm')
const { Worker } = require('node:worker_threads')
const conflux = require('..')
const { cluster, opened } = require('./cluster')

const counter = {
  initialState: { n: 0 },
  methods: { add: (/** @type {any} */ _, by = 1) => ({ by }) },
  reduce: (/** @type {any} */ state, /** @type {any} */ { by }) => ({ n: state.n + by }),
}

test('the leader answers and continues whatever a method throws or returns', async () => {
  /** @type {Record<string, () => any>} */
  const odd = {
    number: () => Object.assign(new Error('x'), { message: 404 }),
    symbol: () => {
      throw Object.assign(new Error('x'), { name: Symbol('s') })
    },
    bare: () => {
      throw Object.create(null)
    },
    getter: () => ({
      get at() {
        throw new Error('no')
      },
    }),
    proxy: () =>
      new Proxy(
        {},
        {
          ownKeys() {
            throw new Error('no')
          },
        },
      ),
    long: () => ({ text: 'x'.repeat(2 ** 20) }),
    match: () => /a/.exec('a'),
  }
  const [node] = cluster({ ...counter, methods: { ...counter.methods, ...odd } }, ['a'])
  for (const name of Object.keys(odd))
    await assert.rejects(node.perform(name), { code: name === 'number' ? 'rejected' : 'failed' }, name)
  await node.perform('add')
  assert.deepEqual(node.getState(), { n: 1 })
})

test('a closing node answers pending calls and notifies its subscribers', async () => {
  const nodes = cluster(counter)
  await Promise.all(nodes.map((node) => node.perform('add')))
  for (const node of nodes.slice(0, 2)) {
    let heard = 0
    node.subscribe((/** @type {any} */ { index }) => {
      heard = index
    })
    const performing = Array.from({ length: 200 }, () => node.perform('add'))
    await node.close()
    for (const { status } of await Promise.allSettled(performing)) assert.equal(status, 'fulfilled')
    assert.equal(heard, node.getState().n)
  }
})

test('a cluster continues after one worker thread ends', async () => {
  const source = `
    const { workerData, parentPort } = require('node:worker_threads')
    const conflux = require(workerData.package)
    const node = conflux({ id: 'w', clusterSize: 3, channel: { name: 'memory', channelName: 'workers' }, initialState: 0, code: 'the same',
      methods: { add: () => 1 }, reduce: (state, by) => state + by })
    node.perform('add').then(() => node.transferLeadership('w').catch(() => {})).then(() => parentPort.postMessage('leads'))`
  const worker = new Worker(source, { eval: true, workerData: { package: require.resolve('..') } })
  const options = {
    clusterSize: 3,
    channel: { name: 'memory', channelName: 'workers' },
    initialState: 0,
    code: 'the same',
    methods: { add: () => 1 },
  }
  const [a] = ['a', 'b'].map((id) =>
    opened({ ...options, id, reduce: (/** @type {number} */ state, /** @type {number} */ by) => state + by }),
  )
  await once(worker, 'message')
  await worker.terminate()
  await a.perform('add')
  assert.equal(a.getState(), 2)
})

test('nodes that begin with different states refuse each other', async () => {
  const channel = { name: 'memory', channelName: 'beginnings' }
  const [a, b] = [0, 100].map((n) =>
    opened({ ...counter, id: `n${n}`, clusterSize: 2, channel, initialState: { n } }),
  )
  await assert.rejects(a.perform('add', [], 1500), { code: 'never_proposed' })
  assert.match((await b.status()).notice, /n0/)
})

test('a reducer that fails on one node alone stops that node, and shows no wrong state', async (t) => {
  t.mock.method(console, 'error', () => {})
  let isBad = false
  const channel = { name: 'memory', channelName: 'failing' }
  const reduce =
    (/** @type {string} */ id) =>
    (/** @type {any} */ state, /** @type {any} */ { by }) => {
      if (id === 'c' && isBad) throw new Error('only here')
      return { n: state.n + by }
    }
  const [a, , c] = ['a', 'b', 'c'].map((id) =>
    opened({ ...counter, id, clusterSize: 3, channel, code: 'the same', check: false, reduce: reduce(id) }),
  )
  await c.perform('add')
  if ((await a.status()).leader === 'c') await a.transferLeadership('a')
  isBad = true
  await a.perform('add')
  assert.match(await c.stopped(), /only here/)
  assert.deepEqual([a.getState(), c.getState()], [{ n: 2 }, { n: 1 }])
})

test('consumed changes are released', async () => {
  v8.setFlagsFromString('--expose-gc')
  const collect = vm.runInNewContext('gc')
  const [node] = cluster({ ...counter, check: false }, ['a'])
  await node.perform('add')
  /** @type {WeakRef<object> | null} */
  let first = null
  for await (const { state } of node.changes({ from: 0 })) {
    first ??= new WeakRef(state)
    if (state.n === 100) break
    await node.perform('add')
  }
  // What a promise has held lives as long as this turn of the event loop.
  while (first?.deref() !== undefined) {
    await new Promise(setImmediate)
    collect()
    await node.perform('add')
  }
})

test('a subscriber receives only later actions', async () => {
  const [node] = cluster(counter, ['a'])
  /** @type {number[]} */
  const late = []
  let known = 0
  const unsubscribe = node.subscribe(() => {
    unsubscribe()
    known = node.getState().n
    node.subscribe((/** @type {any} */ { index }) => late.push(index))
  })
  await Promise.all(Array.from({ length: 50 }, () => node.perform('add')))
  await node.perform('add')
  assert.deepEqual(
    late,
    Array.from({ length: 51 - known }, (_, i) => known + 1 + i),
  )
})

test('a method that reads the node sees earlier calls', async () => {
  /** @type {any} */
  let node = null
  node = opened({
    id: 'a',
    clusterSize: 1,
    channel: { name: 'memory', channelName: 'asking' },
    initialState: /** @type {string[]} */ ([]),
    methods: {
      add: (/** @type {any} */ _, /** @type {string} */ word) =>
        node.getProvisionalState().includes(word) ? null : word,
    },
    reduce: (/** @type {string[]} */ state, /** @type {string} */ word) => [...state, word],
  })
  await Promise.all(Array.from({ length: 20 }, () => node.perform('add', ['one'])))
  assert.deepEqual(node.getState(), ['one'])
})

test('a state is normalized to its JSON form', async () => {
  const [node] = cluster(
    { ...counter, reduce: (/** @type {any} */ state) => ({ n: -state.n, gone: undefined }) },
    ['a'],
  )
  await node.perform('add')
  assert.ok(Object.is(node.getState().n, 0) && !('gone' in node.getState()))
})

test('a server with a relay answers other upgrades as before', async () => {
  const server = conflux.attachRelay(http.createServer((_, response) => response.end('hello')))
  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
  const socket = net.connect(/** @type {net.AddressInfo} */ (server.address()).port, '127.0.0.1')
  socket.write('GET / HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n\r\n')
  let said = ''
  for await (const part of socket) said += part
  assert.match(said, /^HTTP\/1\.1 200 OK[^]*hello/)
  server.close()
})

test('a lone surrogate in a view becomes U+FFFD', async () => {
  const [high, low] = '😀'.split('')
  const views = {
    cut: () => ({ [high]: 1, list: [`a${low}`, '😀'], [low]: { [high]: high } }),
    wrong: () => [high, NaN],
  }
  const [node] = cluster({ ...counter, views }, ['a'])
  assert.deepEqual(await node.view('cut', [], { caller: 'anna' }), {
    '\uFFFD': { '\uFFFD': '\uFFFD' },
    list: ['a\uFFFD', '😀'],
  })
  await assert.rejects(node.view('wrong', [], { caller: 'anna' }), /NaN at view\[1\]/)
})
