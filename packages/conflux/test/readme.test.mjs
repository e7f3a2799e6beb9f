// Runs the README's room and its page in Chromium.
import assert from 'node:assert/strict'
import fs from 'node:fs'
import { test } from 'node:test'
import { click, launch, shows } from './devtools.mjs'
import { Programs } from './programs.mjs'

const readme = fs.readFileSync(new URL('../../../README.md', import.meta.url), 'utf8')

test('two guests vote in secret, and reveal their cards', async (t) => {
  const files = [...readme.matchAll(/, `(app\.js|public\/index\.html)`:\n\n```\w+\n(.*?)^```/gms)].map(
    ([, name, text]) => [name, text],
  )
  assert.equal(files.length, 2)
  const command = readme.match(/`npx conflux (dev app\.js .*?)`/)[1].replace(':3000', ':0')
  const { users } = await new Programs(t, Object.fromEntries(files)).serving([
    ...command.split(' '),
    '--devtools',
    'off',
  ])
  const browser = await launch()
  t.after(() => browser.close())
  async function vote(card, expected, search = '') {
    const page = await (await browser.createBrowserContext()).newPage()
    await page.goto(users + search)
    await page.$eval(
      '#card',
      (input, value) => {
        input.value = value
      },
      card,
    )
    await click(page, 'Vote')
    await shows(page, '#table', expected)
    return page
  }
  const [anna, ben] = [await vote(3, /^3$/), await vote(8, /^\? 8$/)]
  await shows(anna, '#table', /^3 \?$/)
  await click(ben, 'Reveal')
  await shows(anna, '#table', /^3 8$/)
  await vote(5, /^5$/, '?other')
})
