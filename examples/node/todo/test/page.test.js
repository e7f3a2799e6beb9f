import assert from 'node:assert/strict'
import fs from 'node:fs'
import os from 'node:os'
import path from 'node:path'
import { after, before, test } from 'node:test'
import { freePort, launch, until } from 'conflux/testing'
import puppeteer from 'puppeteer-core'
import { build, createServer } from 'vite'
import { openNodes } from '../nodes.js'

/** @typedef {import('puppeteer-core').Page} Page */

/** Frames are rare in a window that has no focus. */
const POLLING = { polling: 20 }

const root = path.join(import.meta.dirname, '..')
const www = fs.mkdtempSync(path.join(os.tmpdir(), 'todo-'))
/** @type {import('puppeteer-core').Browser} */
let browser
/** @type {import('vite').ViteDevServer} */
let vite
/** @type {Awaited<ReturnType<typeof openNodes>>['nodes']} */
let nodes = []
/** @type {string | undefined} */
let token
/** The page on the development server. */
let url = ''
/** @type {string[]} */
let addresses = []

before(async () => {
  const port = await freePort(3)
  addresses = [0, 1, 2].map((nth) => `http://127.0.0.1:${port + nth}`)
  process.env.VITE_NODES = addresses.join(',')
  await build({ root, logLevel: 'error', build: { outDir: www, emptyOutDir: true } })
  vite = await createServer({ root, logLevel: 'error', server: { port: 0 } })
  await vite.listen()
  url = String(vite.resolvedUrls?.local[0])
  const opened = await openNodes(addresses, { origins: [new URL(url).origin], www })
  nodes = opened.nodes
  token = opened.token
  browser = await puppeteer.launch({
    executablePath: process.env.CONFLUX_CHROMIUM ?? '/usr/bin/chromium',
    args: process.getuid?.() === 0 ? ['--no-sandbox'] : [],
  })
})

after(async () => {
  await browser?.close()
  await vite?.close()
  await Promise.all(nodes.map((node) => node.close()))
  fs.rmSync(www, { recursive: true })
})

/** Opens a page as another user, who shares no connection with the others. @param {string} address @param {() => void} [prepare] */
async function visit(address, prepare) {
  const page = await (await browser.createBrowserContext()).newPage()
  if (prepare) await page.evaluateOnNewDocument(prepare)
  await page.goto(address.includes('#') ? address : `${address}#token=${token}`)
  await page.waitForSelector('ul')
  return page
}

/** @param {Page} page @param {string} text */
async function add(page, text) {
  await page.type('::-p-aria(New item)', text)
  await page.keyboard.press('Enter')
}

/** Waits until a page shows these items and no others. @param {Page} page @param {string[]} texts */
async function shows(page, texts) {
  await page.waitForFunction(
    (wanted) => {
      const shown = [...document.querySelectorAll('li')].map((item) => item.textContent)
      return JSON.stringify(shown) === wanted
    },
    POLLING,
    JSON.stringify(texts),
  )
}

test('a page of Vite and a built page share one list', async () => {
  const [one, other] = await Promise.all([visit(url), visit(addresses[1])])
  await add(one, 'Buy milk')
  await shows(other, ['Buy milk'])
  await add(other, 'Call Ada')
  await shows(one, ['Buy milk', 'Call Ada'])

  await one.click('::-p-aria(Rename Buy milk)')
  await one.keyboard.press('End')
  await one.keyboard.type(' and tea')
  await one.keyboard.press('Enter')
  await shows(other, ['Buy milk and tea', 'Call Ada'])
  await one.waitForFunction(() => document.activeElement?.ariaLabel === 'Rename Buy milk and tea', POLLING)

  await other.click('::-p-aria([name="Call Ada"][role="checkbox"])')
  await one.waitForSelector('::-p-aria(Clear completed)')
  await one.click('::-p-aria(Clear completed)')
  await shows(other, ['Buy milk and tea'])
  await other.click('::-p-aria(Remove Buy milk and tea)')
  await shows(one, [])
})

test('an item shows at once, and is reverted if refused', async () => {
  const [one, other] = await Promise.all([visit(addresses[0]), visit(addresses[1])])
  await one.setOfflineMode(true)
  await add(one, 'PAY RENT')
  await shows(one, ['PAY RENT'])
  await add(other, 'Pay rent')
  await shows(other, ['Pay rent'])
  await one.setOfflineMode(false)
  await shows(one, ['Pay rent'])
  await one.waitForFunction(
    () => document.querySelector('[role="alert"]')?.textContent === '“PAY RENT” is on the list already',
    POLLING,
  )
  assert.equal(
    await one.$eval('.add input', (input) => /** @type {HTMLInputElement} */ (input).value),
    'PAY RENT',
  )
  await other.click('::-p-aria(Remove Pay rent)')
  await shows(one, [])
})

test('a double click changes one item once', async () => {
  const page = await visit(addresses[0])
  const doubleClick = (/** @type {string} */ name) => page.locator(`::-p-aria(${name})`).click({ count: 2 })
  for (const text of ['One', 'Two']) await add(page, text)
  await page.type('::-p-aria(New item)', 'Three')
  await doubleClick('Add')
  await shows(page, ['One', 'Two', 'Three'])
  await doubleClick('Remove One')
  await doubleClick('Rename Two')
  // "Remove" takes the place of "Cancel".
  await doubleClick('Cancel')
  await doubleClick('[name="Two"][role="checkbox"]')
  await shows(page, ['Two', 'Three'])
  await doubleClick('Clear completed')
  await doubleClick('Remove Three')
  await shows(await visit(addresses[1]), [])
})

test('a refused text returns, and the page asks before it loses a text or a call', async () => {
  const page = await visit(addresses[0])
  const warns = () => page.evaluate(() => !dispatchEvent(new Event('beforeunload', { cancelable: true })))
  for (const text of ['One', 'Two']) await add(page, text)
  await page.click('::-p-aria(Rename Two)')
  await page.locator('li input:not([type])').fill('ONE')
  await page.keyboard.press('Enter')
  await page.waitForSelector('.problem:not(:empty)')
  await page.waitForSelector('li input[value=ONE]')
  await until('a warning for the new text', warns)
  await page.click('::-p-aria(Cancel)')
  await until('no warning', async () => !(await warns()))

  await page.setOfflineMode(true)
  await add(page, 'one')
  await until('a warning for the call', warns)
  await page.type('::-p-aria(New item)', 'Three')
  await page.setOfflineMode(false)
  await page.waitForSelector('.add input[value="one, Three"]')
  for (const { id } of nodes[0].getState()) await nodes[0].perform('remove', [id])
})

test('the Redux DevTools extension gets each action with its state', async () => {
  const page = await visit(addresses[0], () => {
    /** @type {any[][]} */
    const calls = []
    const extension = {
      /** @param {{ name: string }} options */
      connect({ name }) {
        calls.push(['connect', name])
        return {
          init: (/** @type {any} */ state) => calls.push(['init', state]),
          send: (/** @type {any} */ action, /** @type {any} */ state) => calls.push(['send', action, state]),
        }
      },
    }
    Object.assign(window, { calls, __REDUX_DEVTOOLS_EXTENSION__: extension })
  })
  await add(page, 'Read')
  await page.waitForFunction(() => /** @type {any} */ (window).calls.at(-1)[1]?.type === 'ADDED', POLLING)
  const calls = await page.evaluate(() => /** @type {any} */ (window).calls)
  const [item] = nodes[0].getState()
  assert.deepEqual(calls.slice(0, 2), [
    ['connect', 'to-do list'],
    ['init', []],
  ])
  assert.deepEqual(calls.at(-1), ['send', { type: 'ADDED', id: item.id, text: 'Read' }, [item]])
  await page.click('::-p-aria(Remove Read)')
  await shows(page, [])
})

test('react-redux works with the store', async () => {
  const page = await visit(`${url}test/react-redux.html`)
  await nodes[0].perform('add', ['1', 'Write'])
  await shows(page, ['Write'])
  await page.click('button')
  await shows(page, ['Write', 'Water plants'])
  await nodes[0].perform('remove', ['1'])
  await shows(page, ['Water plants'])
  assert.deepEqual(
    nodes[0].getState().map(({ text }) => text),
    ['Water plants'],
  )
  await nodes[0].perform('remove', [nodes[0].getState()[0].id])
})

test('pages keep working after the leader closes', async () => {
  // The first node has served the page, and is the first that the page calls.
  const [one, other] = await Promise.all([visit(addresses[0]), visit(addresses[1])])
  if ((await nodes[0].status()).role !== 'leader') await nodes[0].transferLeadership('node-1')
  await nodes[0].close()
  await add(one, 'Rest')
  await shows(other, ['Rest'])
  await add(other, 'Sleep')
  await shows(one, ['Rest', 'Sleep'])
})

/**
 * Starts a program, and opens the page whose address it prints.
 *
 * @param {import('node:test').TestContext} t @param {string[]} args
 */
async function start(t, args) {
  const program = launch(args, { program: process.execPath, cwd: root })
  t.after(() => program.stop('SIGTERM'))
  const [, address] = await program.prints(/^the page: (http\S+)\s/m)
  return { program, page: await visit(address) }
}

test('npm start opens nodes and a page, and closes a node on Enter', async (t) => {
  await Promise.all(nodes.map((node) => node.close()))
  const { program, page } = await start(t, ['main.js'])
  await add(page, 'Begin')
  await program.prints(/^press Enter to close a node$/m)
  program.stdin.write('\n')
  await program.prints(/^node-1 is closed/m)
  await add(page, 'Continue')
  await shows(page, ['Begin', 'Continue'])
})

test('npm run serve opens nodes that serve the built page', async (t) => {
  await Promise.all(nodes.map((node) => node.close()))
  const { page } = await start(t, ['serve.js', www])
  await add(page, 'Begin')
  await shows(page, ['Begin'])
})
