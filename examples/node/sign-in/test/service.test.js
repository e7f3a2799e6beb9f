// Tests the service as `npm start` runs it: a real identity provider, three `conflux node` processes, and Chromium.
// The tests share one cluster, so each uses seats of its own.

import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { createHmac, createPrivateKey, createPublicKey, generateKeyPairSync, sign } from 'node:crypto'
import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { after, afterEach, before, test } from 'node:test'
import { promisify } from 'node:util'
import { eventually, freePort } from 'conflux/testing'
import { connect } from 'conflux/users'
import puppeteer from 'puppeteer-core'
import { WebSocket } from 'ws'
import { CONFLUX, startNodes } from '../dev/nodes.js'
import { AUDIENCE, startProvider } from '../dev/provider.js'

/** @typedef {import('puppeteer-core').Page} Page */
/** @typedef {import('node:test').TestContext} TestContext */

const PATIENCE_MS = 30_000
const ANNA = 'Anna Berg'
const BEN = 'Ben Okafor'
const OLGA = 'Olga Marin (administrator)'

const port = await freePort()
const operatorPort = await freePort()
const ports = [await freePort(), await freePort(), await freePort()]
const addresses = ports.map((one) => `http://127.0.0.1:${one}`)
const www = mkdtempSync(path.join(tmpdir(), 'booking-'))

/** @type {Awaited<ReturnType<typeof startProvider>>} */
let provider
/** @type {Awaited<ReturnType<typeof startNodes>>} */
let nodes
/** @type {import('puppeteer-core').Browser} */
let browser
/** @type {Page} */
let anna
/** @type {Page} */
let ben
/** @type {Page} */
let olga
/** The exceptions of all pages, and their failed predictions. @type {string[]} */
const pageErrors = []

before(async () => {
  cpSync(path.join(import.meta.dirname, '../public'), www, { recursive: true })
  const config = JSON.parse(readFileSync(path.join(www, 'config.json'), 'utf8'))
  provider = await startProvider({ port, clientId: config.clientId, pages: addresses })
  writeFileSync(path.join(www, 'config.json'), JSON.stringify({ ...config, issuer: provider.issuer }))
  nodes = await startNodes({ ports, operatorPort, issuer: provider.issuer, audience: AUDIENCE, www })
  const executablePath = process.env.CONFLUX_CHROMIUM ?? '/usr/bin/chromium'
  browser = await puppeteer.launch({ executablePath, args: process.getuid?.() === 0 ? ['--no-sandbox'] : [] })
  ;[anna, ben, olga] = await Promise.all(
    [ANNA, BEN, OLGA].map(async (name, i) => signIn(await visit(addresses[i]), name)),
  )
})

afterEach(() => assert.deepEqual(pageErrors.splice(0), []))

after(async () => {
  await browser?.close()
  await Promise.all([nodes?.stop(), provider?.stop()])
  rmSync(www, { recursive: true })
})

/** Opens a page in a window with its own cookies and storage. @param {string} address */
async function visit(address) {
  const page = await (await browser.createBrowserContext()).newPage()
  page.on('pageerror', (error) => pageErrors.push(String(error)))
  page.on('console', (message) => message.text().includes('prediction') && pageErrors.push(message.text()))
  await page.goto(address)
  return page
}

/** Finds a button by the name that a screen reader reads. @param {Page} page @param {string} name */
const button = (page, name) => page.locator(`::-p-aria([name="${name}"][role="button"])`)

/** Clicks a button that leaves the page. @param {Page} page @param {string} name */
const follow = (page, name) => Promise.all([page.waitForNavigation(), button(page, name).click()])

/** The second click lands after the first one has changed the page. @param {Page} page @param {string} name @param {() => Promise<void>} changed */
async function doubleClick(page, name, changed) {
  await button(page, name).click()
  await changed()
  await page.mouse.down({ clickCount: 2 })
  await page.mouse.up({ clickCount: 2 })
}

/** @param {Page} page @param {string} name */
async function signIn(page, name) {
  await follow(page, 'Sign in')
  await follow(page, name)
  await shows(page, '#name', [name])
  return page
}

/** Waits until the elements have these texts. @param {Page} page @param {string} selector @param {string[]} texts */
const shows = (page, selector, texts) =>
  eventually(`the texts of ${selector}`, async () => {
    assert.deepEqual(
      await page.$$eval(selector, (all) => all.map((one) => one.textContent?.replace(/\s+/g, ' ').trim())),
      texts,
    )
  })

/** @param {Page} page @param {string} seat */
async function hold(page, seat) {
  await button(page, `${seat}, free`).click()
  await shows(page, '[role=status]', [`${seat} is held for you. Confirm it to keep it.`])
}

/** @param {Page} page @returns {Promise<string>} */
const tokenOf = (page) => page.evaluate(() => JSON.parse(sessionStorage.session).access)

/** @param {object} part */
const encode = (part) => Buffer.from(JSON.stringify(part)).toString('base64url')

/** Connects without the page, as any user could. @param {TestContext} t @param {string} token */
function clientWith(t, token) {
  const client = connect(addresses[0], { token: () => token, WebSocket, timeout: PATIENCE_MS, onError() {} })
  t.after(() => client.close())
  return client
}

/** @param {string[]} args */
const asOperator = (...args) =>
  promisify(execFile)(process.execPath, [CONFLUX, 'perform', ...args, '--at', `127.0.0.1:${operatorPort}`])

test('customers see their own seats, and an administrator sees all', async () => {
  await hold(anna, 'A1')
  await hold(anna, 'A2')
  await button(anna, 'Confirm 2 seats').click()
  await shows(anna, '#mine li', ['A1 Booked Release', 'A2 Booked Release'])

  await button(ben, 'A1, taken').click()
  await shows(ben, '[role=alert]', ['A1 is taken.'])
  for (const key of /** @type {const} */ (['ArrowRight', 'ArrowRight', 'Enter']))
    await ben.keyboard.press(key)
  await button(ben, 'Confirm 1 seat').click()
  await shows(ben, '#mine li', ['A3 Booked Release'])
  await shows(ben, '#all:not([hidden])', [])

  await shows(olga, '#all li', [
    'A1 Anna Berg Booked Release',
    'A2 Anna Berg Booked Release',
    'A3 Ben Okafor Booked Release',
  ])
  await button(olga, 'Release A2').click()
  await shows(anna, '[role=status]', ['A2 is no longer yours.'])
  await shows(anna, '#mine li', ['A1 Booked Release'])
  await anna.reload()
  await shows(anna, '#mine li', ['A1 Booked Release'])
})

test('a double click holds one seat, or releases one', async () => {
  await doubleClick(anna, 'B4, free', () => shows(anna, '#mine [data-seat=B4] b', ['B4']))
  await hold(anna, 'B5')
  await doubleClick(anna, 'Release B4', () => shows(anna, '#mine [data-seat=B4] b', []))
  // Calls keep their order, so this rejection follows the outcome of all clicks.
  await button(anna, 'A3, taken').click()
  await shows(anna, '[role=alert]', ['A3 is taken.'])
  await shows(anna, '#mine b', ['A1', 'B5'])
  await button(anna, 'Release B5').click()
})

test('a customer without the page gains no rights', async (t) => {
  await hold(anna, 'B1')
  const client = clientWith(t, await tokenOf(ben))
  await assert.rejects(client.view('all', []).ready(), {
    code: 'rejected',
    message: 'Only administrators can see all bookings.',
  })
  assert.equal(client.caller, 'login:ben')
  await assert.rejects(client.perform('release', ['B1']), { code: 'rejected', message: 'B1 is not yours.' })
  await assert.rejects(client.perform('confirm', [['B1']]), { code: 'rejected' })
  await assert.rejects(client.perform('setHoldTime', [1]), { code: 'failed' })
  await button(anna, 'B1, held for you').click()
  await button(ben, 'B1, free').wait()
})

test('the timer frees a hold that is not confirmed', async (t) => {
  await asOperator('setHoldTime', '1')
  t.after(() => asOperator('setHoldTime', '120'))
  const client = clientWith(t, await tokenOf(anna))
  const mine = client.view('mine', [])
  await client.perform('hold', ['C1'])
  await mine.ready()
  await eventually(async () => assert.doesNotMatch(JSON.stringify(mine.get()), /C1/))
  await button(ben, 'C1, free').wait()
})

test('expired, unsigned, misdirected and forged tokens are refused', async (t) => {
  const real = await tokenOf(ben)
  const [header, claims] = real
    .split('.', 2)
    .map((part) => JSON.parse(Buffer.from(part, 'base64url').toString()))
  const key = createPrivateKey({ key: provider.key, format: 'jwk' })
  /** Returns Ben's token with changes. @param {object} changes */
  function changed(
    changes,
    alg = 'RS256',
    signer = (/** @type {Buffer} */ text) => sign('sha256', text, key),
  ) {
    const text = `${encode({ ...header, alg })}.${encode({ ...claims, ...changes })}`
    return `${text}.${signer(Buffer.from(text)).toString('base64url')}`
  }
  // The control: with a harmless change, a token made this way is accepted.
  await clientWith(t, changed({ name: 'Benjamin' })).ready()

  const publicKey = createPublicKey(key).export({ type: 'spki', format: 'pem' })
  const otherKey = generateKeyPairSync('rsa', { modulusLength: 2048 }).privateKey
  for (const [name, token] of Object.entries({
    expired: changed({ iat: claims.iat - 7200, exp: claims.iat - 3600 }),
    unsigned: changed({}, 'none', () => Buffer.alloc(0)),
    'for another audience': changed({ aud: 'another-service' }),
    'an ID token, whose audience is the page': await ben.evaluate(
      () => JSON.parse(sessionStorage.session).id,
    ),
    'HS256, with the public key as the secret': changed({}, 'HS256', (text) =>
      createHmac('sha256', publicKey).update(text).digest(),
    ),
    'RS512, with the key for RS256': changed({}, 'RS512', (text) => sign('sha512', text, key)),
    'signed by another key': changed({}, 'RS256', (text) => sign('sha256', text, otherKey)),
    'with a role added after signing': real
      .split('.')
      .with(1, encode({ ...claims, roles: ['admin'] }))
      .join('.'),
  })) {
    await assert.rejects(clientWith(t, token).ready(), { code: 'unauthorized' }, name)
  }
})

test('a visitor whose sign-in is refused can sign out', async (t) => {
  const visitor = await visit(addresses[0])
  t.after(() => visitor.browserContext().close())
  await visitor.evaluate(
    () => (sessionStorage.session = JSON.stringify({ access: 'forged', renewAt: Date.now() + 1e6 })),
  )
  await visitor.reload()
  await shows(visitor, '[role=alert]', ['The service did not accept your sign-in. Sign out, and try again.'])
  await button(visitor, 'Sign out').wait()
})

test('the nodes keep serving while the provider is down', async (t) => {
  await provider.stop()
  t.after(provider.start)
  // A reload opens a new socket, so the node verifies the token again.
  await ben.reload()
  await hold(ben, 'D1')
  // The provider's session would stay open, so the page must not claim a sign-out.
  await button(ben, 'Sign out').click()
  await shows(ben, '[role=alert]', ['The sign-in service is not reachable. Try again later.'])
  await shows(ben, '#name', [BEN])
  const visitor = await visit(addresses[0])
  t.after(() => visitor.browserContext().close())
  await button(visitor, 'D1, taken').wait()
  await button(visitor, 'Sign in').click()
  await shows(visitor, '[role=alert]', ['The sign-in service is not reachable. Try again later.'])
})

test('after signing out, a visitor sees only free seats', async () => {
  await hold(olga, 'E1')
  await follow(olga, 'Sign out')
  await follow(olga, 'Yes, sign out')
  await button(olga, 'E1, taken').wait()
  await shows(olga, '#mine li, #all li', [])
  await button(olga, 'E2, free').click()
  await shows(olga, '[role=alert]', ['Sign in to choose a seat.'])
})

test('a node follows a key rotation at the provider', async (t) => {
  const old = await tokenOf(anna)
  provider.rotateKey()
  // The page renews a token that is past half of its life.
  await anna.evaluate(
    () => (sessionStorage.session = JSON.stringify({ ...JSON.parse(sessionStorage.session), renewAt: 0 })),
  )
  await anna.reload()
  await hold(anna, 'E8')
  const [header] = (await tokenOf(anna)).split('.')
  assert.equal(JSON.parse(Buffer.from(header, 'base64url').toString()).kid, provider.key.kid)
  await assert.rejects(clientWith(t, old).ready(), { code: 'unauthorized' })
})
