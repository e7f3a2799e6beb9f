// Runs a production build with three nodes, two writers and a visitor in Chromium.
import assert from 'node:assert/strict'
import { execSync } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { after, before, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { freePort, launch, until } from 'conflux/testing'
import { launch as launchBrowser } from 'puppeteer-core'

const directory = mkdtempSync(path.join(tmpdir(), 'notes-'))
const first = await freePort(10)
const site = `http://localhost:${first + 9}`
const nodes = ['a', 'b', 'c'].map((id, nth) => {
  const [peer, http, users] = [0, 3, 6].map((offset) => `127.0.0.1:${first + offset + nth}`)
  return { id, peer, http, users }
})
const programs = []
const errors = []
let browser
let anna
let ben
let killed

function startNode(node) {
  const flags = {
    config: 'conflux.toml',
    id: node.id,
    data: path.join(directory, node.id),
    peers: nodes.map(({ id, peer }) => `${id}=${peer}`).join(),
    http: node.http,
    users: node.users,
    origin: site,
    // Chromium and Next.js share the machine's cores with the nodes.
    'election-timeout-min': '1s',
    'election-timeout-max': '2s',
  }
  node.program = launch(['node', ...Object.entries(flags).map(([name, value]) => `--${name}=${value}`)], {
    env: { CONFLUX_OPEN_HTTP: '1' },
    group: true,
  })
  programs.push(node.program)
  return node.program.ready(`http://${node.users}/readyz`)
}

const log = () => programs.map((program) => program.log).join('')
const waitFor = (condition) => until(condition, { seen: () => `${errors.join('\n')}\n${log().slice(-3000)}` })
const textOf = (page, selector) =>
  page.evaluate((where) => document.querySelector(where)?.textContent ?? '', selector)
const has = async (page, selector) => (await page.$(selector)) !== null

/** Returns the editor's text without the labels of cursors. */
const documentOf = (page) => page.evaluate(() => document.querySelector('.tiptap')?.editor.getText() ?? '')

async function newPage() {
  const page = await (await browser.createBrowserContext()).newPage()
  page.on('pageerror', (error) => errors.push(String(error)))
  page.on('console', (message) => /conflux|hydrat/i.test(message.text()) && errors.push(message.text()))
  return page
}

async function submit(page, name, text) {
  await page.locator(`input[name=${name}]`).fill(text)
  await page.keyboard.press('Enter')
}

async function signIn(name) {
  const page = await newPage()
  await page.goto(site, { waitUntil: 'networkidle0' })
  await submit(page, 'name', name)
  await page.waitForSelector('input[name=title]')
  return page
}

async function write(page, end, text) {
  await page.evaluate((where) => document.querySelector('.tiptap').editor.commands.focus(where), end)
  await waitFor(() => has(page, '.ProseMirror-focused'))
  await page.keyboard.type(text)
}

before(async () => {
  const env = {
    NEXT_PUBLIC_CONFLUX_URLS: nodes.map(({ users }) => `http://${users}`).join(),
    NEXT_TELEMETRY_DISABLED: '1',
  }
  execSync('npm run keys && npm run build', { env: { ...process.env, ...env }, stdio: 'inherit' })
  await Promise.all(nodes.map(startNode))
  const next = launch(['start', '--port', String(first + 9), '--hostname', 'localhost'], {
    program: 'node_modules/.bin/next',
    env,
    group: true,
  })
  programs.push(next)
  await next.ready(site)
  browser = await launchBrowser({
    executablePath: process.env.CONFLUX_CHROMIUM ?? '/usr/bin/chromium',
    args: ['--disable-background-networking', ...(process.getuid?.() === 0 ? ['--no-sandbox'] : [])],
  })
})

after(async () => {
  await browser?.close()
  await Promise.all(programs.map((program) => program.stop()))
  rmSync(directory, { recursive: true })
})

test('two people write one note, with cursors, and one of them offline', async () => {
  anna = await signIn('anna')
  await submit(anna, 'title', 'Our trip')
  await waitFor(async () => (await textOf(anna, '#saved')) === 'Saved')
  ben = await signIn('ben')
  await ben.goto(anna.url())
  await waitFor(async () => (await textOf(ben, 'body')).includes('could not be found'))
  await submit(anna, 'guest', 'ben')
  await waitFor(async () => (await textOf(anna, '#members')).includes('ben'))
  await ben.reload()

  await write(anna, 'end', 'We take the train.')
  await waitFor(async () => (await documentOf(ben)) === 'We take the train.')
  await waitFor(async () => (await textOf(ben, '.collaboration-carets__label')) === 'anna')

  await ben.setOfflineMode(true)
  await write(ben, 'end', ' I book the hotel.')
  await write(anna, 'start', 'Friday: ')
  await waitFor(async () => (await textOf(anna, '#saved')) === 'Saved')
  assert.equal(await documentOf(anna), 'Friday: We take the train.')
  assert.match(await textOf(ben, '#saved'), /Not saved yet/)
  await ben.setOfflineMode(false)
  for (const page of [anna, ben])
    await waitFor(async () => (await documentOf(page)) === 'Friday: We take the train. I book the hotel.')
})

test('the public page is rendered on the server, and becomes live without a flash', async () => {
  const url = anna.url().replace('/notes/', '/public/')
  const html = async () => (await fetch(url)).text()
  assert.doesNotMatch(await html(), /We take the train/)
  await anna.click('#publish')
  await waitFor(async () => (await html()).includes('<p>Friday: We take the train. I book the hotel.</p>'))

  const visitor = await newPage()
  await visitor.evaluateOnNewDocument(() => {
    // Once the text is there, every later state of the page must have it.
    globalThis.seen = []
    new MutationObserver(() => {
      const isShown = document.querySelector('article')?.textContent.includes('the train') === true
      if (isShown !== (globalThis.seen.at(-1) ?? false)) globalThis.seen.push(isShown)
    }).observe(document, { subtree: true, childList: true, characterData: true })
  })
  await visitor.goto(url)
  await waitFor(() => has(visitor, 'article[data-status=ready]'))
  await write(anna, 'end', ' Thanks!')
  await waitFor(async () => (await textOf(visitor, 'article')).endsWith('Thanks!'))
  assert.deepEqual(await visitor.evaluate(() => globalThis.seen), [true])

  await anna.click('#publish')
  await waitFor(async () => !(await has(visitor, 'article')))
})

test('the assistant streams to both, survives a killed leader, and stops when it is cancelled', async () => {
  await submit(anna, 'prompt', 'Count for me')
  await waitFor(async () => (await textOf(ben, '#reply[data-status=writing]')).length > 20)
  if (process.env.NOTES_SCREENSHOT) {
    await write(ben, 'end', ' See you.')
    await sleep(2000)
    await anna.screenshot({ path: process.env.NOTES_SCREENSHOT })
  }
  const { leader } = await (await fetch(`http://${nodes[0].http}/status`)).json()
  killed = nodes.find(({ id }) => id === leader)
  await killed.program.stop()
  const whole = Array.from({ length: 200 }, (_, nth) => `${nth + 1} `).join('')
  for (const page of [anna, ben]) {
    await waitFor(() => has(page, '#reply[data-status=done]'))
    assert.equal(await textOf(page, '#reply'), whole)
  }

  // The server and the editors continue with the other nodes.
  await ben.reload()
  await waitFor(() => has(ben, '.tiptap'))
  await write(anna, 'start', 'Plan. ')
  await waitFor(async () => (await documentOf(ben)).startsWith('Plan. Friday'))

  const logged = log().split('the model has stopped').length
  await submit(anna, 'prompt', 'Count again')
  await waitFor(async () => (await textOf(ben, '#reply[data-status=writing]')).length > 0)
  await ben.click('#stop')
  await waitFor(() => has(anna, '#reply[data-status=stopped]'))
  await waitFor(() => log().split('the model has stopped').length > logged)
  assert.ok((await textOf(anna, '#reply')).length < whole.length)
  assert.deepEqual(errors, [])
})

/** Returns the editor's content, with the id of each paragraph. */
const contentOf = (page) =>
  page.evaluate(() => JSON.stringify(document.querySelector('.tiptap')?.editor.getJSON()))

async function untilEqual(expected) {
  await waitFor(async () => {
    const isSaved = (await textOf(anna, '#saved')) === 'Saved' && (await textOf(ben, '#saved')) === 'Saved'
    return (
      isSaved && expected.test(await documentOf(ben)) && (await contentOf(anna)) === (await contentOf(ben))
    )
  })
}

test('a note keeps its edits through undo, a slow paste and a restored version, and stays deleted', async () => {
  await anna.locator('#home').click()
  await submit(anna, 'title', 'Recipes')
  await waitFor(async () => (await textOf(anna, '#saved')) === 'Saved')
  await submit(anna, 'guest', 'ben')
  await waitFor(async () => (await textOf(anna, '#members')).includes('ben'))
  const url = anna.url()
  await ben.goto(url)
  await write(anna, 'end', 'Soup\nhello\nBread')
  await untilEqual(/^Soup\s+hello\s+Bread$/)
  const ids = JSON.parse(await contentOf(ben)).content.map(({ attrs }) => attrs.id)
  assert.equal(new Set(ids.filter(Boolean)).size, 3)

  // Delete, undo, type inside the restored part, delete the paragraph, and undo. The pause ends a step of the undo.
  for (const [command, ...args] of [
    ['deleteRange', { from: 8, to: 11 }],
    ['undo'],
    ['insertContentAt', 9, 'XY'],
    ['deleteRange', { from: 6, to: 15 }],
    ['undo'],
  ]) {
    await sleep(600)
    await anna.evaluate(
      (name, given) => document.querySelector('.tiptap').editor.commands[name](...given),
      command,
      args,
    )
  }
  await untilEqual(/^Soup\s+heXYllo\s+Bread$/)

  await ben.emulateNetworkConditions({ upload: 150_000, download: 1_000_000, latency: 50 })
  await write(ben, 'end', ' ')
  await ben.evaluate(() => {
    const clipboardData = new DataTransfer()
    clipboardData.items.add(new File([new Uint8Array(600_000)], 'photo.png', { type: 'image/png' }))
    document.querySelector('.tiptap').dispatchEvent(new ClipboardEvent('paste', { clipboardData }))
  })
  await ben.waitForSelector('.tiptap img[src]')
  await ben.keyboard.type('Fresh')
  await ben.locator('#home').click()
  await ben.waitForSelector('input[name=title]')
  assert.equal(await has(anna, '.tiptap img[src]'), false)
  await waitFor(
    async () => (await has(anna, '.tiptap img[src]')) && (await documentOf(anna)).endsWith('Fresh'),
  )
  await ben.emulateNetworkConditions(null)
  await ben.goto(url)

  await submit(anna, 'version', 'With the photo')
  await waitFor(async () => (await textOf(ben, '#versions')).includes('With the photo'))
  await anna.evaluate(() =>
    document.querySelector('.tiptap').editor.commands.deleteRange({ from: 6, to: 26 }),
  )
  await untilEqual(/^Soup\s+sh$/)
  await anna.locator('#versions ::-p-text(Show)').click()
  await waitFor(async () => (await textOf(anna, '#versions .tiptap')) === 'SoupheXYlloBread Fresh')
  await write(ben, 'start', '')
  const restoring = anna.locator('#versions ::-p-text(Restore)').click()
  await waitFor(async () => {
    await ben.keyboard.type('aa', { delay: 20 })
    return (await documentOf(ben)).includes('Bread')
  })
  await restoring
  await ben.keyboard.type('z')
  await untilEqual(/^a*zSoup\s+heXYllo\s+Bread Fresh$/)
  assert.ok(await has(ben, '.tiptap img[src]'))

  anna.once('dialog', (dialog) => dialog.accept())
  await anna.click('#remove')
  await waitFor(async () => (await textOf(ben, 'body')).includes('was deleted'))
  const { http } = nodes.find((node) => node !== killed)
  const exists = async () =>
    (await (await fetch(`http://${http}/rooms`)).text()).includes(url.split('/').at(-1))
  await waitFor(async () => !(await exists()))
  await ben.reload()
  await waitFor(async () => (await textOf(ben, 'body')).includes('could not be found'))
  const databases = await ben.evaluate(async () => JSON.stringify(await indexedDB.databases()))
  assert.deepEqual([await exists(), databases.includes(url.split('/').at(-1)), errors], [false, false, []])
})

/** The second click lands after the first one has changed the page. */
async function doubleClick(page, selector, isChanged) {
  await page.locator(selector).click()
  await waitFor(isChanged)
  await page.mouse.down({ clickCount: 2 })
  await page.mouse.up({ clickCount: 2 })
}

test('a text outlasts a failure and a reload, and a double click counts once', async () => {
  const page = await signIn('eva')
  const valueOf = (name) => page.$eval(`input[name=${name}]`, (input) => input.value)
  const hasFailed = async () => (await textOf(page, '#problem')).includes('did not answer')
  await page.setOfflineMode(true)
  await page.click('#sign-out')
  await waitFor(hasFailed)
  await submit(page, 'title', 'Garden')
  await waitFor(async () => (await hasFailed()) && !(await has(page, '[aria-busy=true]')))
  assert.equal(await valueOf('title'), 'Garden')
  await page.setOfflineMode(false)
  let creations = 0
  page.on('request', (request) => (creations += 'next-action' in request.headers() ? 1 : 0))
  await page.locator('::-p-text(Create)').click({ count: 2 })
  await waitFor(async () => (await textOf(page, '#saved')) === 'Saved')
  assert.equal(creations, 1)

  const tooLong = 'Why? '.repeat(101)
  await submit(page, 'prompt', tooLong)
  await waitFor(async () => (await textOf(page, '#problem')).includes('at most 500 characters'))
  await page.reload()
  await waitFor(async () => (await valueOf('prompt')) === tooLong)

  const versions = async () => (await page.$$('#versions > p')).length
  await waitFor(async () => (await textOf(page, '#saved')) === 'Saved')
  for (const name of ['First', 'Later']) {
    await submit(page, 'version', name)
    await waitFor(async () => (await valueOf('version')) === '')
  }
  await doubleClick(page, '#versions ::-p-text(Remove)', async () => (await versions()) === 1)
  await doubleClick(page, '#publish', async () => (await textOf(page, '#publish')) === 'Make it private')
  // Calls keep their order, so the new member follows the outcome of all clicks.
  await submit(page, 'guest', 'ben')
  await waitFor(async () => (await textOf(page, '#members')).includes('ben'))
  assert.deepEqual([await versions(), await textOf(page, '#publish')], [1, 'Make it private'])
})

test('server actions sign a user out and another one in, and all tabs follow without a page load', async () => {
  const page = await signIn('cleo')
  await submit(page, 'title', 'Secret of Cleo')
  await waitFor(async () => (await textOf(page, '#saved')) === 'Saved')
  const other = await page.browserContext().newPage()
  await other.goto(page.url())
  await waitFor(async () => (await textOf(other, '#saved')) === 'Saved')
  for (const tab of [page, other]) await tab.evaluate(() => (globalThis.isFirstLoad = true))

  await page.bringToFront()
  await page.locator('#home').click()
  await page.locator('#sign-out').click()
  await waitFor(async () => !(await has(other, 'h1')) && !(await has(other, '.tiptap')))

  await submit(page, 'name', 'dan')
  await submit(page, 'title', 'Plan of Dan')
  // Only a member can save, so the socket is Dan's.
  await waitFor(async () => (await textOf(page, '#saved')) === 'Saved')
  assert.equal(await textOf(page, 'h1'), 'Plan of Dan')
  assert.equal(await textOf(page, '#members'), 'user:dan')
  // The other tab is Dan's, too, and he may not read Cleo's note.
  await waitFor(async () => !/^$|no token/.test(await textOf(other, '[role=alert]')))
  assert.equal(await has(other, 'h1'), false)
  for (const tab of [page, other]) assert.equal(await tab.evaluate(() => globalThis.isFirstLoad), true)
})
