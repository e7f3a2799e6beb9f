// The cluster as its clients see it: users' pages, an operator, and reads that no restore can undo.
import { createHmac, randomUUID } from 'node:crypto'
import { existsSync, readFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { isDeepStrictEqual } from 'node:util'
import { connect } from '../users.js'
import { count, fail, shown } from './report.mjs'

/** No fault lasts nearly as long, so a wait without progress for this time is a violation. */
const PATIENCE_MS = 120_000

/** The errors of a read that meets a damaged file, or its repair. */
const DAMAGE = /\/rooms (is damaged|was replaced during the read)/

/**
 * @type {{ application: string, size: number, purges: boolean, damages: boolean, sleeps: boolean, someRoom: string,
 *   directories: string[], operators: string[], users: string[], receiver: number, issuer: { iss: string, aud: string, key: string } }}
 */
export const settings = JSON.parse(process.argv[2])

/** `faults.rs` raises the epoch before a backup, and again when the cluster that served after it is dead. */
const epoch = () => (existsSync('epoch') ? Number(readFileSync('epoch', 'utf8')) : 0)

/** Returns a function that says whether all that the cluster has answered since now survives every restore. */
export function durability() {
  const before = epoch()
  return () => before % 2 === 0 && epoch() === before
}

/**
 * Repeats `step` until it returns `true`. Any other result describes what is missing, and must change in time.
 *
 * @param {string} what @param {() => unknown} step
 */
export async function until(what, step) {
  const seen = new Set()
  for (let deadline = 0; ; await sleep(100)) {
    const result = await step()
    if (result === true) return
    if (!seen.has(shown(result))) deadline = performance.now() + PATIENCE_MS
    else if (performance.now() > deadline)
      fail(`no progress for ${PATIENCE_MS} ms while waiting until ${what}: ${shown(result)}`)
    seen.add(shown(result))
  }
}

/** Runs `work` for all items, a few at a time. @template T @param {T[]} items @param {(item: T, nth: number) => Promise<unknown>} work */
export async function forEach(items, work) {
  const entries = items.entries()
  await Promise.all(
    Array.from({ length: 48 }, async () => {
      for (const [nth, item] of entries) await work(item, nth)
    }),
  )
}

/** @param {number} length */
export const range = (length) => Array.from({ length }, (_, nth) => nth)

/** Sends one request to a node. The status is 0 without a response. @param {string} node @param {string} path @param {object} [body] */
export async function request(node, path, body) {
  const post = body && {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify(body),
  }
  try {
    const response = await fetch(node + path, { ...post, signal: AbortSignal.timeout(PATIENCE_MS / 2) })
    return { status: response.status, body: /** @type {any} */ (await response.json()) }
  } catch (error) {
    return { status: 0, body: String(error) }
  }
}

let turn = 0

/** Sends a request to the nodes in turn, until one gives a final answer. @param {string} path @param {object} [body] */
export async function ask(path, body) {
  let reply = { status: 0, body: /** @type {any} */ (null) }
  await until(`a node answers ${path} ${shown(body ?? '')}`, async () => {
    reply = await request(settings.operators[turn++ % settings.operators.length], path, body)
    return ![0, 202, 503, 504].includes(reply.status) || reply.status
  })
  return reply
}

/**
 * Reads the named rooms as they were at an index. Returns `null` if the node is down, lacks that past, or reports planned damage.
 *
 * @param {string} node @param {number} index @param {string[]} rooms
 */
export async function roomsAt(node, index, rooms) {
  /** @type {Record<string, unknown>} */
  const state = {}
  for (const room of rooms) {
    const { status, body } = await request(node, `/state?index=${index}&room=${room}`)
    if ([0, 404, 503].includes(status)) return null
    if (settings.damages && status === 500 && DAMAGE.test(body.error.message)) return null
    if (status !== 200) fail(`${node} answered ${status} for room ${room} at ${index}: ${shown(body)}`)
    state[room] = body.state
  }
  return state
}

/** Reads all rooms one by one, because some sleep. Returns `null` if the node fails. @param {string} node */
async function readRooms(node) {
  if ((await request(node, `/state?linearizable=true&room=${settings.someRoom}`)).status !== 200) return null
  const { status, body: list } = await request(node, '/rooms?limit=10000')
  if (status !== 200) return null
  if (list.count !== list.rooms.length) fail(`${node} lists ${list.rooms.length} of ${list.count} rooms`)
  const state = await roomsAt(node, list.index, list.rooms)
  if ((await request(node, '/status')).body.rooms_asleep > 0) count('reads while rooms slept')
  return state && { index: list.index, state }
}

/**
 * Reads the state, which includes every acknowledged call. No restore goes back behind it.
 *
 * @param {string} [room] @returns {Promise<{ index: number, state: any }>}
 */
export async function read(room) {
  for (; ; await sleep(100)) {
    const isDurable = durability()
    if (!isDurable()) continue
    if (settings.sleeps && !room) {
      const all = await readRooms(settings.operators[turn++ % settings.operators.length])
      if (all !== null && isDurable()) return all
      continue
    }
    const { status, body } = await ask(`/state?linearizable=true${room ? `&room=${room}` : ''}`)
    if (status !== 200) fail(`a read got the status ${status}: ${shown(body)}`)
    if (isDurable()) return body
  }
}

/** What a call must have done: taken effect once, at most once, or never. @typedef {'kept' | 'maybe' | 'refused'} Outcome */

/** @param {Outcome} outcome @param {() => boolean} isDurable @returns {Outcome} */
function counted(outcome, isDurable) {
  const result = isDurable() ? outcome : 'maybe'
  count({ kept: 'acknowledged calls', refused: 'refused calls', maybe: 'uncertain calls' }[result])
  return result
}

/** Performs a call as an operator. @param {string} method @param {unknown[]} args @param {string} [room] */
export async function operate(method, args, room) {
  const isDurable = durability()
  const { status, body } = await ask('/perform', { method, args, room, request_id: randomUUID() })
  if (settings.purges && body.error?.code === 'forgotten') return counted('maybe', isDurable)
  if (status !== 200 && body.error?.code !== 'rejected')
    fail(`${method} ${shown(args)} got the status ${status}: ${shown(body)}`)
  return counted(status === 200 ? 'kept' : 'refused', isDurable)
}

/** @param {string} user */
function tokenOf(user) {
  const { key, ...issuer } = settings.issuer
  const claims = {
    ...issuer,
    sub: user,
    name: user,
    email: `${user}@example.com`,
    exp: Date.now() / 1000 + 3600,
  }
  const signed = [{ alg: 'HS256', typ: 'JWT' }, claims]
    .map((part) => Buffer.from(JSON.stringify(part)).toString('base64url'))
    .join('.')
  return `${signed}.${createHmac('sha256', key).update(signed).digest('base64url')}`
}

/** Opens a page of a user, or else of a new guest. Pages prefer different nodes. @param {string} [user] */
export async function openPage(user) {
  const first = turn++ % settings.users.length
  const client = connect([...settings.users.slice(first), ...settings.users.slice(0, first)], {
    ...(user === undefined ? { guest: randomUUID() } : { token: () => tokenOf(user) }),
    timeout: PATIENCE_MS,
    onError: (/** @type {any} */ error) => error.code === 'unreachable' || fail(`a page reported ${error}`),
  })
  await until('a page is signed in', () => client.caller !== null || client.status())
  return {
    client,
    caller: /** @type {string} */ (client.caller),
    /** @param {string} method @param {unknown[]} args @param {string} [room] @param {string} [reason] one for which it may fail */
    async perform(method, args, room, reason) {
      const isDurable = durability()
      const begun = performance.now()
      const error = await client.perform(method, args, { room }).then(
        () => undefined,
        (/** @type {any} */ thrown) => thrown,
      )
      if (error === undefined) return counted('kept', isDurable)
      if (reason !== undefined && error.reason === reason) count(reason)
      else if (
        !['rejected', 'never_proposed', 'unknown'].includes(error.code) ||
        performance.now() - begun > PATIENCE_MS - 1000
      ) {
        fail(`a page's ${method} ${shown(args)} ended with ${error.code}: ${error.message}`)
      }
      return counted(error.code === 'unknown' ? 'maybe' : 'refused', isDurable)
    },
  }
}

/** @typedef {Awaited<ReturnType<typeof openPage>>} Page */

/**
 * Waits until a page shows what the application's own view function returns for the state, in V8.
 *
 * @param {Page} page @param {any} views @param {string} name @param {string} [room]
 */
export async function expectView({ client, caller }, views, name, room) {
  const view = client.view(name, [], { room })
  await until(`the view ${name} shows the state`, async () => {
    const expected = views[name]({ state: (await read(room)).state, caller, room, claims: {} })
    return (
      isDeepStrictEqual(view.get(), expected) || {
        status: view.status(),
        error: view.error()?.message,
        got: view.get(),
        expected,
      }
    )
  })
  view.close()
  count('views compared')
}

/**
 * Opens a new page that views a room, and closes it once the room records it as present. Then waits until the room does not.
 *
 * @param {string} view @param {string} room
 */
export async function expectVisit(view, room) {
  const { client, caller } = await openPage()
  const isPresent = async () => (await read(room)).state.here.includes(caller)
  client.view(view, [], { room })
  await until('a visitor is present', isPresent)
  client.close()
  await until('a visitor has left', async () => !(await isPresent()))
  count('visits')
}
