// Follows the README of `conflux init --react`. Each test continues from the state that the previous one left.
import assert from 'node:assert/strict'
import fs from 'node:fs'
import path from 'node:path'
import { after, before, test } from 'node:test'
import { hasText, hasValue, launch, openWindow, POLLING } from './browser.js'
import {
  create,
  dev,
  edit,
  firstPort,
  followInstructions,
  killDev,
  noProcessIsLeft,
  printed,
  project,
  run,
  startDev,
} from './project.js'

let browser
let url
let windows
const pageErrors = []

/** Returns the answer to a call that is always rejected, or an empty string while the node restarts. */
const addEmptyTodo = () =>
  fetch(`http://127.0.0.1:${firstPort}/perform`, {
    method: 'POST',
    headers: { 'content-type': 'application/json', authorization: `Bearer ${url.split('#token=')[1]}` },
    body: JSON.stringify({ method: 'add', args: ['empty', ''] }),
  })
    .then((response) => response.text())
    .catch(() => '')

async function add(page, text) {
  await page.type('form input', text)
  await page.keyboard.press('Enter')
}

const bothShow = (texts) =>
  Promise.all(
    windows.map((page) =>
      page.waitForFunction(
        (wanted) =>
          document.querySelector('ul') &&
          JSON.stringify([...document.querySelectorAll('li')].map((item) => item.textContent)) === wanted,
        POLLING,
        JSON.stringify(texts),
      ),
    ),
  )

before(async () => {
  create('todo', '--react')
  url = await startDev()
  browser = await launch()
  windows = [await openWindow(browser, url), await openWindow(browser, url)]
  for (const page of windows) page.on('pageerror', (error) => pageErrors.push(error.message))
})

after(async () => {
  killDev()
  await browser?.close()
})

test('two windows share the list', async () => {
  await bothShow([])
  await add(windows[0], 'milk')
  await bothShow(['milk'])
  await add(windows[1], 'tea')
  await bothShow(['milk', 'tea'])
  await windows[0].click('li:last-child input')
  await windows[1].waitForFunction(() => document.querySelector('li:last-child input').checked, POLLING)
  await windows[1].click('footer button')
  await bothShow(['milk'])
})

test('without the token, a program gets no state, and the page names the link', async () => {
  assert.equal((await fetch(`http://127.0.0.1:${firstPort}/state`)).status, 401)
  const stranger = await openWindow(browser, url.split('#')[0])
  await stranger.waitForFunction(() => document.body.textContent.includes('Open the link'), POLLING)
  await stranger.close()
})

test('the page shows a rejection, and keeps its text through a reload', async () => {
  await add(windows[0], 'milk')
  await hasText(windows[0], '[role=alert]', '"milk" is on the list already')
  await bothShow(['milk'])
  await windows[0].reload()
  await hasValue(windows[0], 'form input', 'milk')
  await windows[0].click('form input', { count: 3 })
  await windows[0].keyboard.press('Backspace')
})

test('an edit of the page takes effect and keeps the list', async () => {
  edit('src/Todos.tsx', { '<h1>Todos</h1>': '<h1>Shopping</h1>' })
  await Promise.all(windows.map((page) => hasText(page, 'h1', 'Shopping')))
  await bothShow(['milk'])
})

test('an edit of the container takes effect and keeps the list', async () => {
  const reloads = windows.map((page) => page.waitForNavigation())
  edit('src/app.ts', {
    'text: text.trim(),': 'text: text.trim().toUpperCase(),',
    'needs a text': 'needs a title',
  })
  await Promise.all([
    ...reloads,
    dev.until('the nodes to run the edit', async () => (await addEmptyTodo()).includes('needs a title')),
  ])
  await bothShow(['milk'])
  await add(windows[0], 'bread')
  await bothShow(['milk', 'BREAD'])
})

test('both windows continue after the leader is killed', async () => {
  dev.stdin.write(':kill leader\n')
  await printed(/"killed"/)
  await add(windows[0], 'rice')
  await bothShow(['milk', 'BREAD', 'RICE'])
  await add(windows[1], 'salt')
  await bothShow(['milk', 'BREAD', 'RICE', 'SALT'])
  await windows[0].reload()
  await bothShow(['milk', 'BREAD', 'RICE', 'SALT'])
  assert.deepEqual(pageErrors, [])
})

test(':quit ends all processes', async () => {
  dev.stdin.write(':quit\n')
  await noProcessIsLeft()
  assert.equal(await dev.ended, 0)
})

test('Ctrl+C ends all processes', async () => {
  killDev()
  await startDev()
  dev.kill('SIGINT')
  await noProcessIsLeft()
})

test('npm run build checks the types and builds the page', () => {
  run(project, 'npm', 'run', 'build')
  assert.ok(fs.existsSync(path.join(project, 'dist', 'index.html')))
  edit('src/Todos.tsx', { "perform('clear')": "perform('claer')" })
  assert.throws(() => run(project, 'npm', 'run', 'build'), /Todos\.tsx.*claer/)
})

test('AGENTS.md names guides that exist, and a check that passes', followInstructions)

test('npm run sim passes a few seeds', () => {
  run(project, 'npm', 'run', 'sim', '--', '--seeds', '3', '--seconds', '5')
})
