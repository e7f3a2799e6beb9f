'use strict'
// Looks at every page in Chromium: nothing may keep people out, in light and in dark, and no page needs a script.
//   PKG_STATS    the program
//   REGISTRY     the stand-in for the registry, an example of the program
//   SCREENSHOTS  a directory for pictures of the pages, if they are wanted

const assert = require('node:assert/strict')
const { spawn } = require('node:child_process')
const { once } = require('node:events')
const fs = require('node:fs')
const os = require('node:os')
const path = require('node:path')
const { createInterface } = require('node:readline')
const { after, before, test } = require('node:test')
const puppeteer = require('puppeteer-core').default

const built = path.join(__dirname, '..', '..', '..', '..', 'target', 'debug')
const PROGRAM = process.env.PKG_STATS ?? path.join(built, 'pkg-stats')
const REGISTRY = process.env.REGISTRY ?? path.join(built, 'examples', 'registry')
const AXE = fs.readFileSync(require.resolve('axe-core/axe.min.js'), 'utf8')

const PAGES = {
  home: '/',
  package: '/pkg:redux',
  scoped: '/pkg:@reduxjs/toolkit',
  evil: '/pkg:evil',
  bare: '/pkg:no-readme',
  gone: '/pkg:all-unpublished',
  missing: '/pkg:nothing',
  results: '/search?q=redux',
  nothing: '/search?q=nothing-fits-this',
  user: '/@many',
  about: '/about',
  invented: '/pkg:@example/invented',
}

/** @type {import('node:child_process').ChildProcess[]} */
const processes = []
const data = fs.mkdtempSync(path.join(os.tmpdir(), 'pkg-stats-'))
/** @type {import('puppeteer-core').Browser} */
let browser
let site = ''

/** Starts a program; gives the address that it prints. @param {string} program @param {string[]} args */
async function started(program, args) {
  const child = spawn(program, args, { stdio: ['ignore', 'pipe', 'inherit'] })
  processes.push(child)
  const lines = createInterface(/** @type {import('node:stream').Readable} */ (child.stdout))
  const [line] = await once(lines, 'line')
  return line.split(' ')[0]
}

before(async () => {
  const registry = await started(REGISTRY, [])
  site = await started(PROGRAM, [
    '--listen',
    '127.0.0.1:0',
    '--data',
    data,
    '--registry',
    registry,
    '--downloads',
    registry,
  ])
  browser = await puppeteer.launch({
    executablePath: process.env.CONFLUX_CHROMIUM ?? '/usr/bin/chromium',
    args: process.getuid?.() === 0 ? ['--no-sandbox'] : [],
  })
  const answer = await fetch(`${site}/watch`, {
    method: 'POST',
    redirect: 'manual',
    body: new URLSearchParams({ package: 'redux' }),
  })
  Object.assign(PAGES, { watch: answer.headers.get('location') })
})

after(async () => {
  await browser?.close()
  for (const child of processes) {
    child.kill()
    if (child.exitCode === null && child.signalCode === null) await once(child, 'exit')
  }
  fs.rmSync(data, { recursive: true })
})

/** @param {string} scheme @param {number} width */
async function opened(scheme, width) {
  const page = await browser.newPage()
  await page.setViewport({ width, height: 900 })
  await page.emulateMediaFeatures([{ name: 'prefers-color-scheme', value: scheme }])
  // The policy of the site lets no script in but its own.
  await page.setBypassCSP(true)
  return page
}

for (const [scheme, width] of /** @type {[string, number][]} */ ([
  ['light', 1200],
  ['dark', 400],
])) {
  test(`no page has an accessibility violation: ${scheme}, ${width} pixels`, async () => {
    const page = await opened(scheme, width)
    for (const [name, address] of Object.entries(PAGES)) {
      await page.goto(site + address)
      await page.evaluate(AXE)
      const { violations, passes } = await page.evaluate(() => /** @type {any} */ (globalThis).axe.run())
      assert.ok(passes.length > 10, 'it has looked')
      const found = violations.map(
        (/** @type {any} */ { id, nodes }) =>
          `${id}: ${nodes.map((/** @type {any} */ node) => node.html).join(' ')}`,
      )
      assert.deepEqual(found, [], `${name} (${address})`)
      const isWide = await page.evaluate(() => document.documentElement.scrollWidth > innerWidth)
      assert.ok(!isWide, `${name} is wider than the window`)
      const pictures = process.env.SCREENSHOTS
      if (pictures)
        await page.screenshot({
          path: path.join(pictures, `${name}-${width}.png`),
          fullPage: name !== 'user',
        })
    }
    await page.close()
  })
}

test('search works without JavaScript, and by keyboard with it', async () => {
  const plain = await opened('light', 1200)
  await plain.setJavaScriptEnabled(false)
  await plain.goto(site)
  await plain.type('input[type=search]', 'redux')
  await Promise.all([plain.waitForNavigation(), plain.keyboard.press('Enter')])
  await Promise.all([plain.waitForNavigation(), plain.click('.packages .name')])
  assert.match(plain.url(), /\/pkg:/)

  const page = await opened('light', 1200)
  await page.goto(`${site}/search?q=many`)
  await page.keyboard.press('j')
  await page.keyboard.press('j')
  const second = await page.$$eval('.packages .name', (names) => names[1] === document.activeElement)
  assert.ok(second)
  await Promise.all([page.waitForNavigation(), page.keyboard.press('n')])
  assert.match(page.url(), /page=2/)
  await page.keyboard.press('/')
  assert.equal(await page.evaluate(() => document.activeElement?.getAttribute('name')), 'q')
})

test('untrusted markup runs no script in a page', async () => {
  const page = await browser.newPage()
  /** @type {string[]} */
  const said = []
  page.on('dialog', (dialog) => {
    said.push(dialog.message())
    void dialog.dismiss()
  })
  for (const address of [
    '/pkg:evil',
    '/search?q=alert',
    `/search?q=${encodeURIComponent('"><script>alert(3)</script>')}`,
  ]) {
    await page.goto(site + address, { waitUntil: 'networkidle0' })
  }
  assert.deepEqual(said, [])
})
