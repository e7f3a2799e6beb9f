// Makes docs/images/players.png from the application of `conflux init`. In a copy of this directory:
//
//     npm install conflux-VERSION.tgz && node picture.js players.png
import { hasText, launch, openWindow } from './test/browser.js'
import { create, killDev, printed, startDev } from './test/project.js'

create('my-app')
const browser = await launch()
try {
  const room = `${await startDev()}rooms/sprint-12`
  const pages = []
  for (const [name, nth] of [
    ['Anna', 4],
    ['Ben', 5],
  ]) {
    const page = await openWindow(browser, room)
    await page.setViewport({ width: 370, height: 570 })
    await page.locator('[name=name]').fill(name)
    await page.keyboard.press('Enter')
    await page.waitForFunction(
      (count) => document.querySelectorAll('.online').length === count,
      {},
      pages.push(page),
    )
    await page.locator(`fieldset button:nth-child(${nth})`).click()
  }
  await hasText(pages[0], 'li:last-child small', 'online')
  const devtools = await openWindow(browser, (await printed(/devtools: (\S+)\n/))[1])
  await devtools.setViewport({ width: 1000, height: 680 })
  await devtools.locator(`.call ::-p-text("8")`).click()
  await devtools.waitForSelector('#details ::-p-text(State after)')

  let html =
    '<body style="display: flex; gap: 12px; width: max-content; margin: 0; padding: 12px; background: #d9d7ee">'
  for (const page of [...pages, devtools]) {
    html += `<img height="570" style="border-radius: 10px" src="data:image/png;base64,${await page.screenshot({ encoding: 'base64' })}">`
  }
  const sheet = await openWindow(browser, 'about:blank')
  await sheet.setContent(`<!doctype html>${html}`)
  await (await sheet.$('body')).screenshot({ path: process.argv[2] })
} finally {
  killDev()
  await browser.close()
}
