import assert from 'node:assert/strict'
import { once } from 'node:events'
import http from 'node:http'
import { after, before, test } from 'node:test'
import { connect } from 'conflux/client'
import { cluster } from './cluster.js'

/** @typedef {{ n: number, log: string[] }} State */

const container = {
  initialState: /** @type {State} */ ({ n: 0, log: [] }),
  methods: {
    /** @param {any} context @param {number} by */
    add({ state, reject }, by) {
      if (state.n + by > 9) reject('too much')
      return { type: 'ADD', by }
    },
  },
  /** @param {State} state @param {any} action */
  reduce: (state, action) => (action.type === 'ADD' ? { ...state, n: state.n + action.by } : state),
}

/** @type {any} */
let node
/** @type {string} */
let url
/** @type {import('conflux/client').Store[]} */
const stores = []

before(async () => {
  [node] = cluster(container, ['a'])
  url = `http://127.0.0.1:${(await node.listen()).port}`
})

after(() => Promise.all(stores.map((store) => store.close())))

/** @param {any} [options] */
async function connected(options) {
  const store = connect(url, options)
  stores.push(store)
  await store.ready()
  return store
}

/** Waits for a state. @param {import('conflux/client').Store} store @param {(state: State) => boolean} isGood */
function seen(store, isGood) {
  return new Promise((/** @type {(value?: any) => void} */ resolve) => {
    const look = () => {
      if (!isGood(store.getState())) return
      unsubscribe()
      resolve()
    }
    const unsubscribe = store.subscribe(look)
    look()
  })
}

test('a store with the reducer follows the cluster, and keeps what is the same', async () => {
  const store = await connected({ reduce: container.reduce })
  const { n, log } = store.getState()
  await node.perform('add', [1])
  await seen(store, (state) => state.n === n + 1)
  assert.equal(store.getState().log, log)
})

test('a store without the reducer gets what changed', async () => {
  const store = await connected()
  const { n, log } = store.getState()
  await node.perform('add', [1])
  await seen(store, (state) => state.n === n + 1)
  assert.equal(store.getState().log, log)
})

test('a store goes on with the new state when the cluster was begun anew', async () => {
  const [first] = cluster(container, ['a'])
  const { port } = await first.listen()
  for (let n = 0; n < 3; n += 1) await first.perform('add', [1])
  const following = [undefined, container.reduce].map((reduce) => connect(`http://127.0.0.1:${port}`, { reduce, onError: () => {} }))
  stores.push(...following)
  await Promise.all(following.map((store) => seen(store, (state) => state?.n === 3)))
  await first.close()
  const [second] = cluster(container, ['a'])
  await second.ready()
  await second.listen({ port })
  await second.perform('add', [7])
  await Promise.all(following.map((store) => seen(store, (state) => state.n === 7)))
})

test('a perform is shown at once, and taken back when the leader refuses it', async () => {
  const store = await connected(container)
  const { n } = store.getState()
  /** @type {number[]} */
  const shown = []
  store.subscribe(() => shown.push(store.getState().n))
  const performing = store.perform('add', [2])
  assert.equal(store.getState().n, n + 2)
  assert.deepEqual(await performing, { type: 'ADD', by: 2 })
  await seen(store, (state) => state.n === n + 2)
  // This store does not know the rule that the leader has.
  const loose = await connected({ ...container, methods: { add: (/** @type {any} */ _, /** @type {number} */ by) => ({ type: 'ADD', by }) } })
  const refused = loose.dispatch({ type: 'add', payload: 50 })
  assert.equal(loose.getState().n, n + 52)
  await assert.rejects(refused, { code: 'rejected', message: /too much/ })
  assert.equal(loose.getState().n, n + 2)
  assert.deepEqual(shown, [n + 2])
})

test('many performs of two stores end in the same state', async () => {
  const [one, other] = await Promise.all([connected(container), connected(container)])
  const { n } = one.getState()
  const steps = [1, -1, 1, 1, -2, 1, 1, -1]
  await Promise.all(steps.flatMap((by) => [one.perform('add', [by]), other.perform('add', [-by])]))
  await Promise.all([one, other].map((store) => seen(store, (state) => state.n === n)))
  assert.equal(node.getState().n, n)
})

test('an effect is shown once, also where the browser cannot predict the action or the state', async () => {
  const timed = {
    initialState: { n: 0, until: 0 },
    methods: { add: (/** @type {any} */ { time }) => ({ by: 1, at: time }) },
    reduce: (/** @type {any} */ state, /** @type {any} */ { by }, /** @type {any} */ world) => ({ n: state.n + by, until: by > 1 ? world.elapsed : 0 }),
  }
  const [other] = cluster({ ...timed, methods: { ...timed.methods, wait: () => ({ by: 2 }) } }, ['a'])
  const store = connect(`http://127.0.0.1:${(await other.listen()).port}`, timed)
  stores.push(store)
  await store.ready()
  /** @type {number[]} */
  const shown = []
  store.subscribe(() => shown.push(store.getState().n))
  for (let i = 0; i < 5; i++) await store.perform('add')
  assert.deepEqual(shown, [1, 2, 3, 4, 5])
  await store.perform('wait')
  assert.deepEqual(store.getState(), other.getState())
  assert.ok(store.getState().until > 0)
})

test('a store that is there before its node gets the state later', async () => {
  const reserved = http.createServer().listen(0, '127.0.0.1')
  await once(reserved, 'listening')
  const { port } = /** @type {import('node:net').AddressInfo} */ (reserved.address())
  await new Promise((resolve) => { reserved.close(resolve) })
  /** @type {any} */
  let store = null
  await new Promise((onError) => { store = connect(`http://127.0.0.1:${port}`, { ...container, timeout: 200, onError }) })
  stores.push(store)
  const [late] = cluster(container, ['a'])
  await late.perform('add', [3])
  await late.listen({ port })
  await store.ready()
  assert.equal(store.getState().n, 3)
})

test('performs that were begun together are predicted one after the other', async () => {
  const numbered = {
    initialState: /** @type {number[]} */ ([]),
    methods: { add: (/** @type {any} */ { index }) => index },
    reduce: (/** @type {number[]} */ state, /** @type {number} */ index) => [...state, index],
  }
  const [other] = cluster(numbered, ['a'])
  const store = connect(`http://127.0.0.1:${(await other.listen()).port}`, numbered)
  stores.push(store)
  await store.ready()
  const performing = [store.perform('add'), store.perform('add')]
  assert.deepEqual(store.getState(), [1, 2])
  await Promise.all(performing)
  assert.deepEqual(store.getState(), [1, 2])
})

test('a store can be closed while its node is away, and a listener that throws stops nothing', async () => {
  const [other] = cluster(container, ['a'])
  const store = connect(`http://127.0.0.1:${(await other.listen()).port}`, { ...container, onError() {} })
  await store.ready()
  /** @type {Promise<unknown>} */
  const thrown = new Promise((resolve) => {
    const listeners = process.listeners('uncaughtException')
    process.removeAllListeners('uncaughtException')
    process.once('uncaughtException', (error) => {
      for (const listener of listeners) process.on('uncaughtException', listener)
      resolve(error.message)
    })
  })
  const unsubscribe = store.subscribe(() => {
    unsubscribe()
    throw new Error('of a listener')
  })
  await store.perform('add', [1])
  assert.equal(await thrown, 'of a listener')
  await other.close()
  await store.close()
})

test('a store that starts on the initial state applies an in-place reducer once', async () => {
  const words = { initialState: [], methods: { append: (_, word) => word }, reduce: (state, word) => { state.push(word) } }
  const [other] = cluster({ ...words, initialState: [] }, ['a'])
  const store = connect(`http://127.0.0.1:${(await other.listen()).port}`, words)
  stores.push(store)
  await store.ready()
  const shown = []
  store.subscribe(() => shown.push(store.getState()))
  await store.perform('append', ['foo'])
  assert.deepEqual([shown, words.initialState], [[['foo']], []])
})

/** A proxy in front of a node. `onPerform(body, forward, response)` decides what becomes of each perform. */
async function proxied(t, other, onPerform) {
  const { port } = await other.listen()
  const requests = []
  const server = http.createServer(async (request, response) => {
    const body = Buffer.concat(await request.toArray())
    requests.push(request.url)
    const forward = () => new Promise((resolve) => {
      http.request({ host: '127.0.0.1', port, method: request.method, path: request.url, headers: request.headers }, resolve).on('error', () => {}).end(body)
    })
    const pass = async (answer) => (answer ??= await forward()).on('error', () => {}).pipe(response.writeHead(answer.statusCode, answer.headers))
    if (request.url.startsWith('/perform')) onPerform(JSON.parse(body), { forward, pass, response })
    else pass()
  }).listen(0, '127.0.0.1')
  await once(server, 'listening')
  t.after(() => server.close().closeAllConnections())
  return { address: `http://127.0.0.1:${server.address().port}`, requests }
}

const appending = { initialState: [], methods: { append: (_, word) => word }, reduce: (state, word) => { state.push(word) } }

async function recording(address, options) {
  const store = connect(address, { ...appending, onError() {}, ...options })
  await store.ready()
  const shown = []
  store.subscribe(() => shown.push(store.getState().join('')))
  return { store, shown }
}

test('calls take effect in the order shown, although the first try of each is lost', async (t) => {
  const [other] = cluster(appending, ['a'])
  const tried = new Set()
  const { address } = await proxied(t, other, ({ args: [word] }, { pass, response }) => (tried.has(word) ? pass() : tried.add(word) && response.destroy()))
  const { store, shown } = await recording(address)
  await Promise.all([...'abc'].map((word) => store.perform('append', [word])))
  await store.close()
  assert.deepEqual([other.getState().join(''), shown], ['abc', ['a', 'ab', 'abc']])
})

test('a call whose outcome is unknown cannot overtake the next one', async (t) => {
  const [other] = cluster(appending, ['a'])
  await other.linearizableState()
  const delayed = []
  let isDelaying = true
  const { address } = await proxied(t, other, (_, { forward, pass }) => (isDelaying ? delayed.push(forward) : pass()))
  const { store } = await recording(address)
  await assert.rejects(store.perform('append', ['a'], 300), { code: 'unknown' })
  isDelaying = false
  await store.perform('append', ['b'])
  await Promise.all(delayed.map((forward) => forward()))
  await store.close()
  assert.deepEqual(await other.linearizableState(), ['a', 'b'])
})

test('while an answer is late, its effect shows once, and the changes of others still appear', async (t) => {
  const [other] = cluster(appending, ['a'])
  let release
  const { address } = await proxied(t, other, async (_, { forward, pass }) => {
    const answer = await forward()
    release = () => pass(answer)
    await other.perform('append', ['x'])
  })
  const { store, shown } = await recording(address, { timeout: 60_000 })
  const performed = store.perform('append', ['a'])
  await seen(store, (state) => state.includes('x'))
  release()
  await performed
  await store.close()
  assert.deepEqual(shown, ['a', 'ax'])
})

test('a call that is repeated under its request id shows once', async () => {
  const [other] = cluster(appending, ['a'])
  const { store, shown } = await recording(`http://127.0.0.1:${(await other.listen()).port}`)
  for (let i = 0; i < 2; i++) await store.perform('append', ['a'], { requestId: 'once' })
  await store.close()
  assert.deepEqual(shown, ['a'])
})

test('a lazy store sends nothing until it is used', async (t) => {
  const [other] = cluster(appending, ['a'])
  const { address, requests } = await proxied(t, other, (_, { pass }) => pass())
  const store = connect(address, { ...appending, lazy: true })
  await other.perform('append', ['a'])
  assert.deepEqual([store.getState(), requests], [[], []])
  await seen(store, (state) => state.length === 1)
  await store.close()
})

test('a method runs once for each perform, and DevTools get each action with its state', async (t) => {
  const sent = []
  globalThis.__REDUX_DEVTOOLS_EXTENSION__ = { connect: () => ({ init() {}, send: (action, state) => sent.push([action.type, state.n]) }) }
  t.after(() => delete globalThis.__REDUX_DEVTOOLS_EXTENSION__)
  const [other] = cluster(container, ['a'])
  const add = t.mock.fn(container.methods.add)
  const store = connect(`http://127.0.0.1:${(await other.listen()).port}`, { ...container, methods: { add } })
  stores.push(store)
  await store.ready()
  const count = () => sent.filter(([type]) => type === 'ADD').length
  // The actions have a stream of their own, which starts at some moment.
  while (count() === 0) await store.perform('add', [0])
  await Promise.all([1, 2, 3].map((by) => store.perform('add', [by])))
  while (sent.at(-1)[1] !== 6) await store.perform('add', [0])
  assert.deepEqual(add.mock.calls.map((call) => call.arguments[1]).filter(Boolean), [1, 2, 3])
  assert.deepEqual(sent.at(-1), ['ADD', 6])
})
