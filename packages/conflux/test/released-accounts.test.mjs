// Tests that the accounts that 47574abc stored through `conflux/better-auth` still sign in. Do not regenerate their files.
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import fs from 'node:fs'
import { test } from 'node:test'
import { fileURLToPath } from 'node:url'
import { freePort } from 'conflux/testing'
import { BY_NODE, Programs } from './programs.mjs'

const LAUNCHER = fileURLToPath(new URL('../bin/conflux.js', import.meta.url))

/** The backup's signing key is encrypted with this secret. */
const SECRET = 'this-is-the-public-secret-of-the-sample-data'

const released = (name) => fs.readFileSync(new URL(`released/47574abc/${name}`, import.meta.url))

/** The three accounts with their passwords, an account that was deleted, and the ids of the signing keys. */
const STORED = JSON.parse(released('accounts.json'))

/** Restores the backup, and starts a node that runs the stored container with this package's adapter. */
async function restore(t) {
  const programs = new Programs(t, {
    'package.json': '{ "type": "module" }',
    'accounts-app.js': released('accounts-app.js'),
    'accounts-server.js': released('accounts-server.js'),
    'accounts.backup': released('accounts.backup'),
  })
  programs.link('conflux', 'better-auth')
  const directory = ['--id', 'a', '--data', 'data', '--machine', 'sample']
  programs.run('restore', 'accounts.backup', ...directory)

  const operators = `127.0.0.1:${await freePort()}`
  const users = `127.0.0.1:${await freePort()}`
  const origin = `http://${users}`
  const command = ['node', 'accounts-app.js', ...directory, '--cluster-size', '1', '--rooms-awake', '4']
  command.push('--listen', '127.0.0.1:0', '--http', operators, '--users', users)
  command.push('--server', 'accounts-server.js')
  command.push('--issuer', `user=accounts aud=accounts jwks=${origin}/api/auth/jwks`)
  const env = { ...BY_NODE, BETTER_AUTH_SECRET: SECRET, BETTER_AUTH_URL: origin }
  await programs.serving(command, env)
  await programs.until(async () => (await fetch(`${origin}/readyz`)).ok)
  return { programs, operators, origin }
}

/** Calls a route of better-auth: by POST if there is a `body`, and otherwise by GET. */
async function callAuth(site, route, { body, cookie = '' } = {}) {
  const headers = { 'content-type': 'application/json', origin: site.origin, cookie }
  const post = body && { method: 'POST', body: JSON.stringify(body) }
  const response = await fetch(`${site.origin}/api/auth/${route}`, { headers, ...post })
  const cookies = response.headers.getSetCookie().map((line) => line.split(';')[0])
  return { status: response.status, json: await response.json(), cookie: cookies.join('; ') }
}

const signIn = (site, email, password) => callAuth(site, 'sign-in/email', { body: { email, password } })

const signUp = (site, email) =>
  callAuth(site, 'sign-up/email', { body: { name: 'A stranger', email, password: 'a stranger tries' } })

async function assertAccountWorks(site, user) {
  const session = await signIn(site, user.email, user.password)
  assert.equal(session.status, 200, `${user.email}: ${JSON.stringify(session.json)}`)
  assert.equal(session.json.user.id, user.id)

  const issued = await callAuth(site, 'token', { cookie: session.cookie })
  const page = site.programs.connect(site.origin, { token: issued.json.token })
  assert.equal(await page.query('text', [], { room: `diary/user:${user.id}` }), user.diary)
  page.close()

  const refused = await signIn(site, user.email, user.formerPassword ?? 'a wrong password')
  assert.equal(refused.status, 401, `another password of ${user.email}`)
  const taken = await signUp(site, user.email)
  assert.equal(taken.status, 422, `a second account for ${user.email}`)
}

async function assertAccountsWork(site) {
  for (const user of STORED.users) await assertAccountWorks(site, user)

  const published = await callAuth(site, 'jwks')
  assert.equal(published.json.keys.map((key) => key.kid).join(), STORED.keyIds)

  const deleted = await signIn(site, STORED.deleted.email, STORED.deleted.password)
  assert.equal(deleted.status, 401, 'the deleted account')
}

test('the accounts of 47574abc sign in, before and after an upgrade', async (t) => {
  const site = await restore(t)

  await t.test('with the stored kind `auth`', () => assertAccountsWork(site))

  await t.test('with the kind `auth` of this package', async () => {
    const upgrade = [LAUNCHER, 'upgrade', 'accounts-app.js', '--at', site.operators]
    execFileSync(process.execPath, upgrade, { cwd: site.programs.directory, stdio: 'pipe' })
    await assertAccountsWork(site)
  })

  await t.test('the address of the deleted account is free', async () => {
    const created = await signUp(site, STORED.deleted.email)
    assert.equal(created.status, 200)
  })
})
