import assert from 'node:assert/strict'
import { after, before, test } from 'node:test'
import { launch } from 'conflux/testing'
import puppeteer from 'puppeteer-core'
import * as game from './public/game.js'

/** @typedef {import('puppeteer-core').Page} Page */

/** @param {string} message */
function reject(message) {
  throw new Error(message)
}

/** A game without a cluster, with two players. */
function table() {
  const one = {
    state: game.initialState,
    elapsed: 0,
    /** @param {keyof typeof game.methods} name @param {string | null} caller @param {any[]} args */
    perform(name, caller, ...args) {
      const { state, elapsed } = this
      const action = /** @type {any} */ (game.methods[name])({ state, caller, elapsed, reject }, ...args)
      if (action !== null) this.state = game.reduce(state, action)
    },
    /** Moves of both players in turn. @param {number[]} fields */
    play(...fields) {
      for (const field of fields) this.perform('move', this.state.turn === 'X' ? 'ann' : 'bob', field)
    },
  }
  one.perform('sit', 'ann', 'X')
  one.perform('sit', 'bob', 'O')
  return one
}

test('three marks in a line win', () => {
  const one = table()
  one.play(0, 3, 1, 4)
  assert.equal(game.resultOf(one.state), null)
  one.play(2)
  assert.deepEqual(game.resultOf(one.state), { winner: 'X', line: [0, 1, 2] })
  assert.throws(() => one.play(5), { message: 'The game is over.' })
})

test('a full board without a line is a draw', () => {
  const one = table()
  one.play(0, 1, 2, 4, 3, 5, 7, 6)
  assert.equal(game.resultOf(one.state), null)
  one.play(8)
  assert.deepEqual(game.resultOf(one.state), { winner: null, line: [] })
})

test('a player moves in turn, to a free field', () => {
  const one = table()
  one.play(4)
  assert.throws(() => one.perform('move', 'ann', 0), { message: "It is O's turn." })
  for (const field of [4, 9, -1, 0.5, '0', [0], undefined]) {
    assert.throws(() => one.perform('move', 'bob', field), { message: 'This field is not free.' })
  }
  assert.throws(() => one.perform('move', 'cat', 0), { message: 'You are watching. Take a seat to play.' })
})

test('the other player begins the next game', () => {
  const one = table()
  assert.throws(() => one.perform('restart', 'ann'), { message: 'The game is not over yet.' })
  one.play(0, 3, 1, 4, 2)
  assert.throws(() => one.perform('restart', 'cat'), { message: 'Only players can begin a new game.' })
  one.perform('restart', 'ann')
  assert.deepEqual(one.state.fields, game.initialState.fields)
  assert.equal(one.state.turn, 'O')
})

test('a seat is free after its player left, or made no move for a minute', () => {
  const one = table()
  assert.throws(() => one.perform('sit', 'ann', 'O'), { message: 'You play X already.' })
  one.elapsed = 59_999
  assert.throws(() => one.perform('sit', 'cat', 'X'), {
    message: 'X has a player. You can take over in 1 s without a move.',
  })
  one.elapsed = 60_000
  assert.throws(() => one.perform('sit', 'cat', 'O'), { message: 'O has a player.' })
  one.perform('sit', 'cat', 'X')
  one.perform('stand', 'bob')
  assert.throws(() => one.perform('move', 'cat', 0), { message: 'O has no player yet.' })
  one.perform('sit', 'ann', 'O')
  assert.deepEqual(one.state.seats, { X: 'cat', O: 'ann' })
})

test('a call without a caller cannot use an empty seat', () => {
  const one = table()
  one.perform('stand', 'ann')
  assert.throws(() => one.perform('sit', null, 'X'), { message: 'Only users can play.' })
  assert.throws(() => one.perform('move', null, 0), { message: 'You are watching. Take a seat to play.' })
})

/** @type {import('puppeteer-core').Browser} */
let browser

before(async () => {
  const executablePath = process.env.CONFLUX_CHROMIUM ?? '/usr/bin/chromium'
  browser = await puppeteer.launch({ executablePath, args: process.getuid?.() === 0 ? ['--no-sandbox'] : [] })
})

after(() => browser?.close())

/** Starts the nodes, and opens the page of each in a window of its own. @param {import('node:test').TestContext} t */
async function opened(t) {
  const main = launch(['main.js', '0', '0', '0'], { program: process.execPath, cwd: import.meta.dirname })
  t.after(() => main.stop('SIGTERM'))
  const [, ...addresses] = await main.until('three addresses', () => /^(.+)\n(.+)\n(.+)\n/.exec(main.stdout))
  /** @type {Page[]} */
  const pages = []
  for (const address of addresses) {
    const page = await (await browser.createBrowserContext()).newPage()
    await page.goto(address)
    pages.push(page)
  }
  return Object.assign(pages, { stopNodes: () => main.stop('SIGTERM') })
}

/** Clicks a button by the name that a screen reader reads. @param {Page} page @param {string} name */
const click = (page, name) => page.locator(`::-p-aria([name="${name}"][role="button"])`).click()

/** Waits until the status line, or the alert, has this text. @param {Page} page @param {string} text @param {string} [role] */
async function reads(page, text, role = 'status') {
  const selector = `[role=${role}]`
  // If the text does not come, the assertion shows the other one.
  await page
    .waitForFunction(
      (one, wanted) => document.querySelector(one)?.textContent === wanted,
      { timeout: 10_000 },
      selector,
      text,
    )
    .catch(() => {})
  assert.equal(await page.$eval(selector, (element) => element.textContent), text)
}

/** @param {Page} page */
const boardOf = (page) =>
  page.$$eval('#board button', (buttons) => buttons.map((button) => button.dataset.mark || '-').join(''))

test('two browsers play at two nodes, and a third one watches', async (t) => {
  const [x, o, watcher] = await opened(t)
  await click(x, 'Play X')
  await reads(x, 'Waiting for a second player')
  await click(o, 'Play O')

  await reads(x, 'Your turn')
  await click(x, 'Row 2, column 2: free')
  await reads(o, 'Your turn')
  await click(x, 'Row 1, column 1: free')
  await reads(x, "It is O's turn.", 'alert')
  assert.equal(await boardOf(x), '----X----')
  await click(o, 'Row 1, column 1: free')

  await reads(x, 'Your turn')
  await x.reload()
  await reads(x, 'Your turn')
  assert.equal(await boardOf(x), 'O---X----')
  await click(x, 'Row 1, column 3: free')
  await reads(o, 'Your turn')
  await click(o, 'Row 1, column 2: free')
  await reads(watcher, "X's turn")
  await click(watcher, 'Row 3, column 1: free')
  await reads(watcher, 'You are watching. Take a seat to play.', 'alert')

  await reads(x, 'Your turn')
  await click(x, 'Row 3, column 1: free')
  await reads(x, 'You have won')
  await Promise.all([o, watcher].map((page) => reads(page, 'X has won')))
  assert.deepEqual(await Promise.all([x, o, watcher].map(boardOf)), Array(3).fill('OOX-X-X--'))

  await click(x, 'New game')
  await reads(o, 'Your turn')
  assert.equal(await boardOf(o), '---------')
})

/**
 * Runs in a page, as if typed into its console: connects, and makes moves that no button offers.
 *
 * @param {{ guest?: string }} options
 * @param {unknown[][]} moves the arguments of each call
 */
async function fromConsole(options, moves) {
  // @ts-ignore: the users' port serves this module.
  const client = (await import('/users.js')).connect(location.origin, options)
  const view = client.view('game', [])
  await view.ready()
  const answers = []
  for (const args of moves)
    answers.push(
      await client.perform('move', args).then(
        () => 'done',
        (/** @type {Error} */ error) => error.message,
      ),
    )
  const result = { caller: client.caller, seats: view.get().seats, answers }
  client.close()
  return result
}

test('a player cannot move for the other, even with their id', async (t) => {
  const [x, o] = await opened(t)
  await click(x, 'Play X')
  await click(o, 'Play O')
  await reads(x, 'Your turn')
  const { caller: id, seats } = await x.evaluate(fromConsole, {}, [])
  assert.deepEqual(seats, { X: 'you', O: 'another' })

  const asArgument = await o.evaluate(fromConsole, {}, [[4], [id, 4], [4, id]])
  assert.deepEqual(asArgument.answers, Array(3).fill("It is X's turn."))
  assert.deepEqual(asArgument.seats, { X: 'another', O: 'you' })
  const asSecret = await o.evaluate(fromConsole, { guest: id }, [[4]])
  assert.deepEqual(asSecret.answers, ['You are watching. Take a seat to play.'])
  // The operators' routes are not on this port.
  for (const [method, route] of [
    ['POST', '/perform'],
    ['GET', '/state'],
  ]) {
    assert.equal((await fetch(new URL(route, o.url()), { method })).status, 404)
  }

  await click(x, 'Row 1, column 1: free')
  await reads(o, 'Your turn')
  assert.equal(await boardOf(o), 'X--------')
})

test('a click shows at once, and is reverted if refused', async (t) => {
  const [slow, fast] = await opened(t)
  await reads(slow, 'Take a seat to play')
  // Holds back the page's calls until the returned function runs.
  const release = await slow.evaluateHandle(() => {
    const { send } = WebSocket.prototype
    /** @type {(() => void)[]} */
    const held = []
    WebSocket.prototype.send = function (message) {
      if (JSON.parse(String(message)).type === 'call') held.push(() => send.call(this, message))
      else send.call(this, message)
    }
    return () => {
      WebSocket.prototype.send = send
      for (const resume of held) resume()
    }
  })

  await click(slow, 'Play O')
  await reads(slow, 'Waiting for a second player')
  await click(fast, 'Play O')
  await reads(fast, 'Waiting for a second player')
  await release.evaluate((resume) => resume())
  await reads(slow, 'O has a player.', 'alert')
  await reads(slow, 'Take a seat to play')
})

test('a double click takes a seat, and a refusal outlasts an outage', async (t) => {
  const pages = await opened(t)
  const [x] = pages
  await x.locator('::-p-aria(Play X)').click({ count: 2 })
  // Calls keep their order, so this answer follows the outcome of both clicks.
  await click(x, 'Row 1, column 1: free')
  await reads(x, 'O has no player yet.', 'alert')

  await pages.stopNodes()
  await reads(x, 'Connecting to the cluster')
  await reads(x, 'O has no player yet.', 'alert')
})
