// A newcomer's first minutes with the project of `conflux init`. The first tier runs this file.
import assert from 'node:assert/strict'
import { after, before, test } from 'node:test'
import { POLLING, doubleClick, launch, openWindow } from './browser.js'
import { create, dev, edit, killDev, printed, startDev } from './project.js'

let browser, page
const pageErrors = []

const shows = (text) =>
  page.waitForFunction((wanted) => document.body.innerText.includes(wanted), POLLING, text)

const overlay = () =>
  page.evaluate(() => document.querySelector('conflux-error-overlay')?.shadowRoot.lastChild.innerText ?? '')

const findings = () =>
  page.evaluate(() => document.querySelector('conflux-findings')?.shadowRoot.textContent ?? '')

const click = (text) => page.locator(`button::-p-text(${text})`).click()

before(async () => {
  create('first-app')
  const url = await startDev()
  browser = await launch()
  page = await openWindow(browser, url)
  page.setDefaultTimeout(90_000)
  page.on('pageerror', (error) => pageErrors.push(error.message))
  await page.locator('[name=name]').fill('Anna')
  await click('Join')
  await shows('0 of 1 voted')
})

after(async () => {
  await browser?.close()
  killDev()
})

test('edits of the container reach the page without any other change to it', async () => {
  await page.evaluate(() => {
    window.texts = new Set()
    const observer = new MutationObserver(() => window.texts.add(document.body.innerText))
    observer.observe(document.body, { subtree: true, childList: true, characterData: true })
  })
  let last = '21'
  for (const card of ['34', '55', '89']) {
    edit('src/poker.ts', { [`'${last}', '?'`]: `'${card}', '?'` })
    await shows(card)
    last = card
  }
  const texts = await page.evaluate(() => [...window.texts].join('\n'))
  assert.doesNotMatch(texts, /Reconnecting|Connecting|new version|unreachable/)
  assert.equal(await overlay(), '')
})

test('a syntax error covers the page until it is corrected', async () => {
  edit('src/poker.ts', { 'const PLAYERS_MAX = 24': 'const PLAYERS_MAX = = 24' })
  assert.match(await dev.until(overlay), /src\/poker\.ts:\d+[^]*> \d+ \| const PLAYERS_MAX = = 24/)
  edit('src/poker.ts', { '= = 24': '= 24' })
  await dev.until(async () => (await overlay()) === '')
})

test('a bug shows its type error, its line and its callers in the page until it is fixed', async () => {
  // Each edit also renames a card, so that a click on that card waits until the nodes run the edit.
  edit('src/poker.ts', {
    'return state.players.find(': 'return state.gamers.find(',
    "'89', '?'": "'144', '?'",
  })
  await printed(/src\/poker\.ts.*error TS\d+: Property 'gamers' does not exist/)
  await shows("Property 'gamers' does not exist")
  await page.click('#type-errors')
  await click('144')
  assert.match(
    await dev.until(overlay),
    /vote: TypeError[^]*> \d+ \| +return state\.gamers[^]*at requirePlayer \(poker\.ts:\d+\)\n +at .*poker\.ts:\d+/,
  )
  edit('src/poker.ts', { gamers: 'players', "'144', '?'": "'89', '?'" })
  await printed(/The types have no errors now/)
  await dev.until(async () => (await overlay()) === '')
  assert.equal(await page.$eval('[role=alert]', (line) => line.textContent), '')
  await click('89')
  await shows('1 of 1 voted')
  assert.deepEqual(pageErrors, [])
})

test('a double click on Reveal keeps the round', async () => {
  await doubleClick(page, 'button::-p-text(Reveal)', () => shows('Next round'))
  // A restart would have been sent by now, and the reloaded page would see it.
  await page.reload()
  await page.waitForSelector('.table')
  assert.match(await page.$eval('.table', (table) => table.innerText), /The average is 89/)
})

test('a new required field of the state shows its finding in the page', async () => {
  edit('src/poker.ts', { 'type Player = {': 'type Player = { wins: number;', "'89', '?'": "'233', '?'" })
  assert.match(await dev.until(findings), /wins[^]*migrate/)
  edit('src/poker.ts', { ' wins: number;': '', "'233', '?'": "'377', '?'" })
  await dev.until(async () => (await findings()) === '')
})
