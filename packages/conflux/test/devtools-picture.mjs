// Regenerates docs/images/devtools.png from a real `conflux dev` and the page's current files:
//
//     node packages/conflux/test/devtools-picture.mjs

import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { click, launchBrowser, openPage, shows, startDev } from './devtools.mjs'

const PICTURE = new URL('../../../docs/images/devtools.png', import.meta.url)
const BYTES_MAX = 150_000

const THEATRE = `
export const initialState = { seats: {}, sold: 0, revenue: 0 }
const own = ({ state, caller, reject }, seat) => (state.seats[seat]?.user === caller ? state.seats[seat] : reject(seat + ' is not yours'))
export const mutations = {
  hold({ state, caller, reject }, seat) {
    if (seat in state.seats) reject(seat + ' is taken')
    state.seats[seat] = { user: caller, status: 'held' }
  },
  pay(call, seat, price) {
    own(call, seat).status = 'paid'
    call.state.sold += 1
    call.state.revenue += price
    call.run('receipt', { seat })
  },
  release(call, seat) {
    if (own(call, seat).status === 'paid') call.reject(seat + ' is already paid')
    delete call.state.seats[seat]
  },
}
export const views = { taken: ({ state }) => Object.keys(state.seats) }`

/** Each call is a node, a caller, a method and its arguments. */
const SESSION = [
  ['a', 'anna', 'hold', 'A1'],
  ['a', 'anna', 'hold', 'A2'],
  ['b', 'ben', 'hold', 'C7'],
  ['a', 'anna', 'pay', 'A1', 48],
  ['a', 'anna', 'pay', 'A2', 48],
  ['c', 'cleo', 'hold', 'B4'],
  ['b', 'ben', 'release', 'C7'],
  ['b', 'ben', 'hold', 'B4'],
  ['b', 'ben', 'hold', 'B5'],
  ['c', 'dara', 'hold', 'D2'],
  ['c', 'cleo', 'pay', 'B4', 36],
  ['a', 'emil', 'hold', 'C7'],
  ['c', 'cleo', 'release', 'B4'],
  ['b', 'ben', 'pay', 'B5', 36],
  ['a', 'emil', 'hold', 'C8'],
]

test('the picture shows the difference of an action', async (t) => {
  process.env.CONFLUX_DEVTOOLS_FILES = '1'
  const dev = await startDev(t, THEATRE)
  for (const [node, caller, method, ...args] of SESSION) {
    await dev.perform({ method, args, caller }, node)
    // The calls should have different times.
    await sleep(400)
  }
  const browser = await launchBrowser()
  t.after(() => browser.close())
  const { page, errors } = await openPage(t, browser, dev.url)
  await page.setViewport({ width: 1280, height: 611 })
  await click(page, 'pay("B4", 36)', '.call')
  await shows(page, '#details', /state\.revenue[^]*State after/)
  await shows(page, '.call', 'seats.A1.status: held → paid')
  await page.mouse.move(0, 0)
  const picture = await page.screenshot()
  assert.deepEqual(errors, [])
  assert.ok(picture.length < BYTES_MAX, `the picture has ${picture.length} bytes`)
  writeFileSync(PICTURE, picture)
})
