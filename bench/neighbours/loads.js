/** The ways in which the busy room saturates a cluster, and the rounds that compare each with the quiet cluster. */
import { setTimeout as sleep } from 'node:timers/promises'
import { cpuOf, until } from '../launcher/processes.js'
import { scaled, turnMs } from './report.js'
import { startRooms } from './rooms.js'

/** @typedef {import('./rooms.js').Rooms} Rooms */

/**
 * @typedef {object} Load
 * @property {'methods' | 'views' | 'effects' | 'payers' | 'timers' | 'scheduled'} section
 * @property {string} [container] the script, if it is not the usual one
 * @property {boolean} [needsNewCluster] whether each round starts its own cluster
 * @property {string[]} [flags] more flags for the nodes
 * @property {import('./rooms.js').Quiet} [quiet]
 * @property {number} [turns] the length of a round with the load, for one that the leader lets run only rarely
 * @property {(scale: number) => string} title
 * @property {string} unit the busy room's work, which `count` counts
 * @property {(rooms: Rooms, scale: number, count: () => void) => Promise<Start>} prepare
 */

/** @typedef {() => Promise<() => Promise<unknown>>} Start starts the load, and returns a function that ends it and waits until it has ended */

export const METHOD_MS = 10

/** The number of calls that a page may have in flight. */
export const WINDOW = 16

const PAGES = 30
const HTTP_CALLERS = 64
const VIEWERS = 300
const MESSAGES = 10_000
const EFFECTS = 5000

/** Repeats each of `calls`, one at a time. @param {(() => Promise<unknown>)[]} calls @returns {Start} */
export const repeating = (calls) => async () => {
  const stopped = new AbortController()
  const done = Promise.all(
    calls.map(async (call) => {
      // A saturated cluster may refuse the busy room's calls or let them time out. That only lowers its throughput.
      while (!stopped.signal.aborted) await call().catch(() => sleep(10))
    }),
  )
  return () => {
    stopped.abort()
    return done
  }
}

/** Returns the number of steps for which the method `work` takes `METHOD_MS` of the leader's CPU. @param {Rooms} rooms */
export async function calibrate({ roles, perform }) {
  const { leader } = await roles()
  /** Returns the leader's CPU for one call, in milliseconds. @param {number} steps */
  async function msOf(steps) {
    const calls = 30
    const cpu = cpuOf(leader.pid)
    for (let nth = 0; nth < calls; nth++) await perform('work', [steps], leader)
    return (cpuOf(leader.pid) - cpu) / calls / 1000
  }
  const overhead = await msOf(0)
  let steps = 100_000
  for (let pass = 0; pass < 2; pass++)
    steps = Math.ceil((steps * METHOD_MS) / Math.max((await msOf(steps)) - overhead, 1))
  return steps
}

/** @param {Rooms} rooms @param {number} count @param {string} [address] */
async function openPages({ open }, count, address) {
  const pages = []
  while (pages.length < count) pages.push(await open('busy', undefined, address))
  return pages
}

/** @param {(scale: number) => number} pagesOf @returns {Load['prepare']} */
const callingPages = (pagesOf) => async (rooms, scale, count) => {
  const steps = await calibrate(rooms)
  const pages = await openPages(rooms, pagesOf(scale))
  return repeating(
    pages.flatMap((page) =>
      Array.from({ length: WINDOW }, () => () => page.perform('work', [steps]).then(count)),
    ),
  )
}

/** @param {import('./rooms.js').Answer} answer @returns {Load['prepare']} */
const failingEffects =
  (answer) =>
  async ({ receiver, fill, perform }, scale, count) =>
  async () => {
    /** @type {Set<import('node:http').ServerResponse>} */
    const unanswered = new Set()
    let attempts = 0
    receiver.answer = (response, key) => {
      attempts += 1
      count()
      unanswered.add(response.on('close', () => unanswered.delete(response)))
      answer(response, key)
    }
    await fill(scaled(EFFECTS, scale), 'signUp', 'nobody@example.com')
    await until('the first attempt of the busy room', () => attempts > 0)
    return async () => {
      await perform('cancel', [])
      receiver.answer = (response) => response.end()
      for (const response of unanswered) response.end()
    }
  }

/** @param {number} viewers @param {string} [address] @returns {Load['prepare']} */
export const viewing = (viewers, address) => async (rooms, scale, count) => {
  await rooms.fill(scaled(MESSAGES, scale), 'say')
  const views = (await openPages(rooms, scaled(viewers, scale), address)).map((page) =>
    page.view('unread', []),
  )
  await Promise.all(views.map((view) => view.ready()))
  for (const view of views) view.subscribe(count)
  const start = repeating([() => rooms.perform('say', [1]).then(() => sleep(100))])
  return async () => {
    const stop = await start()
    return async () => {
      await stop()
      const { state } = await rooms.ask('/state?linearizable=true&room=busy')
      await until('all viewers to see the last message', () =>
        views.every((view) => view.get() === state.messages.length),
      )
    }
  }
}

/** @type {Load[]} */
export const LOADS = [
  {
    section: 'methods',
    title: () => `one page has ${WINDOW} calls of ${METHOD_MS} ms in flight`,
    unit: 'calls',
    prepare: callingPages(() => 1),
  },
  {
    section: 'methods',
    title: (scale) => `${scaled(PAGES, scale)} such pages, on all nodes`,
    unit: 'calls',
    prepare: callingPages((scale) => scaled(PAGES, scale)),
  },
  {
    section: 'methods',
    title: (scale) => `${scaled(HTTP_CALLERS, scale)} HTTP callers, on all nodes`,
    unit: 'calls',
    async prepare(rooms, scale, count) {
      const { nodes, perform } = rooms
      const steps = await calibrate(rooms)
      return repeating(
        Array.from(
          { length: scaled(HTTP_CALLERS, scale) },
          (_, nth) => () => perform('work', [steps], nodes[nth % nodes.length]).then(count),
        ),
      )
    },
  },
  {
    section: 'views',
    title: (scale) => `${scaled(VIEWERS, scale)} users view a count over ${scaled(MESSAGES, scale)} messages`,
    unit: 'updates',
    prepare: viewing(VIEWERS),
  },
  {
    section: 'effects',
    title: (scale) => `${scaled(EFFECTS, scale)} get a 500`,
    unit: 'attempts',
    prepare: failingEffects((response) => response.writeHead(500).end()),
  },
  {
    section: 'effects',
    title: (scale) => `${scaled(EFFECTS, scale)} get no answer`,
    unit: 'attempts',
    prepare: failingEffects(() => {}),
  },
]

/**
 * Measures the quiet room without and with a load, in turns, because the speed of a machine can change by half within seconds.
 *
 * @param {import('../launcher/options.js').Run} run @param {Load} load
 */
export async function measureLoad(run, load) {
  const rounds = load.needsNewCluster ? 1 : run.rounds
  const results = []
  while (results.length < run.rounds) results.push(...(await measureInOneCluster({ ...run, rounds }, load)))
  return results
}

/** @param {import('../launcher/options.js').Run} run @param {Load} load */
async function measureInOneCluster({ conflux, rounds, scale }, load) {
  const rooms = await startRooms(conflux, load.flags, load.container)
  try {
    let work = 0
    const measure = await rooms.openQuietRoom(rooms.nodes, load.quiet)
    const start = await load.prepare(rooms, scale, () => {
      work += 1
    })
    /** @type {import('./report.js').Round[]} */
    const results = []
    while (results.length < rounds) {
      await sleep(turnMs(scale) / 5)
      const quiet = await measure(sleep(turnMs(scale)))
      const stop = await start()
      await sleep(turnMs(scale) / 5)
      const before = work
      const begun = performance.now()
      const rate = sleep(turnMs(scale) * (load.turns ?? 1)).then(
        () => ((work - before) / (performance.now() - begun)) * 1000,
      )
      // The load continues until the last call is answered and the last effect has started.
      results.push({ quiet, busy: await measure(rate), rate: await rate })
      await stop()
    }
    return results
  } finally {
    rooms.stop()
  }
}
