// A page's WebSocket, its reconnects and its numbered calls. The users' client and the Redux store both use this file.
// `docs/reference/users-socket.md` describes the messages.
import { Inbox, features } from './inbox.js'

/**
 * @typedef {object} Owner the code that uses a connection
 * @property {(url: string) => any} createSocket
 * @property {() => Promise<() => object>} prepare is awaited before each attempt. Its result returns the credentials for `hello`
 * @property {(welcome: any, isRenewal: boolean) => boolean} onWelcome opens the views. Returns `false` if it has ended the socket
 * @property {() => void} onReady is called once a new socket carries calls
 * @property {(update: any) => void} onUpdate
 * @property {() => void} [onBehind] is called while an update takes long to arrive
 * @property {() => void} [onPing]
 * @property {(release: string) => void} [onRelease] gets the hash of the deployed application
 * @property {(error: { code: string, message: string }) => void} onRefusal must end the socket
 * @property {(link: Link, isPageHide: boolean) => void} onLoss is called after the next attempt has been scheduled
 * @property {(call: any) => boolean} admits whether a call may be sent now. Later calls wait behind it, unless it is removed
 */

/**
 * @typedef {object} Link one attempt to connect, and its socket
 * @property {any} socket `null` while the credentials are awaited
 * @property {boolean} isOpened
 * @property {boolean} isWelcomed
 * @property {number} heardAt when the last message arrived, by `Date.now`: other clocks and timers stop while a device sleeps
 * @property {number} taken the number of updates so far, which each call reports
 * @property {number} timerSetAt when the timer for silence was last set
 */

/**
 * @typedef {object} Numbered a call without a final answer
 * @property {string} body the fields `room`, `method` and `args`, as a JSON object
 * @property {number} number 0 until it is first sent, so that a call that never leaves makes no gap
 * @property {string} since the cluster's time when it was first sent
 * @property {boolean} isDue whether it must be sent again
 * @property {number} openCopies the number of sent copies that may have run, or may still
 */

/** @typedef {Readonly<{ reason: 'held' | 'overloaded', hold?: string }>} Obstacle the reason that a quick repeat of a call cannot succeed */

// The node's limits. It closes a socket that exceeds one.
export const CALLS_MAX = 16
const ROOM_BYTES_MAX = 128
export const NAME_BYTES_MAX = 256

/** The part of a message that is reserved for its numbers and times. */
export const ENVELOPE_BYTES = 256

/** A node pings every 5 s. */
const SILENCE_MS = 15_000

/** New calls wait while a ping is overdue. The socket is probably dead, and the cluster may refuse a repeat with an old time. */
const OVERDUE_MS = 7000

/** How often the client checks whether the device has slept. */
const WATCH_MS = 2000

/** The time to open a socket while there is another way to try. */
const OPEN_MS = 4000

const RETRY_MS = 50
const BACKOFF_MS_MIN = 200
const BACKOFF_MS_MAX = 5000
const BUSY_MS = 2000

const AGENT = globalThis.navigator?.userAgent ?? ''

/** After sockets have failed, Firefox delays the next one by up to a minute, and Chromium by up to 5 s. */
const DELAYS_SOCKETS = /(Firefox|Chrome)\//.test(AGENT)

/** From this number of failures on, those browsers open a socket only once the node answers by HTTP. */
const PROBE_AFTER_FAILURES = 3

/** Something may block only that request, so a socket is tried anyway after this time. Failures that are so rare cause no delay. */
const PROBING_MS_MAX = AGENT.includes('Firefox/') ? 70_000 : 20_000

/** The origins that the page's `connect-src` has refused. @type {Set<string>} */
const forbidden = new Set()

/** @param {SecurityPolicyViolationEvent} event */
function noteViolation({ blockedURI, disposition }) {
  if (disposition === 'enforce') forbidden.add(originOf(blockedURI))
}

/** Returns the origin of an HTTP request to a URL. @param {string} url */
const originOf = (url) => url.replace(/^ws/, 'http').split('/', 3).join('/')

const NO_TOKEN = 'the token function did not return'

/** @template {Numbered} Call */
export class Connection {
  /** @type {Link | null} */
  link = null
  /** The number of sockets that have ended since one last worked. */
  failures = 0
  /** The reason that the last socket ended. */
  lastFailure = ''
  /** The limits in the last `welcome`. Until then, views and calls wait unchecked. */
  limits = { views: Infinity, messageBytes: Infinity, argumentBytes: Infinity }
  /** Identifies the calls of this connection across sockets. It is drawn with the first one, because a server's rendering may forbid randomness. */
  #page = ''
  /** The calls that were never sent, in order. @type {Set<Call>} */
  queued = new Set()
  /** The calls that were sent, in the order of their numbers. @type {Map<number, Call>} */
  sent = new Map()
  /** Whether new timers let a program in Node exit. */
  isBackground = false
  #urls
  #owner
  /** The number of attempts in a row that get only `OPEN_MS`. */
  #shortAttempts
  /** The index of the current address. */
  #turn = 0
  /** These timers end with the link. @type {Map<string, ReturnType<typeof setTimeout>>} */
  #timers = new Map()
  #lastNumber = 0
  #hasReadFailed = false
  /** When the last socket was created, by `Date.now`. */
  #socketAt = 0
  /** The cluster's time in the last `welcome` or `ping`. */
  #time = ''

  /** @param {string[]} urls @param {Owner} owner @param {boolean} hasFallback whether the owner can do without a socket */
  constructor(urls, owner, hasFallback) {
    this.#urls = urls
    this.#owner = owner
    this.#shortAttempts = hasFallback ? urls.length : urls.length - 1
  }

  get isWelcomed() {
    return this.link !== null && this.link.isWelcomed
  }

  /** Returns whether a call has left on the current socket. @param {Numbered} call */
  isOnItsWay(call) {
    return this.isWelcomed && call.number > 0 && !call.isDue
  }

  /** The cluster's time for a call that is first sent now. It is `undefined` while a ping is overdue. */
  get freshTime() {
    return this.#silence() > OVERDUE_MS ? undefined : this.#time
  }

  /** The id of the cluster that was last heard. A restored cluster has a new one. */
  get clusterId() {
    return this.#time.split('-')[0]
  }

  /** The number of times that every address has failed since a socket last worked. */
  get rounds() {
    return this.failures / this.#urls.length
  }

  /** Opens a socket now, in place of the current one. */
  async connect() {
    this.disconnect()
    /** @type {Link} */
    const link = (this.link = {
      socket: null,
      isOpened: false,
      isWelcomed: false,
      heardAt: 0,
      taken: 0,
      timerSetAt: 0,
    })
    globalThis.addEventListener?.('pagehide', this.#onPageHide)
    this.#expect(NO_TOKEN, SILENCE_MS)
    try {
      // `prepare` may use the owner, whose constructor has not returned yet.
      await Promise.resolve()
      if (link !== this.link) return
      const credentials = await this.#owner.prepare()
      if (link === this.link && this.#mustProbe()) await this.#probe()
      if (link === this.link) this.#openSocket(link, credentials())
    } catch (error) {
      if (link === this.link) this.#lose(messageOf(error))
    }
  }

  /** Resolves if a socket to the current address opens. That socket carries no message. `prepare` may call this. */
  async reachNode() {
    const link = /** @type {Link} */ (this.link)
    if (this.#mustProbe()) await this.#probe()
    if (link !== this.link) return
    const socket = this.#createSocket(link)
    await new Promise((resolve, reject) => {
      socket.addEventListener('open', resolve)
      for (const type of ['error', 'close'])
        socket.addEventListener(type, () => reject(new Error('the socket failed')))
    })
    link.socket = null
    socket.close()
    if (link === this.link) this.#expect(NO_TOKEN, SILENCE_MS)
  }

  #mustProbe() {
    const isRecent = Math.abs(Date.now() - this.#socketAt) < PROBING_MS_MAX
    const isAllowed = !forbidden.has(originOf(this.url))
    return DELAYS_SOCKETS && this.failures >= PROBE_AFTER_FAILURES && isRecent && isAllowed
  }

  /** Rejects unless a node answers at the current address. */
  async #probe() {
    this.#expect('the node did not answer', OPEN_MS)
    globalThis.addEventListener?.('securitypolicyviolation', noteViolation)
    const { status } = await fetch(this.url.replace(/^ws/, 'http'), { mode: 'no-cors', cache: 'no-store' })
    // A proxy answers in this way for a node that is down.
    if (status >= 500) throw new Error(`the answer has the status ${status}`)
  }

  /** @param {Link} link */
  #createSocket(link) {
    this.#socketAt = Date.now()
    link.socket = this.#owner.createSocket(this.url)
    this.#expect('the socket did not open', this.failures < this.#shortAttempts ? OPEN_MS : SILENCE_MS)
    return link.socket
  }

  /** Ends the current socket, and opens another after a pause. @param {number} [pauseMin] */
  connectLater(pauseMin = 0) {
    this.disconnect()
    const pause = Math.min(BACKOFF_MS_MIN * 2 ** Math.floor(this.rounds), BACKOFF_MS_MAX)
    this.failures += 1
    this.after('link', jittered(Math.max(pauseMin, pause)), () => this.connect())
  }

  /** The address of the current socket, or of the next one. */
  get url() {
    return this.#urls[this.#turn]
  }

  /** Ends the current socket and all timers. The calls stay. */
  disconnect() {
    const socket = this.link?.socket
    this.link = null
    for (const timer of this.#timers.values()) clearTimeout(timer)
    this.#timers.clear()
    globalThis.removeEventListener?.('pagehide', this.#onPageHide)
    globalThis.removeEventListener?.('pageshow', this.#onPageShow)
    // `close` of the package `ws` waits 30 s for a dead peer, and keeps the process alive.
    if (socket?.terminate) socket.terminate()
    else socket?.close()
  }

  /** Tries the next address after a node has refused the socket for now. @param {{ code: string, message: string }} error */
  moveOn({ code, message }) {
    this.#lose(message, code === 'busy' ? BUSY_MS : 0)
  }

  /** Numbers calls from 1 again, under a new identity. No call may be in `sent`, and the next message must be `hello`. */
  newPage() {
    this.#page = ''
    this.#lastNumber = 0
  }

  /** Sets a timer that ends with the socket, in place of the one with the same name. @param {string} name @param {number} ms @param {() => void} run */
  after(name, ms, run) {
    clearTimeout(this.#timers.get(name))
    const timer = setTimeout(() => {
      this.#timers.delete(name)
      run()
    }, ms)
    this.#timers.set(name, timer)
    if (this.isBackground) timer.unref?.()
  }

  /** Ends a timer of `after`. @param {string} name */
  cancel(name) {
    clearTimeout(this.#timers.get(name))
    this.#timers.delete(name)
  }

  /** @param {object | string} message an object, or its JSON */
  send(message) {
    const socket = this.link?.socket
    // A socket that is closing reports that by an event.
    if (socket?.readyState === 1) socket.send(typeof message === 'string' ? message : JSON.stringify(message))
  }

  /** Sends a call after all earlier ones, and repeats it until it is removed. @param {Call} call */
  add(call) {
    this.queued.add(call)
    this.sendCalls()
  }

  /** @param {Call} call */
  remove(call) {
    if (call.number > 0) this.sent.delete(call.number)
    else this.queued.delete(call)
  }

  /**
   * Returns the call that an answer ends. Returns nothing if the call was removed, or is to be repeated.
   * A `retry` ends a call only for an obstacle. The call's `openCopies` then says whether it may take effect.
   *
   * @param {{ number: number, outcome: string, reason?: string }} answer
   */
  endedBy({ number, outcome, reason }) {
    const call = this.sent.get(number)
    if (call === undefined || outcome !== 'retry') return call
    // A reason proves that one copy never runs. It says nothing about the earlier copies.
    if (reason !== undefined) call.openCopies -= 1
    if (reason === 'held' || (reason === 'overloaded' && call.openCopies === 0)) return call
    call.isDue = true
    this.pauseCalls()
    return undefined
  }

  /** Sends as many new calls as the node allows. */
  sendCalls() {
    if (this.queued.size === 0 || !this.isWelcomed || this.#timers.has('retry')) return
    const since = this.freshTime
    if (since === undefined) return
    const oldest = this.sent.keys().next().value ?? this.#lastNumber + 1
    for (const call of this.queued) {
      if (this.#lastNumber + 1 >= oldest + CALLS_MAX) break
      if (!this.#owner.admits(call)) {
        if (this.queued.has(call)) break
        continue
      }
      call.number = ++this.#lastNumber
      call.since = since
      this.queued.delete(call)
      this.sent.set(call.number, call)
      this.#sendCall(call, oldest)
    }
  }

  /** Sends no call for a moment. New calls wait as well: the leader would refuse them until the earlier ones are repeated. @param {number} [ms] */
  pauseCalls(ms = RETRY_MS) {
    if (this.isWelcomed && !this.#timers.has('retry')) this.after('retry', jittered(ms), () => this.#resume())
  }

  /** Sends the repeats that are due, and then new calls. */
  #resume() {
    const [oldest] = this.sent.keys()
    for (const call of this.sent.values()) if (call.isDue) this.#sendCall(call, oldest)
    this.sendCalls()
  }

  /** @param {Call} call @param {number} oldest */
  #sendCall(call, oldest) {
    const { number, since, isDue, body } = call
    call.isDue = false
    call.openCopies += 1
    const taken = this.link?.taken ? `"taken":${this.link.taken},` : ''
    this.send(
      `{"type":"call","number":${number},"oldest":${oldest},"since":${JSON.stringify(since)},"again":${isDue},${taken}${body.slice(1)}`,
    )
  }

  /** @param {Link} link @param {object} credentials */
  #openSocket(link, credentials) {
    const socket = this.#createSocket(link)
    const on = (/** @type {string} */ type, /** @type {(event: any) => void} */ handle) => {
      socket.addEventListener(type, (/** @type {any} */ event) => {
        if (link === this.link) handle(event)
      })
    }
    on('open', () => {
      link.isOpened = true
      link.heardAt = Date.now()
      this.#expect('the node did not answer', SILENCE_MS)
      this.send({
        type: 'hello',
        page: (this.#page ||= randomHex(16)),
        ...credentials,
        sent: Math.max(0, ...this.sent.keys()),
        features: features(this.#hasReadFailed),
      })
    })
    const inbox = new Inbox(
      (message) => link === this.link && this.#receive(link, message),
      () => link === this.link && this.#owner.onBehind?.(),
      (error) => {
        this.#hasReadFailed = true
        if (link === this.link) this.#lose(`a message could not be read: ${messageOf(error)}`)
      },
    )
    socket.binaryType = 'arraybuffer'
    on('message', ({ data }) => inbox.add(data))
    on('error', ({ message }) =>
      this.#lose(
        message || "the socket failed; if the node is up, check that it admits this page's origin (--origin)",
      ),
    )
    on('close', () => this.#lose('the socket closed'))
  }

  /** @param {Link} link @param {any} message */
  #receive(link, message) {
    const now = Date.now()
    // Messages that arrived during a sleep are old. A change of the user still holds, though, and must hide the previous user's values.
    const isOld = link.isOpened && now - link.heardAt > SILENCE_MS
    if (isOld && message.code !== 'other_user') return this.#loseSilentLink()
    link.heardAt = now
    // Updates can be too frequent to set a timer for each.
    if (message.type !== 'update' || Math.abs(now - link.timerSetAt) > 1000) {
      link.timerSetAt = now
      this.#expect('the node was silent', SILENCE_MS)
    }
    if (typeof message.release === 'string') {
      this.#owner.onRelease?.(message.release)
      if (link !== this.link) return
    }
    switch (message.type) {
      case 'update':
        link.taken += 1
        this.failures = 0
        return this.#owner.onUpdate(message)
      case 'welcome':
        return this.#welcome(link, message)
      case 'ping':
        this.#time = message.time
        this.failures = 0
        this.send({ type: 'pong' })
        this.#owner.onPing?.()
        return this.sendCalls()
      case 'error':
        return this.#owner.onRefusal(message)
    }
  }

  /** @param {Link} link @param {{ time: string, limits?: object }} welcome */
  #welcome(link, welcome) {
    this.#time = welcome.time
    this.limits = { ...this.limits, ...welcome.limits }
    // Views go first, so that they include every call that is answered.
    if (!this.#owner.onWelcome(welcome, link.isWelcomed) || link.isWelcomed) return
    link.isWelcomed = true
    for (const call of this.sent.values()) call.isDue = true
    this.#resume()
    this.#watch()
    this.#owner.onReady()
  }

  /** Returns the time since the last message. */
  #silence() {
    return Date.now() - (this.link?.heardAt ?? 0)
  }

  #watch() {
    this.after('watch', WATCH_MS, () =>
      this.#silence() > SILENCE_MS ? this.#loseSilentLink() : this.#watch(),
    )
  }

  #loseSilentLink() {
    this.#lose(`the node was silent for ${Math.round(this.#silence() / 1000)} s`)
  }

  /** Gives up the current socket, and tries the next address. @param {string} why @param {number} [pauseMin] */
  #lose(why, pauseMin) {
    const { link } = this
    if (link === null) return
    this.lastFailure = `${this.#urls[this.#turn]}: ${why}`
    this.#turn = (this.#turn + 1) % this.#urls.length
    this.connectLater(pauseMin)
    this.#owner.onLoss(link, false)
  }

  /** The back/forward cache would keep the socket open, and so the user present. */
  #onPageHide = () => {
    const link = /** @type {Link} */ (this.link)
    this.disconnect()
    globalThis.addEventListener('pageshow', this.#onPageShow)
    this.#owner.onLoss(link, true)
  }

  #onPageShow = () => this.connect()

  /** Gives up the link unless something happens in time. @param {string} failure @param {number} ms */
  #expect(failure, ms) {
    this.after('link', ms, () => this.#lose(`${failure} for ${ms / 1000} s`))
  }
}

/** Returns the obstacle that a node's refusal names, or `null`. @param {{ reason?: string, hold?: string }} refusal @returns {Obstacle | null} */
export function obstacleIn({ reason, hold }) {
  if (reason === 'held') return { reason, hold }
  return reason === 'overloaded' ? { reason } : null
}

/** Returns the end of an error's message: the obstacle, and the next step. @param {Obstacle} obstacle @param {boolean} mayRun whether the call may take effect */
export function explanationOf({ reason, hold }, mayRun) {
  const step = mayRun ? 'Check whether the call has taken effect' : 'Perform the call again'
  if (reason === 'overloaded') return `the cluster is overloaded. ${step} after a pause`
  return `an operator holds a room that it needs (hold ${hold}). ${step} once the hold is released`
}

/** Returns the address of a port's socket. @param {URL} url */
export const socketUrlOf = (url) =>
  `${url.protocol.replace('http', 'ws')}//${url.host}${url.pathname.replace(/\/(socket)?$/, '')}/socket${url.search}`

/** Returns why a value is not the name of a room, or `null` if it is one. @param {unknown} room */
export function roomProblem(room) {
  const isText = typeof room === 'string'
  if (
    isText &&
    /^[^\p{Cc}\p{Cs}]+$/u.test(room) &&
    fits(room, ROOM_BYTES_MAX) &&
    !room.startsWith('$serde_json::')
  )
    return null
  const got = isText ? JSON.stringify(room.slice(0, 140)) : room === null ? 'null' : typeof room
  return `a room's name must be text of 1 to ${ROOM_BYTES_MAX} bytes without control characters, got ${got}`
}

/** @param {any} error */
export const messageOf = (error) =>
  typeof error === 'object' && error !== null
    ? (error.message ?? 'an error without a message')
    : String(error)

/** Returns the length in UTF-8. jsdom has no `TextEncoder`. @param {string} text */
export const bytesOf = (text) => (/^[ -~]*$/.test(text) ? text.length : new Blob([text]).size)

/** Encoding is slow, and a UTF-16 unit takes at most 3 bytes. @param {string} text @param {number} bytes */
export const fits = (text, bytes) => text.length * 3 <= bytes || bytesOf(text) <= bytes

/** @param {number} bytes */
export const randomHex = (bytes) =>
  Array.from(crypto.getRandomValues(new Uint8Array(bytes)), (byte) =>
    byte.toString(16).padStart(2, '0'),
  ).join('')

/** Spreads out the pages that lost the same node. @param {number} ms */
export const jittered = (ms) => ms * (0.5 + Math.random() / 2)
