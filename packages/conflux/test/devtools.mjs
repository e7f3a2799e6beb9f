// Starts the program and Chromium for the tests of the devtools page.
//
// With CONFLUX_DEVTOOLS_FILES=1 the browser gets the page from crates/http/devtools, so a change needs no build.

import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { extname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import axe from 'axe-core'
import { launch, until } from 'conflux/testing'
import puppeteer from 'puppeteer-core'
import './open-http.js'

/** @typedef {import('puppeteer-core').Page} Page */
/** @typedef {import('node:test').TestContext} TestContext */

export const PAGE_FILES = fileURLToPath(new URL('../../../crates/http/devtools', import.meta.url))

/**
 * Runs the program in a new directory with `files`, until the test ends.
 *
 * @param {TestContext} t @param {Record<string, string>} files @param {string[]} args
 */
export function startProgram(t, files, args) {
  const cwd = mkdtempSync(join(tmpdir(), 'conflux-devtools-'))
  for (const [name, text] of Object.entries(files)) writeFileSync(join(cwd, name), text, { mode: 0o600 })
  const program = launch(args, { cwd })
  t.after(async () => {
    await program.stop('SIGTERM')
    rmSync(cwd, { recursive: true, force: true })
  })
  return {
    cwd,
    prints: (/** @type {RegExp} */ pattern) => program.prints(pattern),
    kill: () => program.stop('SIGKILL'),
  }
}

/** Runs `conflux dev` on a container's source. @param {TestContext} t @param {string} source @param {string[]} [args] */
export async function startDev(t, source, args = []) {
  const program = startProgram(t, { 'app.js': source }, [
    'dev',
    'app.js',
    '--devtools',
    '127.0.0.1:0',
    ...args,
  ])
  const [, url] = await program.prints(/devtools: (http:\S+\/devtools\/)/)
  /** Performs a call once, even if an election forces a retry, and returns the response's body. @param {object} body */
  const perform = (body, node = 'a') =>
    post(new URL(`../nodes/${node}/perform`, url), { request_id: randomUUID(), ...body })
  return { ...program, url, perform }
}

/** Repeats the request while the node answers 503. @param {URL | string} url @param {object} body @param {Record<string, string>} [headers] */
export const post = (url, body, headers) =>
  until(`an answer from ${url}`, async () => {
    const response = await fetch(url, {
      method: 'POST',
      headers: { 'content-type': 'application/json', ...headers },
      body: JSON.stringify(body),
    })
    const answer = await response.json()
    return response.status !== 503 && answer
  })

export const launchBrowser = () =>
  puppeteer.launch({
    executablePath: process.env.CONFLUX_CHROMIUM ?? '/usr/bin/chromium',
    args: [
      '--disable-background-networking',
      '--disable-gpu',
      ...(process.getuid?.() === 0 ? ['--no-sandbox'] : []),
    ],
  })

/**
 * Opens a window until the test ends. `errors` collects exceptions and the console's errors, which include every
 * response with a status of 400 or more.
 *
 * @param {TestContext} t @param {import('puppeteer-core').Browser} browser @param {string} url
 */
export async function openPage(t, browser, url) {
  // A tab in the background is hidden, and a hidden page does not poll.
  const page = await browser.newPage({ type: 'window' })
  t.after(() => browser.connected && page.close())
  /** @type {string[]} */
  const errors = []
  page.on('pageerror', (error) => errors.push(String(error)))
  page.on(
    'console',
    (message) => message.type() === 'error' && errors.push(`${message.text()} (${message.location().url})`),
  )
  if (process.env.CONFLUX_DEVTOOLS_FILES) await serveFiles(page)
  await Promise.all([page.setViewport({ width: 1280, height: 800 }), useScheme(page, 'light')])
  await page.goto(url)
  return { page, errors }
}

/** Also stops animations, which are costly without a GPU. @param {Page} page @param {string} value */
const useScheme = (page, value) =>
  page.emulateMediaFeatures([
    { name: 'prefers-color-scheme', value },
    { name: 'prefers-reduced-motion', value: 'reduce' },
  ])

/** @param {Page} page */
async function serveFiles(page) {
  const types = {
    '.html': 'text/html',
    '.js': 'text/javascript',
    '.css': 'text/css',
    '.svg': 'image/svg+xml',
  }
  await page.setRequestInterception(true)
  page.on('request', (request) => {
    const match = /^\/devtools\/([\w.-]*)$/.exec(new URL(request.url()).pathname)
    const file = match && join(PAGE_FILES, match[1] || 'index.html')
    if (file && existsSync(file))
      return request.respond({ contentType: types[extname(file)], body: readFileSync(file) })
    return request.continue()
  })
}

/** Returns the visible text of all elements that match. @param {Page} page @param {string} selector */
export const textOf = (page, selector) =>
  page.evaluate(
    (among) =>
      [...document.querySelectorAll(among)]
        .filter((one) => one.checkVisibility())
        .map((one) => one.innerText ?? one.textContent)
        .join('\n'),
    selector,
  )

/** Waits until the elements show a text. @param {Page} page @param {string} selector @param {string | RegExp} text */
export function shows(page, selector, text) {
  let shown = ''
  async function isShown() {
    shown = await textOf(page, selector)
    return typeof text === 'string' ? shown.includes(text) : text.test(shown)
  }
  return until(`${text} in ${selector}`, isShown, { seen: () => shown })
}

/**
 * Waits for a visible, enabled element whose label or text contains `text`, and prefers an exact match.
 * Makes it `window.target`, and returns its centre.
 *
 * @param {Page} page @param {string} text @param {string} selector
 */
const find = (page, text, selector) =>
  until(`${selector} with "${text}"`, () =>
    page.evaluate(
      (wanted, among) => {
        const all = [...document.querySelectorAll(among)].filter(
          (one) => one.checkVisibility() && !one.disabled && one.ariaDisabled !== 'true',
        )
        const names = all.map((one) =>
          (one.ariaLabel ?? one.labels?.[0]?.innerText ?? one.innerText ?? one.textContent).trim(),
        )
        window.target =
          all[
            names.includes(wanted) ? names.indexOf(wanted) : names.findIndex((name) => name.includes(wanted))
          ]
        window.target?.scrollIntoView({ block: 'nearest' })
        const box = window.target?.getBoundingClientRect()
        return box && [box.x + box.width / 2, box.y + box.height / 2]
      },
      text,
      selector,
    ),
  )

/** Clicks with the mouse. @param {Page} page @param {string} text */
export const click = (page, text, selector = 'button, a, summary') =>
  until(`a click on "${text}"`, async () => {
    const [x, y] = await find(page, text, selector)
    // A refresh may move or replace the element. A click that misses it has no effect, and is repeated.
    await page.evaluate(() => {
      window.isHit = false
      window.guard = (event) => {
        window.isHit = window.target.contains(event.target)
        if (window.isHit) return
        event.preventDefault()
        event.stopPropagation()
      }
      addEventListener('click', window.guard, { capture: true, once: true })
    })
    await page.mouse.click(x, y)
    return page.evaluate(() => (removeEventListener('click', window.guard, true), window.isHit))
  })

/** Replaces the text of the field with this label. @param {Page} page @param {string} label @param {string} text */
export async function type(page, label, text) {
  await find(page, label, 'input, textarea')
  await page.evaluate(() => (window.target.focus(), window.target.select()))
  await (text === '' ? page.keyboard.press('Backspace') : page.keyboard.sendCharacter(text))
}

/** Asserts that axe-core finds nothing, in light and in dark. @param {Page} page */
export async function assertAccessible(page) {
  if (!(await page.evaluate(() => 'axe' in window))) await page.evaluate(axe.source)
  for (const scheme of ['dark', 'light']) {
    await useScheme(page, scheme)
    // Only the colours differ between the schemes.
    const options = {
      resultTypes: ['violations'],
      preload: false,
      ...(scheme === 'dark' && { runOnly: ['color-contrast'] }),
    }
    const violations = await page.evaluate(async (given) => (await window.axe.run(given)).violations, options)
    assert.deepEqual(
      violations.flatMap(({ id, nodes }) =>
        nodes.map((node) => `${scheme}: ${id}: ${node.html}: ${node.failureSummary}`),
      ),
      [],
    )
  }
}
