import assert from 'node:assert/strict'
import { once } from 'node:events'
import http from 'node:http'
import { after, before, test } from 'node:test'
import * as client from 'conflux/client'
import { freePort } from 'conflux/testing'
import { WebSocket } from 'ws'
import * as clusters from './cluster.js'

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

/** A single node waits for one election timeout at its start. @param {any} options @param {string[]} ids */
const cluster = (options, ids) =>
  clusters.cluster({ ...options, heartbeatInterval: 20, electionTimeout: { min: 100, max: 200 } }, ids)

/** The class of sockets for the current test. @type {any} */
let Socket = WebSocket

/** @type {(address: string, options?: any) => import('conflux/client').Store} */
const connect = (address, options) => client.connect(address, { WebSocket: Socket, ...options })

/** Runs a test on both transports. @param {string} name @param {(t: import('node:test').TestContext) => Promise<void>} run */
function testBoth(name, run) {
  for (const [transport, own] of [
    ['HTTP', null],
    ['socket', WebSocket],
  ]) {
    test(`${name} (${transport})`, async (t) => {
      await node.perform('add', [-(await node.linearizableState()).n])
      Socket = own
      t.after(() => {
        Socket = WebSocket
      })
      return run(t)
    })
  }
}

/** @type {any} */
let node
/** @type {string} */
let url
/** @type {import('conflux/client').Store[]} */
const stores = []

before(async () => {
  ;[node] = cluster(container, ['a'])
  url = `http://127.0.0.1:${(await node.listen()).port}`
})

after(() => Promise.all(stores.map((store) => store.close())))

/** @param {any} [options] */
async function connected(options) {
  const store = connect(url, options)
  stores.push(store)
  await store.ready()
  // A stream that is shared with an earlier store may lag behind the node.
  await seen(store, (state) => JSON.stringify(state) === JSON.stringify(node.getState()))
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

testBoth('a store with the reducer follows, and reuses unchanged parts', async () => {
  const store = await connected({ reduce: container.reduce })
  const { n, log } = store.getState()
  await node.perform('add', [1])
  await seen(store, (state) => state.n === n + 1)
  assert.equal(store.getState().log, log)
})

testBoth('a store without the reducer receives patches', async () => {
  const store = await connected()
  const { n, log } = store.getState()
  await node.perform('add', [1])
  await seen(store, (state) => state.n === n + 1)
  assert.equal(store.getState().log, log)
})

testBoth('a store adopts the state of a recreated cluster', async () => {
  const [first] = cluster(container, ['a'])
  const { port } = await first.listen()
  for (let n = 0; n < 3; n += 1) await first.perform('add', [1])
  const following = [undefined, container.reduce].map((reduce) =>
    connect(`http://127.0.0.1:${port}`, { reduce, onError: () => {} }),
  )
  stores.push(...following)
  await Promise.all(following.map((store) => seen(store, (state) => state?.n === 3)))
  await first.close()
  const [second] = cluster(container, ['a'])
  await second.ready()
  await second.listen({ port })
  await second.perform('add', [7])
  await Promise.all(following.map((store) => seen(store, (state) => state.n === 7)))
})

testBoth('a perform shows at once, and is reverted if refused', async () => {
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
  const loose = await connected({
    ...container,
    methods: { add: (/** @type {any} */ _, /** @type {number} */ by) => ({ type: 'ADD', by }) },
  })
  const refused = loose.dispatch({ type: 'add', payload: 50 })
  assert.equal(loose.getState().n, n + 52)
  await assert.rejects(refused, { code: 'rejected', message: /too much/ })
  assert.equal(loose.getState().n, n + 2)
  assert.deepEqual(shown, [n + 2])
})

testBoth('many performs of two stores end in the same state', async () => {
  const [one, other] = await Promise.all([connected(container), connected(container)])
  const { n } = one.getState()
  const steps = [1, -1, 1, 1, -2, 1, 1, -1]
  await Promise.all(steps.flatMap((by) => [one.perform('add', [by]), other.perform('add', [-by])]))
  await Promise.all([one, other].map((store) => seen(store, (state) => state.n === n)))
  assert.equal(node.getState().n, n)
})

testBoth(
  'an effect is shown once, also where the browser cannot predict the action or the state',
  async () => {
    const timed = {
      initialState: { n: 0, until: 0 },
      methods: { add: (/** @type {any} */ { time }) => ({ by: 1, at: time }) },
      reduce: (/** @type {any} */ state, /** @type {any} */ { by }, /** @type {any} */ world) => ({
        n: state.n + by,
        until: by > 1 ? world.elapsed : 0,
      }),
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
  },
)

test('a store predicts a call that starts a job, but not one with a lookup', async () => {
  const mutations = {
    use(/** @type {any} */ call, /** @type {string} */ name) {
      call.state.used = name
      call[name]('users', {}, 'use')
    },
  }
  const initialState = { used: '' }
  const [other] = cluster({ initialState, mutations }, ['a'])
  const store = connect(`http://127.0.0.1:${(await other.listen()).port}`, { initialState, mutations })
  stores.push(store)
  await store.ready()
  for (const [name, used] of Object.entries({ each: 'each', find: '', count: '' })) {
    const performing = store.perform('use', [name])
    assert.deepEqual(store.getState(), { used })
    await assert.rejects(performing, /does not work inside Node/)
  }
})

test('a store created before its node gets the state later', async () => {
  const port = await freePort()
  /** @type {any} */
  let store = null
  await new Promise((onError) => {
    store = connect(`http://127.0.0.1:${port}`, { ...container, timeout: 200, onError })
  })
  stores.push(store)
  const [late] = cluster(container, ['a'])
  await late.perform('add', [3])
  await late.listen({ port })
  await store.ready()
  assert.equal(store.getState().n, 3)
})

testBoth('concurrent performs are predicted in order', async () => {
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

testBoth('a store closes while offline, and survives a throwing listener', async () => {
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

testBoth('a store that starts on the initial state applies an in-place reducer once', async () => {
  const words = {
    initialState: [],
    methods: { append: (_, word) => word },
    reduce: (state, word) => {
      state.push(word)
    },
  }
  const [other] = cluster({ ...words, initialState: [] }, ['a'])
  const store = connect(`http://127.0.0.1:${(await other.listen()).port}`, words)
  stores.push(store)
  await store.ready()
  const shown = []
  store.subscribe(() => shown.push(store.getState()))
  await store.perform('append', ['foo'])
  assert.deepEqual([shown, words.initialState], [[['foo']], []])
})

/** A proxy in front of a node. It refuses sockets, so the store uses HTTP. `onPerform(body, forward, response)` decides what becomes of each perform. */
async function proxied(t, other, onPerform) {
  const { port } = await other.listen()
  const requests = []
  const server = http
    .createServer(async (request, response) => {
      const body = Buffer.concat(await request.toArray())
      requests.push(request.url)
      const forward = () =>
        new Promise((resolve) => {
          http
            .request(
              {
                host: '127.0.0.1',
                port,
                method: request.method,
                path: request.url,
                headers: request.headers,
              },
              resolve,
            )
            .on('error', () => {})
            .end(body)
        })
      const pass = async (answer) =>
        (answer ??= await forward())
          .on('error', () => {})
          .pipe(response.writeHead(answer.statusCode, answer.headers))
      if (request.url === '/socket') response.writeHead(404).end()
      else if (request.url.startsWith('/perform')) onPerform(JSON.parse(body), { forward, pass, response })
      else pass()
    })
    .listen(0, '127.0.0.1')
  await once(server, 'listening')
  t.after(() => server.close().closeAllConnections())
  return { address: `http://127.0.0.1:${server.address().port}`, requests }
}

const appending = {
  initialState: [],
  methods: { append: (_, word) => word },
  reduce: (state, word) => {
    state.push(word)
  },
}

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
  const { address } = await proxied(t, other, ({ args: [word] }, { pass, response }) =>
    tried.has(word) ? pass() : tried.add(word) && response.destroy(),
  )
  const { store, shown } = await recording(address)
  await Promise.all([...'abc'].map((word) => store.perform('append', [word])))
  await store.close()
  await seen(other, (state) => state.length >= 3)
  assert.deepEqual([other.getState().join(''), shown], ['abc', ['a', 'ab', 'abc']])
})

test('a call whose outcome is unknown cannot overtake the next one', async (t) => {
  const [other] = cluster(appending, ['a'])
  await other.linearizableState()
  const delayed = []
  let isDelaying = true
  const { address } = await proxied(t, other, (_, { forward, pass }) =>
    isDelaying ? delayed.push(forward) : pass(),
  )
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

testBoth('a call that is repeated under its request id shows once', async () => {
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

testBoth('a method runs once for each perform, and DevTools get each action with its state', async (t) => {
  const sent = []
  globalThis.__REDUX_DEVTOOLS_EXTENSION__ = {
    connect: () => ({ init() {}, send: (action, state) => sent.push([action.type, state.n]) }),
  }
  t.after(() => delete globalThis.__REDUX_DEVTOOLS_EXTENSION__)
  const [other] = cluster(container, ['a'])
  const add = t.mock.fn(container.methods.add)
  const store = connect(`http://127.0.0.1:${(await other.listen()).port}`, { ...container, methods: { add } })
  stores.push(store)
  await store.ready()
  await Promise.all([1, 2, 3].map((by) => store.perform('add', [by])))
  // The actions have a stream of their own.
  while (sent.at(-1)[1] !== 6) await store.perform('add', [0])
  assert.deepEqual(add.mock.calls.map((call) => call.arguments[1]).filter(Boolean), [1, 2, 3])
  assert.deepEqual(sent.at(-1), ['ADD', 6])
})

testBoth('a store with a room has that state, and performs there', async () => {
  const [other] = cluster({ ...appending, rooms: true }, ['a'])
  const address = `http://127.0.0.1:${(await other.listen()).port}`
  const { store, shown } = await recording(address, { room: 'a & b' })
  assert.equal(await store.perform('append', ['a']), 'a')
  await other.perform('append', ['y'], { room: 'other' })
  await other.perform('append', ['x'], { room: 'a & b' })
  await seen(store, (state) => state.includes('x'))
  await store.close()
  assert.deepEqual(shown, ['a', 'ax'])
  assert.throws(() => connect(address, { room: '' }), { code: 'invalid', message: /room's name/ })
})

testBoth('errors have their codes and fields', async () => {
  const store = await connected()
  const rejected = await store.perform('add', [50]).catch((error) => error)
  assert.deepEqual(
    [rejected.code, rejected.status, rejected.rejection, typeof rejected.index],
    ['rejected', 409, { message: 'too much' }, 'number'],
  )
  await assert.rejects(store.perform('ad'), { code: 'unknown_method', status: 422, message: /add/ })
  await store.perform('add', [0])
  await assert.rejects(store.perform('add', ['\ud800']), { status: 422 })
  await store.perform('add', [0])
})

/** Returns a store whose sockets the test sees. `onCall(call, pass, socket)` decides what becomes of each call. */
async function intercepted(t, onCall) {
  const [other] = cluster(appending, ['a'])
  const address = `http://127.0.0.1:${(await other.listen()).port}`
  const sockets = []
  class Intercepted extends WebSocket {
    constructor(target) {
      super(target)
      sockets.push(this)
    }

    send(text) {
      const message = JSON.parse(text)
      if (message.type === 'call') onCall(message, () => super.send(text), this)
      else super.send(text)
    }
  }
  const fetched = t.mock.method(globalThis, 'fetch').mock
  const { store, shown } = await recording(address, { WebSocket: Intercepted })
  stores.push(store)
  return { other, address, store, shown, sockets, fetched }
}

test('pipelined calls show once and in order across a lost socket', async (t) => {
  const { other, store, shown, sockets, fetched } = await intercepted(t, ({ number }, pass, socket) => {
    if (socket !== sockets[0] || number <= 8) pass()
    else if (number === 16) socket.close()
  })
  const letters = [...'abcdefghijklmnopqrst']
  assert.deepEqual(await Promise.all(letters.map((letter) => store.perform('append', [letter]))), letters)
  await store.close()
  // The node's own state can lag behind its answers to other clients.
  await seen(other, (state) => state.length >= letters.length)
  assert.deepEqual(
    [other.getState(), shown.length, shown.at(-1), sockets.length, fetched.callCount()],
    [letters, 20, letters.join(''), 2, 0],
  )
})

const HELD = { reason: 'held', hold: 'a1b2c3d4' }

/** Answers a call with `retry`, as a node would. */
function refuse(socket, number, fields) {
  const update = { type: 'update', answers: [{ number, outcome: 'retry', ...fields }] }
  setImmediate(() => socket.emit('message', Buffer.from(JSON.stringify(update)), false))
}

test('a held or overloaded call on the socket fails, and later calls run', async (t) => {
  const obstacles = { h: HELD, o: { reason: 'overloaded' } }
  const { store } = await intercepted(t, ({ number, args: [word] }, pass, socket) =>
    word in obstacles ? refuse(socket, number, obstacles[word]) : pass(),
  )
  await Promise.all([
    assert.rejects(store.perform('append', ['h']), { code: 'never_proposed', message: /a1b2c3d4/, ...HELD }),
    store.perform('append', ['a']),
    assert.rejects(store.perform('append', ['o']), { code: 'never_proposed', reason: 'overloaded' }),
    store.perform('append', ['b']),
  ])
  assert.deepEqual(store.getState(), ['a', 'b'])
})

test('a held call that may have run is unknown, and is decided before later calls', async (t) => {
  let copies = 0
  let isHeld = true
  const { store } = await intercepted(t, ({ number }, pass, socket) => {
    copies += 1
    if (isHeld) refuse(socket, number, copies === 1 ? {} : HELD)
    else pass()
  })
  await assert.rejects(store.perform('append', ['a']), { code: 'unknown', ...HELD })
  await assert.rejects(store.perform('append', ['x']), { code: 'never_proposed', ...HELD })
  isHeld = false
  await store.perform('append', ['b'])
  assert.deepEqual(store.getState(), ['a', 'b'])
})

test('the request id of an unknown call on the socket works everywhere', async (t) => {
  let release
  const { other, address, store, fetched } = await intercepted(t, ({ args: [word] }, pass) =>
    word === 'a' ? (release = pass) : pass(),
  )
  const { code, requestId } = await store.perform('append', ['a'], 20).catch((error) => error)
  assert.deepEqual([code, store.getState()], ['unknown', []])
  await assert.rejects(store.perform('append', ['x'], 20), { code: 'never_proposed' })
  release()
  assert.equal(await store.perform('append', ['a'], { requestId }), 'a')
  // The cluster remembers only 16 calls of a page.
  await Promise.all(Array.from({ length: 17 }, () => store.perform('append', ['b'])))
  assert.equal(fetched.callCount(), 0)
  const { store: reloaded } = await recording(address)
  assert.equal(await reloaded.perform('append', ['a'], { requestId }), 'a')
  await reloaded.close()
  await seen(other, (state) => state.length >= 18)
  assert.equal(other.getState().join(''), `a${'b'.repeat(17)}`)
})

test('after `unsupported`, HTTP decides the open calls before later ones', async (t) => {
  const { other, store, sockets } = await intercepted(t, ({ number }, pass) => number === 1 && pass())
  const outcomes = [...'ab'].map((word) => store.perform('append', [word]).catch(({ code }) => code))
  sockets[0].emit('message', JSON.stringify({ type: 'error', code: 'unsupported', message: '' }), false)
  await store.perform('append', ['c'])
  await seen(other, (state) => state.length >= 3)
  assert.deepEqual(
    [await Promise.all(outcomes), other.getState(), store.getState()],
    [[...'ab'], [...'abc'], [...'abc']],
  )
})

test('a call in flight stays unknown if HTTP cannot repeat it', async (t) => {
  const { store, sockets, fetched } = await intercepted(t, () => {})
  fetched.mockImplementation(async () =>
    Response.json({ error: { code: 'busy', message: '' } }, { status: 503 }),
  )
  const outcomes = [...'ab'].map((word) => store.perform('append', [word], 50).catch(({ code }) => code))
  sockets[0].emit('message', JSON.stringify({ type: 'error', code: 'unsupported', message: '' }), false)
  assert.deepEqual(await Promise.all(outcomes), ['unknown', 'unknown'])
  await store.close()
})

test('a store changes to HTTP if its sockets keep ending before their first state', async (t) => {
  const { other, store, sockets } = await intercepted(t, () => {})
  t.mock.method(Object.getPrototypeOf(sockets[0]), 'send', function () {
    this.close()
  })
  sockets[0].close()
  await other.perform('append', ['a'])
  await other.perform('append', ['b'])
  await seen(store, (state) => state.length === 2)
})

test('a page in the back/forward cache has no socket', async (t) => {
  const page = new EventTarget()
  for (const name of ['addEventListener', 'removeEventListener']) {
    globalThis[name] = page[name].bind(page)
    t.after(() => delete globalThis[name])
  }
  const { store, sockets, fetched } = await intercepted(t, (_, pass) => pass())
  page.dispatchEvent(new Event('pagehide'))
  assert.ok(sockets[0].readyState >= WebSocket.CLOSING)
  page.dispatchEvent(new Event('pageshow'))
  await store.perform('append', ['a'])
  await store.close()
  page.dispatchEvent(new Event('pageshow'))
  assert.deepEqual([sockets.length, fetched.callCount()], [2, 0])
})

testBoth('a container may export a function `room`', async () => {
  const store = await connected({ ...container, room: () => {} })
  assert.deepEqual(await store.perform('add', [1]), { type: 'ADD', by: 1 })
})

test('a hidden page has a socket only while it performs', async (t) => {
  const document = (globalThis.document = Object.assign(new EventTarget(), { hidden: true }))
  t.after(() => delete globalThis.document)
  const { other, store, sockets } = await intercepted(t, (_, pass) => pass())
  await store.perform('append', ['a'])
  assert.deepEqual(
    sockets.map(({ readyState }) => readyState >= WebSocket.CLOSING),
    [true, true],
  )
  await other.perform('append', ['b'])
  document.hidden = false
  document.dispatchEvent(new Event('visibilitychange'))
  await seen(store, (state) => state.length === 2)
})

testBoth('leaving the page warns until an overdue call is answered', async (t) => {
  const both = [await connected(), await connected({ warnOnLeave: false })]
  const page = (globalThis.window = /** @type {any} */ (new EventTarget()))
  t.after(() => Reflect.deleteProperty(globalThis, 'window'))
  const warns = () => !page.dispatchEvent(new Event('beforeunload', { cancelable: true }))
  const seenBy = []
  for (const store of both) {
    const performed = store.perform('add', [1])
    const later = Date.now() + 3000
    const clock = t.mock.method(Date, 'now', () => later)
    seenBy.push(warns())
    clock.mock.restore()
    await performed
    seenBy.push(warns())
  }
  assert.deepEqual(seenBy, [true, false, false, false])
})
