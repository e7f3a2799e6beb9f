// Tests `conflux/better-auth` against a model, and runs its guide. The adapter suite of better-auth is in tools/sign-in.
import assert from 'node:assert/strict'
import fs from 'node:fs'
import path from 'node:path'
import { test } from 'node:test'
import { pathToFileURL } from 'node:url'
import { betterAuth } from 'better-auth'
import { organization } from 'better-auth/plugins/organization'
import { confluxAdapter } from 'conflux/better-auth'
import { authKind } from 'conflux/better-auth/kind'
import { start } from 'conflux/testing'
import { statementOf } from '../lib/auth-sql.mjs'

const DAY = 86_400_000
const OPTIONS = { user: { additionalFields: { visits: { type: 'number', required: false } } } }
const times = (work) => Promise.all(Array.from({ length: 6 }, work))
const where = (field, value) => [{ field, value }]

async function open(t, options = OPTIONS) {
  const site = await start({ rooms: { auth: authKind() } }, { time: Date.now() })
  t.after(site.close)
  const records = confluxAdapter(site)(options)
  const create = (email, more) =>
    records.create({ model: 'user', data: { name: 'Anna', email, ...more }, forceAllowId: true })
  return { site, records, create }
}

test('seeded writes keep addresses unique, and leave no room behind', async (t) => {
  const { site, records } = await open(t)
  let seed = 7
  let model = new Map()
  const draw = (below) => (seed = (seed * 48_271) % 2_147_483_647) % below
  for (let round = 0; round < 60; round++) {
    const steps = Array.from({ length: 1 + draw(3) }, () => ({
      id: ['u0', 'u1', 'constructor', 'ü 3'][draw(4)],
      email: draw(4) === 0 ? null : `${draw(4)}@example.com`,
    }))
    let next
    const isDone = await records
      .transaction(async (own) => {
        next = new Map(model)
        for (const { id, email } of steps) {
          if (email === null) await own.delete({ model: 'user', where: where('id', id) })
          else if (next.has(id))
            await own.update({
              model: 'user',
              where: where('email', next.get(id)).concat(where('id', id)),
              update: { email },
            })
          else await own.create({ model: 'user', data: { id, name: '', email }, forceAllowId: true })
          next[email === null ? 'delete' : 'set'](id, email)
          assert.equal(await own.count({ model: 'user' }), next.size)
        }
      })
      .then(
        () => true,
        (error) => (/Another user has that email/.test(error.message) ? false : Promise.reject(error)),
      )
    assert.equal(isDone, new Set(next.values()).size === next.size, JSON.stringify(steps))
    if (isDone) model = next
    assert.deepEqual(
      new Map((await records.findMany({ model: 'user' })).map(({ id, email }) => [id, email])),
      model,
    )
  }
  await records.deleteMany({ model: 'user', where: [] })
  assert.deepEqual(site.rooms(), [])
})

test('concurrent writes take an address once, count exactly, and consume once', async (t) => {
  const { records, create } = await open(t)
  assert.equal((await times(() => create('a@example.com').catch(() => null))).filter(Boolean).length, 1)
  await times(() =>
    records.incrementOne({ model: 'user', where: where('email', 'a@example.com'), increment: { visits: 1 } }),
  )
  await records.transaction((own) =>
    times(() => own.incrementOne({ model: 'user', where: where('name', 'Anna'), increment: { visits: 1 } })),
  )
  const consumed = await times(() =>
    records.transaction((own) => own.consumeOne({ model: 'user', where: where('email', 'a@example.com') })),
  )
  assert.deepEqual(
    consumed.filter(Boolean).map(({ visits }) => visits),
    [12],
  )
})

test('a removed user takes more sessions along than one call reaches, and other sessions expire', async (t) => {
  const { site, records, create } = await open(t)
  const anna = await create('a@example.com')
  const ben = await create('b@example.com')
  const signIn = ({ id }, nth) =>
    records.create({
      model: 'session',
      data: { userId: id, token: `${id}${nth}`, expiresAt: new Date(Date.now() + DAY) },
    })
  await Promise.all([...Array(20).fill(anna), ben, ben].map(signIn))
  await records.update({
    model: 'session',
    where: where('token', `${ben.id}21`),
    update: { expiresAt: new Date(Date.now() + 7 * DAY) },
  })
  await records.delete({ model: 'user', where: where('id', anna.id) })
  const tokens = async () =>
    (await records.findMany({ model: 'session' })).map(({ token }) => token).toSorted()
  assert.deepEqual(await tokens(), [`${ben.id}20`, `${ben.id}21`])
  await site.advance(3 * DAY)
  assert.deepEqual(await tokens(), [`${ben.id}21`])
})

test('a lookup reads neither a whole model nor a whole field', async (t) => {
  const { site } = await open(t)
  const [sql, params] = statementOf(
    'record',
    {
      model: 'account',
      where: ['providerId', 'accountId'].map((field) => ({ field, value: 'a', operator: 'eq' })),
    },
    {},
  )
  const steps = (await site.sql(`explain query plan ${sql}`, params))
    .map(({ detail }) => detail)
    .filter((detail) => detail.includes('_auth'))
  assert.deepEqual([...new Set(steps.map((detail) => detail.split(' (').at(-1)))].toSorted(), [
    'model=? AND field=? AND value=?)',
    'model=? AND id=?)',
  ])
})

test('a model keeps its constraints under the key of another', async (t) => {
  const { records, create } = await open(t, {
    user: { modelName: 'account' },
    account: { modelName: 'identity' },
  })
  const { id } = await create('a@example.com')
  await assert.rejects(create('a@example.com'), /has that email/)
  await records.create({ model: 'account', data: { accountId: id, providerId: 'credential', userId: id } })
  await records.delete({ model: 'user', where: where('id', id) })
  assert.equal(await records.count({ model: 'account' }), 0)
})

test('a transaction in steps survives a concurrent removal, and leaves room for onWrite', async (t) => {
  const notes = { initialState: 0, methods: {}, internal: { note: () => ({}) }, reduce: (count) => count + 1 }
  const site = await start({
    rooms: {
      notes,
      auth: authKind({
        onWrite: ({ also }, { before, after }) => after || also(`notes/${before.id}`, 'note'),
      }),
    },
  })
  t.after(site.close)
  const records = confluxAdapter(site)({})
  for (let nth = 0; nth < 12; nth++)
    await records.create({
      model: 'user',
      data: { id: `u${nth}`, name: '', email: `${nth}@example.com` },
      forceAllowId: true,
    })
  await records.transaction(async (own) => {
    await own.deleteMany({ model: 'user', where: [] })
    await records.delete({ model: 'user', where: where('id', 'u9') })
  })
  assert.deepEqual(
    site.rooms().map((room) => room.split('/')[0]),
    Array(12).fill('notes'),
  )
})

test('odd ids and texts stay data', async (t) => {
  const { site, records, create } = await open(t)
  await assert.rejects(create('a@example.com', { id: '__proto__' }), /cannot be the id/)
  for (const name of ["' or 1 --", '"\\', 'a\0b', '\u{1f600}\u2028', '%_', 'null', '[1]', '']) {
    const { id } = await create(`${name}@example.com`, { name })
    assert.deepEqual(
      (await records.findMany({ model: 'user', where: where('name', name) })).map((user) => [
        user.id,
        user.name,
      ]),
      [[id, name]],
    )
  }
  await assert.rejects(site.room('auth/1').as('eve').perform('apply', [[]]))
  assert.throws(
    () => confluxAdapter(site)({ advanced: { database: { generateId: 'serial' } } }),
    /numeric ids/,
  )
  await assert.rejects(
    confluxAdapter(site, { kind: 'login' })({}).create({ model: 'user', data: { name: '', email: '' } }),
    /add `login: authKind/,
  )
  assert.throws(() => confluxAdapter(site, { room: 'auth' }), /room/)
})

test('a plugin stores its own models', async (t) => {
  const { site } = await open(t)
  const { api } = betterAuth({
    database: confluxAdapter(site),
    baseURL: 'http://localhost',
    secret: 'only for tests: 41c9e07b5a2d8f36b1e4',
    emailAndPassword: { enabled: true },
    plugins: [organization()],
  })
  const signedUp = await api.signUpEmail({
    body: { name: 'Anna', email: 'a@example.com', password: 'correct horse' },
    returnHeaders: true,
  })
  const headers = { cookie: signedUp.headers.getSetCookie()[0].split(';')[0] }
  const { id } = await api.createOrganization({ body: { name: 'Acme', slug: 'acme' }, headers })
  assert.deepEqual(
    (await api.getFullOrganization({ headers })).members.map(({ user, role }) => [user.name, role]),
    [['Anna', 'owner']],
  )
  await api.deleteOrganization({ body: { organizationId: id }, headers })
  assert.deepEqual(
    await site.sql('select distinct model from auth order by 1'),
    ['account', 'session', 'user'].map((model) => ({ model })),
  )
})

test('the files of the guide sign a user up, and issue tokens without an unconfirmed address', async (t) => {
  const guide = fs.readFileSync(path.join(import.meta.dirname, '../../../docs/guide/accounts.md'), 'utf8')
  // Within the package, its own name resolves.
  const directory = fs.mkdtempSync(path.join(import.meta.dirname, '../accounts-'))
  t.after(() => fs.rmSync(directory, { recursive: true }))
  for (const [, name, source] of guide.matchAll(/^```js\n\/\/ (\w+)\.js\n(.*?)^```/gms))
    fs.writeFileSync(
      path.join(directory, `${name}.mjs`),
      source.replace('  database,', '  database, rateLimit: { enabled: true, max: 2 },'),
    )
  Object.assign(process.env, {
    BETTER_AUTH_SECRET: 'only for tests: 41c9e07b5a2d8f36b1e4',
    BETTER_AUTH_URL: 'http://localhost',
  })
  const site = await start(path.join(directory, 'app.mjs'), {
    server: await import(pathToFileURL(path.join(directory, 'server.mjs'))),
  })
  t.after(site.close)
  const body = JSON.stringify({ name: 'Anna', email: 'anna@example.com', password: 'correct horse' })
  const response = await site.fetch('/api/auth/sign-up/email', {
    method: 'POST',
    body,
    headers: { 'content-type': 'application/json', origin: 'http://localhost' },
  })
  const headers = { cookie: response.headers.getSetCookie()[0].split(';')[0] }
  const { token } = await (await site.fetch('/api/auth/token', { headers })).json()
  const { iss, aud, sub, name, email } = JSON.parse(Buffer.from(token.split('.')[1], 'base64url'))
  assert.deepEqual([iss, aud, sub], ['accounts', 'accounts', (await response.json()).user.id])
  assert.deepEqual([name, email], ['Anna', undefined])

  // Pages ask for tokens to check their user, so only that path is exempt from the limit.
  const statuses = []
  for (const route of ['token', 'token', 'token', 'get-session', 'get-session', 'get-session'])
    statuses.push((await site.fetch(`/api/auth/${route}`, { headers })).status)
  assert.deepEqual(statuses, [200, 200, 200, 200, 200, 429])
})
