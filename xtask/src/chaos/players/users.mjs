// Plays the container of the guide to users. Two pages race for each seat, and an operator clears them all.
import { views } from '../app.js'
import { durability, expectView, forEach, openPage, operate, range } from './cluster.mjs'
import { Outcomes } from './outcomes.mjs'
import { fail } from './report.mjs'

const pages = await Promise.all(range(6).map(() => openPage()))
const mine = pages.map(({ client }) => client.view('mine'))
for (const { client } of pages) client.view('taken')
let bookings = new Outcomes()

export const sizeMax = 100
export const method = 'book'

/** @param {any} state */
export const sizeOf = ({ seats }) => Object.keys(seats).length

/** @param {number} count @param {any} state */
export function grow(count, { seats }) {
  const free = range(sizeMax)
    .map((nth) => nth + 1)
    .filter((seat) => !(seat in seats))
    .slice(0, count)
  return forEach(free, (seat) => Promise.all([seat, seat + 1].map((lot) => book(lot % pages.length, seat))))
}

/** @param {number} nth @param {number} seat */
async function book(nth, seat) {
  const isDurable = durability()
  const call = pages[nth].perform('book', [seat])
  await bookings.add(`${seat} of ${pages[nth].caller}`, call)
  const isMissing = mine[nth].status() === 'ready' && !mine[nth].get().includes(seat)
  if ((await call) === 'kept' && isMissing && isDurable())
    fail(`a page's view lacks the seat ${seat} after its call has resolved`)
}

/** @param {any} state */
export const check = ({ seats }) =>
  bookings.check(Object.entries(seats).map(([seat, caller]) => `${seat} of ${caller}`))

const expectViews = () =>
  Promise.all(pages.flatMap((page) => ['taken', 'mine'].map((name) => expectView(page, views, name))))

export const atPeak = expectViews
export const drain = () => operate('clear', [])

export async function drained() {
  bookings = new Outcomes()
  await expectViews()
}
