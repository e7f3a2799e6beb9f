'use strict'
// Looks at every page in Chromium: nothing may keep people out, in light and in dark, and no page needs a script.
// SCREENSHOTS can name a directory for pictures of the pages. The README's picture is invented-1200.png.

const assert = require('node:assert/strict')
const fs = require('node:fs')
const http = require('node:http')
const path = require('node:path')
const { after, before, test } = require('node:test')
const puppeteer = require('puppeteer-core').default
const programs = require('./programs.js')

/** @import { Page } from 'puppeteer-core' */

const AXE = fs.readFileSync(require.resolve('axe-core/axe.min.js'), 'utf8')

const PAGES = {
  home: '/',
  package: '/pkg:redux',
  version: '/pkg:redux@4',
  long: '/pkg:@long/manual',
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

const FILLER = 'A paragraph with [a link](https://example.com/).\n\n'.repeat(40)

/** The links of a README, by their text, and the Markdown that each must scroll to. */
const ANCHORS = {
  Markdown: ['#getting-started', '## Getting started'],
  Repeated: ['#getting-started-1', '## Getting started'],
  Accented: ['#größe', '## Größe'],
  Named: ['#old-name', '<a name="old-name"></a>An anchor with a name'],
  Identified: ['#custom', '<h2 id="custom">A heading with an id</h2>'],
  Centered: ['#thanks', '<h2 align="center">Thanks</h2>'],
  Clashing: ['#main', '## Main'],
}

const LONG_MANUAL = {
  name: '@long/manual',
  'dist-tags': { latest: '1.0.0' },
  versions: { '1.0.0': { deprecated: 'Use another one', dependencies: { redux: '^5' } } },
  readme: [
    ...Object.entries(ANCHORS).map(([text, [address]]) => `[${text}](${address})`),
    ...Object.entries(ANCHORS).map(([text, [, target]]) => `${FILLER}${target}\n\n**After ${text}**`),
    FILLER,
  ].join('\n\n'),
}

/** @type {import('puppeteer-core').Browser} */
let browser
let site = ''

/** Creates a list of watched packages, and returns its path. @param {string[]} names */
async function createList(...names) {
  let address = ''
  for (const name of names) {
    const body = new URLSearchParams({ package: name, list: path.basename(address) })
    const answer = await fetch(`${site}/watch`, { method: 'POST', redirect: 'manual', body })
    assert.equal(answer.status, 303)
    address = answer.headers.get('location') ?? ''
  }
  return address
}

before(async () => {
  const { address: registry } = await programs.startMockRegistry()
  const port = await programs.listen(
    http.createServer((_, response) => response.end(JSON.stringify(LONG_MANUAL))),
  )
  const npmrc = [`registry=${registry}`, `@long:registry=http://127.0.0.1:${port}`]
  site = (await programs.startSite({ npmrc, downloads: registry })).address
  browser = await puppeteer.launch({
    executablePath: process.env.CONFLUX_CHROMIUM ?? '/usr/bin/chromium',
    args: [
      // READMEs have images on other hosts, which a test must not contact.
      '--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1',
      '--no-proxy-server',
      ...(process.getuid?.() === 0 ? ['--no-sandbox'] : []),
    ],
  })
  Object.assign(PAGES, { watch: await createList('redux') })
})

after(async () => {
  await browser?.close()
  await programs.cleanUp()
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

test("a package's facts precede its README on a phone", async () => {
  await using page = await opened('light', 390)
  await page.goto(site + PAGES.long)
  /** @param {string} selector */
  const top = (selector) => page.$eval(selector, (element) => element.getBoundingClientRect().top)
  const readme = await top('#readme')
  for (const fact of ['::-p-text(Use another one)', 'a[href="/pkg:redux"]', 'summary::-p-text(1 version)']) {
    assert.ok((await top(fact)) < readme, fact)
  }
})

test("the keyboard reaches a package's facts before its README", async () => {
  await using page = await opened('light', 1200)
  await page.goto(site + PAGES.long)
  const stops = []
  while (!(await page.$('.readme :focus'))) {
    await page.keyboard.press('Tab')
    stops.push(await page.evaluate(() => document.activeElement?.textContent))
    assert.ok(stops.length < 30, `the README is not among the first stops: ${stops}`)
  }
  for (const fact of ['redux', '1 version']) assert.ok(stops.includes(fact), `${fact} is not among ${stops}`)
})

test("a README's links scroll to their anchors", async () => {
  await using page = await opened('light', 390)
  await page.goto(site + PAGES.long)
  const missed = []
  for (const text of Object.keys(ANCHORS)) {
    await page.click(`.readme a::-p-text(${text})`)
    const target = await page.$(`strong::-p-text(After ${text})`)
    if (!(await target?.isIntersectingViewport())) missed.push(text)
  }
  assert.deepEqual(missed, [])
})

/** @param {Page} page */
const listed = (page) =>
  page.$$eval('.packages .name', (names) => names.map((name) => name.textContent).toSorted())

/** @param {Page} page @param {string} name */
async function pressWatch(page, name) {
  await page.goto(`${site}/pkg:${name}`)
  await Promise.all([page.waitForNavigation(), page.click('form[action="/watch"] button')])
}

test('Watch adds to the list whose secret link was opened', async () => {
  await using first = await browser.createBrowserContext()
  await using second = await browser.createBrowserContext()
  const desktop = await first.newPage()
  await pressWatch(desktop, 'redux')

  const phone = await second.newPage()
  await phone.goto(desktop.url())
  await pressWatch(phone, 'immer')
  assert.equal(phone.url(), desktop.url())
  await desktop.reload()
  assert.deepEqual(await listed(desktop), ['immer', 'redux'])
})

test('a double click on Remove removes one package', async () => {
  await using context = await browser.createBrowserContext()
  const page = await context.newPage()
  await page.setViewport({ width: 1200, height: 1200 })
  await page.goto(site + (await createList('many-1', 'many-2', 'many-3')))
  // A notice about missing downloads would move the buttons when it disappears.
  while (await page.$('.notice')) await page.reload()
  const button = await page.$('.remove button')
  assert.ok(button)
  const point = await button.clickablePoint()
  const session = await page.createCDPSession()
  /** @param {number} clickCount */
  const press = async (clickCount) => {
    await session.send('Input.dispatchMouseEvent', {
      type: 'mousePressed',
      button: 'left',
      clickCount,
      ...point,
    })
    await session.send('Input.dispatchMouseEvent', {
      type: 'mouseReleased',
      button: 'left',
      clickCount,
      ...point,
    })
  }
  // The next page loads between the two clicks, and has another package's button under the pointer.
  await Promise.all([page.waitForNavigation(), press(1)])
  const submissions = await page.evaluateHandle(() => {
    const seen = { clicks: 0, forms: 0 }
    document.querySelector('.remove button')?.addEventListener('click', () => seen.clicks++)
    document.addEventListener('submit', () => seen.forms++)
    return seen
  })
  await press(2)
  assert.deepEqual(await submissions.jsonValue(), { clicks: 1, forms: 0 })
  await page.reload()
  assert.equal((await listed(page)).length, 2)
})
