// Drives the tracker's page in Chromium.

import assert from 'node:assert/strict'
import path from 'node:path'
import { until } from 'conflux/testing'
import puppeteer from 'puppeteer-core'

export const WIDE = { width: 1280, height: 760 }
export const NARROW = { width: 390, height: 760 }

export const launchBrowser = (options) =>
  puppeteer.launch({
    executablePath: process.env.CONFLUX_CHROMIUM ?? '/usr/bin/chromium',
    defaultViewport: WIDE,
    timeout: 60_000,
    args: ['--disable-background-networking', ...(process.getuid?.() === 0 ? ['--no-sandbox'] : [])],
    ...options,
  })

export const textOf = (page, selector = 'body') =>
  page.evaluate((one) => document.querySelector(one)?.textContent ?? '', selector).catch(() => '')
export const shows = (page, words, selector) =>
  until(`"${words}" on ${page.url()}`, async () => (await textOf(page, selector)).includes(words)).catch(
    async (error) => assert.fail(`${error.message}, which shows: ${await textOf(page)}`),
  )
export const click = async (page, label) =>
  (await page.waitForSelector(`:is(button, a):not(:disabled)::-p-text(${label})`)).evaluate((element) =>
    element.click(),
  )
export const go = (page, hash) =>
  page.evaluate((to) => {
    location.hash = to
  }, hash)
export const column = (status) => `[data-status=${status}]`

export async function fill(page, selector, text) {
  await (
    await page.waitForSelector(selector)
  ).evaluate((field) => {
    field.focus()
    field.select()
  })
  await page.keyboard.sendCharacter(text)
}

/** Types a text, sends its form, and waits until the device has stored the call, which clears the field. */
export async function enter(page, selector, text) {
  await page.bringToFront()
  await fill(page, selector, text)
  await page.keyboard.press('Enter')
  await until('an empty field', () =>
    page.$eval(selector, (input) => input.value === '' && input.form.ariaBusy === 'false'),
  )
}

/** Returns all texts in the page's database. */
export const storedTexts = (page) =>
  page.evaluate(async () => {
    // oxlint-disable-next-line unicorn/consistent-function-scoping -- this function is sent to the page
    const done = (request) =>
      new Promise((resolve) => request.addEventListener('success', () => resolve(request.result)))
    const database = await done(indexedDB.open('conflux'))
    const texts = await done(database.transaction('texts').objectStore('texts').getAll())
    database.close()
    return texts.join('\n')
  })

export async function submit(page, fields, label) {
  await page.waitForSelector(`button.primary::-p-text(${label})`)
  for (const [field, value] of Object.entries(fields)) await fill(page, `[name=${field}]`, value)
  await click(page, label)
}

export async function picture(page, name) {
  if (!process.env.SCREENSHOTS) return
  const before = page.viewport()
  for (const [size, viewport] of Object.entries({ narrow: NARROW, wide: WIDE })) {
    await page.setViewport(viewport)
    await page.screenshot({ path: path.join(process.env.SCREENSHOTS, `${name}-${size}.png`) })
  }
  await page.setViewport(before)
}
