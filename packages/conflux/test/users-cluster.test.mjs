// The users' client against three processes of `conflux node`.
import assert from 'node:assert/strict'
import { createHmac, randomBytes } from 'node:crypto'
import fs from 'node:fs'
import os from 'node:os'
import path from 'node:path'
import { after, before, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { freePort, launch, until } from 'conflux/testing'
import { connect } from 'conflux/users'
import { WebSocket } from 'ws'
import './open-http.js'

const APP = `
export const initialState = { lists: {}, total: 0 }
export const methods = {
  add: ({ caller, reject }, item) => (item === 'bad' ? reject('not that', { item }) : { caller, item }),
}
export const internal = { clear: () => null }
export const views = {
  list: ({ state, caller }) => state.lists[caller] ?? [],
  count: ({ state, caller }) => state.lists[caller]?.length ?? 0,
  total: ({ state }) => state.total,
  role: ({ claims, reject }) => claims.role ?? reject('no role'),
}
export const reduce = ({ lists, total }, { caller, item }) => ({ lists: { ...lists, [caller]: [...lists[caller] ?? [], item] }, total: total + 1 })
`
const IDS = ['a', 'b', 'c']
const SECRET = randomBytes(32).toString('hex')
const directory = fs.mkdtempSync(path.join(os.tmpdir(), 'conflux-users-'))

/** @type {{ peer: string, http: string, users: string, child?: import('conflux/testing').Program }[]} */
const nodes = []

/** @param {number} place */
function start(place) {
  const flags = {
    id: IDS[place],
    data: IDS[place],
    peers: nodes.map(({ peer }, i) => `${IDS[i]}=${peer}`).join(),
    http: nodes[place].http,
    users: nodes[place].users,
    issuer: 'login=https://login.invalid',
    audience: 'lists',
    'issuer-key': 'key',
    'user-rate': 10_000,
    'address-rate': 10_000,
  }
  const args = [
    'node',
    'app.js',
    '--guests',
    ...Object.entries(flags).map(([name, value]) => `--${name}=${value}`),
  ]
  nodes[place].child = launch(args, { cwd: directory })
}

/** @param {number} place */
const kill = (place) => nodes[place].child?.stop()

/** @template T @param {() => T | Promise<T>} condition */
const waitFor = (condition) =>
  until(condition, {
    timeout: 120_000,
    seen: () => nodes.map(({ child }) => child?.log.slice(-2000)).join('\n'),
  })

/** Returns the leader's place, once all nodes agree on it. */
async function leader() {
  return IDS.indexOf(
    await waitFor(async () => {
      const all = await Promise.all(
        nodes.map(({ http }) =>
          fetch(`http://${http}/status`)
            .then((answer) => answer.json())
            .catch(() => ({})),
        ),
      )
      return all.every((status) => status.leader === all[0].leader) && all[0].leader
    }),
  )
}

before(async () => {
  fs.writeFileSync(path.join(directory, 'app.js'), APP)
  fs.writeFileSync(path.join(directory, 'key'), SECRET)
  const first = await freePort(9)
  const addresses = Array.from({ length: 9 }, (_, nth) => `127.0.0.1:${first + nth}`)
  nodes.push(...IDS.map((_, i) => ({ peer: addresses[i], http: addresses[3 + i], users: addresses[6 + i] })))
  for (const place of nodes.keys()) start(place)
  await leader()
})

after(async () => {
  await Promise.all(nodes.map((_, place) => kill(place)))
  fs.rmSync(directory, { recursive: true })
})

/** @param {string} sub @param {object} [claims] @param {number} [seconds] */
function tokenOf(sub, claims, seconds = 3600) {
  const payload = {
    iss: 'https://login.invalid',
    aud: 'lists',
    sub,
    exp: Math.ceil(Date.now() / 1000) + seconds,
    ...claims,
  }
  const signed = [{ alg: 'HS256', typ: 'JWT' }, payload]
    .map((part) => Buffer.from(JSON.stringify(part)).toString('base64url'))
    .join('.')
  return `${signed}.${createHmac('sha256', SECRET).update(signed).digest('base64url')}`
}

/** @param {import('node:test').TestContext} t @param {import('conflux/users').Options} [options] @param {number} [first] the node to try first */
function connected(t, options, first = 0) {
  const addresses = nodes.map((_, i) => `http://${nodes[(first + i) % nodes.length].users}`)
  const client = connect(addresses, { WebSocket, timeout: 240_000, onError: () => {}, ...options })
  t.after(client.close)
  return client
}

/** @param {number} length */
const range = (length) => Array.from({ length }, (_, i) => i)

test('calls take effect once and in order while nodes and leaders are killed', async (t) => {
  /** @type {unknown[]} */
  const problems = []
  let isKilling = true
  const hasWork = () => isKilling && problems.length === 0
  const users = await Promise.all(
    nodes.map(async (_, first) => {
      const client = connected(
        t,
        { onError: (/** @type {any} */ error) => error.code === 'unreachable' || problems.push(error) },
        first,
      )
      const [list, count, total] = ['list', 'count', 'total'].map((name) => client.view(name))
      await Promise.all([list.ready(), count.ready(), total.ready()])
      const user = { client, list, count, performed: 0, answered: 0, total: 0 }
      // With its predictions, the list has every call exactly once at all times.
      list.subscribe(() => assert.deepEqual(list.get(), range(user.performed)))
      count.subscribe(() =>
        assert.ok(
          count.get() >= user.answered && count.get() <= total.get(),
          'the views are from different states',
        ),
      )
      total.subscribe(() => {
        assert.ok(total.get() >= user.total, 'a view went back')
        user.total = total.get()
      })
      return user
    }),
  )
  // Each user keeps more calls open than the node takes at once.
  const work = users.flatMap((user) =>
    range(24)
      .map(async () => {
        while (hasWork()) {
          const item = user.performed++
          await user.client.perform('add', [item], { predict: { list: (list) => [...list, item] } })
          user.answered = Math.max(user.answered, item + 1)
          assert.ok(user.count.get() > item, 'an answer came before its view')
          if (item > 600) await sleep(200)
        }
      })
      .map((worker) => worker.catch((error) => problems.push(error))),
  )
  for (const victims of [[0], [1], [0], [0, 1, 2]]) {
    const answered = users.map((user) => user.answered)
    await waitFor(() => problems.length > 0 || users.every((user, i) => user.answered > answered[i] + 40))
    const first = await leader()
    const places = victims.map((offset) => (first + offset) % nodes.length)
    await Promise.all(places.map(kill))
    places.forEach(start)
  }
  isKilling = false
  await Promise.all(work)
  assert.deepEqual(problems, [])
  for (const { list, count, performed } of users)
    assert.deepEqual([list.get(), count.get()], [range(performed), performed])
})

test('rejected, failed and invalid calls leave the later ones in order', async (t) => {
  const client = connected(t)
  const list = client.view('list')
  const large = 'é'.repeat(32_600)
  /** @type {[string, unknown][]} */
  const calls = [
    ['add', 1],
    ['add', 'bad'],
    ['clear', 2],
    ['missing', 3],
    ['add', `${large}${large}`],
    ['add', large],
    ['add', Number.MAX_VALUE],
  ]
  await client.ready()
  const outcomes = await Promise.all(
    calls.map(([name, item]) =>
      client.perform(name, [item]).then(
        () => 'done',
        ({ code, data }) => data ?? code,
      ),
    ),
  )
  assert.deepEqual(outcomes, ['done', { item: 'bad' }, 'failed', 'failed', 'invalid', 'done', 'done'])
  assert.deepEqual(list.get(), [1, large, Number.MAX_VALUE])
  await assert.rejects(client.view('missing').ready(), { code: 'failed' })
})

test('a renewed token brings its claims to the views', async (t) => {
  let claims = {}
  const client = connected(t, { token: async () => tokenOf('carl', claims, 8) })
  const role = client.view('role')
  await assert.rejects(role.ready(), { code: 'rejected', message: 'no role' })
  claims = { role: 'admin' }
  await waitFor(() => role.get() === 'admin')
  assert.equal(client.caller, 'login:carl')
})

test("one user's calls and views never become another's", async (t) => {
  /** @type {() => string | null} */
  let token = tokenOf.bind(null, 'anna', {}, 8)
  const client = connected(t, { token: () => token() })
  const list = client.view('list')
  await client.perform('add', ['anna'])

  // The renewal finds another user.
  token = () => tokenOf('bob')
  await waitFor(() => client.caller === 'login:bob')
  assert.deepEqual(await list.ready(), [])

  const calls = range(20).map(() => client.perform('add', ['bob']).catch(({ code }) => code))
  token = () => tokenOf('anna')
  await client.reconnect()
  assert.deepEqual(await Promise.all(calls), [
    ...Array(16).fill('unknown'),
    ...Array(4).fill('never_proposed'),
  ])
  await client.perform('add', ['anna again'])
  assert.deepEqual(list.get(), ['anna', 'anna again'])

  token = () => tokenOf('anna', { aud: 'another' })
  await assert.rejects(client.reconnect(), { code: 'unauthorized' })
  assert.deepEqual([list.status(), list.get()], ['refused', undefined])

  token = () => null
  await client.reconnect()
  assert.match(client.caller ?? '', /^guest:/)
  assert.deepEqual(await list.ready(), [])
})
