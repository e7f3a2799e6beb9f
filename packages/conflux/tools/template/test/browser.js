import puppeteer from 'puppeteer-core'

/** Animation frames, on which puppeteer polls by default, are rare in a window without focus. */
export const POLLING = { polling: 20 }

export const launch = () =>
  puppeteer.launch({
    executablePath: process.env.CONFLUX_CHROMIUM ?? '/usr/bin/chromium',
    args: ['--disable-background-networking', ...(process.getuid?.() === 0 ? ['--no-sandbox'] : [])],
  })

/** Opens a window, and not a tab: a tab in the background is hidden, and the store of a hidden page does not follow. */
export async function openWindow(browser, url) {
  const page = await browser.newPage({ type: 'window' })
  await page.goto(url)
  return page
}

export const hasText = (page, selector, text) =>
  page.waitForFunction(
    (where, wanted) => document.querySelector(where)?.textContent === wanted,
    POLLING,
    selector,
    text,
  )

/** Double-clicks an element as a user does: the page has changed, as `between` waits for, before the second click lands. */
export async function doubleClick(page, selector, between) {
  await page.locator(selector).hover()
  for (const clickCount of [1, 2]) {
    await page.mouse.down({ clickCount })
    await page.mouse.up({ clickCount })
    if (clickCount === 1) await between()
  }
}

export const hasValue = (page, selector, value) =>
  page.waitForFunction(
    (where, wanted) => document.querySelector(where)?.value === wanted,
    POLLING,
    selector,
    value,
  )
