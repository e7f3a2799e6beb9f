// Drives Chromium, Firefox and WebKitGTK through one interface. CONFLUX_ENGINES lists those in which most tests run.
import fs from 'node:fs'
import os from 'node:os'
import path from 'node:path'
import { freePort, launch, until } from 'conflux/testing'
import puppeteer from 'puppeteer-core'

export const ALL_ENGINES = ['chromium', 'firefox', 'webkit']
export const ENGINES = process.env.CONFLUX_ENGINES?.split(',') ?? ['chromium']

const TIMEOUT_MS = 120_000

/**
 * Starts a browser until the test ends. It has `open(url)`, which resolves with a `Tab`, and `close()`.
 *
 * `profile` is a directory that outlasts the browser. WebKit's driver always uses a private session, and so cannot take one.
 */
export async function startBrowser(t, engine, { blocksCookies = false, profile } = {}) {
  const directory = profile ?? fs.mkdtempSync(path.join(os.tmpdir(), `conflux-${engine}-`))
  const browser = await STARTERS[engine]({ directory, blocksCookies })
  let closed
  const close = () => (closed ??= browser.close())
  t.after(async () => {
    await close()
    if (profile === undefined) fs.rmSync(directory, { recursive: true, force: true, maxRetries: 5 })
  })
  async function open(url) {
    const tab = new Tab(await browser.newPage())
    await tab.goto(url)
    return tab
  }
  return { open, close }
}

class Tab {
  /** `page` has Puppeteer's `click`, `evaluate`, `goto`, `reload` and `close`. */
  constructor(page) {
    this.page = page
  }

  /** Runs a function in the page. Its arguments and its result are JSON. */
  run = (work, ...args) => this.page.evaluate(work, ...args)
  goto = (url) => this.page.goto(url)
  reload = () => this.page.reload()
  close = () => this.page.close()
  text = (selector = 'body') => this.run((one) => document.querySelector(one)?.textContent ?? '', selector)

  /** Resolves with the first truthy result of a function in the page. A page that is being replaced gives none. */
  until(work, ...args) {
    let failure = ''
    const look = () => this.run(work, ...args).catch((error) => void (failure = error.message))
    const seen = async () => `${JSON.stringify(args)} ${failure} ${await this.text().catch(() => '')}`
    return until(String(work), look, { timeout: TIMEOUT_MS, seen })
  }

  shows = (words, selector = 'body') =>
    this.until((one, text) => document.querySelector(one)?.textContent.includes(text), selector, words)

  /** Double-clicks an element with the mouse. */
  doubleClick = (selector) => this.page.click(selector, { count: 2 })

  /** Clicks the first enabled element of a selector that has a text, once there is one. */
  click = (selector, label = '') => this.until(clickFirst, selector, label)
}

/** Runs in the page. */
function clickFirst(selector, label) {
  const found = [...document.querySelectorAll(selector)].find(
    (it) => !it.disabled && it.textContent.includes(label),
  )
  found?.click()
  return found !== undefined
}

async function startChromium({ directory, blocksCookies }) {
  if (blocksCookies) {
    fs.mkdirSync(path.join(directory, 'Default'))
    const preferences = { profile: { default_content_setting_values: { cookies: 2 } } }
    fs.writeFileSync(path.join(directory, 'Default/Preferences'), JSON.stringify(preferences))
  }
  const browser = await puppeteer.launch({
    executablePath: process.env.CONFLUX_CHROMIUM ?? '/usr/bin/chromium',
    userDataDir: directory,
    timeout: TIMEOUT_MS,
    downloadBehavior: { policy: 'allow', downloadPath: path.join(directory, 'downloads') },
    args: [
      '--disable-background-networking',
      '--disable-gpu',
      ...(process.getuid?.() === 0 ? ['--no-sandbox'] : []),
    ],
  })
  return driven(browser)
}

async function startFirefox({ directory, blocksCookies }) {
  // Firefox has no switch for its own requests, so they go to a port that is closed. It never uses a proxy for loopback.
  const closedPort = await freePort()
  const proxies = ['http', 'ssl'].flatMap((scheme) => [
    [`network.proxy.${scheme}`, '127.0.0.1'],
    [`network.proxy.${scheme}_port`, closedPort],
  ])
  const browser = await puppeteer.launch({
    browser: 'firefox',
    executablePath: process.env.CONFLUX_FIREFOX ?? '/usr/bin/firefox-esr',
    userDataDir: directory,
    timeout: TIMEOUT_MS,
    extraPrefsFirefox: {
      'network.proxy.type': 1,
      'network.proxy.failover_direct': false,
      ...Object.fromEntries(proxies),
      ...(blocksCookies && { 'network.cookie.cookieBehavior': 2 }),
    },
  })
  return driven(browser)
}

/** Wraps a browser of Puppeteer. Each page is a window, because a tab in the background is hidden. */
const driven = (browser) => ({
  close: () => browser.close(),
  async newPage() {
    const page = await browser.newPage({ type: 'window' })
    page.setDefaultTimeout(TIMEOUT_MS)
    return page
  },
})

/** Puppeteer cannot drive WebKit, so this speaks WebDriver. */
async function startWebkit({ directory, blocksCookies }) {
  const port = await freePort()
  const program = process.env.CONFLUX_WEBKIT_DRIVER ?? 'WebKitWebDriver'
  const driver = launch(['--auto-servernum', program, `--port=${port}`], {
    program: 'xvfb-run',
    group: true,
    // The machine may have neither a GPU nor a desktop's services.
    env: {
      HOME: directory,
      TMPDIR: directory,
      WEBKIT_DISABLE_COMPOSITING_MODE: '1',
      NO_AT_BRIDGE: '1',
      DBUS_SESSION_BUS_ADDRESS: 'disabled:',
    },
  })

  async function command(method, route, body) {
    const response = await fetch(`http://127.0.0.1:${port}${route}`, { method, body: JSON.stringify(body) })
    const { value } = await response.json()
    if (!response.ok) throw new Error(`WebKit: ${value.error}: ${value.message}`)
    return value
  }
  const args = ['--automation', ...(blocksCookies ? ['--cookies-policy=never'] : [])]
  const wanted = { timeouts: { script: TIMEOUT_MS }, 'webkitgtk:browserOptions': { args } }
  let session
  try {
    await driver.ready(`http://127.0.0.1:${port}/status`)
    const { sessionId } = await command('POST', '/session', { capabilities: { alwaysMatch: wanted } })
    session = `/session/${sessionId}`
  } catch (error) {
    await driver.stop()
    throw error
  }

  // A session has one current window, so the commands of all pages take turns. The first window stays open to keep the session.
  const first = await command('GET', `${session}/window`)
  let current = first
  let queue = Promise.resolve()
  function inWindow(handle, method, route, body) {
    const result = queue.then(async () => {
      if (current !== handle) await command('POST', `${session}/window`, { handle })
      current = handle
      return command(method, session + route, body)
    })
    queue = result.catch(() => {})
    return result
  }

  return {
    async close() {
      await command('DELETE', session).catch(() => {})
      await driver.stop('SIGTERM')
    },
    async newPage() {
      const { handle } = await inWindow(first, 'POST', '/window/new', { type: 'window' })
      return {
        goto: (url) => inWindow(handle, 'POST', '/url', { url }),
        reload: () => inWindow(handle, 'POST', '/refresh', {}),
        close: () => inWindow(handle, 'DELETE', '/window'),
        async click(value, { count }) {
          const origin = await inWindow(handle, 'POST', '/element', { using: 'css selector', value })
          const click = ['pointerDown', 'pointerUp'].map((type) => ({ type, button: 0 }))
          const actions = [{ type: 'pointerMove', origin, x: 0, y: 0 }, ...Array(count).fill(click).flat()]
          await inWindow(handle, 'POST', '/actions', { actions: [{ type: 'pointer', id: 'mouse', actions }] })
        },
        async evaluate(work, ...values) {
          const script = `const [json, finish] = arguments
            const run = async () => ({ result: await (${work})(...JSON.parse(json)) })
            run().catch((error) => ({ failure: String(error) })).then((end) => finish(JSON.stringify(end)))`
          const end = await inWindow(handle, 'POST', '/execute/async', {
            script,
            args: [JSON.stringify(values)],
          })
          const { result, failure } = JSON.parse(end)
          if (failure !== undefined) throw new Error(failure)
          return result
        },
      }
    },
  }
}

const STARTERS = { chromium: startChromium, firefox: startFirefox, webkit: startWebkit }
