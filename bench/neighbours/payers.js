/** Loads that reach a node in other ways than by calls in one room: sleeping rooms, routes, timers, signals and shared addresses. */
import { get } from 'node:http'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { until } from '../launcher/processes.js'
import { METHOD_MS, WINDOW, calibrate, repeating, viewing } from './loads.js'
import { scaled } from './report.js'

/** @typedef {import('./loads.js').Load} Load */
/** @typedef {import('./rooms.js').Rooms} Rooms */

const SLEEP = ['--rooms-awake', '50']
const SERVER = ['--server', fileURLToPath(new URL('containers/server.js', import.meta.url))]

const STRANGER = '127.2.0.1'
const OFFICE = '127.2.0.2'

/** The quiet pages call so many rooms in turn that each call finds its room asleep. */
const HOMES = { homes: 300 }

const LARGE_ROOMS = 300
const LARGE_MESSAGES = 2000
const MESSAGES = 10_000
const TIMERS = 6000
const SETTING_MS = 24_000
const STUCK_ROOMS = 1000
const REQUESTS = 40
const STREAMS = 4096
const COLLEAGUES = 300
const SIGNAL_PAGES = 20
const SLOW_MS = 300

/** Calls a method in the rooms `busy-0` and following. @param {Rooms} rooms @param {number} count @param {string} method @param {unknown[]} args */
async function inEach({ ask }, count, method, args) {
  const numbers = Array.from({ length: count }).keys()
  await Promise.all(
    Array.from({ length: WINDOW }, async () => {
      for (const nth of numbers) await ask('/perform', { room: `busy-${nth}`, method, args })
    }),
  )
}

/** @param {() => void} count @returns {(error: { code?: string }) => void} */
const countRejection = (count) => (error) => {
  if (error.code !== 'rejected') throw error
  count()
}

/** @param {string} method @param {unknown[]} args @returns {Load['prepare']} */
const inLargeRooms = (method, args) => async (rooms, scale, count) => {
  const total = scaled(LARGE_ROOMS, scale)
  const guest = await rooms.guest()
  await inEach(rooms, total, 'say', [LARGE_MESSAGES])
  let calls = 0
  return repeating(
    Array.from(
      { length: WINDOW },
      () => () =>
        guest
          .room(`busy-${calls++ % total}`)
          .perform(method, args)
          .then(count, countRejection(count)),
    ),
  )
}

/** Sets a timer in each of many rooms, all for one time that is at least `leadMs` later. @param {number} leadMs @returns {Load['prepare']} */
const withTimers = (leadMs) => async (rooms, scale, count) => async () => {
  const total = scaled(TIMERS, scale)
  const keys = new Set()
  rooms.receiver.answer = (response, key) => {
    keys.add(key)
    count()
    response.end()
  }
  const due = Date.now() + SETTING_MS + leadMs
  await inEach(rooms, total, 'remind', [due])
  if (due - Date.now() < leadMs) throw new Error('the timers were set too slowly: lower --scale')
  await sleep(due - Date.now() - 1000)
  return () => until('all mails', () => keys.size >= total, 300)
}

/** Requests a route from the stranger's address. @param {Rooms} rooms @param {string} path @returns {Promise<import('node:http').IncomingMessage>} */
const request = ({ nodes }, path) =>
  new Promise((resolve, reject) => {
    get(`http://${nodes[0].users}/api/${path}`, { localAddress: STRANGER }, resolve).on('error', reject)
  })

/** @param {Rooms} rooms */
const untilServed = (rooms) =>
  until('the server functions', async () => (await request(rooms, 'query')).resume().statusCode === 200)

/** @type {Omit<Load, 'section'>[]} */
const loads = [
  {
    title: () => "one guest's calls are rejected in sleeping rooms of 100 KB",
    unit: 'rejections',
    flags: SLEEP,
    quiet: HOMES,
    prepare: inLargeRooms('refuse', [0]),
  },
  {
    title: () => "one guest's calls load such rooms",
    unit: 'calls',
    flags: SLEEP,
    quiet: HOMES,
    prepare: inLargeRooms('count', []),
  },
  {
    title: (scale) => `the mails of ${scaled(STUCK_ROOMS, scale)} rooms get a 500`,
    unit: 'attempts',
    flags: SLEEP,
    quiet: HOMES,
    prepare: async (rooms, scale, count) => async () => {
      rooms.receiver.answer = (response) => {
        count()
        response.writeHead(500).end()
      }
      await inEach(rooms, scaled(STUCK_ROOMS, scale), 'signUp', ['nobody@example.com', 1])
      return () => inEach(rooms, scaled(STUCK_ROOMS, scale), 'cancel', [])
    },
  },
  {
    title: () => `one guest's calls take ${SLOW_MS} ms to reject`,
    unit: 'rejections',
    turns: 13,
    async prepare(rooms, _, count) {
      const steps = ((await calibrate(rooms)) * SLOW_MS) / METHOD_MS
      const page = await rooms.open('busy')
      return repeating([() => page.perform('refuse', [steps]).catch(countRejection(count))])
    },
  },
  {
    title: (scale) => `${REQUESTS} requests of a route query ${scaled(MESSAGES, scale)} messages`,
    unit: 'queries',
    flags: SERVER,
    async prepare(rooms, scale, count) {
      await rooms.fill(scaled(MESSAGES, scale), 'say')
      await untilServed(rooms)
      return repeating(
        Array.from(
          { length: REQUESTS },
          () => async () =>
            (await request(rooms, 'query')).resume().statusCode === 200 ? count() : sleep(10),
        ),
      )
    },
  },
  {
    title: (scale) => `one address tries to keep ${scaled(STREAMS, scale)} streams open`,
    unit: 'requests',
    flags: SERVER,
    async prepare(rooms, scale, count) {
      await untilServed(rooms)
      /** @type {import('node:http').IncomingMessage[]} */
      const streams = []
      const start = repeating(
        Array.from({ length: 4 }, () => async () => {
          const response =
            streams.length < scaled(STREAMS, scale) ? await request(rooms, 'stream') : undefined
          count()
          return response?.resume().statusCode === 200 ? streams.push(response) : sleep(10)
        }),
      )
      return async () => {
        const stop = await start()
        return () => stop().then(() => streams.splice(0).forEach((stream) => stream.destroy()))
      }
    },
  },
  {
    title: (scale) => `${scaled(COLLEAGUES, scale)} colleagues at the quiet pages' address have slow views`,
    unit: 'updates',
    quiet: { address: OFFICE },
    prepare: viewing(COLLEAGUES, OFFICE),
  },
  {
    title: () => `${SIGNAL_PAGES} pages of one address send signals of 4 KB to new rooms`,
    unit: 'signals',
    async prepare(rooms, _, count) {
      const guests = await Promise.all(
        Array.from({ length: SIGNAL_PAGES }, () => rooms.guest(rooms.nodes[0], STRANGER, () => {})),
      )
      let sent = 0
      return repeating(
        guests.map((guest) => async () => {
          guest.room(`busy-${sent++ % 1000}`).signal('cursor', [String(sent).padEnd(4000)])
          count()
          await sleep(25)
        }),
      )
    },
  },
]

/** @type {Load[]} */
export const PAYER_LOADS = loads.map((load) =>
  Object.assign(load, /** @type {const} */ ({ section: 'payers' })),
)

/** @type {Load[]} */
export const TIMER_LOADS = [
  {
    section: 'timers',
    title: (scale) => `${scaled(TIMERS, scale)} timers of rooms that are awake send a mail each`,
    unit: 'mails',
    prepare: withTimers(2000),
  },
  {
    section: 'timers',
    title: (scale) => `${scaled(TIMERS, scale)} timers of sleeping rooms send a mail each`,
    unit: 'mails',
    flags: SLEEP,
    quiet: HOMES,
    // A room with a timer in the next minute stays awake.
    prepare: withTimers(61_000),
  },
]
