// Uses the page in Chromium. With SCREENSHOTS=DIRECTORY, `picture` saves it in two sizes.

import path from 'node:path'
import { until } from 'conflux/testing'
import puppeteer from 'puppeteer-core'

export const PASSWORD = 'correct horse'
const WIDE = { width: 1100, height: 720 }
const NARROW = { width: 390, height: 760 }

export const launchBrowser = () =>
  puppeteer.launch({
    executablePath: process.env.CONFLUX_CHROMIUM ?? '/usr/bin/chromium',
    defaultViewport: WIDE,
    args: ['--disable-background-networking', ...(process.getuid?.() === 0 ? ['--no-sandbox'] : [])],
  })

export const textOf = (page, selector = 'body') =>
  page.evaluate((one) => document.querySelector(one)?.textContent ?? '', selector).catch(() => '')
export const shows = (page, words, selector) =>
  until(`"${words}" on ${page.url()}`, async () => (await textOf(page, selector)).includes(words))
export const click = async (page, label) =>
  (await page.waitForSelector(`:is(button, a):not(:disabled)::-p-text(${label})`)).evaluate((element) =>
    element.click(),
  )
export const fill = async (page, selector, text) => (await page.waitForSelector(selector)).type(text)
export const go = (page, hash) =>
  page.evaluate((to) => {
    location.hash = to
  }, hash)

export const mails = []

export async function submit(page, fields, label) {
  await page.waitForSelector(`button.primary::-p-text(${label})`)
  for (const [field, value] of Object.entries(fields)) await page.locator(`[name=${field}]`).fill(value)
  await click(page, label)
}

export async function openLink(page, email) {
  const mail = await until('a mail', () => mails.find(({ to }) => to === email))
  mails.splice(mails.indexOf(mail), 1)
  await page.goto(mail.text.match(/^http.*/m)[0])
}

/** Opens the link of a new mail, chooses a password, and signs in. */
export async function choosePassword(page, email, password) {
  await openLink(page, email)
  await submit(page, { password }, 'Set the password')
  await submit(page, { email, password }, 'Sign in')
}

export async function signUp(page, name, email) {
  await submit(page, { name, email }, 'Create account')
  await choosePassword(page, email, PASSWORD)
}

export async function say(page, text) {
  await (await page.waitForSelector('textarea')).focus()
  await page.keyboard.sendCharacter(text)
  await page.keyboard.press('Enter')
  await shows(page, text, '[role=log]')
}

export async function picture(page, name) {
  for (const [size, viewport] of process.env.SCREENSHOTS
    ? Object.entries({ narrow: NARROW, wide: WIDE })
    : []) {
    await page.setViewport(viewport)
    await page.evaluate(() =>
      Promise.allSettled(
        document
          .querySelector('nav')
          ?.getAnimations()
          .map(({ finished }) => finished) ?? [],
      ),
    )
    await page.screenshot({ path: path.join(process.env.SCREENSHOTS, `${name}-${size}.png`) })
  }
}
