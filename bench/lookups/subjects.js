/** Starts three nodes of conflux, or PostgreSQL with its standby and its server, behind the same interface. */
import { join } from 'node:path'
import { startCluster } from '../launcher/cluster.js'
import { fail, kill, stop, until } from '../launcher/processes.js'
import { startPeerServer, startPostgres, startStandby } from '../tables/postgres.js'

/**
 * @typedef {object} Subject
 * @property {string} name
 * @property {(caller: number, room: string, name: string, args: unknown[]) => Promise<boolean>} call returns whether the call was accepted
 * @property {(sql: string) => Promise<number>} number runs a statement whose result is one number
 * @property {() => Promise<unknown>} settle waits until the tables of all servers have all calls
 */
/** @typedef {Awaited<ReturnType<typeof startConflux>>} Conflux */
/** @typedef {Awaited<ReturnType<typeof startPeer>>} Peer */

export const SOCKETS = 64

/** The sizes of PostgreSQL's pool, of which each measurement takes the fastest. */
const POOLS = [1, 4, 16, 64]

/** A call may wait long while the tables catch up with a fill. */
const CALL_TIMEOUT_MS = 120_000

/** @param {string} cluster */
const idsOf = (cluster) => ['a', 'b', 'c'].map((id) => `${cluster}-${id}`)

/**
 * Returns whether a node's tables are current. An operator's statement waits for that, but only for 30 s.
 *
 * @param {{ http: string }} node
 */
async function hasAllCalls({ http }) {
  const body = JSON.stringify({ sql: 'select 1 from profiles limit 1' })
  const headers = { 'content-type': 'application/json' }
  const response = await fetch(`http://${http}/sql`, { method: 'POST', headers, body })
  await response.text()
  return response.ok
}

/**
 * @param {string} conflux the program
 * @param {string} name the prefix of the nodes' ids
 * @param {string[]} flags
 */
export async function startConflux(conflux, name, flags) {
  const script = new URL('app.js', import.meta.url)
  const cluster = await startCluster({ subject: 'script', conflux, server: '' }, script, flags, idsOf(name))
  const clients = await Promise.all(Array.from({ length: SOCKETS }, () => cluster.signIn()))

  /** @type {Subject['call']} */
  const call = (caller, room, mutation, args) =>
    clients[caller % SOCKETS].perform(mutation, args, { room, timeout: CALL_TIMEOUT_MS }).then(
      () => true,
      (/** @type {any} */ error) => (error.code === 'rejected' ? false : fail(error)),
    )

  async function end() {
    for (const client of clients) client.close()
    await Promise.all(cluster.nodes.map(({ pid }) => stop(pid, 'SIGKILL')))
  }

  return {
    name: 'conflux',
    cluster,
    call,
    number: async (/** @type {string} */ sql) => Number((await cluster.ask('/sql', { sql })).rows[0][0]),
    settle: () => Promise.all(cluster.nodes.map((node) => until('the tables', () => hasAllCalls(node), 600))),
    end,
  }
}

/**
 * Starts PostgreSQL with these statements. Each later commit waits until the standby has synced it.
 *
 * @param {[sql: string, values?: unknown[]][]} setup
 */
export async function startPeer(setup) {
  const primary = await startPostgres()
  const { database } = primary
  for (const [sql, values] of setup) await database.query(sql, values)
  await database.query('vacuum analyze')
  const standby = await startStandby(primary)
  const server = await startPeerServer(primary.port, join(import.meta.dirname, 'peer.js'))
  const users = await Promise.all(Array.from({ length: SOCKETS }, server.signIn))

  /** @type {Subject['call']} */
  const call = (caller, room, name, args) => users[caller % SOCKETS].query(room, name, { args })

  /** @type {Subject['number']} */
  const number = async (text) => Number((await database.query({ text, rowMode: 'array' })).rows[0][0])

  /**
   * Replaces the server's pool.
   *
   * @param {string} isolation
   * @param {number} connections
   */
  const configure = (isolation, connections) => users[0].query('', 'configure', { connections, isolation })

  /**
   * Tries each size of the pool, and returns the fastest, which stays in use.
   *
   * @param {string} isolation
   * @param {() => Promise<number>} measure returns a rate
   */
  async function choosePool(isolation, measure) {
    const rates = []
    for (const connections of POOLS) {
      await configure(isolation, connections)
      rates.push(await measure())
    }
    console.log(
      `  PostgreSQL with ${POOLS.join(', ')} connections: ${rates.map(Math.round).join(', ')} a second`,
    )
    const fastest = POOLS[rates.indexOf(Math.max(...rates))]
    await configure(isolation, fastest)
    return fastest
  }

  async function end() {
    for (const user of users) user.close()
    kill(server.pid)
    await database.end()
    // SIGQUIT lets PostgreSQL end its own processes.
    await Promise.all([standby.pid, primary.pid].map((pid) => stop(pid, 'SIGQUIT')))
  }

  const replayed = 'select count(*) from pg_stat_replication where replay_lsn >= flush_lsn'
  return {
    name: 'PostgreSQL',
    database,
    call,
    number,
    settle: () => until('the standby', async () => (await number(replayed)) === 1),
    configure,
    choosePool,
    /**
     * Returns the number of statements that were repeated after a conflict.
     *
     * @returns {Promise<number>}
     */
    retries: () => users[0].query('', 'retries', {}),
    end,
  }
}
