// Plays the container of the guide to rooms. Pages open rooms with a message each, and all chat in one more. An operator closes them.
import { isDeepStrictEqual } from 'node:util'
import { views } from '../app.js'
import { expectView, expectVisit, forEach, openPage, operate, range, read, until } from './cluster.mjs'
import { Outcomes } from './outcomes.mjs'
import { expectEqual } from './report.mjs'

const HALL = 'hall'
/** The container keeps this many messages of a room. */
const MESSAGES_MAX = 100

const pages = await Promise.all(range(6).map(() => openPage()))
for (const { client } of pages) client.view('chat', [], { room: HALL })
let messages = new Outcomes()
let number = 0

export const method = 'say'

/** @param {object} rooms */
export const sizeOf = (rooms) => Object.keys(rooms).length

/** @param {number} count */
export const grow = (count) =>
  forEach(range(count), () => {
    const page = pages[(number += 1) % pages.length]
    const room = `room-${number}`
    const text = `hello ${number} 👋`
    return messages.add(`${room} ${page.caller} ${text}`, page.perform('say', [text], room))
  })

/** @param {Record<string, any>} rooms */
export function check(rooms) {
  messages.check(
    Object.entries(rooms).flatMap(([room, state]) =>
      state.messages.map((/** @type {any} */ { from, text }) => `${room} ${from} ${text}`),
    ),
  )
}

/** Fills the hall beyond its limit. Each page's messages must stay in order, and all pages are present. */
export async function atPeak() {
  await until('the hall is full', async () => {
    await forEach(range(MESSAGES_MAX + 20), (nth) =>
      pages[nth % pages.length].perform('say', [String((number += 1))], HALL),
    )
    const { state } = await read(HALL)
    for (const { caller } of pages) {
      /** @type {number[]} */
      const own = state.messages
        .filter((/** @type {any} */ { from }) => from === caller)
        .map((/** @type {any} */ { text }) => Number(text))
      expectEqual(
        "the order of a page's messages",
        own,
        [...new Set(own)].toSorted((one, other) => one - other),
      )
    }
    return state.messages.length === MESSAGES_MAX || state.messages.length
  })
  await until('all pages are present once', async () => {
    const { here } = (await read(HALL)).state
    return isDeepStrictEqual(here.toSorted(), pages.map(({ caller }) => caller).toSorted()) || here
  })
  await expectViews()
}

const expectViews = () => Promise.all(pages.map((page) => expectView(page, views, 'chat', HALL)))

/** @param {Record<string, any>} rooms */
export const drain = (rooms) =>
  forEach(
    Object.keys(rooms).filter((room) => !rooms[room].closed),
    (room) => operate('close', [], room),
  )

export async function drained() {
  messages = new Outcomes()
  await expectViews()
}

export const healed = () => expectVisit('chat', `room-${number}`)
