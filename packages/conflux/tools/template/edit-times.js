// Measures how long an edit takes to reach the open page of `npm run dev`, for the container and for the page itself, in turns.
// Run it in a copy of this folder that has an optimized package installed:
//
//     npm install FILE.tgz && node edit-times.js
import { setTimeout as sleep } from 'node:timers/promises'
import { launch, openWindow } from './test/browser.js'
import { create, edit, killDev, startDev } from './test/project.js'

const ROUNDS = 40

/** A developer looks at the result before the next edit. The check of the types ends meanwhile. */
const PAUSE_MS = 3000

/** Resolves with the time at which the page first shows `text`. It runs in the page. @param {string} text */
const timeOfText = (text) =>
  new Promise((resolve) => {
    const observer = new MutationObserver(() => {
      if (!document.body.textContent?.includes(text)) return
      observer.disconnect()
      resolve(Date.now())
    })
    observer.observe(document.body, { subtree: true, childList: true, characterData: true })
  })

/** @param {number[]} values @param {number} digits */
function summary(values, digits) {
  const sorted = values.toSorted((a, b) => a - b).map((value) => value.toFixed(digits))
  return `${sorted[sorted.length >> 1]} (${sorted[0]}–${sorted.at(-1)})`
}

create('edited-app')
edit('src/poker.ts', { "'21', ": "'card0;', " })
edit('src/Table.tsx', { 'Invite with this link': 'link0;' })
const browser = await launch()
try {
  const page = await openWindow(browser, await startDev())
  await page.locator('[name=name]').fill('Anna')
  await page.locator('button::-p-text(Join)').click()

  /** @param {string} file @param {string} word @param {number} round */
  async function timeOfEdit(file, word, round) {
    const shown = page.evaluate(timeOfText, `${word}${round};`)
    await sleep(PAUSE_MS + Math.random() * 100)
    const start = Date.now()
    edit(file, { [`${word}${round - 1};`]: `${word}${round};` })
    return (await shown) - start
  }

  const container = []
  const vite = []
  for (let round = 1; round <= ROUNDS; round++) {
    container.push(await timeOfEdit('src/poker.ts', 'card', round))
    vite.push(await timeOfEdit('src/Table.tsx', 'link', round))
    console.error(`round ${round} of ${ROUNDS}: ${container.at(-1)} ms and ${vite.at(-1)} ms`)
  }
  const ratios = container.map((ms, nth) => ms / vite[nth])
  console.log(`the container: ${summary(container, 0)} ms`)
  console.log(`the page: ${summary(vite, 0)} ms`)
  console.log(`ratio: ${summary(ratios, 1)}`)
} finally {
  await browser.close()
  killDev()
}
