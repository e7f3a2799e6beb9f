// A server that asks as its user: the two routes, their limits, and the client of `conflux/users/http`.
import assert from 'node:assert/strict'
import { execSync } from 'node:child_process'
import http from 'node:http'
import path from 'node:path'
import { text } from 'node:stream/consumers'
import { test } from 'node:test'
import conflux from 'conflux'
import { connect } from 'conflux/users/http'
import { BY_NODE, Programs, blockOf, manualPage } from './programs.mjs'
import { LOGIN } from './token.js'
import { startLink, startTrio, tokenFor } from './trio.mjs'

const KEY = 'k'.repeat(32)
const OLD_KEY = 'o'.repeat(32)

const APP = `export const rooms = true
export const initialState = { items: [] }
export const mutations = {
  add({ state, caller, reject }, item) {
    if (item === 'bad') reject('not that', { item })
    if (item === 'bug') state.secret = NaN
    return state.items.push([caller, item])
  },
}
export const internalMutations = { clear({ state }) { state.items = [] } }
export const views = {
  items: ({ state }) => state.items,
  me: ({ caller }) => caller,
  closed: ({ reject }) => reject('members only', 7),
  broken: () => NaN,
}`

const SERVER = `export const fetch = (request, { caller, address }) => Response.json([caller, address, request.headers.get('conflux-web-key')])`

const FILES = {
  'app.js': APP,
  'server.mjs': SERVER,
  'web.key': `${KEY}\r\n${OLD_KEY}\r\n`,
  'issuer.key': LOGIN.secret,
}
const SIGN_IN = [
  '--guests',
  '--issuer',
  `login=${LOGIN.url}`,
  '--audience',
  LOGIN.audience,
  '--issuer-key',
  'issuer.key',
]

async function oneNode(t, flags = []) {
  const programs = new Programs(t, FILES)
  const { users } = await programs.node(
    [...SIGN_IN, '--web-key-file', 'web.key', '--server', 'server.mjs', ...flags],
    BY_NODE,
  )
  await programs.until(async () => (await fetch(`${users}/readyz`)).ok)
  async function post(verb, body, headers) {
    const response = await fetch(`${users}/conflux/${verb}`, {
      method: 'POST',
      headers: { 'content-type': 'application/json', ...headers },
      body: typeof body === 'string' ? body : JSON.stringify(body),
    })
    return { status: response.status, ...(await response.json()) }
  }
  return { programs, users, post }
}

const as = (name) => ({ authorization: `Bearer ${tokenFor(name)}` })
const GENEROUS = ['--user-rate', '100000', '--address-rate', '100000']

const outcomesOf = async (client) => {
  const room = client.room('r')
  const requests = [
    () => room.query('me'),
    () => room.query('closed'),
    () => room.query('broken'),
    () => room.query('missing'),
    () => client.query('items'),
    () => room.perform('add', ['bad']),
    () => room.perform('add', ['bug']),
    () => room.perform('clear'),
    () => room.perform('missing'),
    () => client.perform('add', [1]),
    () => client.perform('clear'),
    () => client.perform('missing'),
  ]
  const outcomes = []
  for (const request of requests)
    outcomes.push(await request().catch((error) => ({ ...error, message: error.message })))
  return outcomes
}

test('a client without a token or a secret reads, and makes no call', async (t) => {
  const { users } = await oneNode(t)
  for (const token of [undefined, null, () => undefined, async () => null]) {
    const client = connect(users, { token })
    await assert.rejects(client.room('r').perform('add', [1]), { code: 'unauthorized', message: /no user/ })
    assert.deepEqual(await client.room('r').query('items'), [])
    await assert.rejects(client.room('r').perform('add', [1]), { code: 'unauthorized' })
    const [caller] = await (await client.fetch('/api/who', { method: 'POST' })).json()
    assert.equal(caller, null)
  }
  assert.equal(
    await connect(users, { guest: 'g'.repeat(32) })
      .room('r')
      .perform('add', [1]),
    1,
  )
})

/** Each failure has its own id. */
const withoutIds = (outcomes) => JSON.parse(JSON.stringify(outcomes).replaceAll(/\b[\da-f]{16}\b/g, 'ID'))

test('a request gets what a page gets, and learns no more of a failure', async (t) => {
  const { programs, users } = await oneNode(t, GENEROUS)
  const server = connect(users, { token: tokenFor('anna') })
  assert.deepEqual(
    withoutIds(await outcomesOf(server)),
    withoutIds(await outcomesOf(programs.connect(users, { token: tokenFor('anna') }))),
  )
  assert.equal(await server.room('r').perform('add', ['x']), 1)
  assert.deepEqual(await server.query('items', [], { room: 'r' }), [['login:anna', 'x']])
  await assert.rejects(server.room('r').perform('add', ['x'.repeat(70_000)]), {
    code: 'invalid',
    reason: 'limit',
  })
  await assert.rejects(connect(users, { token: 'a.b.c' }).room('r').query('me'), { code: 'unauthorized' })

  const guest = 'g'.repeat(32)
  assert.equal(
    await connect(users, { guest }).room('r').query('me'),
    await programs.connect(users, { guest }).room('r').query('me'),
  )
})

test('only the header Authorization names the user, and only the key states an address', async (t) => {
  const { users, post } = await oneNode(t, GENEROUS)
  const me = { view: 'me', room: 'r' }
  const statusOf = async (...args) => (await post('query', ...args)).status
  assert.equal(await statusOf(me, { cookie: `token=${tokenFor('anna')}` }), 401)
  assert.equal(await statusOf(me, { 'conflux-web-key': KEY }), 401)
  assert.equal(await statusOf(me, { ...as('anna'), 'conflux-web-key': 'x'.repeat(32) }), 401)
  assert.equal(await statusOf({ ...me, address: '10.0.0.1' }, as('anna')), 401)
  assert.equal(
    await statusOf({ ...me, address: '10.0.0.1' }, { ...as('anna'), 'conflux-web-key': OLD_KEY }),
    200,
  )
  assert.equal(
    await statusOf({ ...me, address: '10.0.0.1, 10.0.0.2' }, { ...as('anna'), 'conflux-web-key': KEY }),
    422,
  )
  assert.equal(await statusOf(me, { ...as('anna'), 'content-type': 'text/plain' }), 415)
  for (const body of ['{', '[]', '{"view":"me","rom":"r"}', `{"view":"me","args":${'['.repeat(9000)}`])
    assert.equal(await statusOf(body, as('anna')), 422, body.slice(0, 40))
  assert.equal((await fetch(`${users}/conflux/query`)).status, 405)

  const route = await connect(users, { token: tokenFor('anna'), key: KEY, address: '10.0.0.1' }).fetch(
    '/api/me',
  )
  assert.deepEqual(await route.json(), ['login:anna', '10.0.0.1', null])
  for (const [address, bare] of [
    ['10.0.0.1:51234', '10.0.0.1'],
    ['[2001:db8::1]:443', '2001:db8::1'],
  ]) {
    const client = connect(users, { token: tokenFor('anna'), key: KEY, address })
    assert.equal((await (await client.fetch('/api/me')).json())[1], bare)
    assert.equal(await statusOf({ ...me, address }, { ...as('anna'), 'conflux-web-key': KEY }), 200)
  }
  assert.equal(
    (await fetch(`${users}/api/me`, { headers: { 'conflux-web-address': '10.0.0.1' } })).status,
    401,
  )
})

test('a request id belongs to its user', async (t) => {
  const { post } = await oneNode(t, GENEROUS)
  // Without the prefix, this id would be that of a numbered client, which all users share.
  for (const id of ['1', `client:${'0'.repeat(32)}:${'0'.repeat(15)}1`]) {
    const add = (name, item) =>
      post(
        'perform',
        { method: 'add', args: [item], room: id, request_id: id },
        { ...as(name), 'conflux-web-key': KEY },
      )
    const results = [await add('anna', 'x'), await add('anna', 'x'), await add('ben', 'x')]
    assert.deepEqual(
      results.map(({ result }) => result),
      [1, 1, 2],
    )
    assert.equal((await add('anna', 'y')).error.code, 'conflict')
  }
})

test("one visitor cannot use up the others' limits, and no stranger escapes a limit", async (t) => {
  const { programs, users, post } = await oneNode(t, [
    '--user-rate',
    '1',
    '--address-rate',
    '1',
    '--user-sockets',
    '1',
  ])
  let guests = 0
  const newGuest = () => ({ authorization: `Guest ${String(guests++).padStart(32, 'g')}` })
  const withKey = { 'conflux-web-key': KEY }
  const ask = async (headers, address) =>
    (await post('query', { view: 'me', room: 'r', address }, headers)).status
  const isLimited = (request) => programs.until(async () => (await request()) === 429)

  for (let nth = 0; nth < 5; nth++)
    assert.equal(await ask({ authorization: 'Bearer a.b.c', ...withKey }), 401)
  assert.equal(await ask({ ...newGuest(), ...withKey }), 200)

  // Requests are not among the user's sockets.
  await programs.connect(users, { token: tokenFor('carl') }).ready()
  assert.equal(await ask({ ...as('carl'), ...withKey }), 200)

  await isLimited(() => ask({ ...newGuest(), ...withKey }, '10.0.0.1'))
  assert.equal(await ask({ ...newGuest(), ...withKey }, '10.0.0.2'), 200)
  await isLimited(() => ask({ ...as('anna'), ...withKey }))
  await isLimited(() => ask({ ...as('ben'), ...withKey }, `10.1.0.${guests++ % 250}`))
  assert.equal(await ask({ ...as('dora'), ...withKey }), 200)

  // New users do not help a stranger, and new guests do not help a web server that states no address.
  await isLimited(() => ask(as(`free-${guests++}`)))
  await isLimited(() => ask({ ...newGuest(), ...withKey }))
  assert.equal(await ask({ ...newGuest(), ...withKey }, '10.0.0.3'), 200)

  const failing = await post(
    'perform',
    { method: 'missing', room: 'r', address: '10.0.0.4' },
    { ...newGuest(), ...withKey },
  )
  assert.deepEqual([failing.status, await ask({ ...newGuest(), ...withKey }, '10.0.0.4')], [500, 429])
})

test('a retry at another node takes effect once, and a node that lags shows no old value', async (t) => {
  const programs = new Programs(t, FILES)
  const { nodes, urls, leader } = await startTrio(programs, {
    hasLinks: true,
  })
  const token = tokenFor('anna')
  // This proxy loses each answer.
  const losing = http.createServer(async (request, response) => {
    const { authorization, 'content-type': type } = request.headers
    await fetch(urls[0] + request.url, {
      method: 'POST',
      headers: { authorization, 'content-type': type },
      body: await text(request),
    })
    response.destroy()
  })
  const lossy = `http://127.0.0.1:${await programs.listen(losing)}`
  assert.equal(await connect([lossy, urls[1]], { token }).room('r').perform('add', [1]), 1)
  await assert.rejects(connect(lossy, { token, timeout: 1500 }).room('lost').perform('add', [1]), {
    code: 'unknown',
  })
  assert.ok((await connect(urls, { token }).room('lost').query('items')).length <= 1)

  const first = await leader()
  const lagging = nodes.find((node) => node !== first)
  const page = programs.connect(lagging.users, { token }).room('r')
  const plain = page.view('items')
  await plain.ready()
  lagging.link.isHeld = true
  await connect(first.users, { token }).room('r').perform('add', [2])
  const overHttp = connect(lagging.users, { token }).room('r').query('items')
  const fresh = page.view('items', [], { fresh: true }).ready()
  setTimeout(lagging.link.release, 300)
  assert.deepEqual([(await overHttp).length, (await fresh).length], [2, 2])
})

test('the client says whether a call may have run, and passes the errors of a framework on', async (t) => {
  const programs = new Programs(t)
  const token = tokenFor('anna')
  const link = await startLink(programs, 1)
  link.cut()
  const closed = http.createServer()
  const refusing = `http://127.0.0.1:${await programs.listen(closed)}`
  closed.close()
  await assert.rejects(connect(refusing, { token, timeout: 1000 }).perform('add'), {
    code: 'never_proposed',
    message: /ECONNREFUSED/,
  })
  await assert.rejects(connect(link.url, { timeout: 300 }).query('items'), { code: 'timeout' })

  // The token expires between two tries.
  const answers = [
    [504, 'unknown'],
    [401, 'unauthorized'],
  ]
  const expiring = http.createServer((_, response) => {
    const [status, code] = answers.shift()
    response.writeHead(status).end(JSON.stringify({ error: { code, message: code } }))
  })
  await assert.rejects(
    connect(`http://127.0.0.1:${await programs.listen(expiring)}`, { token }).perform('add'),
    {
      code: 'unknown',
    },
  )

  assert.throws(() => connect(refusing, { address: '10.0.0.1' }), /needs the option key/)
  assert.throws(() => connect(refusing, { timeout: 300_000 }), /at most 240000/)
  const bailout = Object.assign(new Error('dynamic usage'), { digest: 'DYNAMIC_SERVER_USAGE' })
  t.mock.method(globalThis, 'fetch', async (_, { cache }) => Promise.reject(cache === 'no-store' && bailout))
  await assert.rejects(connect(refusing).query('items'), bailout)
})

test('a node inside Node takes the key from a file', async (t) => {
  const { directory } = new Programs(t, { ...FILES, 'short.key': 'short' })
  const node = conflux({
    id: 'a',
    clusterSize: 1,
    channel: { name: 'memory', channelName: directory },
    initialState: { count: 0 },
    mutations: { add: ({ state }) => ++state.count },
    views: { count: ({ state }) => state.count },
  })
  t.after(() => node.close())
  await node.ready()
  const listen = (name) => node.listenForUsers({ guests: true, webKeyFile: path.join(directory, name) })
  await assert.rejects(listen('short.key'), /webKeyFile: a key must have at least 32/)
  const client = connect(`http://127.0.0.1:${(await listen('web.key')).port}`, {
    key: KEY,
    address: '::1',
    guest: 'g'.repeat(32),
  })
  assert.deepEqual([await client.perform('add'), await client.query('count')], [1, 1])
  await assert.rejects(client.room('r').perform('add'), { reason: 'no_rooms' })
})

test("the reference's call with curl books a seat", async (t) => {
  const programs = new Programs(t, { ...FILES, 'app.js': blockOf(manualPage('guide/users.md'), 'js') })
  const { users } = await programs.node(SIGN_IN)
  await programs.until(async () => (await fetch(`${users}/readyz`)).ok)
  const section = manualPage('reference/http.md').split('## Asking as a user')[1]
  execSync(blockOf(section, 'sh').replace('http://127.0.0.1:3000', users), {
    env: { ...process.env, TOKEN: tokenFor('anna') },
    stdio: 'pipe',
  })
  assert.deepEqual(await connect(users, { token: tokenFor('anna') }).query('mine'), [12])
})
