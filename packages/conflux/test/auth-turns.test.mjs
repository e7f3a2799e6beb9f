// Tests that the answers of the accounts match what was stored, and that no client holds up another.
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setImmediate as tick } from 'node:timers/promises'
import { betterAuth } from 'better-auth'
import { bearer } from 'better-auth/plugins/bearer'
import { organization } from 'better-auth/plugins/organization'
import { authServer, confluxAdapter } from 'conflux/better-auth'
import { authKind } from 'conflux/better-auth/kind'
import { start, until } from 'conflux/testing'
import { Transaction } from '../lib/auth-transaction.mjs'
import { asClient, giveWay, networkOf, turns } from '../lib/auth-turns.mjs'

const OPTIONS = {
  baseURL: 'http://localhost',
  secret: 'only for tests: 41c9e07b5a2d8f36b1e4',
  logger: { disabled: true },
  session: { cookieCache: { enabled: true } },
}
const ANNA = { name: 'Anna', email: 'anna@example.com', password: 'correct horse' }

async function open(t, kindOptions) {
  const site = await start({ rooms: { auth: authKind(kindOptions) } }, { time: Date.now() })
  t.after(site.close)
  return site
}

/** Returns a function that sends a request from an address. `hash` runs for each password that is hashed. */
function serve(site, { hash = async () => {}, ...options } = {}) {
  const password = { hash: (text) => hash(text).then(() => text), verify: async () => false }
  const emailAndPassword = { enabled: true, password }
  const auth = authServer((database) =>
    betterAuth({ ...OPTIONS, database, emailAndPassword, plugins: [bearer()], ...options }),
  )
  return (address, path, body) => {
    const headers = { 'content-type': 'application/json', origin: OPTIONS.baseURL }
    const init = body && { method: 'POST', body: JSON.stringify(body), headers }
    return auth.fetch(new Request(`${OPTIONS.baseURL}/api/auth/${path}`, init), { asOperator: site, address })
  }
}

const credentialsOf = ({ headers }) => [...headers.getSetCookie(), ...(headers.get('set-auth-token') ?? '')]

test('a sign-up that is rejected at the commit gets no cookie and no token', async (t) => {
  const site = await open(t, { onWrite: ({ reject }, { after }) => after?.name === 'Eve' && reject('no') })
  const send = serve(site)
  const refused = await send('10.0.0.1', 'sign-up/email', { ...ANNA, name: 'Eve' })
  assert.deepEqual([refused.status, credentialsOf(refused)], [400, []])
  assert.notDeepEqual(credentialsOf(await send('10.0.0.1', 'sign-up/email', ANNA)), [])
})

test('of two equal sign-ups at once, only the stored one gets cookies', async (t) => {
  const site = await open(t)
  // Both have looked for the address before either stores it.
  let hashes = 0
  const send = serve(site, { hash: async () => ++hashes && until('both hashes', () => hashes >= 2) })
  const responses = await Promise.all(
    ['10.0.0.1', '10.0.0.2'].map((from) => send(from, 'sign-up/email', ANNA)),
  )
  const [stored, refused] = responses.toSorted((one, other) => one.status - other.status)
  assert.deepEqual([stored.status, refused.status, credentialsOf(refused)], [200, 422, []])
  const [{ value }] = await site.sql("select value from auth where model = 'session' and field = 'token'")
  assert.ok(stored.headers.get('set-auth-token').startsWith(value))
})

test("one address's passwords do not hold up another address", async (t) => {
  const site = await open(t)
  const blocked = []
  const hash = (text) =>
    text === ANNA.password ? tick() : new Promise((resolve) => void blocked.push(resolve))
  const send = serve(site, { hash })
  const body = { email: 'nobody@example.com', password: 'wrong horse' }
  const flood = Array.from({ length: 8 }, (_, nth) => send(`2001:db8::${nth}`, 'sign-in/email', body))
  await until('the first hash', () => blocked.length > 0)
  assert.equal((await send('10.0.0.1', 'sign-up/email', ANNA)).status, 200)
  // A slow machine may have reached the limit of one turn.
  assert.ok(blocked.length < 4, `${blocked.length} hashes run at once`)
  for (let nth = 0; nth < flood.length; nth++) (await until('the next hash', () => blocked[nth]))()
  await Promise.all(flood)
})

test('a request does not wait for the removal of expired rate limits', async (t) => {
  const site = await open(t)
  let release
  const released = new Promise((resolve) => void (release = resolve))
  const room = (name) => ({
    async perform(method, [writes]) {
      if (writes[0].patch === null) await released
      return site.room(name).perform(method, [writes])
    },
  })
  const rateLimit = { enabled: true, storage: 'database' }
  const records = confluxAdapter(site)({ rateLimit })
  for (const key of ['10.0.0.1|/ok', 'old', 'older'])
    await records.create({ model: 'rateLimit', data: { key, count: 1, lastRequest: 0 } })

  assert.equal((await serve({ sql: site.sql, room }, { rateLimit })('10.0.0.1', 'ok')).status, 200)
  assert.equal(await records.count({ model: 'rateLimit' }), 3)
  release()
  await until('the removal', async () => (await records.count({ model: 'rateLimit' })) === 1)
})

test('many people join one team at once', async (t) => {
  const site = await open(t)
  const plugins = [bearer(), organization({ teams: { enabled: true } })]
  const { api, $context } = betterAuth({ ...OPTIONS, database: confluxAdapter(site), plugins })
  const { adapter } = await $context
  const expiresAt = new Date(Date.now() + 86_400_000)
  const create = (model, data) =>
    adapter.create({ model, data: { createdAt: new Date(), ...data }, forceAllowId: true })
  const addUser = (id) => create('user', { id, name: id, email: `${id}@example.com`, emailVerified: true })
  await addUser('boss')
  const school = await api.createOrganization({ body: { name: 'School', slug: 'school', userId: 'boss' } })
  const team = await api.createTeam({ body: { name: 'Class', organizationId: school.id } })
  const invitation = {
    organizationId: school.id,
    teamId: team.id,
    role: 'member',
    inviterId: 'boss',
    expiresAt,
  }
  const ids = Array.from({ length: 50 }, (_, nth) => `pupil${nth}`)
  for (const id of ids) {
    await addUser(id)
    await create('session', { userId: id, token: id, expiresAt })
    await create('invitation', { ...invitation, id, email: `${id}@example.com`, status: 'pending' })
  }

  const accept = (id) =>
    api.acceptInvitation({ body: { invitationId: id }, headers: { authorization: `Bearer ${id}` } })
  await Promise.all(ids.map(accept))
  const { memberCount } = await adapter.findOne({ model: 'team', where: [{ field: 'id', value: team.id }] })
  const members = await adapter.count({ model: 'teamMember', where: [{ field: 'teamId', value: team.id }] })
  assert.deepEqual([memberCount, members], [50, 50])
})

test('a slow transaction that conflicts gets five attempts', async (t) => {
  let now = 0
  t.mock.method(performance, 'now', () => now)
  let attempts = 0
  const conflict = async () => {
    attempts += 1
    now += 60_000
    throw Object.assign(new Error('it has changed'), { data: 'changed' })
  }
  await assert.rejects(Transaction.run({}, conflict), { data: 'changed' })
  assert.equal(attempts, 5)
})

test('a container without tables is named as the cause', async (t) => {
  const site = await start({ initialState: 0, methods: {}, reduce: () => 0 })
  t.after(site.close)
  await assert.rejects(confluxAdapter(site)({}).count({ model: 'user' }), /add `auth: authKind\(\)`/)
})

test('seeded work runs in order, and within the width of its queue', async () => {
  let seed = 3
  const draw = (below) => (seed = (seed * 48_271) % 2_147_483_647) % below
  const inTurn = turns(2)
  const running = [0, 0]
  const asked = [[], []]
  const begun = [[], []]
  const widest = [0, 0]
  const all = []
  for (let nth = 0; nth < 300; nth++) {
    const key = draw(2)
    const ticks = draw(5)
    const fails = draw(4) === 0
    asked[key].push(nth)
    const work = async () => {
      begun[key].push(nth)
      widest[key] = Math.max(widest[key], ++running[key])
      for (let left = ticks; left > 0; left--) await tick()
      running[key] -= 1
      if (fails) throw new Error('on purpose')
    }
    all.push(
      inTurn(key, work)
        .then(
          () => false,
          () => true,
        )
        .then((failed) => assert.equal(failed, fails)),
    )
    if (draw(2) === 0) await tick()
  }
  await Promise.all(all)
  assert.deepEqual([begun, widest], [asked, [2, 2]])
})

// The race takes the first promise if both are already resolved.
const pauses = async () => (await Promise.race([giveWay(), Promise.resolve('paused')])) === 'paused'

test('a busy client pauses only while a quiet client has a request running', async (t) => {
  // The respite after a pause in an earlier test has ended by then.
  const now = performance.now.bind(performance)
  t.mock.method(performance, 'now', () => now() + 1000)
  let release
  const released = new Promise((resolve) => void (release = resolve))
  const requests = Array.from({ length: 8 }, () => asClient('busy', () => released))

  await asClient('busy', async () => {
    assert.equal(await pauses(), false)
    requests.push(asClient('quiet', () => released))
    assert.equal(await pauses(), true)
    assert.equal(await asClient('quiet', pauses), false)
  })
  release()
  await Promise.all(requests)
})

test('a quiet request that never ends costs a burst of a busy client one pause', async (t) => {
  // The clock advances only while the first request of the burst pauses.
  let now = performance.now() + 2000
  let isPausing = true
  t.mock.method(performance, 'now', () => (isPausing ? (now += 5) : now))
  let release
  const released = new Promise((resolve) => void (release = resolve))
  const requests = [asClient('quiet', () => released)]
  requests.push(...Array.from({ length: 8 }, () => asClient('busy', () => released)))

  const burst = Array.from({ length: 50 }, () => asClient('busy', async () => void (isPausing = false)))
  await Promise.all(burst)
  assert.equal(await asClient('busy', pauses), false)
  release()
  await Promise.all(requests)
})

test('the addresses of one IPv6 network are one client', () => {
  const addresses = [
    '2001:db8::1',
    '2001:db8:0:0:1:2:3:4',
    '2001:db8:0:1::',
    '::1',
    '10.0.0.1',
    '::ffff:10.0.0.2',
  ]
  assert.deepEqual(addresses.map(networkOf), [
    '2001:db8:0:0',
    '2001:db8:0:0',
    '2001:db8:0:1',
    '0:0:0:0',
    '10.0.0.1',
    '::ffff:10.0.0.2',
  ])
})
