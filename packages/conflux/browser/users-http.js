/**
 * The client with which a web server asks as one of its users. It has no socket, so create one for each request.
 *
 *     const client = connect(urls, { token, key: process.env.CONFLUX_WEB_KEY, address })
 *     const list = await client.room('chat/acme').query('list')
 *
 * `docs/reference/http.md` describes the two routes.
 */
import { messageOf, obstacleIn, randomHex } from './connection.js'
import {
  checkOptions,
  checkedArguments,
  checkedRoom,
  checkedTimeout,
  roomOf,
  socketUrl,
} from './users/checks.js'
import { ConfluxError } from './users/conflux-error.js'
import { invalid, kindOf, obstacleError, overLimit, refusalOf } from './users/errors.js'
import { checkedToken, isSecret } from './users/identity.js'

export { ConfluxError }

/**
 * @typedef {object} Options
 * @property {string | null | (() => unknown)} [token] the user's token, or `null` for a guest
 * @property {string} [guest] the secret that identifies a guest. Without it, a guest can only read
 * @property {string} [key] a secret of the nodes' `--web-key-file`
 * @property {string | null} [address] the visitor's IP address, which pays for the requests
 * @property {number} [timeout] of performs and queries, in milliseconds
 */

/** @typedef {{ code: string, message?: string, data?: unknown, reason?: string, hold?: string, at?: string, id?: string }} NodeError */

/**
 * The end of one try. Without `answer` and `error`, no node has answered.
 *
 * @typedef {{ answer?: { value?: unknown, result?: unknown }, error?: NodeError, why: string, mayHaveRun: boolean }} Try
 */

const TIMEOUT_MS = 30_000

/** A cluster remembers a request id for five minutes, so a later try could run a call twice. */
const TIMEOUT_MS_MAX = 240_000

/** The time for the first try at each node. It doubles with each round. */
const TRY_MS = 4000

const PAUSE_MS = 100
const BUSY_MS = 1000

/** The errors of a node after which another try may succeed. Only the first one leaves open whether a call has run. */
const TEMPORARY = new Set(['unknown', 'never_proposed', 'unavailable', 'busy', 'no_such_path', 'too_slow'])

/** The errors of a connection that has carried no request. */
const NOT_CONNECTED = new Set(['ECONNREFUSED', 'ENOTFOUND', 'EAI_AGAIN', 'UND_ERR_CONNECT_TIMEOUT'])

/** The node that has last answered, by the list of addresses. Later clients then do not wait for one that is down. @type {Map<string, number>} */
const lastAnswering = new Map()

/**
 * Returns a client for one user. This sends nothing.
 *
 * @param {string | URL | readonly (string | URL)[]} addresses the users' ports of one or more nodes
 * @param {Options} [options]
 */
export function connect(addresses, options) {
  return new HttpClient(addresses, options)
}

/** @param {string | URL} address */
const originOf = (address) =>
  socketUrl(address)
    .replace(/^ws/, 'http')
    .replace(/\/socket(\?.*)?$/, '')

/** @param {number} timeout */
function checkedTime(timeout) {
  if (checkedTimeout(timeout) <= TIMEOUT_MS_MAX) return timeout
  throw invalid(`a timeout over HTTP may be at most ${TIMEOUT_MS_MAX} milliseconds, got ${timeout}`)
}

class HttpClient {
  #origins
  #token
  #guest
  /** The secret under which a client without credentials reads. @type {string | undefined} */
  #reader
  #key
  #address
  #timeout

  /** @param {Parameters<typeof connect>[0]} addresses @param {Options} [options] */
  constructor(addresses, options = {}) {
    checkOptions('connect', options, ['token', 'guest', 'key', 'address', 'timeout'])
    const { token = null, guest, key, address = null, timeout = TIMEOUT_MS } = options
    this.#origins = [addresses].flat().map(originOf)
    if (this.#origins.length === 0)
      throw invalid("the list of addresses is empty; pass the address of a node's users' port")
    if (guest !== undefined && !isSecret(guest))
      throw invalid('the option guest must be a random string of 32 to 256 bytes')
    if (key !== undefined && !(typeof key === 'string' && /^[!-~]+$/.test(key.trim())))
      throw invalid("the option key must be one line of the nodes' --web-key-file")
    if (address !== null && typeof address !== 'string')
      throw invalid(`the option address must be an IP address as a string, got ${kindOf(address)}`)
    if (address !== null && key === undefined)
      throw invalid("the option address needs the option key, with a secret of the nodes' --web-key-file")
    this.#token = token
    this.#guest = guest
    this.#key = key?.trim()
    this.#address = address ?? undefined
    this.#timeout = checkedTime(timeout)
  }

  /**
   * Runs a view on a state that includes every call that has ended, at any node.
   *
   * @param {string} view @param {any[]} [args] @param {{ room?: string, timeout?: number }} [options]
   */
  query = async (view, args = [], options = {}) => {
    checkOptions('query', options, ['room', 'timeout'])
    const body = { view, args: checkedArguments('query', view, args), room: roomOf(options) }
    const timeout = checkedTime(options.timeout ?? this.#timeout)
    const { answer, error, why } = await this.#ask('query', body, timeout)
    if (answer) return answer.value
    if (error) throw errorOf(`the view ${view}`, error, body.args)
    throw new ConfluxError(`the query ${view} got no answer within ${timeout} ms (${why})`, 'timeout')
  }

  /**
   * Performs a mutation or a method. All tries have one request id, so the call takes effect at most once.
   *
   * @param {string} method @param {any[]} [args] @param {{ room?: string, timeout?: number }} [options]
   */
  perform = async (method, args = [], options = {}) => {
    checkOptions('perform', options, ['room', 'timeout'])
    const checked = checkedArguments('perform', method, args)
    const body = { method, args: checked, room: roomOf(options), request_id: randomHex(16) }
    const timeout = checkedTime(options.timeout ?? this.#timeout)
    const { answer, error, why, mayHaveRun } = await this.#ask('perform', body, timeout)
    if (answer) return answer.result
    const obstacle = obstacleIn(error ?? {})
    if (obstacle !== null) throw obstacleError(method, obstacle, mayHaveRun)
    // Only the leader knows of earlier tries. A node refuses a token or an unknown method without asking it.
    const isFromLeader =
      error?.code === 'rejected' || (error?.code === 'failed' && error.reason !== 'unknown_method')
    if (error && (isFromLeader || !mayHaveRun)) throw errorOf(`the call of ${method}`, error, checked)
    if (mayHaveRun)
      throw new ConfluxError(`${method} got no answer, and may still take effect (${why})`, 'unknown')
    throw new ConfluxError(
      `${method} could not be sent within ${timeout} ms, and has no effect (${why})`,
      'never_proposed',
    )
  }

  /** Returns the queries and calls of one room. This sends nothing. @param {string} room */
  room = (room) => {
    checkedRoom(room)
    return {
      name: room,
      query: async (/** @type {string} */ view, /** @type {any[]} */ args = [], options = {}) => {
        checkOptions("a room's query", options, ['timeout'])
        return this.query(view, args, { ...options, room })
      },
      perform: async (/** @type {string} */ method, /** @type {any[]} */ args = [], options = {}) => {
        checkOptions("a room's perform", options, ['timeout'])
        return this.perform(method, args, { ...options, room })
      },
    }
  }

  /** Requests a path of the server functions, once, from the node that has last answered. @param {string} path @param {RequestInit} [init] */
  fetch = async (path, init) => {
    // The token and the key must not reach another host.
    if (typeof path !== 'string' || !path.startsWith('/'))
      throw invalid(`fetch takes a path such as /api/files, got ${JSON.stringify(path)}`)
    const isRead = ['GET', 'HEAD'].includes(init?.method?.toUpperCase() ?? 'GET')
    const headers = await this.#headers(init?.headers, isRead)
    if (this.#address !== undefined) headers.set('conflux-web-address', this.#address)
    const origin = this.#origins[lastAnswering.get(this.#origins.join()) ?? 0]
    return globalThis.fetch(origin + path, { cache: 'no-store', ...init, headers, redirect: 'manual' })
  }

  /** Only a read gets a made-up guest: no browser could become that guest, and so own what it writes. @param {HeadersInit | undefined} others @param {boolean} isRead */
  async #headers(others, isRead) {
    const token = checkedToken(
      (typeof this.#token === 'function' ? await this.#token() : this.#token) ?? null,
    )
    const headers = new Headers(others)
    if (this.#key !== undefined) headers.set('conflux-web-key', this.#key)
    const guest = this.#guest ?? (isRead ? (this.#reader ??= randomHex(32)) : undefined)
    if (token === null && guest === undefined) {
      headers.delete('authorization')
      return headers
    }

    const credentials = token === null ? `Guest ${guest}` : `Bearer ${token}`
    // The error of `Headers` would show the secret.
    if (!/^[ -~]+$/.test(credentials))
      throw invalid('over HTTP, a token or a secret may have only printable ASCII')
    headers.set('authorization', credentials)
    return headers
  }

  /**
   * Tries the nodes in turn, until one gives a final answer or the time is over. `mayHaveRun` covers all tries.
   *
   * @param {'query' | 'perform'} verb @param {object} fields @param {number} timeout @returns {Promise<Try>}
   */
  async #ask(verb, fields, timeout) {
    const headers = await this.#headers({ 'content-type': 'application/json' }, verb === 'query')
    if (!headers.has('authorization'))
      throw new ConfluxError(
        "the call was not sent, because the client has no user: pass the user's token, or a guest's secret as the option guest",
        'unauthorized',
      )
    const body = JSON.stringify({ ...fields, address: this.#address })
    const list = this.#origins.join()
    const { length } = this.#origins
    const first = lastAnswering.get(list) ?? 0
    const deadline = performance.now() + timeout
    let mayHaveRun = false
    for (let nth = 0; ; nth++) {
      const place = (first + nth) % length
      const round = Math.floor(nth / length)
      const time = Math.min(TRY_MS * 2 ** round, deadline - performance.now())
      const tried = await send(`${this.#origins[place]}/conflux/${verb}`, headers, body, time)
      mayHaveRun ||= tried.mayHaveRun
      const { answer, error, why } = tried
      // During an overload, a later try can still learn the outcome of an earlier one.
      const isEnded = error?.reason === 'held' || (error?.reason === 'overloaded' && !mayHaveRun)
      if (answer || isEnded || (error && !TEMPORARY.has(error.code))) {
        lastAnswering.set(list, place)
        return { ...tried, mayHaveRun }
      }

      const isEndOfRound = (nth + 1) % length === 0
      let pause = isEndOfRound ? Math.min(PAUSE_MS * 2 ** round, BUSY_MS) : 0
      // Each node has limits of its own, so trying the next one at once would multiply them.
      if (error?.code === 'busy') pause = BUSY_MS
      if (performance.now() + pause >= deadline) return { why, mayHaveRun }
      await new Promise((resolve) => {
        setTimeout(resolve, pause)
      })
      // This process may have been frozen.
      if (performance.now() >= deadline) return { why, mayHaveRun }
    }
  }
}

/** Makes one try. @param {string} url @param {Headers} headers @param {string} body @param {number} timeMs @returns {Promise<Try>} */
async function send(url, headers, body, timeMs) {
  const signal = AbortSignal.timeout(Math.max(1, Math.ceil(timeMs)))
  let status
  let text
  try {
    const response = await fetch(url, {
      method: 'POST',
      headers,
      body,
      signal,
      cache: 'no-store',
      redirect: 'manual',
    })
    status = response.status
    text = await response.text()
  } catch (error) {
    // A framework's `fetch` may throw errors of its own, by which it ends a rendering.
    if (!signal.aborted && /** @type {Error} */ (error)?.name !== 'TypeError') throw error
    const { cause } = /** @type {{ cause?: { code?: string } }} */ (error)
    return {
      why: `${url}: ${cause?.code ?? messageOf(error)}`,
      mayHaveRun: !NOT_CONNECTED.has(cause?.code ?? ''),
    }
  }

  const parsed = parsedObject(text)
  if (status === 200 && parsed) return { answer: parsed, why: '', mayHaveRun: true }
  const error = parsed?.error
  if (typeof error?.code !== 'string')
    return { why: `${url}: the status ${status}`, mayHaveRun: status >= 500 || status < 300 }
  const message =
    error.code === 'no_such_path' ? "this is no users' port of a release with these routes" : error.message
  return {
    error,
    why: `${url}: ${message}`,
    mayHaveRun: error.code === 'unknown' || error.code === 'forgotten',
  }
}

/** A proxy's answer may be anything. @param {string} text */
function parsedObject(text) {
  try {
    const parsed = JSON.parse(text)
    return typeof parsed === 'object' ? parsed : null
  } catch {
    return null
  }
}

/** Returns the error that a page would get. @param {string} subject @param {NodeError} error @param {unknown} args */
function errorOf(subject, error, args) {
  const { code, message = code } = error
  if (code === 'rejected' || code === 'failed') return refusalOf(subject, code, error, args)
  if (code === 'unauthorized') return new ConfluxError(message, code)
  if (code === 'too_large') return overLimit(`the arguments of ${subject} are too large: ${message}`)
  return invalid(`the node has refused ${subject}: ${message}`)
}
