/** Measures whether a change costs more in a large collection than in a small one. */
import { shown, spread, table } from '../launcher/figures.js'
import { startCluster } from '../launcher/cluster.js'
import { cpuOf } from '../launcher/processes.js'

/** @typedef {'small' | 'large'} Room */

const ROOMS = /** @type {const} */ (['small', 'large'])
const ITEMS = { small: 100, large: 200_000 }
const GRID_SIDE = { small: 10, large: 500 }
const PASTED = 20

/** The number of values that one call adds while a room is filled. It stays below the limit of a patch. */
const VALUES_PER_CALL = 5000

const CALLERS = 16
const CALLS_PER_TURN = 20
const TURNS = 20

/** @type {{ title: string, mutation: string, argumentOf: (nth: number) => number }[]} */
const CHANGES = [
  { title: 'push one item', mutation: 'push', argumentOf: (nth) => nth },
  { title: `paste ${PASTED} items into the middle`, mutation: 'paste', argumentOf: () => PASTED },
  { title: 'set one cell of a grid', mutation: 'setCell', argumentOf: (nth) => nth },
]

/**
 * Calls `add` with the position and the length of each part.
 *
 * @param {number} total
 * @param {(first: number, count: number) => Promise<unknown>} add
 */
async function inParts(total, add, step = VALUES_PER_CALL) {
  for (let first = 0; first < total; first += step) await add(first, Math.min(step, total - first))
}

/**
 * Returns two tables: the cost of small changes, and that of emptying a collection.
 *
 * @param {import('../launcher/options.js').Run} run
 */
export async function measureSizes({ conflux, rounds, scale }) {
  const cluster = await startCluster(
    { subject: 'script', conflux, server: '' },
    new URL('containers/sizes.js', import.meta.url),
    ['--room-bytes-max', `${2 ** 30}`],
    ['sizes-0', 'sizes-1', 'sizes-2'],
  )
  const { leader } = await cluster.roles()
  const entry = cluster.nodes.find((node) => node !== leader)
  const clients = await Promise.all(Array.from({ length: CALLERS }, () => cluster.signIn(entry)))
  const items = { small: ITEMS.small, large: Math.ceil(ITEMS.large * scale) }
  const side = { small: GRID_SIDE.small, large: Math.ceil(GRID_SIDE.large * Math.sqrt(scale)) }

  /** @param {Room} room @param {string} method @param {unknown[]} args */
  const perform = (room, method, ...args) => cluster.ask('/perform', { room, method, args }, entry)

  /** @param {Room} room */
  const fillList = (room) => inParts(items[room], (_, count) => perform(room, 'addItems', count))
  const fillObject = () =>
    inParts(items.large, (first, count) => perform('large', 'addEntries', first, count))

  for (const room of ROOMS) {
    await fillList(room)
    await inParts(side[room], (_, count) => perform(room, 'addRows', side[room], count), 10)
  }

  let calls = 0

  /**
   * Returns the leader's CPU time for each call, in microseconds.
   *
   * @param {Room} room
   * @param {typeof CHANGES[0]} change
   */
  async function turn(room, { mutation, argumentOf }) {
    const before = cpuOf(leader.pid)
    await Promise.all(
      clients.map(async (client) => {
        for (let nth = 0; nth < CALLS_PER_TURN; nth++)
          await client.room(room).perform(mutation, [argumentOf(calls++)])
      }),
    )
    const time = cpuOf(leader.pid) - before
    // Otherwise the short list would not stay short.
    await perform(room, 'truncate', items[room])
    return time / (CALLERS * CALLS_PER_TURN)
  }

  const changeRows = []
  for (const change of CHANGES) {
    /** @type {Record<Room, number[]>} */
    const times = { small: [], large: [] }
    for (let round = 0; round < rounds; round++) {
      console.log(`${change.title}: round ${round + 1} of ${rounds}, after ${Math.round(process.uptime())} s`)
      const means = { small: 0, large: 0 }
      const turns = Math.ceil(TURNS * scale)
      for (let nth = 0; nth < turns; nth++)
        for (const room of ROOMS) means[room] += (await turn(room, change)) / turns
      for (const room of ROOMS) times[room].push(means[room])
    }
    const ratios = times.large.map((time, round) => time / times.small[round])
    changeRows.push([change.title, spread(times.small, 'µs'), spread(times.large, 'µs'), spread(ratios)])
  }

  /**
   * @param {string} title
   * @param {() => Promise<unknown>} fill
   * @param {() => Promise<{ action: unknown }>} empty
   */
  async function emptyingRow(title, fill, empty) {
    const times = []
    let length = 0
    for (let round = 0; round < rounds; round++) {
      await fill()
      const begun = performance.now()
      const answer = await empty().catch((error) => ({ error }))
      if ('error' in answer) return [title, 'fails', String(answer.error.message).slice(0, 80)]
      times.push(performance.now() - begun)
      length = JSON.stringify(answer.action).length
    }
    return [title, spread(times, 'ms'), `${length} characters`]
  }

  const emptyList = () => perform('large', 'truncate', 0)
  await emptyList()
  const emptyingRows = [
    await emptyingRow(`a list of ${shown(items.large)}`, () => fillList('large'), emptyList),
    await emptyingRow(`an object of ${shown(items.large)}`, fillObject, () =>
      perform('large', 'emptyObject'),
    ),
  ]
  return (
    `${conflux}: three synced nodes and ${CALLERS} callers. The lists have ${items.small} and ${shown(items.large)} items, ` +
    `and the sides of the grids ${side.small} and ${side.large} cells.\n` +
    table(["the leader's CPU time for each call", 'small', 'large', 'ratio'], changeRows) +
    table(['emptying', 'time until the answer', 'action'], emptyingRows)
  )
}
