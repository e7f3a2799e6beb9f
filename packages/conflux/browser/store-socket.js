// The store's transport over the operators' socket. One WebSocket carries the state and up to 16 calls.
import { ConfluxError } from './client.js'
import {
  Connection,
  ENVELOPE_BYTES,
  NAME_BYTES_MAX,
  explanationOf,
  fits,
  obstacleIn,
  socketUrlOf,
} from './connection.js'
import { frozen, patched, reusing } from './patch.js'
import { copied } from './values.js'

/**
 * @typedef {import('./connection.js').Numbered & {
 *   call: import('./store.js').Call, requestId: string, waiters: Set<Waiter>, answer: any,
 * }} Entry a call on the socket. After a timeout it has no waiter, and is still repeated until the cluster decides it
 */

/**
 * @typedef {object} Waiter a perform that waits for the answer to an entry
 * @property {import('./store.js').Call} call
 * @property {(answer: { action: any, result?: unknown }) => void} resolve
 * @property {(error: Error) => void} reject
 * @property {ReturnType<typeof setTimeout>} [timer]
 */

/** The status that HTTP gives each error. @type {Record<string, number>} */
const STATUSES = {
  rejected: 409,
  conflict: 409,
  failed: 500,
  unknown_method: 422,
  bad_arguments: 422,
  forbidden: 403,
}

/** The errors of HTTP that also hold for an earlier try of the same call. */
const OUTCOMES = new Set(['rejected', 'conflict', 'failed', 'not_visible', 'unknown'])

/** The number of calls with an `unknown` outcome that can be repeated without HTTP. */
const UNKNOWN_MAX = 100

/** The pause between the repeats of a call that may have run, while its room is held. */
const HELD_MS = 1000

export class SocketTransport {
  isHolding = false
  #host
  #fallBack
  /** @type {Connection<Entry>} */
  #connection
  /** The node's state. @type {any} */
  #state
  #index = -1
  /** @type {unknown} */
  #generation
  /** The start of the request ids of this page's calls. */
  #requestPrefix = ''
  /** When a node last decided a call of this store. */
  #progressAt = 0
  /** The calls that timed out after they were sent, by request id. @type {Map<string, Entry>} */
  #unknown = new Map()
  /** The cluster remembers 16 calls of a page. After an `unknown`, later calls use a new page, so that they do not displace it. */
  #isPageSpent = false
  /** Whether the socket is closed because the page is hidden. */
  #isPaused = false
  /** The number of sockets that have ended since the last state arrived. */
  #losses = 0
  /** Whether the node has ended the current socket for a reason that applies to HTTP as well. */
  #isUnavailable = false
  /** The number of sockets that have failed since HTTP was found to work; `null` while that is not known. @type {number | null} */
  #refusedUpgrades = null
  #isProbing = false
  #end = new AbortController()

  /**
   * @param {import('./store.js').Host} host
   * @param {any} WebSocket
   * @param {(undecided: import('./store.js').Call[]) => import('./store.js').Transport} fallBack replaces this transport
   */
  constructor(host, WebSocket, fallBack) {
    this.#host = host
    this.#fallBack = fallBack
    this.#connection = new Connection(
      host.client.addresses.map(socketUrlOf),
      {
        createSocket: (url) => new WebSocket(url),
        prepare: async () => () => ({ token: host.token }),
        onWelcome: (welcome) => this.#welcome(welcome),
        onReady: () => this.#proceed(),
        onUpdate: (update) => this.#update(update),
        onRefusal: (error) => this.#endedByNode(error),
        onLoss: ({ isOpened }, isPageHide) => (isPageHide ? undefined : this.#lose(isOpened)),
        admits: (entry) => !this.#isPageSpent && !this.#needsHttp(entry),
      },
      true,
    )
    globalThis.document?.addEventListener('visibilitychange', this.#proceed)
    this.#connection.connect()
  }

  /** @param {import('./store.js').Call} call @returns {Promise<any>} */
  perform(call) {
    return new Promise((resolve, reject) => {
      const body = JSON.stringify({ room: this.#host.room, method: call.name, args: call.args })
      const earlier = this.#unknown.get(call.requestId)
      /** @type {Entry} */
      const entry =
        earlier?.body === body
          ? earlier
          : {
              body,
              number: 0,
              since: '',
              isDue: false,
              openCopies: 0,
              call,
              requestId: '',
              waiters: new Set(),
              answer: null,
            }
      /** @type {Waiter} */
      const waiter = { call, resolve, reject }
      entry.waiters.add(waiter)
      this.#watch(entry, waiter)
      if (entry !== earlier) this.#connection.add(entry)
      else if (entry.answer !== null) this.#settle(entry)
      this.#proceed()
    })
  }

  /** @param {import('./store.js').Call} call */
  isOnItsWay(call) {
    const connection = this.#connection
    return [...connection.sent.values()].some((entry) => entry.call === call && connection.isOnItsWay(entry))
  }

  close() {
    this.#end.abort()
    globalThis.document?.removeEventListener('visibilitychange', this.#proceed)
    this.#connection.disconnect()
  }

  /** @param {{ generation: unknown, elapsed: number, requestPrefix: string }} welcome */
  #welcome({ generation, elapsed, requestPrefix }) {
    this.#requestPrefix = requestPrefix
    if (this.#generation !== undefined && generation !== this.#generation) this.#host.onNewHistory()
    this.#generation = generation
    this.#host.onElapsed(elapsed)
    this.#connection.send({ type: 'view', id: 1, room: this.#host.room, name: 'state', args: [] })
    return true
  }

  /** @param {{ views?: any[], answers?: any[], last?: number, index?: number }} update */
  #update({ views: [item] = [], answers = [], last = 0, index = this.#index }) {
    if (item?.error) return this.#leave()
    if (item) {
      this.#state = item.patch ? patched(this.#state, item.patch) : reusing(this.#state, frozen(item.value))
      this.#losses = 0
      this.#refusedUpgrades = null
    }
    // A socket starts with everything that was committed, so only another history has a lower index.
    if (index < this.#index) this.#host.onNewHistory()
    this.#index = index
    for (const { number, call } of this.#connection.sent.values()) if (number <= last) call.index = 0
    for (const answer of answers) {
      const entry = this.#connection.endedBy(answer)
      if (entry === undefined) continue
      const obstacle = obstacleIn(answer)
      if (obstacle !== null) {
        this.#endByObstacle(entry, obstacle)
        continue
      }
      this.#connection.remove(entry)
      this.#progressAt = performance.now()
      entry.answer = answer
      this.#settle(entry)
    }
    // A refusal may precede the first state.
    this.#host.show(
      index < 0
        ? null
        : {
            index,
            state: this.#state,
            keep: (state) => {
              this.#state = state
            },
          },
    )
    this.#proceed()
  }

  /** Ends the performs that wait for an entry. The state includes its effect. @param {Entry} entry */
  #settle(entry) {
    const { number: _, outcome, action, result, code = outcome, message, ...more } = entry.answer
    if (outcome === 'unknown')
      return this.#abandon(entry, 'the cluster no longer knows the outcome: the call may have taken effect')
    for (const { call, resolve, reject, timer } of entry.waiters) {
      clearTimeout(timer)
      if (outcome === 'done') {
        call.index = 0
        resolve({ action, result })
      } else {
        this.#host.drop(call)
        reject(new ConfluxError(message, code, { ...more, status: STATUSES[code] }))
      }
    }
    entry.waiters.clear()
  }

  /** Ends the performs that an obstacle keeps from running. @param {Entry} entry @param {import('./connection.js').Obstacle} obstacle */
  #endByObstacle(entry, obstacle) {
    const why = explanationOf(obstacle, false)
    if (entry.openCopies === 0) return this.#refuse(entry, `the call has no effect, because ${why}`, obstacle)

    const message = `the call may take effect by an earlier try, but now ${explanationOf(obstacle, true)}`
    this.#abandon(entry, message, entry.waiters, obstacle)
    // The cluster must decide this call before the store sends a later one.
    entry.isDue = true
    this.#connection.pauseCalls(HELD_MS)
    for (const later of this.#connection.queued)
      this.#refuse(later, `it was not sent: an earlier call of this store waits, because ${why}`, obstacle)
  }

  /** Ends a call of which no copy can run. @param {Entry} entry @param {string} message @param {import('./connection.js').Obstacle} [obstacle] */
  #refuse(entry, message, obstacle) {
    this.#connection.remove(entry)
    this.#unknown.delete(entry.requestId)
    for (const waiter of entry.waiters)
      this.#fail(entry, waiter, new ConfluxError(message, 'never_proposed', { ...obstacle, status: 503 }))
  }

  /** Returns the id of a sent call for `GET /outcome`, and for a repeat by `POST /perform`. @param {Entry} entry */
  #requestIdOf({ number }) {
    return this.#requestPrefix + number.toString(16).padStart(16, '0')
  }

  /** Ends performs as `unknown`. @param {Entry} entry @param {string} message @param {Iterable<Waiter>} [waiters] @param {object} [more] fields of the error */
  #abandon(entry, message, waiters = entry.waiters, more = {}) {
    entry.requestId ||= this.#requestIdOf(entry)
    this.#isPageSpent = true
    this.#unknown.set(entry.requestId, entry)
    if (this.#unknown.size > UNKNOWN_MAX) this.#unknown.delete([...this.#unknown.keys()][0])
    for (const waiter of waiters) {
      this.#fail(
        entry,
        waiter,
        new ConfluxError(message, 'unknown', { ...more, requestId: entry.requestId, firstTry: entry.since }),
      )
    }
  }

  /** @param {Entry} entry @param {Waiter} waiter @param {Error} error */
  #fail(entry, waiter, error) {
    clearTimeout(waiter.timer)
    entry.waiters.delete(waiter)
    this.#host.drop(waiter.call)
    waiter.reject(error)
  }

  /** Ends a perform at its timeout, which starts again whenever a call is decided. @param {Entry} entry @param {Waiter} waiter */
  #watch(entry, waiter) {
    const { begun, timeout } = waiter.call
    const left = () => Math.max(begun, this.#progressAt) + timeout - performance.now()
    waiter.timer = setTimeout(() => {
      if (left() > 0) return this.#watch(entry, waiter)
      const connection = this.#connection
      if (entry.openCopies > 0)
        this.#abandon(
          entry,
          `no answer arrived within ${timeout} ms: the call may have taken effect, or may still`,
          [waiter],
        )
      else if (entry.number > 0)
        this.#refuse(entry, `the call could not run within ${timeout} ms, and has no effect`)
      else {
        connection.remove(entry)
        this.#fail(
          entry,
          waiter,
          connection.sent.size > 0
            ? new ConfluxError(
                'it was not sent: an earlier call of this store has no answer yet',
                'never_proposed',
              )
            : new ConfluxError(
                `no node can be reached: ${connection.lastFailure || 'the socket is not ready'}`,
                'unreachable',
              ),
        )
      }
      this.#host.show(null)
      this.#proceed()
    }, left())
  }

  /** The socket has no request ids. And a call that a node cannot read would close it, whereas HTTP refuses that call alone. @param {Entry} entry */
  #needsHttp({ call: { name, args, requestId }, body }) {
    if (requestId !== '' || !fits(name, NAME_BYTES_MAX)) return true
    try {
      copied([name, args], '')
    } catch {
      return true
    }
    return !fits(body, this.#connection.limits.messageBytes - ENVELOPE_BYTES)
  }

  /** Takes the next step after any change of the calls or of the page's visibility. */
  #proceed = () => {
    if (this.#end.signal.aborted) return
    const connection = this.#connection
    connection.sendCalls()
    const [next] = connection.queued
    const isIdle = Array.from(connection.sent.values()).every(({ waiters }) => waiters.size === 0)
    if (isIdle && next !== undefined && this.#needsHttp(next)) return this.#leave()
    const isHidden = !this.#host.background && globalThis.document?.hidden === true
    if (isHidden && isIdle && next === undefined && this.#index >= 0) {
      this.#isPaused = true
      return connection.disconnect()
    }
    const needsPage = this.#isPageSpent && connection.sent.size === 0 && next !== undefined
    if (needsPage) {
      connection.newPage()
      this.#isPageSpent = false
    }
    if (needsPage || this.#isPaused) connection.connect()
    this.#isPaused = false
  }

  /** @param {{ code: string, message: string }} error */
  #endedByNode(error) {
    // HTTP gives the application the errors that it expects, such as `unauthorized`.
    if (!['unavailable', 'busy', 'timeout'].includes(error.code)) return this.#leave()
    this.#isUnavailable = error.code === 'unavailable'
    this.#connection.moveOn(error)
    this.#isUnavailable = false
  }

  /** @param {boolean} wasOpened */
  #lose(wasOpened) {
    const nodes = this.#host.client.addresses.length
    if (this.#isUnavailable && this.#index >= 0) {
      this.#refusedUpgrades = null
      return
    }
    this.#losses += 1
    // A browser cannot tell a proxy without upgrades from a node that is down.
    if (this.#index < 0 && this.#losses >= nodes) return this.#leave()
    if (this.#refusedUpgrades === null) {
      if (this.#losses >= 2 * nodes) this.#probe(wasOpened)
    } else if ((this.#refusedUpgrades += 1) > nodes) this.#leave()
  }

  /** Finds out whether the nodes answer by HTTP, although no socket brings a state. @param {boolean} wasOpened */
  async #probe(wasOpened) {
    if (this.#isProbing) return
    this.#isProbing = true
    // A status means that something has answered.
    const works = await this.#host.client.getElapsed(this.#end.signal).then(
      () => true,
      ({ status = 500 }) => status < 500,
    )
    this.#isProbing = false
    if (!works || this.#losses === 0 || this.#end.signal.aborted) return
    // If the socket did not open, its node may have started only since then.
    if (wasOpened) this.#leave()
    else this.#refusedUpgrades = 0
  }

  /** Hands the store over to HTTP for good. That decides the calls that were sent, before it sends the others. */
  #leave() {
    const { sent, queued } = this.#connection
    this.close()
    for (const entry of sent.values()) {
      // A state from HTTP does not say which of these calls it contains, so their predictions could show twice.
      const repeat = { requestId: this.#requestIdOf(entry), firstTry: entry.since, prediction: null }
      for (const { call } of [entry, ...entry.waiters]) Object.assign(call, repeat)
    }
    const transport = this.#fallBack(Array.from(sent.values(), ({ call }) => ({ ...call })))
    for (const { number, waiters } of [...sent.values(), ...queued]) {
      for (const { call, resolve, reject, timer } of waiters) {
        clearTimeout(timer)
        call.begun = Math.max(call.begun, this.#progressAt)
        transport
          .perform(call)
          .then(resolve, (error) =>
            reject(number === 0 || OUTCOMES.has(error.code) ? error : stillUnknown(call, error)),
          )
      }
    }
    this.#host.show(null)
  }
}

/** @param {import('./store.js').Call} call @param {Error} cause why its repeat has failed */
function stillUnknown({ requestId, firstTry }, cause) {
  const message = `the socket ended before the answer, and the call may have taken effect; repeating it failed: ${cause.message}`
  return new ConfluxError(message, 'unknown', { requestId, firstTry, cause })
}
