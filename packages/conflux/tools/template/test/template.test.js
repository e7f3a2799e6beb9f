// Follows the README of `conflux init --react`. Each test continues from the state that the previous one left.
import assert from 'node:assert/strict'
import { execFileSync, spawn, spawnSync } from 'node:child_process'
import { randomInt } from 'node:crypto'
import { once } from 'node:events'
import fs from 'node:fs'
import net from 'node:net'
import path from 'node:path'
import { after, before, test } from 'node:test'
import { setTimeout as pause } from 'node:timers/promises'
import { launch, openWindow, POLLING } from './browser.js'

const root = path.join(import.meta.dirname, '..')
const project = path.join(root, 'todo')
// A user's shell has none of the variables that `npm test` and the test runner add.
const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => (
  !/^(npm_(command|package_|lifecycle_|config_local_prefix)|NODE_TEST_CONTEXT)/.test(name)
)))

/** `npm run dev`, which leads a process group of its own. */
let dev
let output = ''
let firstPort
let browser
let windows
const pageErrors = []

function run(cwd, program, ...args) {
  const { status, stdout, stderr } = spawnSync(program, args, { cwd, env, encoding: 'utf8', timeout: 300_000 })
  assert.equal(status, 0, `${program} ${args.join(' ')}\n${stdout}${stderr}`)
  return stdout
}

/** Polls until `probe` returns a truthy value, and returns that. */
async function until(description, probe) {
  const deadline = Date.now() + 60_000
  for (;;) {
    const value = await probe()
    if (value) return value
    assert.ok(Date.now() < deadline, `timed out waiting for ${description}; npm run dev printed:\n${output}`)
    await pause(20)
  }
}

const printed = (pattern) => until(pattern, () => pattern.exec(output))

const isFree = (port) => new Promise((resolve) => {
  const server = net.createServer().on('error', () => resolve(false)).listen(port, '127.0.0.1', () => server.close(() => resolve(true)))
})

/** Returns the first of three free ports, below the range that the system uses for outgoing connections. */
async function freePorts() {
  for (;;) {
    const first = randomInt(10_000, 20_000)
    if ((await Promise.all([first, first + 1, first + 2].map(isFree))).every(Boolean)) return first
  }
}

async function startDev() {
  output = ''
  firstPort = await freePorts()
  dev = spawn('npm', ['run', 'dev'], { cwd: project, env: { ...env, NODES_PORT: String(firstPort) }, detached: true })
  for (const stream of [dev.stdout, dev.stderr]) stream.setEncoding('utf8').on('data', (text) => { output += text })
  const [, url] = await printed(/^the page: (\S+)\n/m)
  await until('the first node to be ready', () => fetch(`http://127.0.0.1:${firstPort}/readyz`).then(({ ok }) => ok, () => false))
  return url
}

/** Lists the processes of `npm run dev` that still run. */
function devProcesses() {
  const rows = execFileSync('ps', ['-A', '-o', 'pgid=,stat=,args='], { encoding: 'utf8' }).split('\n').map((row) => row.trim().split(/\s+/))
  return rows.filter(([group, state]) => Number(group) === dev.pid && !state.startsWith('Z'))
}

const noProcessIsLeft = () => until('all processes to end', () => devProcesses().length === 0)

function killDev() {
  if (dev && devProcesses().length > 0) process.kill(-dev.pid, 'SIGKILL')
}

function edit(file, replacements) {
  let source = fs.readFileSync(path.join(project, file), 'utf8')
  for (const [from, to] of Object.entries(replacements)) {
    assert.ok(source.includes(from), `${file} does not contain ${from}`)
    source = source.replace(from, to)
  }
  fs.writeFileSync(path.join(project, file), source)
}

/** Returns the answer to a call that is always rejected, or an empty string while the node restarts. */
const addEmptyTodo = () => fetch(`http://127.0.0.1:${firstPort}/perform`, {
  method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify({ method: 'add', args: ['empty', ''] }),
}).then((response) => response.text()).catch(() => '')

async function add(page, text) {
  await page.type('form input', text)
  await page.keyboard.press('Enter')
}

const hasText = (page, selector, text) => page.waitForFunction((where, wanted) => (
  document.querySelector(where)?.textContent === wanted
), POLLING, selector, text)

const bothShow = (texts) => Promise.all(windows.map((page) => page.waitForFunction((wanted) => (
  document.querySelector('ul') && JSON.stringify([...document.querySelectorAll('li')].map((item) => item.textContent)) === wanted
), POLLING, JSON.stringify(texts))))

before(async () => {
  fs.rmSync(project, { recursive: true, force: true })
  run(root, 'npx', '--no', 'conflux', 'init', 'todo', '--react')
  run(project, 'npm', 'install', '--no-audit', '--no-fund')
  const url = await startDev()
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

test('the page shows a rejection', async () => {
  await add(windows[0], 'milk')
  await hasText(windows[0], '[role=alert]', '"milk" is on the list already')
  await bothShow(['milk'])
})

test('an edit of the page takes effect and keeps the list', async () => {
  edit('src/Todos.tsx', { '<h1>Todos</h1>': '<h1>Shopping</h1>' })
  await Promise.all(windows.map((page) => hasText(page, 'h1', 'Shopping')))
  await bothShow(['milk'])
})

test('an edit of the container takes effect and keeps the list', async () => {
  const reloads = windows.map((page) => page.waitForNavigation())
  edit('src/app.ts', { 'text: text.trim() }': 'text: text.trim().toUpperCase() }', 'needs a text': 'needs a title' })
  await Promise.all([...reloads, until('the nodes to run the edit', async () => (await addEmptyTodo()).includes('needs a title'))])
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
  const exited = once(dev, 'exit')
  dev.stdin.write(':quit\n')
  await noProcessIsLeft()
  assert.deepEqual(await exited, [0, null])
})

test('Ctrl+C ends all processes', async () => {
  killDev()
  await startDev()
  process.kill(-dev.pid, 'SIGINT')
  await noProcessIsLeft()
})

test('npm run build checks the types and builds the page', () => {
  run(project, 'npm', 'run', 'build')
  assert.ok(fs.existsSync(path.join(project, 'dist', 'index.html')))
  edit('src/Todos.tsx', { "perform('clear')": "perform('claer')" })
  assert.throws(() => run(project, 'npm', 'run', 'build'), /Todos\.tsx.*claer/)
})

test('npm run sim passes a few seeds', () => {
  run(project, 'npm', 'run', 'sim', '--', '--seeds', '3', '--seconds', '5')
})
