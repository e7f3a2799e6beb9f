/** A cluster with a busy and a quiet room, the receiver of their webhooks, and the pages that measure the quiet room. */
import { createServer } from 'node:http'
import { json } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import { startCluster } from '../launcher/cluster.js'
import { kill, listen } from '../launcher/processes.js'
import { EFFECT_WAIT_MS } from './report.js'

/** @typedef {import('./report.js').Turn} Turn */

/** @typedef {(response: import('node:http').ServerResponse, key: string) => void} Answer */

/** @typedef {{ address?: string, homes?: number }} Quiet the address of the quiet pages, and the number of rooms that they call in turn */

/** The quiet room calls at this pace, whether or not its earlier calls are answered. Otherwise a stall would count only once. */
const CALL_EVERY_MS = 10

/** One of this many calls also opens an effect. */
const CALLS_PER_EFFECT = 50

/** The number of messages or effects that one action adds. It stays far below the time limit of a call. */
const ITEMS_PER_ACTION = 500

let started = 0

/** @param {string} conflux @param {string[]} [moreFlags] @param {string} [container] */
export async function startRooms(conflux, moreFlags = [], container = 'containers/rooms.js') {
  /** Notifies the quiet room of the first attempt of an effect, by its address. @type {Map<string, () => void>} */
  const awaited = new Map()
  /** `answer` handles the webhooks of the busy room. @type {{ answer: Answer }} */
  const receiver = { answer: (response) => response.end() }
  const server = createServer(async (request, response) => {
    // A leader that is killed may leave a request incomplete.
    const body = /** @type {{ room: string, data: { to: string } } | undefined} */ (
      await json(request).catch(() => {})
    )
    if (body?.room.startsWith('busy')) return receiver.answer(response, String(request.headers['webhook-id']))
    if (body) awaited.get(body.data.to)?.()
    response.end()
  })
  const flags = [
    '--effect',
    `mail=http://127.0.0.1:${await listen(server)}/hook`,
    '--room-bytes-max',
    `${2 ** 31}`,
    ...moreFlags,
  ]
  const prefix = `c${started++}`
  const cluster = await startCluster(
    { subject: 'script', conflux, server: '' },
    new URL(container, import.meta.url),
    flags,
    ['a', 'b', 'c'].map((id) => prefix + id),
  )
  /** @type {Awaited<ReturnType<typeof cluster.signIn>>[]} */
  const clients = []

  /** Signs in a guest until `closePages`. @param {typeof cluster.nodes[0]} [node] @param {string} [address] @param {() => void} [onError] */
  async function guest(node, address, onError) {
    const client = await cluster.signIn(node, address, onError)
    clients.push(client)
    return client
  }

  /** Opens a page in a room. @param {'busy' | 'quiet'} room @param {typeof cluster.nodes[0]} [node] @param {string} [address] */
  const open = async (room, node, address) => (await guest(node, address)).room(room)

  /** Calls a method of the busy room over HTTP. @param {string} method @param {unknown[]} args @param {typeof cluster.nodes[0]} [node] */
  const perform = (method, args, node) => cluster.ask('/perform', { room: 'busy', method, args }, node)

  /** Adds `count` items to the busy room, with a method whose last argument is their number. @param {number} count @param {string} method @param {unknown[]} args */
  async function fill(count, method, ...args) {
    for (let left = count; left > 0; left -= ITEMS_PER_ACTION)
      await perform(method, [...args, Math.min(left, ITEMS_PER_ACTION)])
  }

  let effects = 0

  /** Returns the time from the call that opens an effect until its first attempt. @param {Awaited<ReturnType<typeof open>>} page */
  async function timeEffect(page) {
    const address = `user-${effects++}@example.com`
    const begun = performance.now()
    const attempted = new Promise((resolve) => {
      awaited.set(address, () => resolve(performance.now() - begun))
    })
    // An effect that a failed call did not open counts as late.
    page.perform('signUp', [address, 1]).catch(() => {})
    const ms = await Promise.race([attempted, sleep(EFFECT_WAIT_MS, Infinity)])
    awaited.delete(address)
    return /** @type {number} */ (ms)
  }

  /**
   * Opens a page of the quiet room at each of `nodes`. Returns a function that measures them until `ended` settles.
   *
   * @param {typeof cluster.nodes} [nodes] @param {Quiet} [quiet]
   */
  async function openQuietRoom(nodes = cluster.nodes, { address, homes } = {}) {
    const guests = await Promise.all(nodes.map((node) => guest(node, address)))
    const pages = guests.map((client) => client.room('quiet'))
    let visits = 0
    await pages[0].perform('count', [])
    await Promise.all(pages.map((page) => page.view('counter', []).ready()))

    /** @param {Promise<unknown>} ended @returns {Promise<Turn>} */
    return async (ended) => {
      /** @type {Promise<number>[]} */
      const calls = []
      /** @type {Promise<number>[]} */
      const starts = []
      let failures = 0
      const timer = setInterval(() => {
        const page = pages[calls.length % pages.length]
        const begun = performance.now()
        if (calls.length % CALLS_PER_EFFECT === 0) starts.push(timeEffect(page))
        const room = homes ? guests[calls.length % pages.length].room(`home-${visits++ % homes}`) : page
        calls.push(
          room
            .perform('count', [])
            .catch(() => failures++)
            .then(() => performance.now() - begun),
        )
      }, CALL_EVERY_MS)
      await Promise.all([ended, sleep(2 * CALL_EVERY_MS)]).finally(() => clearInterval(timer))
      return { calls: await Promise.all(calls), starts: await Promise.all(starts), failures }
    }
  }

  function closePages() {
    for (const client of clients.splice(0)) client.close()
  }

  function stop() {
    closePages()
    for (const { pid } of cluster.nodes) kill(pid)
    server.close().closeAllConnections()
  }

  return { ...cluster, receiver, guest, open, perform, fill, openQuietRoom, closePages, stop }
}

/** @typedef {Awaited<ReturnType<typeof startRooms>>} Rooms */
