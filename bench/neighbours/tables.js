/** The ways in which one user or an operator can hold up the selects and the sign-ins of others. */
import { request } from 'node:http'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { startCluster } from '../launcher/cluster.js'
import { median, spread } from '../launcher/figures.js'
import { fail, kill, until } from '../launcher/processes.js'
import { repeating } from './loads.js'
import { scaled, turnMs } from './report.js'

const SERVER = fileURLToPath(new URL('containers/accounts.js', import.meta.url))
const QUIET = '127.3.0.1'
const STRANGER = '127.3.0.2'
const TARGET_MS = { median: 25, p99: 150 }

/** The quiet user starts a select, and asks for a token, after these pauses. */
const PAUSE_MS = { select: 20, token: 50 }

const ENDLESS = 'with recursive up(n) as (select 1 union all select n from up) select count(*) from up'

let runs = 0
let clusters = 0

/** @typedef {Awaited<ReturnType<typeof startSite>>} Site */
/** @typedef {{ title: string, prepare: (site: Site, scale: number) => Promise<import('./loads.js').Start> }} TableLoad */

/** Starts one node with tables and accounts. @param {string} conflux */
async function startSite(conflux) {
  const job = { subject: 'script', conflux, server: '' }
  const cluster = await startCluster(
    job,
    new URL('containers/tables.js', import.meta.url),
    ['--server', SERVER],
    [`tables${clusters++}`],
  )
  const [node] = cluster.nodes

  /**
   * Sends a request to the accounts from the given address.
   *
   * @param {string} localAddress
   * @param {string} path
   * @param {{ cookie?: string, body?: object }} [options]
   * @returns {Promise<import('node:http').IncomingMessage>}
   */
  const auth = (localAddress, path, { cookie = '', body } = {}) =>
    new Promise((resolve, reject) => {
      const headers = { cookie, origin: 'http://localhost', 'content-type': 'application/json' }
      const options = { method: body ? 'POST' : 'GET', localAddress, headers }
      request(`http://${node.users}/api/auth/${path}`, options, (response) => resolve(response.resume()))
        .on('error', reject)
        .end(body && JSON.stringify(body))
    })

  /** Resolves with the cookie of a new account. @param {string} address */
  async function signUp(address) {
    const body = { name: address, email: `${address}@example.com`, password: 'correct horse' }
    const { statusCode, headers } = await auth(address, 'sign-up/email', { body })
    return headers['set-cookie']?.[0].split(';')[0] ?? fail(`the sign-up was answered with ${statusCode}`)
  }

  await until('the accounts', async () => (await auth(QUIET, 'ok')).statusCode === 200)
  const guest = (/** @type {string} */ address) => cluster.signIn(node, address, () => {})
  return { node, ask: cluster.ask, auth, signUp, guest }
}

/** @param {number} count @param {() => Promise<unknown>} call */
const repeatingMany = (count, call) => repeating(Array.from({ length: count }, () => call))

/** @type {TableLoad[]} */
export const TABLE_LOADS = [
  {
    title: 'a search for one repeated word, in 200 rooms and 100,000 occurrences',
    async prepare({ guest }) {
      const client = await guest(STRANGER)
      const rooms = Array.from({ length: 200 }, (_, nth) => `notes/busy${nth}`)
      for (let nth = 0; nth < 20; nth++) await client.room(rooms[0]).perform('add', ['a ', 5000])
      return repeatingMany(4, () => client.room(rooms[0]).query('search', [runs++, 'a '.repeat(16), rooms]))
    },
  },
  {
    title: '8 pages of one address with 20 endless selects each',
    async prepare({ guest }) {
      const pages = await Promise.all(Array.from({ length: 8 }, () => guest(STRANGER)))
      const rooms = pages.flatMap((page) => Array.from({ length: 20 }, () => page.room('notes/busy')))
      return repeating(rooms.map((room) => () => room.query('endless', [runs++])))
    },
  },
  {
    title: 'a select with a single step that SQLite cannot interrupt',
    async prepare({ guest }) {
      const room = (await guest(STRANGER)).room('notes/busy')
      await room.perform('add', ['a', 900_000])
      return repeatingMany(4, () => room.query('contains', [runs++, `${'a'.repeat(50_000)}b`]))
    },
  },
  {
    title: 'four endless reports of an operator',
    // The node stops each report after 30 s, which is longer than a round.
    prepare:
      async ({ ask }) =>
      async () => {
        const reports = Array.from({ length: 4 }, () => ask('/sql', { sql: ENDLESS }).catch(() => {}))
        return () => Promise.all(reports)
      },
  },
  {
    title: "100 concurrent checks of one user's password",
    async prepare({ auth, signUp }) {
      const options = { cookie: await signUp(STRANGER), body: { password: 'wrong horse' } }
      return repeatingMany(100, () => auth(STRANGER, 'verify-password', options))
    },
  },
  {
    title: '40 concurrent requests for unknown paths, whose counts are stored',
    prepare: async ({ auth }) => repeatingMany(40, () => auth(STRANGER, `missing-${runs++}`)),
  },
  {
    title: 'the removal of 2,000 expired counts',
    prepare:
      async ({ ask, auth }, scale) =>
      async () => {
        for (let nth = 0; nth < scaled(2000, scale); nth++) {
          const id = `old${runs++}`
          const write = {
            model: 'rateLimit',
            id,
            expected: null,
            patch: { key: id, count: 1, lastRequest: 0 },
          }
          await ask('/perform', { room: 'auth', method: 'write', args: [[write]] })
        }
        await auth(QUIET, 'ok')
        const sql =
          "select count(*) from auth where model = 'rateLimit' and field = 'lastRequest' and value = '0'"
        return () => until('the removal', async () => (await ask('/sql', { sql })).rows[0][0] === 0, 300)
      },
  },
]

/**
 * Starts `ask` at a fixed pace, so that a stall delays as many samples as it would delay users. Returns the sorted times.
 *
 * @param {() => Promise<unknown>} ask
 * @param {number} pauseMs
 * @param {number} ms
 */
async function sample(ask, pauseMs, ms) {
  const samples = []
  for (const end = performance.now() + ms; performance.now() < end; await sleep(pauseMs)) {
    const begun = performance.now()
    samples.push(
      ask().then(
        () => performance.now() - begun,
        () => Infinity,
      ),
    )
  }
  return (await Promise.all(samples)).toSorted((one, other) => one - other)
}

export const TABLE_LEGEND = `
One synced node has tables and accounts. A quiet user runs a select ${1000 / PAUSE_MS.select} times a second, and gets a token ${1000 / PAUSE_MS.token} times a second.
The targets for a delay are ${TARGET_MS.median} ms at the median, and ${TARGET_MS.p99} ms at p99.
`

export const TABLE_HEAD = [
  'the load',
  'select: delay at the median',
  'select: delay at p99',
  'token: delay at the median',
  'token: delay at p99',
  'targets',
]

/** Returns the row of one load. @param {import('../launcher/options.js').Run} run @param {TableLoad} load */
export async function measureTableLoad({ conflux, rounds, scale }, load) {
  const site = await startSite(conflux)
  try {
    const cookie = await site.signUp(QUIET)
    const room = (await site.guest(QUIET)).room('notes/quiet')
    await room.perform('add', ['Buy tea', 1])
    const select = () => room.query('list', [runs++])
    const token = async () =>
      (await site.auth(QUIET, 'token', { cookie })).statusCode === 200 || fail('no token')
    const turn = () =>
      Promise.all([
        sample(select, PAUSE_MS.select, turnMs(scale)),
        sample(token, PAUSE_MS.token, turnMs(scale)),
      ])

    await token()
    const start = await load.prepare(site, scale)
    /** The delays of each round, in the order of the columns. @type {number[][]} */
    const delays = []
    for (let round = 0; round < rounds; round++) {
      const quiet = await turn()
      const stop = await start()
      const busy = await turn()
      await stop()
      const delayOf = (/** @type {number} */ kind, /** @type {number} */ share) => {
        const [before, during] = [quiet[kind], busy[kind]].map((all) => all[Math.floor(all.length * share)])
        return during - before
      }
      delays.push([delayOf(0, 0.5), delayOf(0, 0.99), delayOf(1, 0.5), delayOf(1, 0.99)])
    }

    const columns = [0, 1, 2, 3].map((nth) => delays.map((round) => round[nth]))
    const isMet = columns.every(
      (column, nth) => median(column) <= (nth % 2 === 0 ? TARGET_MS.median : TARGET_MS.p99),
    )
    return [load.title, ...columns.map((column) => spread(column, 'ms')), isMet ? 'met' : 'MISSED']
  } finally {
    kill(site.node.pid)
  }
}
