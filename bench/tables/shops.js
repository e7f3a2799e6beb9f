/** Starts conflux and its peer with the same catalogue, behind the same interface. */
import { execFile } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { startCluster } from '../launcher/cluster.js'
import { cpuOf, directory, kill } from '../launcher/processes.js'
import { INDEXES, listingOf } from './listings.js'
import { startPeerServer, startPostgres } from './postgres.js'
import { inGroups } from './stream.js'
import { untilRows } from './subjects.js'

/** @typedef {{ id: number, colour?: string }} Card */
/**
 * @typedef {object} Shopper
 * @property {(name: string, params: object) => Promise<Card[]>} query
 * @property {(params: object, onRows: (rows: Card[]) => void) => Promise<unknown>} watch opens a page. A refused page has no rows
 * @property {(id: number) => Promise<unknown>} like
 * @property {() => unknown} close
 */
/**
 * @typedef {object} Market
 * @property {() => Promise<Shopper>} signIn
 * @property {() => Promise<unknown>} addColumn
 * @property {(rows: Card[]) => boolean} isUpToDate whether a page with these rows has finished the deploy
 * @property {() => Promise<{ cpu: number, runs: number }>} [usage] only conflux has it
 * @property {() => void} stop
 */

export const LISTINGS_PER_SHOP = 20
/** The number of users who follow sellers. */
export const FOLLOWERS = 1000
export const FOLLOWED = 20
/** The room that has all listings of the control. */
export const ONLY_SHOP = 'shop/all'

const FILL = 2000
const SCRIPT = new URL('listings.js', import.meta.url)

const isUpToDate = (/** @type {Card[]} */ rows) => rows[0]?.colour !== undefined
const sellerOf = (/** @type {number} */ id) => `s${Math.floor(id / LISTINGS_PER_SHOP)}`

/** Returns the sellers that a user follows, and one that the user blocks. @param {number} user @param {number} listings */
function contactsOf(user, listings) {
  const [blocked, ...followed] = Array.from({ length: FOLLOWED + 1 }, (_, nth) =>
    sellerOf(((user * FOLLOWED + nth) * 7919 * LISTINGS_PER_SHOP) % listings),
  )
  return { followed, blocked }
}

/** @param {string} conflux @param {string} id */
async function startNode(conflux, id) {
  const cluster = await startCluster({ subject: 'script', conflux, server: '' }, SCRIPT, [], [id])
  const [node] = cluster.nodes

  /** @returns {Promise<Shopper>} */
  async function signIn() {
    // The measurements count the refusals, so a refusal must not end the run.
    const client = await cluster.signIn(node, undefined, () => {})
    return {
      query: (name, params) => client.query(name, [params]),
      watch(params, onRows) {
        const view = client.view('catalogue', [params])
        view.subscribe(() => onRows(view.status() === 'refused' ? [] : (view.get() ?? [])))
        return view.ready().then(onRows)
      },
      like: (listing) => client.room(`shop/${sellerOf(listing)}`).perform('like', [listing]),
      close: () => client.close(),
    }
  }

  function addColumn() {
    const script = join(directory, 'listings.js')
    writeFileSync(script, readFileSync(SCRIPT, 'utf8').replace('HAS_COLOUR = false', 'HAS_COLOUR = true'))
    return promisify(execFile)(conflux, ['upgrade', script, '--at', node.http], { cwd: directory })
  }

  /** Returns the node's processor time in microseconds, and the number of runs of its selects. */
  async function usage() {
    /** @type {{ selects: { runs: number }[] }} */
    const { selects } = await cluster.ask('/tables')
    return { cpu: cpuOf(node.pid), runs: selects.reduce((sum, { runs }) => sum + runs, 0) }
  }

  return { cluster, signIn, addColumn, isUpToDate, usage, stop: () => kill(node.pid) }
}

/** Starts a node that has a room for each seller. @param {string} conflux @param {number} listings */
export async function startShops(conflux, listings) {
  const market = await startNode(conflux, 'shops')
  const fill = (/** @type {string} */ room, /** @type {unknown[]} */ args) =>
    market.cluster.ask('/perform', { room, method: 'fill', args })
  await inGroups(FOLLOWERS, (user) => {
    const { followed, blocked } = contactsOf(user, listings)
    return fill(`user/u${user}`, [followed, blocked])
  })
  await inGroups(listings / LISTINGS_PER_SHOP, (shop) => {
    const first = shop * LISTINGS_PER_SHOP
    return fill(`shop/${sellerOf(first)}`, [first, LISTINGS_PER_SHOP])
  })
  await untilRows(market.cluster, listings, 'listings')
  return market
}

/** Starts a node that has all listings in one room. @param {string} conflux @param {number} listings */
export async function startOnlyShop(conflux, listings) {
  const market = await startNode(conflux, 'shop')
  for (let first = 0; first < listings; first += FILL) {
    const args = [first, Math.min(FILL, listings - first)]
    await market.cluster.ask('/perform', { room: ONLY_SHOP, method: 'fill', args })
  }
  await untilRows(market.cluster, listings, 'listings')
  return market
}

/** @param {number} listings @returns {Promise<Market>} */
export async function startPeerShops(listings) {
  const { pid, port, database } = await startPostgres()
  await database.query(`create table listings (id integer primary key, seller text, title text, details text, category text, status text,
      price integer, created integer, likes integer, words tsvector generated always as (to_tsvector('simple', title || ' ' || details)) stored);
    create table follows (follower text, other text, primary key (follower, other));
    create table blocks (blocker text, other text, primary key (blocker, other))`)

  /** @param {string} table @param {string} columns @param {object[]} rows */
  const insert = (table, columns, rows) =>
    database.query(
      `insert into ${table} (${columns}) select ${columns} from json_populate_recordset(null::${table}, $1)`,
      [JSON.stringify(rows)],
    )
  const rows = Array.from({ length: listings }, (_, id) => ({ id, seller: sellerOf(id), ...listingOf(id) }))
  await insert('listings', 'id, seller, title, details, category, status, price, created, likes', rows)
  const users = Array.from({ length: FOLLOWERS }, (_, nth) => ({
    id: `u${nth}`,
    ...contactsOf(nth, listings),
  }))
  const follows = users.flatMap(({ id, followed }) => followed.map((other) => ({ follower: id, other })))
  await insert('follows', 'follower, other', follows)
  const blocks = users.map(({ id, blocked }) => ({ blocker: id, other: blocked }))
  await insert('blocks', 'blocker, other', blocks)

  await database.query(`${INDEXES.map((columns) => `create index on listings (${columns});`).join('')}
    create index on listings using gin (words); create index on follows (other);
    create function announce() returns trigger language plpgsql as $$ begin perform pg_notify('listings', new.id::text); return null; end $$;
    create trigger announce after update of likes on listings for each row execute function announce()`)
  for (const statement of ['vacuum analyze', 'checkpoint']) await database.query(statement)
  const server = await startPeerServer(port)

  return {
    async signIn() {
      const user = await server.signIn()
      return {
        query: (name, params) => user.query('', name, params),
        watch: (params, onRows) => user.watch('', 'catalogue', params, onRows),
        like: (id) => user.query('', 'like', { id }),
        close: user.close,
      }
    },
    async addColumn() {
      await database.query('alter table listings add column colour text')
      await database.query("update listings set colour = split_part(title, ' ', 1)")
    },
    isUpToDate: () => true,
    stop() {
      database.end()
      kill(server.pid)
      kill(pid)
    },
  }
}
