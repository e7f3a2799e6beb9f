// Measures how long a returning user waits for the board, on a link whose round trip takes 300 ms. Run `npm run build` first.

import { setTimeout as sleep } from 'node:timers/promises'
import { createCluster } from '../test/cluster.js'
import { createLink } from '../test/link.js'
import { column, fill, launchBrowser, shows, submit } from '../test/pages.js'

const ROUNDS = 9

const link = await createLink()
const cluster = await createCluster({ env: { SITES: link.site } })
const browser = await launchBrowser()
try {
  await Promise.all(cluster.nodes.map((node) => node.start()))
  link.port = new URL((await cluster.leader()).site).port
  const page = await browser.newPage()
  await page.goto(link.site)
  await submit(
    page,
    { name: 'Anna', email: 'anna@example.com', password: 'correct horse' },
    'Create an account',
  )
  await submit(page, { orgName: 'Acme', slug: 'acme' }, 'Create')
  await submit(page, { name: 'Website', key: 'WEB' }, 'Add')
  await fill(page, `${column('todo')} input`, 'Pump')
  await page.keyboard.press('Enter')
  await shows(page, 'WEB-1')
  await page.evaluateOnNewDocument(() => {
    new MutationObserver(() => {
      if (document.querySelector('.card')) globalThis.shownAt ??= performance.now()
    }).observe(document, { childList: true, subtree: true })
  })
  const board = page.url()
  const devtools = await page.createCDPSession()
  link.delayMs = 150

  // The service worker serves the page's files in both cases.
  const times = { with: [], without: [] }
  for (let round = 0; round < ROUNDS; round++) {
    for (const [name, list] of Object.entries(times)) {
      await sleep(3000)
      await page.goto('about:blank')
      if (name === 'without')
        await devtools.send('Storage.clearDataForOrigin', { origin: link.site, storageTypes: 'indexeddb' })
      await page.goto(board)
      list.push(Math.round(await (await page.waitForFunction('globalThis.shownAt')).jsonValue()))
    }
  }
  for (const [name, list] of Object.entries(times)) {
    list.sort((a, b) => a - b)
    console.log(`${name} stored values: ${list[ROUNDS >> 1]} ms (${list[0]} to ${list.at(-1)})`)
  }
} finally {
  await browser.close()
  await cluster.stop()
  link.close()
}
