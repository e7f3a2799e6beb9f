// The users' client against scripted sockets and a mock clock. `users-cluster.test.mjs` runs it against real nodes.
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { createRequire } from 'node:module'
import { test } from 'node:test'
import { setImmediate as settle } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { gzipSync } from 'node:zlib'
import { buildSync } from 'esbuild'
import { connect } from 'conflux/users'
import { keyValue, offline } from 'conflux/users/offline'

const LIMITS = { views: 64, messageBytes: 65_536, argumentBytes: 65_536 }
const UNAUTHORIZED = { type: 'error', code: 'unauthorized', message: 'no' }

/** Returns a client whose sockets the test plays. @param {import('node:test').TestContext} t @param {any} [options] @param {string[]} [addresses] */
function scripted(t, options, addresses = ['http://a']) {
  t.mock.timers.enable({ apis: ['setTimeout'] })
  /** @type {any[]} */
  const [sockets, errors] = [[], []]
  class Socket extends EventTarget {
    readyState = 0
    /** @type {any[]} */
    sent = []

    /** @param {string} url */
    constructor(url) {
      super()
      this.url = url
      sockets.push(this)
    }

    /** @param {string} text */
    send(text) {
      this.sent.push(JSON.parse(text))
    }
    /** Returns the messages since the last time. */
    take() {
      return this.sent.splice(0)
    }
    /** @param {object} message */
    say(message) {
      this.dispatchEvent(new MessageEvent('message', { data: JSON.stringify(message) }))
    }
    /** @param {object} fields */
    update(fields) {
      this.say({ type: 'update', ...fields })
    }

    close() {
      this.readyState = 3
      this.dispatchEvent(new Event('close'))
    }
  }
  const client = connect(addresses, { WebSocket: Socket, onError: (error) => errors.push(error), ...options })
  t.after(client.close)
  /** Advances the clock to the next socket. Its `waited` is the time that took. */
  const nextSocket = async () => {
    for (let waited = 0; waited < 60_000; waited += 50) {
      await settle()
      if (sockets.length > 0) return Object.assign(sockets.shift(), { waited })
      t.mock.timers.tick(50)
    }
    assert.fail('the client opened no socket')
  }
  /** Opens the next socket, and answers its `hello`. @param {object} [answer] */
  const accept = async (answer) => {
    const socket = await nextSocket()
    socket.readyState = 1
    socket.dispatchEvent(new Event('open'))
    socket.hello = socket.sent.shift()
    socket.say({ type: 'welcome', caller: 'anna', time: 't-1', expires: null, limits: LIMITS, ...answer })
    return socket
  }
  /** Advances the clock while a socket gets its pings. @param {any} socket @param {number} seconds */
  const pass = async (socket, seconds) => {
    for (let i = 0; i < seconds; i++) {
      socket.say({ type: 'ping', time: 't-1' })
      t.mock.timers.tick(1000)
      await settle()
    }
    socket.sent = socket.sent.filter((/** @type {any} */ { type }) => type !== 'pong')
  }
  return { client, errors, sockets, nextSocket, accept, pass }
}

/** @param {Promise<unknown>} call */
const outcomeOf = (call) =>
  call.then(
    () => 'done',
    (error) => error.code,
  )

const jwt = (sub, jti = 0) =>
  `e30.${Buffer.from(JSON.stringify({ iss: 'login', sub, jti })).toString('base64url')}.signature`

/** @param {number} number @param {string} [outcome] */
const answer = (number, outcome = 'done') => ({ number, outcome })

/** @param {any} socket */
const numbersOf = (socket) => socket.take().map((/** @type {any} */ { number }) => number)

/** Returns the views that a socket has opened and the calls that it has sent since the last time. @param {any} socket */
const requestsOf = (socket) => socket.take().flatMap((/** @type {any} */ message) => message.open ?? message)

/** @param {unknown} item */
const appending = (item) => ({ predict: { list: (/** @type {unknown[]} */ list) => [...list, item] } })

/** @param {import('conflux/users').View} view */
const stateOf = (view) => [view.status(), view.get(), view.error()?.code]

test('at most 16 calls are in flight, counted from the oldest', async (t) => {
  const { client, accept } = scripted(t)
  for (let i = 1; i <= 20; i++) outcomeOf(client.perform('add', [i]))
  const socket = await accept()
  assert.deepEqual(socket.sent[1], {
    type: 'call',
    number: 2,
    oldest: 1,
    since: 't-1',
    again: false,
    method: 'add',
    args: [2],
  })
  assert.equal(socket.take().length, 16)
  socket.update({ answers: [answer(2)] })
  assert.deepEqual(socket.take(), [])
  socket.update({ answers: [answer(1)] })
  assert.equal(socket.sent[0].oldest, 3)
  assert.deepEqual(numbersOf(socket), [17, 18])
})

test('a call with a key replaces an unsent one, but passes no call without a key', async (t) => {
  const { client, accept } = scripted(t)
  const perform = (method, value, latest, room) => client.perform(method, [value], { latest, room })
  const calls = [
    perform('move', 1, 'a'),
    perform('copy', 2),
    perform('move', 3, 'a'),
    perform('move', 4, 7),
    perform('turn', 5, 'a'),
    perform('move', 6, 'a', 'other'),
    perform('move', 7, 'a'),
  ]
  const socket = await accept()
  assert.deepEqual(
    socket.take().map(({ args }) => args[0]),
    [1, 2, 4, 5, 6, 7],
  )
  socket.update({
    answers: [1, 2, 3, 4, 5, 6].map((number) => ({ number, outcome: 'done', result: number })),
  })
  assert.deepEqual(await Promise.all(calls), [1, 2, 6, 3, 4, 5, 6])
  await assert.rejects(perform('move', 1, {}), /latest must be a string or a number/)
})

test('a drag on a slow link is never more than two round trips behind', async (t) => {
  const { client, accept } = scripted(t)
  const socket = await accept()
  const view = client.view('place', [])
  await settle()
  socket.update({ views: [{ id: socket.take()[0].open[0].id, value: 0 }] })
  // The page moves once in each step, and a round trip takes 24 steps.
  const underWay = []
  const calls = []
  let arrived = 0
  for (let step = 1; step <= 600; step++) {
    calls.push(outcomeOf(client.perform('move', [step], { latest: 'shape', predict: { place: () => step } })))
    for (const call of socket.take()) underWay.push({ ...call, due: step + 24 })
    while (underWay[0]?.due === step) {
      const { number, args } = underWay.shift()
      arrived = args[0]
      socket.update({ answers: [answer(number)] })
    }
    assert.ok(step - arrived <= 48 && view.get() === step, `at ${step}: ${arrived} and ${view.get()}`)
  }
  assert.deepEqual(new Set(await Promise.all(calls.slice(0, 500))), new Set(['done']))
})

test('a lazy client reads neither a clock nor a random number before its first use', (t) => {
  const forbidden = [
    t.mock.method(crypto, 'getRandomValues'),
    t.mock.method(Math, 'random'),
    t.mock.method(Date, 'now'),
  ]
  const client = connect('http://a', { lazy: true })
  client.room('r')
  client.peek('list')
  assert.deepEqual(
    forbidden.map(({ mock }) => mock.callCount()),
    [0, 0, 0],
  )
})

test('retried calls are repeated in order after a pause, before new ones', async (t) => {
  const { client, accept } = scripted(t)
  const socket = await accept()
  for (let i = 0; i < 3; i++) outcomeOf(client.perform('add'))
  socket.say({ type: 'ping', time: 't-2' })
  assert.deepEqual(socket.take().at(-1), { type: 'pong' })
  socket.update({ answers: [answer(3, 'retry'), answer(1), answer(2, 'retry')] })
  outcomeOf(client.perform('add'))
  assert.deepEqual(socket.take(), [])
  t.mock.timers.tick(1000)
  const sent = socket
    .take()
    .map((/** @type {any} */ { number, oldest, since, again }) => [number, oldest, since, again])
  assert.deepEqual(sent, [
    [2, 2, 't-1', true],
    [3, 2, 't-1', true],
    [4, 2, 't-2', false],
  ])
})

const HELD = { reason: 'held', hold: 'a1b2c3d4' }
const OVERLOADED = { reason: 'overloaded' }
const SKIPPED = { reason: 'skipped' }

/** @param {number} number @param {object} fields */
const retry = (number, fields) => ({ number, outcome: 'retry', ...fields })

for (const [obstacle, message] of [
  [HELD, /no effect.*hold a1b2c3d4.*Perform the call again once the hold is released/],
  [OVERLOADED, /no effect.*overloaded.*Perform the call again after a pause/],
]) {
  test(`a call that is ${obstacle.reason} fails at once, and later calls continue`, async (t) => {
    const { client, accept } = scripted(t)
    const socket = await accept()
    const view = client.view('list')
    await settle()
    socket.update({ views: [{ id: socket.take()[0].open[0].id, value: [] }] })
    const [first] = ['a', 'b', 'c'].map((item) => client.perform('add', [item], appending(item)))
    socket.take()
    socket.update({ answers: [retry(1, obstacle), retry(2, SKIPPED), retry(3, SKIPPED)] })
    await assert.rejects(first, { code: 'never_proposed', message, ...obstacle })
    assert.deepEqual(view.get(), ['b', 'c'])
    t.mock.timers.tick(50)
    const sent = socket.take().map(({ number, oldest }) => `${number} from ${oldest}`)
    assert.deepEqual(sent, ['2 from 2', '3 from 2'])
    socket.update({ answers: [answer(2), answer(3)] })
  })
}

for (const doubt of ['a plain retry', 'a lost socket']) {
  test(`after ${doubt}, an overload repeats a call and a hold ends it as unknown`, async (t) => {
    const { client, accept } = scripted(t)
    let socket = await accept()
    const call = client.perform('add')
    if (doubt === 'a lost socket') {
      socket.close()
      socket = await accept()
    } else socket.update({ answers: [answer(1, 'retry')] })
    t.mock.timers.tick(50)
    for (const fields of [SKIPPED, OVERLOADED]) {
      socket.take()
      socket.update({ answers: [retry(1, fields)] })
      t.mock.timers.tick(50)
      assert.deepEqual(numbersOf(socket), [1])
    }
    socket.update({ answers: [retry(1, HELD)] })
    await assert.rejects(call, { code: 'unknown', message: /hold a1b2c3d4/, ...HELD })
  })
}

test('a call times out as never_proposed if each copy was skipped', async (t) => {
  const { client, accept } = scripted(t, { timeout: 60 })
  const socket = await accept()
  const calls = [1, 2, 3].map(() => outcomeOf(client.perform('add')))
  socket.update({ answers: [retry(1, SKIPPED), answer(2, 'retry'), retry(3, SKIPPED)] })
  t.mock.timers.tick(50)
  // The second copy of the third call has no answer.
  socket.update({ answers: [retry(1, SKIPPED), retry(2, SKIPPED)] })
  t.mock.timers.tick(10)
  assert.deepEqual(await Promise.all(calls), ['never_proposed', 'unknown', 'unknown'])
})

/** Returns a client whose outbox has a call in the room `a` with an obstacle, and behind it a call in the room `b`. */
async function blocked(t, obstacle) {
  const texts = new Map()
  const storage = keyValue({
    getItem: (key) => texts.get(key) ?? null,
    setItem: (key, text) => void texts.set(key, text),
    removeItem: (key) => void texts.delete(key),
  })
  const { client, accept } = scripted(t, {
    offline: offline({ storage, user: () => null, methods: { add: {} } }),
  })
  const socket = await accept({ outbox: 0 })
  await client.room('a').enqueue('add')
  await client.room('b').enqueue('add')
  const say = async (...answers) => {
    socket.update({ answers: answers.map((fields) => Object.assign(fields, { outbox: true })) })
    await settle()
  }
  await settle()
  assert.deepEqual(numbersOf(socket), [1, 2])
  await say(retry(2, SKIPPED), retry(1, obstacle))
  return { client, socket, say }
}

test('an outbox repeats only its held call, with a growing and bounded pause', async (t) => {
  const { client, socket, say } = await blocked(t, HELD)
  const { waiting } = client.outbox
  assert.deepEqual(
    waiting.map(({ room, obstacle }) => [room, obstacle]),
    [
      ['a', HELD],
      ['b', undefined],
    ],
  )
  for (const pauseMax of [100, 200, 400, 800, 1600, 2000, 2000]) {
    t.mock.timers.tick(pauseMax / 2 - 1)
    await settle()
    assert.deepEqual(socket.take(), [])
    t.mock.timers.tick(pauseMax / 2 + 1)
    await settle()
    assert.deepEqual(numbersOf(socket), [1])
    await say(retry(1, HELD))
  }
  t.mock.timers.tick(2000)
  await settle()
  socket.take()
  await say(retry(1, SKIPPED))
  t.mock.timers.tick(1000)
  await settle()
  assert.deepEqual(socket.take(), [])
  assert.equal(client.outbox.waiting, waiting)
  t.mock.timers.tick(1000)
  await settle()
  await say(answer(1))
  assert.deepEqual(numbersOf(socket), [1, 2])
  assert.deepEqual(client.outbox.waiting, [waiting[1]])
})

for (const obstacle of [HELD, OVERLOADED]) {
  test(`a perform passes an outbox that is ${obstacle.reason}, but no call of its room`, async (t) => {
    const { client, socket, say } = await blocked(t, obstacle)
    const behind = client.room('b').perform('add')
    const other = client.room('c').perform('add')
    const refused = assert.rejects(behind, { code: 'never_proposed', message: /outbox/, ...obstacle })
    await settle()
    assert.deepEqual(numbersOf(socket), [1])
    await say(retry(1, obstacle))
    await refused
    assert.deepEqual(
      socket.take().map(({ room }) => room),
      ['c'],
    )
    socket.update({ answers: [answer(1)] })
    await other
  })

  test(`a query of a room whose calls are ${obstacle.reason} waits only during an overload`, async (t) => {
    const { client, socket, say } = await blocked(t, obstacle)
    const opened = () => socket.take().flatMap(({ open = [] }) => open.map(({ room }) => room))
    for (const room of ['b', 'c']) void outcomeOf(client.room(room).query('list'))
    await settle()
    assert.deepEqual(opened(), ['c'])
    await say(retry(1, obstacle))
    assert.deepEqual(opened(), obstacle === HELD ? ['b'] : [])
  })
}

test('a perform right after a release runs after the outbox', async (t) => {
  const { client, socket, say } = await blocked(t, HELD)
  const call = client.room('a').perform('add')
  await settle()
  await say(answer(1))
  await say(answer(2))
  assert.deepEqual(
    socket.take().map(({ outbox = false, room }) => `${outbox} ${room}`),
    ['true a', 'true b', 'false a'],
  )
  socket.update({ answers: [answer(1)] })
  await call
})

test('a query runs once, after the earlier calls, and without predictions', async (t) => {
  const { client, accept } = scripted(t)
  const socket = await accept()
  const first = outcomeOf(client.perform('add'))
  const found = client.room('a').query('list', [1])
  outcomeOf(client.room('a').perform('add', [], appending('predicted')))
  await settle()
  assert.deepEqual(numbersOf(socket), [1, 2])
  socket.update({ answers: [answer(1, 'failed')] })
  await settle()
  assert.deepEqual(
    [await first, socket.take()[0].open],
    ['failed', [{ id: 1, room: 'a', name: 'list', args: [1], once: true }]],
  )
  socket.update({ views: [{ id: 1, value: ['x'] }] })
  assert.deepEqual(await found, ['x'])
  await settle()
  client.view('list')
  await settle()
  assert.deepEqual(
    socket.take().map(({ close, open }) => [close, open.length]),
    [[[1], 1]],
  )
})

test('a query survives a reconnect, and ends by a rejection or its timeout', async (t) => {
  const { client, accept } = scripted(t)
  let socket = await accept()
  const [rejected, late] = [client.query('list'), client.query('list', [], { timeout: 9000 })].map(outcomeOf)
  await settle()
  socket.close()
  socket = await accept()
  await settle()
  assert.deepEqual(
    socket.take()[0].open.map(({ id, once }) => [id, once]),
    [
      [1, true],
      [2, true],
    ],
  )
  socket.update({ views: [{ id: 1, error: { code: 'rejected', message: 'no' } }] })
  assert.equal(await rejected, 'rejected')
  t.mock.timers.tick(9000)
  assert.equal(await late, 'timeout')
})

test('each final answer settles its call', async (t) => {
  const { client, accept } = scripted(t)
  const socket = await accept()
  const [rejected, ...others] = [1, 2, 3, 4].map(() => client.perform('add'))
  socket.update({
    answers: [
      { ...answer(1, 'rejected'), message: 'taken', data: [7] },
      answer(2),
      answer(3, 'failed'),
      answer(4, 'unknown'),
    ],
  })
  await assert.rejects(rejected, { name: 'ConfluxError', code: 'rejected', message: 'taken', data: [7] })
  assert.deepEqual(await Promise.all(others.map(outcomeOf)), ['done', 'failed', 'unknown'])
})

test('a deadline gives unknown if the call was sent, and otherwise never_proposed', async (t) => {
  const { client, accept, pass } = scripted(t, { timeout: 3000 })
  const socket = await accept()
  const outcomes = Array.from({ length: 18 }, () => outcomeOf(client.perform('add')))
  outcomeOf(client.perform('add', [], { timeout: 9000 }))
  await pass(socket, 4)
  assert.deepEqual(await Promise.all(outcomes), [
    ...Array(16).fill('unknown'),
    'never_proposed',
    'never_proposed',
  ])
  assert.deepEqual([socket.sent.length, socket.sent[16].number, socket.sent[16].oldest], [17, 17, 17])
})

test('a silent socket is replaced at the next address, with its views and calls', async (t) => {
  const { client, accept } = scripted(t, {}, ['http://a', 'https://b/shop/'])
  const view = client.view('list')
  const first = await accept()
  first.update({ views: [{ id: 1, value: [] }] })
  outcomeOf(client.perform('add', [1]))
  t.mock.timers.tick(14_000)
  assert.equal(client.status(), 'ready')
  t.mock.timers.tick(1000)
  assert.deepEqual(
    [client.status(), first.readyState, ...stateOf(view)],
    ['offline', 3, 'offline', [], undefined],
  )
  const second = await accept({ time: 't-9' })
  assert.deepEqual([first.url, second.url], ['ws://a/socket', 'wss://b/shop/socket'])
  assert.deepEqual(second.hello, { ...first.hello, sent: 1 })
  // Each socket counts its own updates.
  const [views, { taken, ...call }] = first.sent
  assert.equal(taken, 1)
  assert.deepEqual(second.take(), [views, { ...call, again: true }])
})

test('reconnects back off, and an outage is reported once', async (t) => {
  const { client, errors, nextSocket } = scripted(t)
  const view = client.view('list')
  const waits = []
  for (let i = 0; i < 9; i++) {
    const socket = await nextSocket()
    waits.push(socket.waited)
    socket.close()
  }
  assert.ok(waits[1] <= 200 && waits[8] >= 2500 && waits[8] <= 5000, String(waits))
  assert.deepEqual([errors.map(({ code }) => code), view.status()], [['unreachable'], 'offline'])
})

test('all views change before any listener runs or any call settles', async (t) => {
  const { client, errors, accept } = scripted(t)
  const one = client.view('one')
  const other = client.view('other')
  const socket = await accept()
  /** @type {unknown[]} */
  const seen = []
  one.subscribe(() => {
    throw new Error('a bug')
  })
  one.subscribe(() => seen.push(other.get()))
  const call = client.perform('add').then(() => seen.push('settled'))
  socket.update({
    views: [
      { id: 1, value: 1 },
      { id: 2, value: 2 },
    ],
    answers: [answer(1)],
    last: 1,
  })
  await call
  assert.deepEqual(
    [seen, errors.map(({ message }) => message), client.status()],
    [[2, 'settled'], ['a bug'], 'ready'],
  )
})

test('a patch keeps the order of keys and the identity of unchanged parts', async (t) => {
  const { client, accept } = scripted(t)
  const view = client.view('all')
  const socket = await accept()
  socket.update({ views: [{ id: 1, value: { 'b/~': [{ n: 1 }, { n: 2 }], c: {} } }] })
  const before = await view.ready()
  const patch = [
    { op: 'remove', path: '/b~1~0/0' },
    { op: 'add', path: '/__proto__', value: { n: 3 }, before: 'c' },
  ]
  socket.update({ views: [{ id: 1, patch }] })
  const after = view.get()
  assert.equal(JSON.stringify(after), '{"b/~":[{"n":2}],"__proto__":{"n":3},"c":{}}')
  assert.ok(after.c === before.c && after['b/~'][0] === before['b/~'][1] && Object.isFrozen(after['b/~']))
  socket.update({ views: [{ id: 1, value: after }] })
  assert.equal(view.get(), after)
})

test('a prediction ends at `last` or at its answer', async (t) => {
  const { client, accept } = scripted(t)
  const view = client.view('list')
  const socket = await accept()
  socket.update({ views: [{ id: 1, value: [] }] })
  for (const word of ['a', 'b']) outcomeOf(client.perform('add', [word], appending({ word })))
  const predicted = view.get()
  assert.deepEqual(predicted, [{ word: 'a' }, { word: 'b' }])
  socket.update({ views: [{ id: 1, patch: [{ op: 'add', path: '/0', value: { word: 'a' } }] }], last: 1 })
  assert.equal(view.get(), predicted)
  socket.update({ answers: [answer(1), answer(2, 'failed')] })
  assert.deepEqual(view.get(), [{ word: 'a' }])
  assert.equal(view.get()[0], predicted[0])
})

test('a bad prediction is reported once, and its call proceeds', async (t) => {
  const { client, errors, accept } = scripted(t)
  const view = client.view('list', [7])
  const socket = await accept()
  socket.update({ views: [{ id: 1, value: [] }] })
  /** @type {((list: any, args: any) => any)[]} */
  const predictions = [
    (list) => list.push(1),
    () => {},
    async (list) => list,
    (list, args) => [...list, ...args],
  ]
  const outcomes = predictions.map((list) => outcomeOf(client.perform('add', [], { predict: { list } })))
  socket.update({ views: [{ id: 1, value: [0] }] })
  assert.deepEqual(view.get(), [0, 7])
  socket.update({ answers: [1, 2, 3, 4].map((number) => answer(number)) })
  assert.deepEqual([await Promise.all(outcomes), errors.length], [Array(4).fill('done'), 3])
})

test('after a reconnect, views that arrive apart change together', async (t) => {
  const { client, accept } = scripted(t)
  const views = [client.view('list', [1]), client.view('list', [2]), client.view('list', [3])]
  const first = await accept()
  first.update({ views: [1, 2, 3].map((id) => ({ id, value: [] })) })
  outcomeOf(client.perform('add', [], appending('mine')))
  first.close()
  const second = await accept()
  second.update({ views: [{ id: 1, value: ['mine', 'theirs'] }], last: 1 })
  assert.deepEqual(
    views.map((view) => view.get()),
    [['mine'], ['mine'], ['mine']],
  )
  second.update({ views: [{ id: 2, value: ['mine', 'theirs'] }] })
  views[2].close()
  assert.deepEqual(await Promise.all([views[0].ready(), views[1].ready()]), [
    ['mine', 'theirs'],
    ['mine', 'theirs'],
  ])
})

test('a refused view has no value, and may get one later', async (t) => {
  const { client, accept } = scripted(t)
  const view = client.view('list')
  const socket = await accept()
  socket.update({ views: [{ id: 1, value: [] }] })
  outcomeOf(client.perform('add', [], appending('a')))
  socket.update({ views: [{ id: 1, error: { code: 'rejected', message: 'banned', data: 1 } }] })
  assert.deepEqual(stateOf(view), ['refused', undefined, 'rejected'])
  await assert.rejects(view.ready(), { message: 'banned', data: 1 })
  socket.update({ views: [{ id: 1, value: ['a'] }], last: 1 })
  assert.deepEqual(stateOf(view), ['ready', ['a'], undefined])
})

test('equal views share an id until the last one closes', async (t) => {
  const { client, accept } = scripted(t)
  const socket = await accept()
  const one = client.view('list', [{ a: 1 }])
  const other = client.view('list', [{ a: 1 }])
  const waiting = outcomeOf(one.ready())
  one.close()
  one.close()
  assert.equal(await waiting, 'closed')
  socket.update({ views: [{ id: 1, value: 1 }] })
  assert.deepEqual([one.get(), other.get(), socket.take().length], [undefined, 1, 1])
  other.close()
  await settle()
  const again = client.view('list', [{ a: 1 }])
  socket.update({ views: [{ id: 1, value: 2 }] })
  assert.equal(again.status(), 'loading')
  await settle()
  const changes = socket.take()
  assert.deepEqual(
    changes.flatMap(({ close }) => close),
    [1],
  )
  assert.deepEqual(
    changes.flatMap(({ open }) => open.map(({ id }) => id)),
    [2],
  )
})

test('the 65th view is refused until another one closes', async (t) => {
  const { client, accept } = scripted(t)
  const socket = await accept()
  const views = Array.from({ length: 64 }, (_, i) => client.view('item', [i]))
  const last = client.view('item', [64])
  await assert.rejects(last.ready(), { code: 'invalid', message: /64 views/ })
  assert.equal(requestsOf(socket).length, 64)
  views[0].close()
  await settle()
  assert.equal(last.status(), 'loading')
  assert.deepEqual(socket.take(), [
    { type: 'views', close: [1], open: [{ id: 65, name: 'item', args: [64] }] },
  ])
  views[1].close()
  assert.equal(client.view('item', [65]).status(), 'loading')
})

test('quick changes of views are merged, and go out before a call', async (t) => {
  const { client, accept } = scripted(t)
  const socket = await accept()
  let views = []
  for (let frame = 0; frame < 300; frame++) {
    views.forEach((view) => view.close())
    views = [1, 2, 3].map((part) => client.view('item', [part, frame]))
    await settle()
    t.mock.timers.tick(17)
  }
  outcomeOf(client.perform('add'))
  // The node allows 200, and 100 more for each second.
  assert.ok(socket.sent.length < 400, `${socket.sent.length} messages in 5 s`)
  assert.deepEqual(
    requestsOf(socket)
      .slice(-4)
      .map(({ args }) => args),
    [[1, 299], [2, 299], [3, 299], []],
  )
})

test('views and calls that wait for a welcome get its limits', async (t) => {
  const { client, accept } = scripted(t)
  const views = [['x'.repeat(50)], [1], [2], [3]].map((args) => client.view('item', args))
  const outcomes = ['x'.repeat(800), 'x'].map((text) => outcomeOf(client.perform('add', [text])))
  const socket = await accept({ limits: { views: 2, messageBytes: 1000, argumentBytes: 40 } })
  assert.deepEqual(
    views.map((view) => view.error()?.code),
    ['invalid', undefined, undefined, 'invalid'],
  )
  assert.deepEqual(
    requestsOf(socket).map(({ args }) => args),
    [[1], [2], ['x']],
  )
  socket.update({ answers: [answer(1)] })
  assert.deepEqual(await Promise.all(outcomes), ['invalid', 'done'])
})

test('each room has its own views and predictions', async (t) => {
  const { client, accept } = scripted(t)
  const views = [client.room('a').view('list'), client.view('list', [], { room: 'b' })]
  const socket = await accept()
  socket.update({ views: [1, 2].map((id) => ({ id, value: [] })) })
  outcomeOf(client.room('b').perform('add', [], appending('x')))
  assert.deepEqual(
    requestsOf(socket).map(({ name, method, room }) => `${name ?? method} ${room}`),
    ['list a', 'list b', 'add b'],
  )
  assert.deepEqual(
    [...views.map((view) => view.get()), client.peek('list', [], { room: 'b' })?.value],
    [[], ['x'], ['x']],
  )
  outcomeOf(
    client
      .room('b')
      .perform('move', [], { predict: { list: () => [] }, predictIn: { a: appending('x').predict } }),
  )
  assert.deepEqual(
    views.map((view) => view.get()),
    [['x'], []],
  )
  socket.update({ answers: [{ number: 2, outcome: 'rejected', message: 'no' }] })
  assert.deepEqual(
    views.map((view) => view.get()),
    [[], ['x']],
  )
  for (const predictIn of /** @type {any[]} */ ([
    [],
    { a: () => {} },
    { '': {} },
    { b: { list: () => [] } },
  ])) {
    await assert.rejects(client.room('b').perform('add', [], { ...appending('x'), predictIn }), {
      code: 'invalid',
    })
  }
  for (const room of /** @type {any[]} */ (['', 'é'.repeat(65), 'a\n', '\ud800', 7, null])) {
    assert.throws(() => client.room(room), { code: 'invalid', message: /room's name/ })
    await assert.rejects(client.perform('add', [], { room }), { code: 'invalid' })
  }
})

test('a whole value keeps the identity of unchanged and moved parts', async (t) => {
  const { client, accept } = scripted(t)
  const view = client.view('all')
  const socket = await accept()
  socket.update({ views: [{ id: 1, value: { hand: [{ n: 1 }, { n: 2 }], rules: {}, turn: 1 } }] })
  const before = view.get()
  socket.update({ views: [{ id: 1, value: { hand: [{ n: 2 }, { n: 3 }], rules: {}, turn: 2 } }] })
  const after = view.get()
  assert.deepEqual(after, { hand: [{ n: 2 }, { n: 3 }], rules: {}, turn: 2 })
  assert.ok(
    after.rules === before.rules &&
      after.hand[0] === before.hand[1] &&
      [after, after.hand, after.hand[1]].every(Object.isFrozen),
  )
})

test('a call that the node would not accept fails alone', async (t) => {
  const { client, accept } = scripted(t)
  const socket = await accept()
  /** @type {any[]} */
  const cycle = []
  cycle.push(cycle)
  const deep = JSON.parse('['.repeat(128) + ']'.repeat(128))
  /** @type {[any, any?, any?][]} */
  const calls = [
    ...[undefined, NaN, 1n, new Date(), () => {}, '\ud800', cycle, deep, 'é'.repeat(33_000)].map(
      (value) => /** @type {[any, any]} */ (['add', [value]]),
    ),
    [7],
    ['é'.repeat(129)],
    ['\ud800'],
    ['add', 7],
    ['add', [], null],
    ['add', [], { predicts: {} }],
    ['add', [], { predict: () => {} }],
    ['add', [], { timeout: 0 }],
  ]
  for (const call of calls) await assert.rejects(client.perform(...call), { code: 'invalid' })
  assert.throws(() => client.view('list', [{ at: NaN }]), {
    message: 'list cannot be called with NaN at args[0].at',
  })
  outcomeOf(client.perform('add'))
  assert.deepEqual(numbersOf(socket), [1])
})

/** Each replaces Anna by Bob, and returns once the client knows. @type {Record<string, (script: any, socket: any) => Promise<unknown>>} */
const CHANGES_OF_USER = {
  'a welcome for another user': ({ client, accept }) => {
    client.reconnect()
    return accept({ caller: 'bob' }).then((/** @type {any} */ socket) =>
      assert.deepEqual([socket.sent, socket.readyState], [[], 3]),
    )
  },
  other_user: async (_, socket) => socket.say({ type: 'error', code: 'other_user', message: '' }),
}

for (const [change, makeChange] of Object.entries(CHANGES_OF_USER)) {
  test(`${change} ends all calls, clears the views and starts a new page`, async (t) => {
    const script = scripted(t, { token: () => 'token' })
    const { client, accept } = script
    const view = client.view('list')
    const annas = await accept()
    annas.update({ views: [{ id: 1, value: ['secret'] }] })
    const outcomes = Array.from({ length: 17 }, () => outcomeOf(client.perform('add', [], appending('a'))))
    await makeChange(script, annas)
    assert.deepEqual(stateOf(view), ['loading', undefined, undefined])
    assert.deepEqual(await Promise.all(outcomes), [...Array(16).fill('unknown'), 'never_proposed'])
    const bobs = await accept({ caller: 'bob' })
    assert.notEqual(bobs.hello.page, annas.hello.page)
    assert.deepEqual([client.caller, bobs.hello.sent, bobs.take()], ['bob', 0, [annas.sent[0]]])
  })
}

for (const [name, first, second, expected] of [
  ['the same token', 'opaque', 'opaque', 'done'],
  ['a new JWT of the same user', jwt('anna', 1), jwt('anna', 2), 'done'],
  ["another user's JWT", jwt('anna'), jwt('bob'), 'never_proposed'],
  ['another opaque token', 'one', 'other', 'never_proposed'],
]) {
  test(`before any welcome, reconnect with ${name} ends a call as ${expected}`, async (t) => {
    let stored = first
    const { client, accept } = scripted(t, { token: () => stored })
    const earlier = outcomeOf(client.perform('add', [1]))
    stored = second
    client.reconnect()
    const later = outcomeOf(client.perform('add', [2]))
    const socket = await accept()
    socket.update({ answers: numbersOf(socket).map((number) => answer(number)) })
    assert.deepEqual([await earlier, await later], [expected, 'done'])
  })
}

test('a call ends unsent if its token resolves after reconnect', async (t) => {
  let stored = jwt('anna')
  const { client, accept } = scripted(t, { token: () => settle().then(() => stored) })
  const outcome = outcomeOf(client.perform('add'))
  stored = jwt('bob')
  client.reconnect()
  assert.deepEqual([(await accept({ caller: 'bob' })).sent, await outcome], [[], 'never_proposed'])
})

test('an opaque token that a retry has read does not inherit the caller', async (t) => {
  let stored = 'one'
  const { client, accept, nextSocket } = scripted(t, { token: () => stored })
  const view = client.view('list')
  const socket = await accept()
  socket.update({ views: [{ id: 1, value: ['secret'] }] })
  stored = 'other'
  socket.close()
  await nextSocket()
  client.reconnect()
  await nextSocket()
  assert.deepEqual([client.caller, view.get()], [null, undefined])
})

test("a renewal with another user's JWT drops the views without the node", async (t) => {
  let stored = jwt('anna')
  const { client, accept, pass } = scripted(t, { token: () => stored })
  const view = client.view('list')
  const socket = await accept({ expires: 1000 })
  socket.update({ views: [{ id: 1, value: ['secret'] }] })
  stored = jwt('bob')
  await pass(socket, 1)
  assert.deepEqual([client.caller, view.get()], [null, undefined])
})

test('reconnect as the same user keeps the views while no node answers', async (t) => {
  let asked = 0
  const { client, accept, nextSocket } = scripted(t, { token: () => jwt('anna', ++asked) })
  const view = client.view('list')
  ;(await accept()).update({ views: [{ id: 1, value: ['mine'] }] })
  client.reconnect()
  ;(await nextSocket()).close()
  await nextSocket()
  assert.deepEqual([client.caller, view.get()], ['anna', ['mine']])
})

test('signing out clears the views even while no node answers', async (t) => {
  const tokens = ['token']
  const { client, accept, nextSocket } = scripted(t, { token: () => tokens.shift() })
  const view = client.view('list')
  const socket = await accept()
  socket.update({ views: [{ id: 1, value: ['secret'] }] })
  client.reconnect()
  await nextSocket()
  assert.deepEqual([client.caller, view.get()], [null, undefined])
})

test('a token is renewed before it expires, although its function throws', async (t) => {
  const tokens = [new Error('down'), 'first', new Error('down'), 'second']
  const token = async () => {
    const next = tokens.shift()
    if (next instanceof Error) throw next
    return next
  }
  const { client, errors, accept, pass } = scripted(t, { token })
  const socket = await accept({ expires: 10_000 })
  assert.equal(socket.hello.token, 'first')
  await pass(socket, 7)
  assert.deepEqual([socket.take(), errors.length], [[{ type: 'token', token: 'second' }], 2])
  socket.say({ type: 'welcome', caller: 'anna', time: 't-2', expires: 10_000 })
  await pass(socket, 1)
  assert.deepEqual([tokens, socket.take(), client.status(), client.caller], [[], [], 'ready', 'anna'])
})

test('a token function that causes hints is asked ever more rarely, until the tab gets the focus', async (t) => {
  const page = new EventTarget()
  const globals = {
    document: new EventTarget(),
    addEventListener: page.addEventListener.bind(page),
    removeEventListener: page.removeEventListener.bind(page),
  }
  let asks = 0
  const token = async () => {
    // Another tab answers this tab's write to `localStorage` with its own.
    void settle().then(() => page.dispatchEvent(new Event('storage')))
    return jwt('anna', ++asks)
  }
  Object.assign(globalThis, globals)
  const { accept, pass } = scripted(t, { token })
  t.after(() => Object.keys(globals).forEach((name) => delete globalThis[name]))
  const socket = await accept()
  await pass(socket, 60)
  assert.ok(asks >= 5 && asks <= 9, `${asks} tokens`)
  const before = asks
  page.dispatchEvent(new Event('focus'))
  assert.equal(asks, before + 1)
})

test('a token that lasts for a year is not renewed at once', async (t) => {
  const { accept } = scripted(t, { token: 'token' })
  const timers = t.mock.method(globalThis, 'setTimeout')
  await accept({ expires: 365 * 86_400_000 })
  assert.deepEqual(
    timers.mock.calls.filter(({ arguments: [, ms] }) => ms >= 2 ** 31),
    [],
  )
  timers.mock.restore()
})

test('a page without its token is offline, then refused, and recovers', async (t) => {
  let stored = jwt('anna')
  const { client, errors, sockets, accept } = scripted(t, { token: () => stored })
  const view = client.view('list')
  const socket = await accept()
  socket.update({ views: [{ id: 1, value: ['mine'] }] })
  stored = null
  socket.say({ type: 'error', code: 'expired', message: '' })
  const wait = async (ms) => {
    for (let waited = 0; waited < ms; waited += 100) {
      t.mock.timers.tick(100)
      await settle()
    }
  }
  await wait(5000)
  assert.deepEqual([client.caller, ...stateOf(view)], ['anna', 'offline', ['mine'], undefined])
  await wait(5000)
  assert.deepEqual(
    [client.caller, ...stateOf(view), sockets],
    [null, 'refused', undefined, 'unauthorized', []],
  )
  stored = jwt('anna')
  await accept()
  assert.deepEqual([client.status(), view.status(), errors.length], ['ready', 'loading', 1])
})

test('unauthorized clears the views, and stops the client until reconnect', async (t) => {
  const { client, sockets, accept } = scripted(t, { token: 'token' })
  const view = client.view('list')
  const socket = await accept()
  socket.update({ views: [{ id: 1, value: ['secret'] }] })
  const sent = outcomeOf(client.perform('add'))
  socket.say({ type: 'error', code: 'expired', message: '' })
  const unsent = outcomeOf(client.perform('add'))
  await accept(UNAUTHORIZED)
  await settle()
  assert.deepEqual(
    [client.status(), client.caller, ...stateOf(view)],
    ['refused', null, 'refused', undefined, 'unauthorized'],
  )
  const outcomes = [sent, unsent, outcomeOf(client.perform('add')), outcomeOf(client.ready())]
  assert.deepEqual(await Promise.all(outcomes), ['unknown', 'unauthorized', 'unauthorized', 'unauthorized'])
  t.mock.timers.tick(60_000)
  await settle()
  assert.deepEqual(sockets, [])
  client.reconnect()
  await accept()
  assert.deepEqual([client.status(), view.status()], ['ready', 'loading'])
})

test('a refused token is replaced, and open calls continue', async (t) => {
  const refusals = []
  const { client, errors, accept, pass } = scripted(t, {
    token: async (refusal) => jwt('anna', refusals.push(refusal)),
  })
  const view = client.view('list')
  const outcome = outcomeOf(client.perform('add'))
  await accept(UNAUTHORIZED)
  const first = await accept({ expires: 2000 })
  first.update({ views: [{ id: 1, value: ['a'] }] })
  await pass(first, 1)
  assert.deepEqual(
    [first.hello.token, first.sent.at(-1)],
    [jwt('anna', 2), { type: 'token', token: jwt('anna', 3) }],
  )
  first.say(UNAUTHORIZED)
  assert.deepEqual([client.status(), ...stateOf(view)], ['offline', 'offline', ['a'], undefined])
  const second = await accept()
  assert.deepEqual(
    [second.hello, second.sent.at(-1).again],
    [{ ...first.hello, token: jwt('anna', 4), sent: 1 }, true],
  )
  second.update({ views: [{ id: 1, value: ['b'] }], answers: [answer(1)] })
  assert.deepEqual([await outcome, client.status(), errors], ['done', 'ready', []])
  assert.deepEqual(refusals, [
    undefined,
    { token: jwt('anna', 1), message: 'no' },
    undefined,
    { token: jwt('anna', 3), message: 'no' },
  ])
})

for (const [name, tokens, refusals] of /** @type {[string, (string | null)[], number][]} */ ([
  ['the same token', ['a', 'a'], 1],
  ['no second token', ['a', null], 1],
  ['a refused second token', [jwt('anna', 1), jwt('anna', 2)], 2],
  ['a guest', [null], 1],
])) {
  test(`a new page is refused at once for ${name}`, async (t) => {
    const { client, errors, sockets, accept } = scripted(t, { token: () => tokens.shift() })
    const outcome = outcomeOf(client.perform('add'))
    for (let i = 0; i < refusals; i++) await accept(UNAUTHORIZED)
    await settle()
    assert.deepEqual(
      [client.status(), await outcome, tokens, sockets, errors.length],
      ['refused', 'unauthorized', [], [], 1],
    )
    tokens.push('a', 'c')
    client.reconnect()
    await accept(UNAUTHORIZED)
    assert.equal((await accept()).hello.token, 'c')
  })
}

test('bad_message closes the client, and ends everything that waits', async (t) => {
  const { client, errors, accept } = scripted(t)
  const socket = await accept()
  const outcomes = [client.perform('add'), client.view('list').ready()].map(outcomeOf)
  socket.say({ type: 'error', code: 'bad_message', message: 'too large' })
  outcomes.push(outcomeOf(client.perform('add')), outcomeOf(client.reconnect()))
  assert.deepEqual(await Promise.all(outcomes), ['unknown', 'closed', 'closed', 'closed'])
  assert.match(errors[0].message, /too large/)
})

test("a guest's secret is kept in localStorage", async (t) => {
  const stored = new Map()
  const original = Object.getOwnPropertyDescriptor(globalThis, 'localStorage') ?? { value: undefined }
  Object.defineProperty(globalThis, 'localStorage', {
    configurable: true,
    value: { getItem: stored.get.bind(stored), setItem: stored.set.bind(stored) },
  })
  t.after(() => Object.defineProperty(globalThis, 'localStorage', original))
  const secrets = []
  for (const guest of [undefined, undefined, 'x'.repeat(32)]) {
    t.mock.timers.reset()
    const { client, accept } = scripted(t, { guest })
    secrets.push((await accept()).hello.guest)
    client.close()
  }
  assert.deepEqual(secrets, [...stored.values(), ...stored.values(), 'x'.repeat(32)])
})

test('a lazy client connects at first use', async (t) => {
  const { client, sockets } = scripted(t, { lazy: true })
  await settle()
  assert.equal(sockets.length, 0)
  client.view('list')
  await settle()
  assert.equal(sockets.length, 1)
})

test('connect names the option or address that is wrong', () => {
  /** @type {[any, any, RegExp][]} */
  const cases = [
    ['localhost:3000', {}, /"localhost:3000" is not the address/],
    [[], {}, /empty/],
    ['http://a', { tokens: 1 }, /"tokens" is not an option/],
    ['http://a', { token: Promise.resolve() }, /option token/],
    ['http://a', { guest: 'short' }, /option guest/],
    ['http://a', { timeout: NaN }, /NaN/],
  ]
  if (!globalThis.WebSocket) cases.push(['http://a', {}, /option WebSocket/])
  for (const [address, options, message] of cases)
    assert.throws(() => connect(address, options), { code: 'invalid', message })
})

test('close leaves no timer behind', () => {
  const program = `
    const WebSocket = require('ws')
    const server = new WebSocket.Server({ host: '127.0.0.1', port: 0 }, async () => {
      const client = require('conflux/users').connect('ws://127.0.0.1:' + server.address().port, { WebSocket, token: 't' })
      await client.ready()
      const call = client.perform('add').catch((error) => error.code)
      client.close()
      console.log(await call, process.getActiveResourcesInfo().includes('Timeout'))
      process.exit()
    })
    server.on('connection', (socket) => socket.send('{"type":"welcome","caller":"anna","time":"t-1","expires":900000}'))`
  const { stdout, stderr } = spawnSync(process.execPath, ['-e', program], {
    cwd: new URL('..', import.meta.url),
    encoding: 'utf8',
  })
  assert.equal(stdout + stderr, 'unknown false\n')
})

test('the client is small, and needs nothing newer than the documented browsers', () => {
  const entryPoints = [fileURLToPath(new URL('../browser/users.js', import.meta.url))]
  // esbuild requires the newest Unicode tables for any `\p`, and the client uses only old properties.
  const supported = { 'regexp-unicode-property-escapes': true }
  const built = (target) =>
    buildSync({ entryPoints, bundle: true, minify: true, format: 'esm', target, supported, write: false })
      .outputFiles[0].text
  const code = built('es2022')
  assert.ok(gzipSync(code).length <= 20_000, `${gzipSync(code).length} bytes`)
  assert.equal(built(['chrome93', 'firefox93', 'safari15.4']), code)
  assert.doesNotMatch(
    code,
    /\.(canParse|isWellFormed|toReversed|toSorted|toSpliced|with|findLast\w*|withResolvers|groupBy|fromAsync)\(/,
  )
})

test('require has the same exports as import', async () => {
  for (const name of ['conflux/users', 'conflux/users/react']) {
    assert.deepEqual(
      Object.keys(createRequire(import.meta.url)(name)).toSorted(),
      Object.keys(await import(name)),
    )
  }
})

test('a welcome that arrived during a sleep ends its socket', async (t) => {
  const { client, nextSocket } = scripted(t)
  outcomeOf(client.perform('add'))
  const socket = Object.assign(await nextSocket(), { readyState: 1 })
  socket.dispatchEvent(new Event('open'))
  const later = Date.now() + 900_000
  t.mock.method(Date, 'now', () => later)
  socket.say({ type: 'welcome', caller: 'anna', time: 't-1', expires: null, limits: LIMITS })
  assert.deepEqual([socket.readyState, socket.take().map(({ type }) => type)], [3, ['hello']])
})

test('views are offline while an update takes long, and its socket stays', async (t) => {
  let now = Date.now()
  t.mock.method(Date, 'now', () => now)
  const { client, accept, pass } = scripted(t)
  const small = client.view('small')
  const large = client.view('large')
  const socket = await accept()
  socket.update({ views: [{ id: 1, value: 1 }] })
  const statuses = []
  for (const text of JSON.stringify({ type: 'update', views: [{ id: 2, value: 2 }] })) {
    socket.say({ type: 'part', text })
    statuses.push(small.status())
    now += 2000
    await pass(socket, 2)
  }
  socket.say({ type: 'end' })
  assert.equal(statuses.lastIndexOf('ready'), 2)
  assert.deepEqual([small, large].map(stateOf), [
    ['ready', 1, undefined],
    ['ready', 2, undefined],
  ])
})

test('now() follows the clock of the node, and not that of the device', async (t) => {
  const device = t.mock.method(Date, 'now', () => 1000)
  const { client, accept } = scripted(t)
  assert.equal(client.now(), 1000)
  await accept({ now: 60_000 })
  device.mock.mockImplementation(() => 1500)
  assert.equal(client.now(), 60_500)
})

test('a page of the previous build is outdated at its first socket', async (t) => {
  globalThis.location = { host: 'a' }
  t.after(() => delete globalThis.location)
  t.mock.method(performance, 'getEntriesByType', () => [
    { serverTiming: [{ name: 'conflux-build', description: '11111111' }] },
  ])
  const { client, accept } = scripted(t)
  const socket = await accept({ release: 'aaaaaaaa22222222' })
  assert.equal(client.isOutdated(), true)
  for (const [release, isOutdated] of [
    ['aaaaaaaa11111111', false],
    ['aaaaaaaa00000000', false],
    ['bbbbbbbb11111111', true],
  ]) {
    socket.say({ type: 'ping', time: 't-1', release })
    assert.equal(client.isOutdated(), isOutdated, release)
  }
})

test('a socket class that turns binary frames into text gets no more of them', async (t) => {
  const { accept } = scripted(t)
  const socket = await accept()
  assert.deepEqual(socket.hello.features, ['flow', 'deflate'])
  socket.dispatchEvent(new MessageEvent('message', { data: 'x\u0001\ufffd' }))
  assert.deepEqual((await accept()).hello.features, ['flow'])
})
