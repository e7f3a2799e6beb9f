// Runs the README's first command, and plays its application in Chromium.
import assert from 'node:assert/strict'
import fs from 'node:fs'
import { test } from 'node:test'
import { click, launchBrowser, shows } from './devtools.mjs'
import { Programs } from './programs.mjs'

const root = new URL('../../../', import.meta.url)

test('two guests vote in secret, reveal their cards, and start again', async (t) => {
  const readme = fs.readFileSync(new URL('README.md', root), 'utf8')
  const command = readme.match(/^cargo run -- (dev examples\/poker\/.*)$/m)[1].replace(':3000', ':0')
  const programs = new Programs(t, {})
  fs.cpSync(new URL('examples/poker', root), `${programs.directory}/examples/poker`, { recursive: true })
  const dev = await programs.serving([...command.split(' '), '--devtools', 'off'])
  const [, address] = await dev.prints(/^open (\S+) in a browser$/m)
  const browser = await launchBrowser()
  t.after(() => browser.close())
  async function vote(card, expected, search = '') {
    const page = await (await browser.createBrowserContext()).newPage()
    await page.goto(address + search)
    await click(page, card)
    await shows(page, '#table', expected)
    return page
  }

  const anna = await vote('3', /^3$/)
  const ben = await vote('8', /^\?\s*8$/)
  await shows(anna, '#table', /^3\s*\?$/)
  await click(ben, 'Reveal')
  await shows(anna, '#table', /^3\s*8$/)
  await click(anna, '5')
  await shows(anna, '#problem', /this round is over/)
  await click(anna, 'New round')
  await shows(ben, '#table', /^$/)
  await click(ben, '2')
  await shows(anna, '#table', /^\?$/)
  await vote('5', /^5$/, '?other')
  assert.match(await anna.$eval('#table', (table) => table.textContent), /^\?$/)
})
