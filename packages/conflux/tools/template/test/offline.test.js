// Follows the README of `conflux init --offline`. Each test continues from the state that the previous one left.
import assert from 'node:assert/strict'
import { after, before, test } from 'node:test'
import { freePort } from 'conflux/testing'
import { doubleClick, hasText, hasValue, launch, openWindow, POLLING } from './browser.js'
import {
  create,
  dev,
  edit,
  followInstructions,
  killDev,
  noProcessIsLeft,
  printed,
  project,
  run,
  startDev,
  startScript,
} from './project.js'

const ADVICE = /To see why: (npx conflux upgrade .*) --dry-run/

let browser, page, port
const site = () => `http://127.0.0.1:${port}`
const servedTitle = async () => /<title>(.*)</.exec(await (await fetch(site())).text())[1]

async function add(text) {
  await (await page.waitForSelector('[name=text]')).type(`${text}\n`)
  await hasValue(page, '[name=text]', '')
}

const shows = (...texts) =>
  page.waitForFunction(
    (wanted) =>
      Array.from(document.querySelectorAll('li span'), (item) => item.textContent).join() === wanted,
    POLLING,
    texts.join(),
  )

async function stop() {
  dev.kill('SIGTERM')
  await noProcessIsLeft()
}

async function start() {
  startScript('start', { PORT: String(port) })
  await dev.ready(`${site()}/readyz`)
}

before(async () => {
  create('my-list', '--offline')
  browser = await launch()
})

after(async () => {
  killDev()
  await browser?.close()
})

test('npm run dev serves a list that rejects a wrong item', async () => {
  page = await openWindow(browser, await startDev())
  await add('Milk')
  await add(' ')
  await hasText(page, '.unsaved span', 'Not saved:  . text: An item has 1 to 100 characters.')
  await shows('Milk')
})

test('a typed item survives a reload, and a double click adds or removes one item', async () => {
  await page.type('[name=text]', 'Eggs')
  await page.reload()
  await hasValue(page, '[name=text]', 'Eggs')
  await page.click('form button', { count: 2 })
  await hasValue(page, '[name=text]', '')
  await doubleClick(page, 'li button', () => shows('Eggs'))
  await add('Rice')
  await shows('Eggs', 'Rice')
  await stop()
})

test('the types, the tests and the simulation pass', () => {
  run(project, 'npm', 'run', 'build')
  run(project, 'npm', 'test')
  followInstructions()
  assert.match(run(project, 'npm', 'run', 'sim', '--', '--seeds', '2', '--seconds', '5'), /^Passed: /m)
})

test('the page opens and takes an item while the server is down', async () => {
  port = await freePort(3)
  edit('conflux.toml', { '0.0.0.0': '127.0.0.1', ':7001': `:${port + 1}`, ':8001': `:${port + 2}` })
  await start()
  await page.goto(site())
  await hasText(page, '[role=status]', '')
  await add('Bread')
  await page.evaluate(async () => void (await navigator.serviceWorker.ready))
  await stop()
  await page.reload()
  await shows('Bread')
  await add('Tea')
  await page.click('li input')
  await hasText(page, '[role=status]', 'Offline. Waiting changes: 2')
  if (process.env.SCREENSHOTS) await page.screenshot({ path: `${process.env.SCREENSHOTS}/checklist.png` })
})

test('a list that is created offline shows its items', async () => {
  const earlier = page.url()
  await Promise.all([page.waitForNavigation(), page.click('header a')])
  await add('Nails')
  await shows('Nails')
  await page.reload()
  await shows('Nails')
  await page.goto(earlier)
})

test('a container that would break the waiting call is refused, and so is its page', async () => {
  edit('src/list.ts', {
    'text: Text })], (call: Call, { id, text })': 'name: Text })], (call: Call, { id, name: text })',
  })
  edit('index.html', { '<title>Checklist': '<title>Next' })
  run(project, 'node', 'run.js', 'build')
  await start()
  await printed(/the call list\/add would break old pages: args\[0\]\.text is gone/)
  await printed(ADVICE)
  assert.equal(await servedTitle(), 'Checklist')
  await hasText(page, '[role=status]', '')
  await shows('Bread', 'Tea')
  assert.equal(await page.$('.unsaved'), null)
})

test('the printed command deploys both', async () => {
  run(project, 'sh', '-c', `${(await printed(ADVICE))[1]} --force`)
  await printed(/serving the new page/)
  await dev.until('the new title', async () => (await servedTitle()) === 'Next')
})
