// Chromium, for the pages of users and of the operator.
import assert from 'node:assert/strict'
import puppeteer from 'puppeteer-core'
import { SITE } from './application.js'
import { until } from './processes.js'

const WAIT_SECONDS = 60

/** Starts a browser in which the site's name leads to one machine. */
export const launchBrowser = ({ address }) =>
  puppeteer.launch({
    executablePath: process.env.CONFLUX_CHROMIUM ?? '/usr/bin/chromium',
    acceptInsecureCerts: true,
    args: [
      '--disable-background-networking',
      '--disable-gpu',
      '--no-proxy-server',
      `--host-resolver-rules=MAP ${SITE} ${address}`,
      // The machines need root, and Chromium's sandbox refuses that user.
      '--no-sandbox',
    ],
  })

/** Opens a window, because a tab in the background is hidden, and hidden devtools do not poll. */
export async function openWindow(browser, url) {
  const page = await browser.newPage({ type: 'window' })
  page.setDefaultTimeout(WAIT_SECONDS * 1000)
  const errors = []
  page.on('pageerror', (error) => errors.push(String(error)))
  await page.setViewport({ width: 1280, height: 800 })
  await page.goto(url)

  /** Returns the visible text of the elements that match a selector. */
  const textOf = (selector) =>
    page.$$eval(selector, (all) =>
      all.flatMap((element) => (element.checkVisibility() ? [element.innerText] : [])).join('\n'),
    )

  /** Waits until that text matches a pattern, and returns the match. */
  function shows(selector, pattern) {
    async function match() {
      const text = await textOf(selector)
      assert.match(text, pattern)
      return pattern.exec(text)
    }
    return until(`${pattern} in ${selector}`, match, WAIT_SECONDS)
  }

  const control = (role, name) => page.locator(`::-p-aria([role="${role}"][name="${name}"])`)

  /** The accessible name of a form's field also has its hint, so this looks at the title alone. */
  const field = (title) => page.locator(`::-p-xpath(//label[span="${title}"]/*[2])`)

  async function close() {
    await page.close()
    assert.deepEqual(errors, [])
  }

  return { textOf, shows, control, field, close }
}
