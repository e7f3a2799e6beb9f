'use strict'
// Users of nodes inside Node: callers, internal methods, views and the users' port.

const assert = require('node:assert/strict')
const { execFile } = require('node:child_process')
const { once } = require('node:events')
const fs = require('node:fs')
const os = require('node:os')
const path = require('node:path')
const { after, test } = require('node:test')
const { promisify } = require('node:util')
const { Worker } = require('node:worker_threads')
const { until } = require('conflux/testing')
const { WebSocket } = require('ws')
const { Editions } = require('../lib/editions')
const { cluster, opened } = require('./cluster')
const { LOGIN, claimsOf, tokenOf } = require('./token')

const root = fs.mkdtempSync(path.join(os.tmpdir(), 'conflux-users-'))
after(() => fs.rmSync(root, { recursive: true, maxRetries: 5 }))

const timeout = 60_000

const withoutUsers = {
  initialState: { owners: {} },
  timeout,
  methods: {
    book: ({ state, caller, claims, reject }, seat) =>
      state.owners[seat] ? reject('taken') : { seat, caller, claims },
  },
  reduce({ owners }, { seat, caller }) {
    owners[seat] = caller ?? undefined
  },
}

const seats = {
  ...withoutUsers,
  internal: { free: (_, seat) => ({ seat }) },
  views: {
    mine: ({ state, caller }) => Object.keys(state.owners).filter((seat) => state.owners[seat] === caller),
    all: ({ state, claims, reject }) => (claims.isAdmin ? state.owners : reject('not an admin', 403)),
  },
}

const anna = { caller: 'anna' }

const single = (options) => cluster(options, ['a'])[0]

/** Opens a socket and says `hello`. `first` is the node's answer, and `received` has all of its messages. */
async function page(t, { port }, hello, options) {
  const socket = new WebSocket(`ws://127.0.0.1:${port}/socket`, options)
  const received = []
  const send = (message) => socket.send(JSON.stringify(message))
  t.after(() => socket.terminate())
  socket.on('message', (text) => {
    const message = JSON.parse(text)
    if (message.type === 'ping') send({ type: 'pong' })
    else received.push(message)
  })
  await once(socket, 'open')
  send({ type: 'hello', page: 'one', sent: 0, ...hello })
  await until(() => received.length > 0)
  return {
    socket,
    send,
    received,
    first: received[0],
    views: () => received.flatMap(({ views = [] }) => views),
  }
}

/** Returns a node that has a leader, because a page waits only briefly for one. */
async function serving(container) {
  const node = single(container)
  await node.linearizableState()
  return node
}

test('each call of a batch has its own caller, at any node', async () => {
  const nodes = cluster(seats)
  const users = [{ caller: 'anna\n"名"', claims: { roles: ['host'] } }, {}, { caller: 'ben' }]
  for (const [nth, node] of nodes.entries()) {
    const actions = await Promise.all(
      users.map((user, n) => node.perform('book', [3 * nth + n], { ...user, requestId: `${nth} ${n}` })),
    )
    assert.deepEqual(
      actions.map(({ caller, claims }) => [caller, claims]),
      [
        [users[0].caller, users[0].claims],
        [null, null],
        ['ben', {}],
      ],
    )
    assert.deepEqual(await node.view('mine', [], { caller: 'ben' }), ['2', '5', '8'].slice(0, nth + 1))
    await assert.rejects(node.perform('free', [2], anna), { code: 'failed', message: /internal/ })
  }
  await nodes[0].perform('free', [2])
  assert.deepEqual(await nodes[0].view('mine', [], { caller: 'ben' }), ['5', '8'])
})

test('a missing or malformed caller never becomes an operator', async () => {
  const node = single(seats)
  const malformed = [undefined, null, '', 7, 7n, '\ud800', ['anna']].map((caller) => ({ caller }))
  malformed.push(Object.create({ caller: undefined }), { claims: {} }, { claims: undefined })
  malformed.push(...[null, [], 'admin', { at: new Date() }].map((claims) => ({ caller: 'anna', claims })), {
    ...anna,
    claim: {},
  })
  for (const options of malformed) {
    await assert.rejects(node.perform('free', [1], options), { name: 'TypeError', code: 'invalid' })
    await assert.rejects(node.view('mine', [], options), { name: 'TypeError', code: 'invalid' })
  }
  await assert.rejects(node.view('mine'), /"caller" must be/)
  for (const options of [{ caller: 'x'.repeat(513) }, { ...anna, claims: { text: 'x'.repeat(2 ** 14) } }]) {
    await assert.rejects(node.perform('free', [1], options), { code: 'never_proposed', message: /bytes/ })
    await assert.rejects(node.view('mine', [], options), { code: 'invalid', message: /bytes/ })
  }
  assert.equal((await node.status()).index, 0)
})

test('a view rejects or fails with the reason', async () => {
  const node = single(seats)
  assert.deepEqual(await node.view('all', [], { ...anna, claims: { isAdmin: true } }), {})
  await assert.rejects(node.view('all', [], anna), { code: 'rejected', message: 'not an admin', data: 403 })
  await assert.rejects(node.view('yours', [], anna), { code: 'failed', message: /the views are mine, all/ })
  await assert.rejects(node.view('mine', 1, anna), { code: 'invalid', message: /must be an array/ })
  await node.close()
  await assert.rejects(node.view('mine', [], anna), { code: 'closed' })
})

test('the check repeats a method with its caller, and denies views a clock', async () => {
  const callers = []
  const views = {
    now: () => Date.now(),
    today: () => new Date().getDay(),
    instant: () => String(Temporal.Now.instant()),
    dice: () => Math.random(),
  }
  const node = single({
    ...seats,
    check: true,
    views,
    methods: { look: ({ caller, claims }) => void callers.push([caller, claims.n]) },
  })
  await node.perform('look', [], { ...anna, claims: { n: 1 } })
  assert.deepEqual(callers, [
    ['anna', 1],
    ['anna', 1],
  ])
  for (const name of Object.keys(views))
    await assert.rejects(node.view(name, [], anna), { code: 'failed', message: /in a view/ })
})

test('views and internal methods in another form are ignored with a warning', async (t) => {
  const warn = t.mock.method(process, 'emitWarning', () => {})
  for (const [more, why] of [
    [{ views: 17, _internal: {} }, /"views" is not an object/],
    [{ views: seats.views, internal: { free: 1 } }, /"internal" is not an object/],
    [{ views: seats.views, internal: withoutUsers.methods }, /"book" is both/],
    [{ ...seats, initialState: undefined, reduce: () => 0 }, /without "initialState"/],
  ]) {
    const node = single({ ...withoutUsers, ...more })
    assert.match(warn.mock.calls.at(-1).arguments[0], why)
    await assert.rejects(node.perform('book', [1], anna), { code: 'failed', message: /has no views/ })
    await assert.rejects(node.perform('free', [1]), { code: 'unknown_method' })
    await assert.rejects(node.listenForUsers({ guests: true }), why)
  }
})

test('internal methods count as code, and views do not', async () => {
  const [before, now] = [withoutUsers, seats].map((container) => new Editions(container).own)
  assert.notEqual(now.code, before.code)
  assert.equal(now.firstCode, before.firstCode)
  const place = {
    id: 'a',
    clusterSize: 1,
    channel: { name: 'memory', channelName: 'code' },
    disk: path.join(root, 'code'),
  }
  const first = opened({ ...place, ...withoutUsers })
  await first.perform('book', [1])
  await first.close()
  const second = opened({ ...place, ...withoutUsers, views: seats.views })
  await second.perform('book', [2], anna)
  assert.deepEqual(await second.view('mine', [], anna), ['2'])
})

test('the previous edition keeps its views and internal methods until the upgrade', async () => {
  const next = {
    ...seats,
    version: 2,
    previous: seats,
    methods: seats.internal,
    internal: seats.methods,
    views: { count: ({ state }) => Object.keys(state.owners).length },
  }
  const channel = { name: 'memory', channelName: 'editions' }
  const start = (id, container) =>
    opened({ id, clusterSize: 2, channel, disk: path.join(root, `editions-${id}`), ...container })
  const nodes = ['a', 'b'].map((id) => start(id, seats))
  for (const [seat, node] of nodes.entries()) await node.perform('book', [seat], anna)
  await nodes[0].close()
  const a = start('a', next)
  await a.perform('book', [2], anna)
  await assert.rejects(a.perform('free', [2], anna), { code: 'failed', message: /internal/ })
  assert.deepEqual(await a.view('mine', [], anna), ['0', '1', '2'])
  await assert.rejects(a.view('count', [], anna), { code: 'failed' })
  await nodes[1].close()
  start('b', next)
  await until(() => a.view('count', [], anna).catch(() => false))
  await a.perform('free', [2], anna)
  await assert.rejects(a.perform('book', [2], anna), { code: 'failed', message: /internal/ })
  await assert.rejects(a.view('mine', [], anna), { code: 'failed' })
})

test('listenForUsers refuses unknown and contradictory options', async () => {
  const node = single(seats)
  const guests = true
  const issuer = LOGIN.url
  const audience = 'shop'
  for (const [options, why] of [
    [undefined, /needs a way to sign in/],
    [3000, /takes an object/],
    [{ guests: 'false' }, /true or false/],
    [{ guests, cors: '*' }, /"cors" is not an option/],
    [{ guests, port: '3000' }, /the port is 3000/],
    [{ issuer }, /requires an audience/],
    [{ guests, audience }, /needs an "issuer"/],
    [{ issuer, audience, authenticate() {} }, /pass only one/],
    [{ issuer: [issuer, `b=${issuer}/b`], audience, issuerKey: 'key' }, /add jwks=file/],
    [{ issuer, audience, issuerKey: path.join(root, 'missing') }, /key file/],
    [{ issuer: 'login', audience }, /issuer "login" is invalid/],
    [{ guests, origins: 'https://app.example/page' }, /not an origin/],
    [{ guests, trustedProxies: ['nginx'] }, /"nginx" is not an IP address/],
    [{ guests, tls: { cert: 'a.pem' } }, /paths of two PEM files/],
    [{ guests, limits: { userRate: 0 } }, /"limits.userRate" must be/],
    [{ guests, limits: { rate: 1 } }, /"rate" is not an option/],
    [{ guests, www: path.join(root, 'missing') }, /there is no directory/],
  ])
    await assert.rejects(node.listenForUsers(options), why)
})

test('the port applies its options, and serves no private file', async (t) => {
  const www = path.join(root, 'www')
  const issuerKey = path.join(www, 'key.txt')
  fs.mkdirSync(www)
  fs.writeFileSync(path.join(www, 'index.html'), 'hello')
  fs.writeFileSync(issuerKey, LOGIN.secret, { mode: 0o600 })
  const node = await serving(seats)
  const address = await node.listenForUsers({
    issuer: `login=${LOGIN.url}`,
    audience: LOGIN.audience,
    issuerKey,
    www,
    origins: 'https://app.example',
    limits: { userSocketsMax: 1 },
  })
  assert.equal(address.host, '127.0.0.1')
  const statuses = await Promise.all(
    ['', 'users.js', 'key.txt', 'state'].map(
      async (file) => (await fetch(`http://127.0.0.1:${address.port}/${file}`)).status,
    ),
  )
  assert.deepEqual(statuses, [200, 200, 404, 404])
  const token = tokenOf(claimsOf('anna'))
  const { first, socket, received } = await page(t, address, { token }, { origin: 'https://app.example' })
  assert.equal(first.caller, 'login:anna')
  assert.equal((await page(t, address, { token })).first.code, 'busy')
  assert.equal((await page(t, address, { guest: 'x'.repeat(32) })).first.code, 'unauthorized')
  await assert.rejects(page(t, address, { token }, { origin: 'https://other.example' }), /403/)
  await Promise.all([once(socket, 'close'), node.close()])
  assert.equal(received.at(-1).code, 'unavailable')
})

test('authenticate signs in, refuses, or is unavailable', async (t) => {
  const results = {
    anna: async () => ({ ...anna, claims: { isAdmin: true }, expires: Date.now() + 3_600_000.5 }),
    forever: () => anna,
    refused: async () => null,
    unknown: () => undefined,
    expired: () => ({ ...anna, expires: 1 }),
    throws: async () => {
      throw new Error('the database is down')
    },
    nameless: () => ({ caller: undefined }),
    misspelled: () => ({ ...anna, expiresAt: 1 }),
    long: () => ({ caller: 'x'.repeat(513) }),
    true: () => true,
    stuck: () => new Promise(() => {}),
  }
  const address = await (await serving(seats)).listenForUsers({ authenticate: (token) => results[token]() })
  const pages = await Promise.all(Object.keys(results).map((token) => page(t, address, { token })))
  assert.deepEqual(
    pages.map(({ first }) => first.caller ?? first.code),
    ['anna', 'anna', ...Array(3).fill('unauthorized'), ...Array(6).fill('unavailable')],
  )
  assert.ok(pages[0].first.expires > 3_000_000 && pages[1].first.expires === null)
  pages[0].send({ type: 'view', id: 1, name: 'all', args: [] })
  await until(() => pages[0].views().length > 0)
  assert.deepEqual(pages[0].views(), [{ id: 1, value: {} }])
})

test('a run is shared unless it reads the caller or the claims', async (t) => {
  const runs = { shared: 0, caller: 0, claims: 0 }
  const counting = (name) => (context) => {
    const count = Object.keys(context.state.owners).length
    runs[name] += count
    return count === 0 ? 'none' : (context[name] ?? count)
  }
  const node = await serving({
    ...seats,
    views: Object.fromEntries(Object.keys(runs).map((name) => [name, counting(name)])),
  })
  const address = await node.listenForUsers({ authenticate: (caller) => ({ caller, claims: { caller } }) })
  const users = Array.from({ length: 8 }, (_, n) => `user ${n}`)
  const pages = await Promise.all(users.map((token) => page(t, address, { token })))
  for (const { send } of pages)
    Object.keys(runs).forEach((name, id) => send({ type: 'view', id, name, args: [] }))
  await until(() => pages.every(({ views }) => views().length === 3))
  await node.perform('book', [1], anna)
  await until(() => pages.every(({ views }) => views().length === 6))
  for (const [nth, { views }] of pages.entries()) {
    assert.deepEqual(
      views()
        .slice(3)
        .map(({ value, patch }) => value ?? patch[0].value),
      [1, users[nth], { caller: users[nth] }],
    )
  }
  // A page that is still writing, or whose last run was slow, gets a round of its own.
  assert.ok(
    runs.shared < users.length && runs.caller === users.length && runs.claims === users.length,
    JSON.stringify(runs),
  )
})

/** A program whose `authenticate` never answers the token `stuck`. It calls `report` with its address, and `stuck` when that token arrives. */
const PROGRAM = `
  const node = require(${JSON.stringify(require.resolve('..'))})({
    id: 'a', clusterSize: 1, channel: { name: 'memory', channelName: 'program' }, timeout: ${timeout},
    initialState: 0, methods: {}, reduce: (state) => state, views: { count: ({ state }) => state },
  })
  const authenticate = (token) => (token === 'stuck' ? new Promise(() => stuck()) : { caller: token })
  node.linearizableState().then(() => node.listenForUsers({ authenticate })).then(report)`

test('sockets and sign-ins end with their thread', async (t) => {
  const worker = new Worker(
    `const report = (it) => require('node:worker_threads').parentPort.postMessage(it), stuck = report; ${PROGRAM}`,
    { eval: true },
  )
  const [address] = await once(worker, 'message')
  const { socket, send } = await page(t, address, { token: 'anna' })
  const [waiting] = [page(t, address, { token: 'stuck' }), await once(worker, 'message')]
  send({ type: 'view', id: 1, name: 'count', args: [] })
  await Promise.all([once(socket, 'close'), worker.terminate()])
  assert.equal((await waiting).first.code, 'unavailable')
})

test('a process logs refusals, and exits after close despite a sign-in', async () => {
  const { stderr } = await promisify(execFile)(
    process.execPath,
    [
      '-e',
      `
    const { WebSocket } = require(${JSON.stringify(require.resolve('ws'))})
    const stuck = () => node.close()
    const hello = (port, token) => new WebSocket('ws://127.0.0.1:' + port + '/socket').on('open', function () {
      this.send(JSON.stringify({ type: 'hello', page: 'one', sent: 0, token }))
    })
    const report = ({ port }) => hello(port, 'x'.repeat(513)).on('close', () => hello(port, 'stuck'))
    ${PROGRAM}`,
    ],
    { timeout },
  )
  assert.match(stderr, /^conflux: .*authenticate: a caller's id must have 1 to 512 bytes/m)
})
