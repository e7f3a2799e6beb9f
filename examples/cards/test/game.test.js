// Plays a game in Chromium. Anna, Ben and the spectator Cleo each use their own node, and the leader is killed twice.

import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { text } from 'node:stream/consumers'
import { test } from 'node:test'
import { promisify } from 'node:util'
import { launch, until } from 'conflux/testing'
import puppeteer from 'puppeteer-core'
import { Webhook } from 'standardwebhooks'
import { CONFLUX, createCluster } from './cluster.js'

/** @typedef {import('puppeteer-core').Page} Page */

/** @param {Page} page @param {string} selector */
const textOf = (page, selector) =>
  page.evaluate((one) => document.querySelector(one)?.textContent ?? '', selector)
/** @param {Page} page @param {string} words */
const shows = (page, words) =>
  until(`"${words}" on ${page.url()}`, async () => (await textOf(page, 'body')).includes(words))
/** @param {Page} page */
const handOf = (page) => page.$$eval('.hand .card', (cards) => cards.map((card) => card.ariaLabel))
/** @param {Page} page */
const hasTurn = async (page) => (await textOf(page, '.news')).includes('Your turn')

/** Uses the keyboard. Returns false if there is no such element. @param {Page} page @param {string} selector */
async function press(page, selector) {
  const element = await page.$(selector)
  await element?.press('Enter')
  return element !== null
}

/** The second click lands after the first one has changed the page. @param {Page} page @param {string} selector @param {string} words */
async function doubleClick(page, selector, words) {
  await page.locator(selector).click()
  await shows(page, words)
  await page.mouse.down({ clickCount: 2 })
  await page.mouse.up({ clickCount: 2 })
}

/** @param {Page} page @param {string} name */
async function sit(page, name) {
  await until('the form', () => page.$('input'))
  await page.type('input', `${name}\n`)
  await shows(page, 'Stand up')
}

/** Plays, draws or passes for the player whose turn it is. Returns false once the game is over. @param {Page[]} players */
async function move(players) {
  const page = await until('a turn', async () => {
    for (const one of players) if ((await hasTurn(one)) || (await one.$('.panel table'))) return one
  })
  if (!(await hasTurn(page))) return false
  const before = await textOf(page, '.news')
  if (await press(page, '.hand [aria-disabled=false]')) await press(page, 'dialog[open] button')
  else await press(page, '.stock')
  await until('the move', async () => (await textOf(page, '.news')) !== before)
  return true
}

test('a game and its webhook survive two killed leaders', async (t) => {
  const secret = `whsec_${randomBytes(32).toString('base64')}`
  /** The receiver answers only when the test says so. */
  const hooks = []
  const receiver = createServer(async (request, response) =>
    hooks.push({ body: await text(request), headers: request.headers, response }),
  )
  await once(receiver.listen(0, '127.0.0.1'), 'listening')
  t.after(() => receiver.close().closeAllConnections())

  const cluster = await createCluster({ hook: `http://127.0.0.1:${receiver.address().port}/hook`, secret })
  t.after(cluster.stop)
  const [a, b, c] = cluster.nodes
  const browser = await puppeteer.launch({
    executablePath: process.env.CONFLUX_CHROMIUM ?? '/usr/bin/chromium',
    args: ['--disable-background-networking', ...(process.getuid?.() === 0 ? ['--no-sandbox'] : [])],
  })
  t.after(() => browser.close())
  await Promise.all(cluster.nodes.map((node) => node.start()))

  const pageErrors = []
  /** Each context has its own storage, and so its own guest. */
  async function visit(context, address) {
    const page = await context.newPage()
    page.on('pageerror', (error) => pageErrors.push(String(error)))
    page.on('console', (message) => message.text().includes('prediction') && pageErrors.push(message.text()))
    await page.goto(address)
    return page
  }
  const [anna, ben, cleo] = await Promise.all(
    cluster.nodes.map(async (node) => visit(await browser.createBrowserContext(), node.page)),
  )

  // The lobby follows the table.
  await sit(anna, 'Anna')
  const { hash } = new URL(anna.url())
  const room = `table/${hash.slice(1)}`
  await shows(ben, 'AnnaJoin')
  await press(ben, '.tables a')
  await shows(ben, 'Take a seat')
  await sit(ben, 'Ben')
  await press(ben, '.buttons .primary')
  await shows(cleo, 'Anna, BenWatch')
  await press(cleo, '.tables a')
  await Promise.all([
    shows(cleo, 'You are watching'),
    shows(anna, '1 watching'),
    shows(anna, 'Give up'),
    shows(ben, 'Give up'),
  ])
  const hands = await Promise.all([anna, ben, cleo].map(handOf))
  assert.deepEqual(
    hands.map((hand) => hand.length),
    [7, 7, 0],
  )
  assert.equal(new Set(hands.flat()).size, 14)

  // "Pass" takes the place of "Draw". A double click keeps the turn.
  const [first, second] = (await hasTurn(anna)) ? [anna, ben] : [ben, anna]
  await doubleClick(first, '.stock', 'Pass')
  await shows(second, 'drew a card')
  await press(second, '.stock')
  await shows(second, 'It is not your turn.')
  assert.ok(await hasTurn(first))

  // The leader dies in the middle of the hand, and the players continue without it.
  if ((await cluster.leader()) !== c)
    await promisify(execFile)(process.execPath, [
      CONFLUX,
      'leader',
      'transfer',
      c.id,
      '--at',
      `http://${a.http}`,
    ])
  await move([anna, ben])
  await c.kill()
  await shows(cleo, 'Reconnecting')
  await move([anna, ben])
  do await move([anna, ben])
  while (
    (await until('a turn', async () => ((await hasTurn(anna)) && anna) || ((await hasTurn(ben)) && ben))) !==
    ben
  )

  // Ben navigates away, misses his turn, and returns to his cards.
  const kept = await handOf(ben)
  await ben.goto(new URL('/users.js', a.page).href)
  await c.start()
  await Promise.all([shows(anna, 'away'), shows(cleo, 'Ben ran out of time')])
  await ben.goto(`${b.page}${hash}`)
  await shows(ben, 'Give up')
  const returned = await handOf(ben)
  assert.deepEqual(
    returned.filter((card) => kept.includes(card)),
    kept,
  )
  await until('Ben to be back', async () => !(await textOf(anna, '.seats')).includes('away'))

  while (await move([anna, ben]));

  // The leader dies while the receiver holds the webhook. The next leader sends it again.
  await until('the webhook', () => hooks.length > 0)
  await shows(cleo, 'Saving the result')
  const leader = await cluster.leader()
  const held = hooks.length
  await leader.kill()
  await until('the repeated webhook', () => hooks.length > held)
  const witness = cluster.nodes.findIndex((node) => node !== leader)
  await until('the recorded result', async () => {
    for (const { response } of hooks) if (!response.writableEnded) response.writeHead(204).end()
    return (await textOf([anna, ben, cleo][witness], '.panel')).includes('The result is saved')
  })

  const events = hooks.map(({ body, headers }) => new Webhook(secret).verify(body, headers))
  assert.equal(new Set(hooks.map(({ headers }) => headers['webhook-id'])).size, 1)
  for (const event of events) assert.deepEqual(event, { ...events[0], type: 'result', room })
  const { scores } = events[0].data
  assert.deepEqual(
    scores.map(({ name }) => name),
    ['Anna', 'Ben'],
  )
  assert.deepEqual(
    scores.filter(({ isWinner }) => isWinner).map(({ points }) => points),
    [0],
  )

  // The last player leaves, and the leader removes the room. Its whole history has one outcome of the webhook.
  const watch = launch(['watch', '--from', '0', '--at', `http://${cluster.nodes[witness].http}`])
  t.after(() => watch.stop())
  const completeLines = () => watch.stdout.split('\n').slice(0, -1)
  const history = () => completeLines().map((line) => JSON.parse(line).action)
  await leader.start()
  for (const page of [anna, ben]) {
    await shows(page, 'The result is saved')
    await press(page, '.heading button')
  }
  await until('the removal of the room', () =>
    history().some((entry) => entry?.room === room && entry.removed),
  )
  assert.equal(
    history().filter((entry) => entry?.action?.type === 'DELIVERED' && entry.action.id === events[0].id)
      .length,
    1,
  )
  await press(anna, '.brand')
  await shows(anna, 'No table is open')

  // A name outlasts a reload before it is sent, and a double click adds one bot.
  await anna.locator('input').fill('Annie')
  await anna.reload()
  await until('the name', () => anna.$('input[value=Annie]'))
  await doubleClick(anna, 'form button', 'Stand up')
  await anna.locator('::-p-text(Add a bot)').click({ count: 2 })
  await shows(anna, 'Ada')
  await press(anna, '.buttons .primary')
  await shows(anna, 'Give up')
  assert.equal((await anna.$$('.seat')).length, 2)
  assert.deepEqual(pageErrors, [])
})
