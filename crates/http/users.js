/**
 * The client for the users' port of a conflux cluster, for browsers and Node.
 *
 *     import { connect } from '/users.js'   // or 'conflux/users' of the npm package
 *     const client = connect('http://127.0.0.1:3000', { token: () => auth.getToken() })
 *     const mine = client.view('mine', [])
 *     mine.subscribe(() => console.log(mine.get()))
 *     await client.perform('book', [12], { predict: { mine: (seats) => [...seats, 12] } })
 *     await client.room('table-7').perform('play', ['QH'])
 *
 * One WebSocket carries all views and calls. `docs/reference/users-socket.md` describes its messages.
 */
import { copied, isObject, settled } from './values.js'

/**
 * @typedef {object} Options
 * @property {string | (() => unknown)} [token] returns the user's token, or `null` for a guest
 * @property {any} [WebSocket] the class of sockets; the global one by default
 * @property {string} [guest] the secret that identifies a guest
 * @property {number} [timeout] of performs, in milliseconds
 * @property {(error: Error) => void} [onError] receives the errors that belong to no call or view
 * @property {boolean} [lazy] connects at first use, so that rendering on a server opens no connection
 */

/** @typedef {'loading' | 'ready' | 'offline' | 'refused' | 'closed'} Status */

/** @typedef {Readonly<{ value: any, status: 'loading' | 'ready' | 'offline' | 'refused', error: ConfluxError | null }>} Snapshot */

/** @typedef {Record<string, ((value: any, args: any[]) => any) | undefined>} Predict */

/**
 * @typedef {object} Call a perform without a final answer
 * @property {string} method
 * @property {string | undefined} room
 * @property {string} body the fields `room`, `method` and `args`, as a JSON object
 * @property {number} number 0 until it is first sent, so that a call that never leaves makes no gap
 * @property {string} since the cluster's time when it was first sent
 * @property {boolean} isDue whether it must be sent again
 * @property {Predict} predict
 * @property {Map<View, { before: any, after: any } | null> | null} runs the last run of `predict` for each view; `null` if it threw
 * @property {(error?: ConfluxError) => void} settle
 */

/**
 * @typedef {object} Link one attempt to connect, and its socket
 * @property {any} socket `null` while the token is awaited
 * @property {boolean} isWelcomed
 * @property {number} heardAt when the timer for silence was last set, by `performance.now`
 * @property {Set<number>} stale the ids of the views that still show a value from an earlier socket
 * @property {any[]} held the updates that wait for those views, so that all views change together
 */

// The node's limits. It closes a socket that exceeds one.
const CALLS_MAX = 16
const NAME_BYTES_MAX = 256
const ROOM_BYTES_MAX = 128
/** A token is sent before the node has stated its limits. */
const TOKEN_BYTES_MAX = 64 * 1024 - 256
/** The part of a message that is reserved for its numbers and times. */
const ENVELOPE_BYTES = 256

/** The default timeout. It is longer than `SILENCE_MS`, so that a call survives a dead socket. */
const CALL_MS = 30_000

/** A node pings every 5 s. */
const SILENCE_MS = 15_000

/** The time to open a socket while other addresses are untried. */
const OPEN_MS = 4000

const RETRY_MS = 50
const BACKOFF_MS_MIN = 200
const BACKOFF_MS_MAX = 5000
const BUSY_MS = 2000

/** A token is renewed this long before it expires, or after half of its remaining life if that is later. */
const RENEW_AHEAD_MS = 60_000
const RENEW_MS_MIN = 250

const GUEST_KEY = 'conflux:guest'

/** An error with a machine-readable `code`. */
export class ConfluxError extends Error {
  /** @param {string} message @param {string} code @param {object} [more] */
  constructor(message, code, more) {
    super(message)
    this.name = 'ConfluxError'
    this.code = code
    Object.assign(this, more)
  }
}

/**
 * Connects a user to a cluster.
 *
 * @param {string | URL | readonly (string | URL)[]} [addresses] the users' ports of one or more nodes; the page's origin by default
 * @param {Options} [options]
 */
export function connect(addresses, options) {
  return new Client(addresses, options)
}

/** An open view. All handles with the same name and arguments share it. */
class View {
  /** The node's value, without predictions. @type {any} */
  committed = undefined
  /** @type {ConfluxError | null} */
  error = null
  /** Whether the current socket has delivered this view. */
  isLive = false
  /** The number of open handles. */
  handles = 0
  /** @type {Set<() => void>} */
  listeners = new Set()
  /** @type {Snapshot} */
  snapshot = Object.freeze({ value: undefined, status: 'loading', error: null })
  #wasPredicted = false

  /** @param {number} id @param {string | undefined} room @param {string} name @param {any[]} args */
  constructor(id, room, name, args) {
    this.id = id
    this.room = room
    this.bytes = bytesOf(JSON.stringify(args))
    this.name = name
    this.args = args
  }

  /** Applies an item of an update. @param {{ value?: any, patch?: any[], error?: any }} item */
  receive({ value, patch, error }) {
    if (error) this.committed = undefined
    else this.committed = patch ? patched(this.committed, patch) : adopted(this.committed, value)
    this.error = error ? refusalOf(`the view ${this.name}`, error.code, error) : null
    this.isLive = true
  }

  /** Makes a new snapshot if anything has changed, and returns whether it did. @param {any} value with predictions @param {boolean} isOffline */
  show(value, isOffline) {
    const { error, snapshot } = this
    const isPredicted = value !== this.committed
    // Reusing the shown parts spares a render when a prediction comes true.
    if (isPredicted || this.#wasPredicted) value = reusing(snapshot.value, value)
    if (!isPredicted) this.committed = value
    this.#wasPredicted = isPredicted
    const status = error ? 'refused' : this.isLive ? 'ready' : isOffline || value !== undefined ? 'offline' : 'loading'
    if (value === snapshot.value && status === snapshot.status && error === snapshot.error) return false
    this.snapshot = Object.freeze({ value, status, error })
    return true
  }
}

class Client {
  #urls
  #token
  #WebSocket
  #guest
  #timeout
  #onError
  #isStarted = false
  /** @type {Status} */
  #status = 'loading'
  /** @type {string | null} */
  #caller = null
  /** The status and the caller that listeners know. @type {[Status, string | null]} */
  #announced = ['loading', null]
  /** @type {Set<() => void>} */
  #listeners = new Set()
  /** The reason for the status `refused` or `closed`. @type {ConfluxError | null} */
  #stopped = null
  /** Whether the last attempt to connect had no token. @type {boolean | null} */
  #isGuest = null
  /** @type {Link | null} */
  #link = null
  /** The index of the current address. */
  #turn = 0
  /** The number of sockets that have ended since one last worked. */
  #failures = 0
  /** The reason that the last socket ended. */
  #lastFailure = ''
  /** These timers end with the link. @type {Map<'link' | 'renew' | 'retry', ReturnType<typeof setTimeout>>} */
  #timers = new Map()
  #page = randomHex(16)
  /** The cluster's time in the last `welcome` or `ping`. */
  #time = ''
  #lastNumber = 0
  /** The calls that were never sent, in order. @type {Set<Call>} */
  #queued = new Set()
  /** The calls that were sent, in the order of their numbers. @type {Map<number, Call>} */
  #sent = new Map()
  /** The calls whose predictions show, in order. @type {Set<Call>} */
  #predicting = new Set()
  /** Ids are not reused, so a late item for a closed view is ignored. */
  #lastId = 0
  /** By `keyOf`. @type {Map<string, View>} */
  #views = new Map()
  /** The views that the current socket has opened. @type {Map<number, View>} */
  #viewsById = new Map()
  /** The limits in the last `welcome`. Until then, views and calls wait unchecked. */
  #limits = { views: Infinity, messageBytes: Infinity, argumentBytes: Infinity }

  /** @param {Parameters<typeof connect>[0]} addresses @param {Options} [options] */
  constructor(addresses, options = {}) {
    checkOptions('connect', options, ['token', 'WebSocket', 'guest', 'timeout', 'onError', 'lazy'])
    const { token, WebSocket, guest, timeout = CALL_MS, onError = console.error, lazy } = options
    this.#urls = [addresses ?? '/'].flat().map(socketUrl)
    if (this.#urls.length === 0) throw invalid("the list of addresses is empty; pass the address of a node's users' port")
    if (token !== null && !['undefined', 'string', 'function'].includes(typeof token)) throw invalid(`the option token must be a function or a string, got ${kindOf(token)}`)
    if (typeof onError !== 'function') throw invalid(`the option onError must be a function, got ${kindOf(onError)}`)
    if (guest !== undefined && !isSecret(guest)) throw invalid('the option guest must be a random string of 32 to 256 bytes')
    this.#token = typeof token === 'function' ? token : () => token
    this.#WebSocket = WebSocket
    this.#guest = guest
    this.#timeout = checkedTimeout(timeout)
    this.#onError = onError
    if (!lazy) this.#start()
  }

  /** The user's id, or `null` until a node has signed the user in. */
  get caller() {
    return this.#caller
  }

  status = () => this.#status

  /**
   * Calls `listener` whenever the status or the caller has changed.
   *
   * @param {() => void} listener
   * @returns {() => void} unsubscribes
   */
  subscribe = (listener) => {
    this.#start()
    return listen(this.#listeners, listener)
  }

  /** Resolves once the user is signed in. Rejects if the user is refused or the client is closed. @returns {Promise<void>} */
  ready = () => until(this.subscribe, () => this.#stopped ?? this.#status === 'ready')

  /** Asks `token` again and opens a new socket. Settles like `ready`. */
  reconnect = () => {
    if (this.#status !== 'closed') {
      this.#start()
      // No `welcome` could show that the waiting calls are another user's.
      if (this.#caller === null) this.#forgetUser()
      this.#unlink()
      this.#status = 'loading'
      this.#stopped = null
      this.#failures = 0
      this.#connect()
      this.#show()
    }
    const ready = this.ready()
    // The caller need not wait: `onError` reports a refusal, too.
    ready.catch(() => {})
    return ready
  }

  /** Closes the socket at once. Unanswered calls end as `unknown` if they were sent, and otherwise as `closed`. */
  close = () => {
    if (this.#status !== 'closed') this.#stop('closed', new ConfluxError('the client is closed', 'closed'))
  }

  /**
   * Opens a view. It stays up to date until its `close` is called.
   *
   * @param {string} name
   * @param {any[]} [args]
   * @param {{ room?: string }} [options]
   */
  view = (name, args = [], options = {}) => {
    checkOptions('view', options, ['room'])
    const view = this.#openView(roomOf(options), name, checkedArguments('view', name, args))
    /** @type {Snapshot | null} */
    let closed = null
    /** @type {Set<() => void>} */
    const listeners = new Set()
    const unsubscribe = listen(view.listeners, () => this.#notify(listeners))
    const snapshot = () => closed ?? view.snapshot
    const subscribe = (/** @type {() => void} */ listener) => listen(listeners, listener)
    const waiting = new Set(/** @type {(() => void)[]} */ ([]))
    const ready = async () => {
      // Closing the handle or the client ends the wait, although the view's listeners may not run then.
      const watch = (/** @type {() => void} */ check) => {
        const ends = [listeners, waiting, this.#listeners].map((set) => listen(set, check))
        return () => ends.forEach((end) => end())
      }
      await until(watch, () => snapshot().error ?? this.#stopped ?? snapshot().status === 'ready')
      return snapshot().value
    }
    const close = () => {
      if (closed !== null) return
      closed = { value: undefined, status: 'refused', error: new ConfluxError(`the view ${name} is closed`, 'closed') }
      unsubscribe()
      this.#notify(waiting)
      view.handles -= 1
      // A view that is opened again in the same task keeps its value. React does that when it replaces a component.
      queueMicrotask(() => this.#closeUnusedViews())
    }
    return { get: () => snapshot().value, status: () => snapshot().status, error: () => snapshot().error, subscribe, ready, close }
  }

  /**
   * Returns the value, status and error of a view if it is open, without opening it. The object is the same until one of them changes.
   *
   * @param {string} name
   * @param {any[]} [args]
   * @param {{ room?: string }} [options]
   */
  peek = (name, args = [], options = {}) => this.#views.get(keyOf(options.room, name, args))?.snapshot

  /** Returns `view` and `perform` for one room. This sends nothing. @param {string} room */
  room = (room) => {
    checkedRoom(room)
    const inRoom = (/** @type {string} */ action, /** @type {object} */ options, /** @type {string[]} */ names) => {
      checkOptions(action, options, names)
      return { ...options, room }
    }
    return {
      name: room,
      view: (/** @type {string} */ name, /** @type {any[]} */ args = []) => this.view(name, args, { room }),
      perform: async (/** @type {string} */ method, /** @type {any[]} */ args = [], options = {}) =>
        this.perform(method, args, inRoom("a room's perform", options, ['predict', 'timeout'])),
    }
  }

  /**
   * Performs a method, after all earlier calls of this client. Resolves once the views include its effect.
   *
   * @param {string} method
   * @param {any[]} [args]
   * @param {{ room?: string, predict?: Predict, timeout?: number }} [options]
   * @returns {Promise<void>}
   */
  perform = (method, args = [], options = {}) => new Promise((resolve, reject) => {
    args = checkedArguments('perform', method, args)
    checkOptions('perform', options, ['room', 'predict', 'timeout'])
    const room = roomOf(options)
    const { predict = {}, timeout = this.#timeout } = options
    if (!isObject(predict) || Object.values(predict).some((run) => run !== undefined && typeof run !== 'function')) {
      throw invalid('the option predict must have a function for each view, as in { predict: { mine: (seats) => [...seats, 12] } }')
    }
    checkedTimeout(timeout)
    if (this.#stopped !== null) throw this.#stopped
    this.#start()
    const timer = setTimeout(() => this.#giveUp(call, timeout), timeout)
    /** @type {Call['settle']} */
    const settle = (error) => {
      clearTimeout(timer)
      this.#queued.delete(call)
      this.#sent.delete(call.number)
      this.#predicting.delete(call)
      if (error) reject(error)
      else resolve()
    }
    /** @type {Call} */
    const call = { method, room, body: JSON.stringify({ room, method, args }), number: 0, since: '', isDue: false, predict: { ...predict }, runs: null, settle }
    const isPredicted = Object.keys(predict).length > 0
    if (isPredicted) this.#predicting.add(call)
    this.#queued.add(call)
    this.#sendCalls()
    if (isPredicted) this.#show()
  })

  #start() {
    if (this.#isStarted || this.#status === 'closed') return
    this.#WebSocket ??= globalThis.WebSocket
    if (typeof this.#WebSocket !== 'function') {
      throw invalid("there is no WebSocket class; pass one as the option WebSocket, such as that of the package 'ws'")
    }
    this.#isStarted = true
    this.#connect()
  }

  async #connect() {
    /** @type {Link} */
    const link = this.#link = { socket: null, isWelcomed: false, heardAt: 0, stale: new Set(), held: [] }
    this.#expect('the token function did not return', SILENCE_MS)
    try {
      // The token function may use the client, which `connect` has not returned yet.
      await Promise.resolve()
      if (link !== this.#link) return
      const token = await this.#askToken()
      if (link !== this.#link) return
      if (this.#isGuest === (token !== null)) this.#forgetUser()
      this.#isGuest = token === null
      this.#openSocket(link, token === null ? { guest: this.#guest ??= guestSecret() } : { token })
      this.#show()
    } catch (error) {
      if (link !== this.#link) return
      this.#report(error)
      this.#lose(messageOf(error))
    }
  }

  async #askToken() {
    const token = await this.#token() ?? null
    if (token === null) return null
    if (typeof token !== 'string') throw invalid(`the token function must return a string or null, got ${kindOf(token)}`)
    if (token === '' || !token.isWellFormed() || bytesOf(JSON.stringify(token)) > TOKEN_BYTES_MAX) {
      throw invalid(`a token must be well-formed text of 1 to ${TOKEN_BYTES_MAX} bytes, got ${bytesOf(token)} bytes; return null for a guest`)
    }
    return token
  }

  /** @param {Link} link @param {{ token: string } | { guest: string }} credentials */
  #openSocket(link, credentials) {
    const socket = link.socket = new this.#WebSocket(this.#urls[this.#turn])
    const on = (/** @type {string} */ type, /** @type {(event: any) => void} */ handle) => {
      socket.addEventListener(type, (/** @type {any} */ event) => {
        if (link === this.#link) handle(event)
      })
    }
    this.#expect('the socket did not open', this.#failures < this.#urls.length - 1 ? OPEN_MS : SILENCE_MS)
    on('open', () => {
      this.#expect('the node did not answer', SILENCE_MS)
      this.#send({ type: 'hello', page: this.#page, ...credentials, sent: Math.max(0, ...this.#sent.keys()) })
    })
    on('message', ({ data }) => {
      try {
        const [message, now] = [JSON.parse(data), performance.now()]
        // Updates can be too frequent to set a timer for each.
        if (message.type !== 'update' || now - link.heardAt > 1000) {
          link.heardAt = now
          this.#expect('the node was silent', SILENCE_MS)
        }
        this.#receive(link, message)
      } catch (error) {
        this.#lose(`a message could not be read: ${messageOf(error)}`)
      }
    })
    on('error', ({ message }) => this.#lose(message || "the socket failed; if the node is up, check that it admits this page's origin (--origin)"))
    on('close', () => this.#lose('the socket closed'))
  }

  /** @param {Link} link @param {any} message */
  #receive(link, message) {
    switch (message.type) {
      case 'welcome':
        return this.#welcome(link, message)
      case 'ping':
        this.#time = message.time
        this.#failures = 0
        return this.#send({ type: 'pong' })
      case 'update':
        this.#failures = 0
        link.held.push(message)
        if (link.stale.size > 0) for (const { id } of message.views ?? []) link.stale.delete(id)
        return this.#applyUpdates(link)
      case 'error':
        return this.#endedByNode(message)
    }
  }

  /** @param {Link} link @param {{ caller: string, time: string, expires: number | null, limits?: object }} welcome */
  #welcome(link, { caller, time, expires, limits }) {
    if (this.#caller !== null && this.#caller !== caller) return this.#changeUser(caller)
    this.#caller = caller
    this.#time = time
    if (expires !== null) this.#renewBefore(link, performance.now() + expires)
    if (link.isWelcomed) return
    link.isWelcomed = true
    this.#status = 'ready'
    this.#limits = { ...this.#limits, ...limits }
    // Views go first, so that they include every call that is answered.
    for (const view of this.#views.values()) {
      const error = this.#excessOf(view)
      if (error !== null) Object.assign(view, { committed: undefined, error })
      else this.#sendView(view)
      if (view.committed !== undefined) link.stale.add(view.id)
    }
    for (const call of this.#sent.values()) call.isDue = true
    this.#sendCalls()
    this.#show()
  }

  /** @param {Link} link @param {number} expiresAt by `performance.now` */
  #renewBefore(link, expiresAt) {
    const left = expiresAt - performance.now()
    this.#after('renew', Math.max(left - RENEW_AHEAD_MS, left / 2, RENEW_MS_MIN), async () => {
      try {
        const token = await this.#askToken()
        if (link !== this.#link) return
        if (token === null) this.#changeUser(null)
        else this.#send({ type: 'token', token })
      } catch (error) {
        if (link !== this.#link) return
        this.#report(error)
        this.#renewBefore(link, expiresAt)
      }
    })
  }

  /** @param {{ code: string, message: string }} error */
  #endedByNode({ code, message }) {
    if (code === 'other_user') return this.#changeUser(null)
    if (code !== 'unauthorized' && code !== 'bad_message') return this.#lose(message, code === 'busy' ? BUSY_MS : 0)
    const error = code === 'unauthorized'
      ? new ConfluxError(`${message}; call reconnect() when there is another token`, code)
      : new ConfluxError(`the client is closed, because the node refused a message: ${message}`, 'closed')
    this.#report(error)
    this.#stop(code === 'unauthorized' ? 'refused' : 'closed', error)
  }

  /** @param {string | null} caller the new user, if known */
  #changeUser(caller) {
    this.#forgetUser()
    this.#caller = caller
    this.#status = 'loading'
    this.#connectLater(0)
    this.#show()
  }

  /** Drops everything that belongs to the current user. @param {ConfluxError} [reason] the error of the calls that were not sent */
  #forgetUser(reason = new ConfluxError('the call was not sent, because the user changed', 'never_proposed')) {
    this.#endCalls(reason, 'the user was signed out')
    for (const view of this.#views.values()) Object.assign(view, { committed: undefined, error: null })
    this.#caller = null
    this.#isGuest = null
    this.#page = randomHex(16)
    this.#lastNumber = 0
  }

  /** @param {'refused' | 'closed'} status @param {ConfluxError} reason */
  #stop(status, reason) {
    this.#unlink()
    if (status === 'closed') this.#endCalls(reason, 'the client was closed')
    else this.#forgetUser(reason)
    this.#status = status
    this.#stopped = reason
    this.#show()
  }

  /** Gives up the current socket, and tries the next address. @param {string} why @param {number} [pauseMin] */
  #lose(why, pauseMin = 0) {
    this.#lastFailure = `${this.#urls[this.#turn]}: ${why}`
    this.#turn = (this.#turn + 1) % this.#urls.length
    if (this.#status === 'ready' || this.#failures + 1 >= this.#urls.length) this.#status = 'offline'
    // Once for each outage, when every address has failed twice.
    if (this.#failures === 2 * this.#urls.length) {
      this.#report(new ConfluxError(`no node accepts the connection, and the client keeps trying (${this.#lastFailure})`, 'unreachable'))
    }
    this.#connectLater(pauseMin)
    this.#show()
  }

  /** @param {number} pauseMin */
  #connectLater(pauseMin) {
    this.#unlink()
    const rounds = Math.floor(this.#failures / this.#urls.length)
    this.#failures += 1
    this.#after('link', jittered(Math.max(pauseMin, Math.min(BACKOFF_MS_MIN * 2 ** rounds, BACKOFF_MS_MAX))), () => this.#connect())
  }

  #unlink() {
    const socket = this.#link?.socket
    this.#link = null
    for (const timer of this.#timers.values()) clearTimeout(timer)
    this.#timers.clear()
    for (const view of this.#views.values()) view.isLive = false
    this.#viewsById.clear()
    // `close` of the package `ws` waits 30 s for a dead peer, and keeps the process alive.
    if (socket?.terminate) socket.terminate()
    else socket?.close()
  }

  /** Gives up the link unless something happens in time. @param {string} failure @param {number} ms */
  #expect(failure, ms) {
    this.#after('link', ms, () => this.#lose(`${failure} for ${ms / 1000} s`))
  }

  /** Sets a timer, in place of the one with the same name. @param {'link' | 'renew' | 'retry'} name @param {number} ms @param {() => void} run */
  #after(name, ms, run) {
    clearTimeout(this.#timers.get(name))
    this.#timers.set(name, setTimeout(() => {
      this.#timers.delete(name)
      run()
    }, ms))
  }

  /** @param {object | string} message an object, or its JSON */
  #send(message) {
    const socket = this.#link?.socket
    // A socket that is closing reports that by an event.
    if (socket?.readyState === 1) socket.send(typeof message === 'string' ? message : JSON.stringify(message))
  }

  /** Sends the repeats that are due, and then as many new calls as the node allows. */
  #sendCalls() {
    if (!this.#link?.isWelcomed || this.#timers.has('retry')) return
    const [oldest = this.#lastNumber + 1] = this.#sent.keys()
    const send = (/** @type {Call} */ { number, since, isDue, body }) => {
      this.#send(`{"type":"call","number":${number},"oldest":${oldest},"since":${JSON.stringify(since)},"again":${isDue},${body.slice(1)}`)
    }
    for (const call of this.#sent.values()) {
      if (call.isDue) send(call)
      call.isDue = false
    }
    for (const call of this.#queued) {
      if (this.#lastNumber + 1 >= oldest + CALLS_MAX) break
      const error = this.#sizeError(call.method, call.body)
      if (error !== null) {
        call.settle(error)
        queueMicrotask(() => this.#show())
        continue
      }
      call.number = ++this.#lastNumber
      call.since = this.#time
      this.#queued.delete(call)
      this.#sent.set(call.number, call)
      send(call)
    }
  }

  /** Sends no call for a moment. New calls wait as well: the leader would refuse them until the earlier ones are repeated. */
  #pauseCalls() {
    if (this.#link?.isWelcomed && !this.#timers.has('retry')) this.#after('retry', jittered(RETRY_MS), () => this.#sendCalls())
  }

  /** @param {Call} call @param {number} timeout */
  #giveUp(call, timeout) {
    const why = this.#status === 'ready' || this.#lastFailure === '' ? '' : ` (${this.#lastFailure})`
    call.settle(call.number > 0
      ? new ConfluxError(`${call.method} got no answer within ${timeout} ms, and may still take effect${why}`, 'unknown')
      : new ConfluxError(`${call.method} could not be sent within ${timeout} ms, and has no effect${why}`, 'never_proposed'))
    // The next calls may be about to time out, too. They keep a definite outcome if they stay unsent.
    this.#pauseCalls()
    this.#show()
  }

  /** @param {ConfluxError} unsent the error of the calls that were not sent @param {string} why */
  #endCalls(unsent, why) {
    for (const call of this.#sent.values()) call.settle(new ConfluxError(`${call.method} may or may not take effect: ${why} before its answer`, 'unknown'))
    for (const call of this.#queued) call.settle(unsent)
  }

  /** @param {Link} link */
  #applyUpdates(link) {
    if (link.stale.size > 0 || link.held.length === 0) return
    for (const { views = [], answers = [], last = 0 } of link.held.splice(0)) {
      for (const item of views) this.#viewsById.get(item.id)?.receive(item)
      for (const call of this.#predicting) if (call.number > 0 && call.number <= last) this.#predicting.delete(call)
      for (const answer of answers) this.#answer(answer)
    }
    if (this.#queued.size > 0) this.#sendCalls()
    this.#show()
  }

  /** @param {{ number: number, outcome: string, message?: string, data?: unknown }} answer */
  #answer(answer) {
    const call = this.#sent.get(answer.number)
    if (call === undefined) return
    if (answer.outcome === 'retry') {
      call.isDue = true
      this.#pauseCalls()
    } else call.settle(answer.outcome === 'done' ? undefined : refusalOf(`the method ${call.method}`, answer.outcome, answer))
  }

  /** @param {string | undefined} room @param {string} name @param {any[]} args */
  #openView(room, name, args) {
    if (this.#status === 'closed') throw this.#stopped
    this.#start()
    const key = keyOf(room, name, args)
    let view = this.#views.get(key)
    if (view === undefined) {
      view = new View(++this.#lastId, room, name, frozen(args))
      if (this.#excessOf(view) !== null) this.#closeUnusedViews()
      const error = this.#excessOf(view)
      if (error !== null) throw error
      this.#views.set(key, view)
      this.#refresh(view)
      if (this.#link?.isWelcomed) this.#sendView(view)
    }
    view.handles += 1
    return view
  }

  /** @param {View} view */
  #sendView(view) {
    const { id, room, name, args } = view
    this.#viewsById.set(id, view)
    this.#send({ type: 'view', id, room, name, args })
  }

  /** Returns an error if the node would not accept this view beside the open ones. @param {View} view */
  #excessOf({ room, name, args, bytes }) {
    const { views, argumentBytes } = this.#limits
    if (this.#viewsById.size >= views) return invalid(`the view ${name} cannot be opened: ${views} views are open; close one, or combine some`)
    for (const other of this.#viewsById.values()) bytes += other.bytes
    if (bytes <= argumentBytes) return this.#sizeError(name, keyOf(room, name, args))
    return invalid(`the view ${name} cannot be opened: the arguments of all open views would have ${bytes} bytes; the limit is ${argumentBytes}`)
  }

  /** Returns an error if a message would make the node close the socket. @param {string} name @param {string} json */
  #sizeError(name, json) {
    const max = this.#limits.messageBytes - ENVELOPE_BYTES
    return fits(json, max) ? null : invalid(`the arguments of ${name} have ${bytesOf(json)} bytes as JSON; send at most ${max} at a time`)
  }

  #closeUnusedViews() {
    const link = this.#link
    for (const [key, { id, handles }] of this.#views) {
      if (handles > 0) continue
      this.#views.delete(key)
      if (this.#viewsById.delete(id)) this.#send({ type: 'close', id })
      link?.stale.delete(id)
    }
    if (link !== null) this.#applyUpdates(link)
  }

  /** Brings all views up to date, and only then runs the listeners. */
  #show() {
    const changed = []
    for (const view of this.#views.values()) if (this.#refresh(view)) changed.push(view)
    if (this.#announced[0] !== this.#status || this.#announced[1] !== this.#caller) {
      this.#announced = [this.#status, this.#caller]
      this.#notify(this.#listeners)
    }
    for (const view of changed) this.#notify(view.listeners)
  }

  /** Returns whether the view's snapshot has changed. @param {View} view */
  #refresh(view) {
    if (this.#status === 'refused') view.error = this.#stopped
    let value = view.committed
    if (value !== undefined) for (const call of this.#predicting) value = this.#predicted(call, view, value)
    return view.show(value, this.#status === 'offline' || this.#status === 'closed')
  }

  /** Returns a view's value after a call, or the same value if the prediction fails. @param {Call} call @param {View} view @param {any} before */
  #predicted(call, view, before) {
    const run = call.room === view.room && Object.hasOwn(call.predict, view.name) ? call.predict[view.name] : undefined
    if (run === undefined) return before
    const runs = call.runs ??= new Map()
    const last = runs.get(view)
    if (last === null) return before
    if (last !== undefined && last.before === before) return last.after
    try {
      const after = settled(run(before, view.args), before, 'value')
      runs.set(view, { before, after })
      return after
    } catch (cause) {
      runs.set(view, null)
      this.#report(new ConfluxError(`the prediction for the view ${view.name} failed: ${messageOf(cause)}`, 'invalid', { cause }))
      return before
    }
  }

  /** @param {Set<() => void>} listeners */
  #notify(listeners) {
    for (const listener of Array.from(listeners)) {
      try {
        if (listeners.has(listener)) listener()
      } catch (error) {
        this.#report(error)
      }
    }
  }

  /** Calls `onError` later, so that it finds the client in a consistent state. @param {any} error */
  #report(error) {
    Promise.resolve().then(() => this.#onError(error)).catch(console.error)
  }
}

/** @param {string} message */
const invalid = (message) => new ConfluxError(message, 'invalid')

/** @param {unknown} value */
const kindOf = (value) => (value === null ? 'null' : typeof value)

/** @param {any} error */
const messageOf = (error) => (isObject(error) ? error.message ?? 'an error without a message' : String(error))

/** @param {string} text */
const bytesOf = (text) => new TextEncoder().encode(text).length

/** Encoding is slow, and a UTF-16 unit takes at most 3 bytes. @param {string} text @param {number} bytes */
const fits = (text, bytes) => text.length * 3 <= bytes || bytesOf(text) <= bytes

/** @param {string | undefined} room @param {string} name @param {any[]} args */
const keyOf = (room, name, args) => JSON.stringify([room, name, args])

/** @param {{ room?: string }} options */
const roomOf = ({ room }) => (room === undefined ? undefined : checkedRoom(room))

/** @param {unknown} room */
function checkedRoom(room) {
  if (typeof room === 'string' && room.isWellFormed() && /^\P{Cc}+$/u.test(room) && fits(room, ROOM_BYTES_MAX) && !room.includes('$serde_json::')) return room
  const got = typeof room === 'string' ? JSON.stringify(room.slice(0, 140)) : kindOf(room)
  throw invalid(`a room's name must be text of 1 to ${ROOM_BYTES_MAX} bytes without control characters, got ${got}`)
}

/** Spreads out the pages that lost the same node. @param {number} ms */
const jittered = (ms) => ms * (0.5 + Math.random() / 2)

/** @param {number} bytes */
const randomHex = (bytes) => Array.from(crypto.getRandomValues(new Uint8Array(bytes)), (byte) => byte.toString(16).padStart(2, '0')).join('')

/** @param {unknown} value @returns {value is string} */
const isSecret = (value) => typeof value === 'string' && value.isWellFormed() && bytesOf(value) >= 32 && bytesOf(value) <= 256

function guestSecret() {
  const secret = randomHex(32)
  try {
    const stored = localStorage.getItem(GUEST_KEY)
    if (isSecret(stored)) return stored
    localStorage.setItem(GUEST_KEY, secret)
  } catch {
    // Without storage, the guest lasts as long as the client.
  }
  return secret
}

/** @param {string | URL} address */
function socketUrl(address) {
  const text = String(address)
  // Other relative addresses are more likely a host without its scheme.
  const base = text.startsWith('/') ? globalThis.location?.href : undefined
  const url = URL.canParse(text, base) ? new URL(text, base) : null
  if (url === null || !/^(http|ws)s?:$/.test(url.protocol)) {
    throw invalid(`${JSON.stringify(text)} is not the address of a users' port; pass one such as http://127.0.0.1:3000`)
  }
  return `${url.protocol.replace('http', 'ws')}//${url.host}${url.pathname.replace(/\/(socket)?$/, '')}/socket${url.search}`
}

/** @param {string} action @param {object} options @param {string[]} names */
function checkOptions(action, options, names) {
  if (!isObject(options)) throw invalid(`the options of ${action} must be an object, got ${kindOf(options)}`)
  const unknown = Object.keys(options).find((name) => !names.includes(name))
  if (unknown !== undefined) throw invalid(`"${unknown}" is not an option of ${action}; the options are ${names.join(', ')}`)
}

/** @param {number} timeout */
function checkedTimeout(timeout) {
  if (typeof timeout === 'number' && timeout >= 1 && timeout < 2 ** 31) return timeout
  throw invalid(`a timeout must be a number of milliseconds from 1 to ${2 ** 31 - 1}, got ${String(timeout)}`)
}

/**
 * Returns a copy of the arguments. Throws for those that JSON would change.
 *
 * @param {'view' | 'perform'} action @param {string} name @param {any[]} args @returns {any[]}
 */
function checkedArguments(action, name, args) {
  if (typeof name !== 'string') throw invalid(`${action} takes a name and an array of arguments, got ${kindOf(name)} as the name`)
  if (!name.isWellFormed() || !fits(name, NAME_BYTES_MAX)) {
    throw invalid(`a name must be well-formed text of at most ${NAME_BYTES_MAX} bytes, got ${JSON.stringify(name.slice(0, 40))}...`)
  }
  if (!Array.isArray(args)) throw invalid(`the arguments of ${name} must be an array, got ${kindOf(args)}`)
  try {
    // This also limits the nesting, to less than the 128 levels of the node's parser.
    return copied(args, 'args')
  } catch (error) {
    throw invalid(`${name} cannot be called with ${messageOf(error)}`)
  }
}

/** @param {string} subject @param {string} code @param {{ message?: string, data?: unknown }} details */
function refusalOf(subject, code, { message = '', data }) {
  if (code === 'rejected') return new ConfluxError(message, code, data === undefined ? {} : { data })
  if (code === 'failed') return new ConfluxError(`${subject} failed or does not exist; the node's log has the reason`, code)
  return new ConfluxError(`${subject} may have taken effect; the cluster no longer knows`, 'unknown')
}

/** @param {Set<() => void>} listeners @param {() => void} listener @returns {() => void} unsubscribes */
function listen(listeners, listener) {
  if (typeof listener !== 'function') throw invalid(`a listener must be a function, got ${kindOf(listener)}`)
  const own = () => listener()
  listeners.add(own)
  return () => { listeners.delete(own) }
}

/**
 * Resolves once `outcome` returns `true`, and rejects once it returns an error.
 *
 * @param {(listener: () => void) => () => void} subscribe @param {() => Error | boolean} outcome @returns {Promise<void>}
 */
function until(subscribe, outcome) {
  return new Promise((resolve, reject) => {
    const check = () => {
      const result = outcome()
      if (result === false) return
      unsubscribe()
      if (result === true) resolve()
      else reject(result)
    }
    const unsubscribe = subscribe(check)
    check()
  })
}

// `client.js` has its own version of the functions below. It is served as a single file, and the users' port does not serve it.

/** Deeply freezes a JSON value. @param {any} value @returns {any} */
function frozen(value) {
  if (!isObject(value) || Object.isFrozen(value)) return value
  Object.values(value).forEach(frozen)
  return Object.freeze(value)
}

/** Returns a value equal to `next` that reuses the equal parts of `last`. Both are frozen. @param {any} last @param {any} next @returns {any} */
function reusing(last, next) {
  if (last === next || !isObject(last) || !isObject(next) || Array.isArray(last) !== Array.isArray(next)) return next
  const isList = Array.isArray(next)
  const [lastNames, names] = [Object.keys(last), Object.keys(next)]
  // An item that has only moved keeps its identity.
  const kept = new Set(isList ? last : [])
  let isSame = names.length === lastNames.length
  let copy = null
  for (const [i, name] of names.entries()) {
    const old = Object.hasOwn(last, name) ? last[name] : undefined
    const part = kept.has(next[name]) ? next[name] : reusing(old, next[name])
    isSame &&= lastNames[i] === name && part === old
    if (part !== next[name]) setMember(copy ??= isList ? [...next] : { ...next }, name, part)
  }
  return isSame ? last : copy === null ? next : Object.freeze(copy)
}

/** Lists up to this length are searched for an item that has moved. */
const SHORT_LIST = 32

/** Freezes `next`, which was just parsed, with the equal parts of `last` in place of its own. @param {any} last @param {any} next @returns {any} */
function adopted(last, next) {
  if (!isObject(next)) return next
  if (!isObject(last) || Array.isArray(last) !== Array.isArray(next)) return frozen(next)
  if (isEqual(last, next)) return last
  if (!Array.isArray(next)) {
    for (const name of Object.keys(next)) {
      if (isObject(next[name])) setMember(next, name, adopted(Object.hasOwn(last, name) ? last[name] : undefined, next[name]))
    }
    return Object.freeze(next)
  }
  for (let i = 0; i < next.length; i++) {
    const item = next[i]
    if (!isObject(item)) continue
    const candidates = last.length <= SHORT_LIST ? last : [last[i + last.length - next.length]]
    next[i] = isEqual(last[i], item) ? last[i] : candidates.find((/** @type {any} */ old) => isEqual(old, item)) ?? adopted(last[i], item)
  }
  return Object.freeze(next)
}

/** Compares JSON values. The order of keys counts. @param {any} one @param {any} other @returns {boolean} */
function isEqual(one, other) {
  if (!isObject(one) || !isObject(other)) return one === other
  if (Array.isArray(one)) return Array.isArray(other) && one.length === other.length && one.every((item, i) => isEqual(item, other[i]))
  if (Array.isArray(other)) return false
  const [names, otherNames] = [Object.keys(one), Object.keys(other)]
  return names.length === otherNames.length && names.every((name, i) => name === otherNames[i] && isEqual(one[name], other[name]))
}

/** The objects that a patch has copied. Each has its new members, by the key that they precede. @typedef {Map<any, Map<string, [string, any]>>} Copies */

/** Applies a JSON patch to a frozen value. The result shares the unchanged parts. @param {any} value @param {any[]} patch */
function patched(value, patch) {
  /** @type {Copies} */
  const own = new Map()
  for (const change of patch) {
    const names = change.path.split('/').slice(1).map((/** @type {string} */ name) => name.replaceAll('~1', '/').replaceAll('~0', '~'))
    value = withChange(value, names, change, own)
  }
  for (const [object, inFront] of own) {
    if (inFront.size > 0) insertMembers(object, inFront)
    Object.freeze(object)
  }
  return value
}

/** @param {any} value @param {string[]} path @param {{ op: string, value?: any, before?: string }} change @param {Copies} own @returns {any} */
function withChange(value, [name, ...rest], change, own) {
  const { op, before } = change
  const part = frozen(change.value)
  if (name === undefined) return reusing(value, part)
  const isList = Array.isArray(value)
  if (!own.has(value)) {
    value = isList ? [...value] : { ...value }
    own.set(value, new Map())
  }
  if (rest.length > 0 || op === 'replace') setMember(value, name, withChange(value[name], rest, change, own))
  else if (isList) value.splice(Number(name), op === 'remove' ? 1 : 0, ...(op === 'add' ? [part] : []))
  else if (op === 'remove') delete value[name]
  else if (before === undefined) setMember(value, name, part)
  else own.get(value)?.set(before, [name, part])
  return value
}

/** Rebuilds an object, because its keys keep the order of insertion. @param {any} object @param {Map<string, [string, any]>} inFront */
function insertMembers(object, inFront) {
  const members = Object.entries(object)
  for (const [name] of members) delete object[name]
  for (const member of members) {
    const run = [member]
    for (let next = inFront.get(member[0]); next; next = inFront.get(next[0])) run.push(next)
    for (const [name, value] of run.toReversed()) setMember(object, name, value)
  }
}

/** Also sets a member that is called `__proto__`. @param {any} object @param {string} name @param {any} value */
function setMember(object, name, value) {
  if (name === '__proto__') Object.defineProperty(object, name, { value, configurable: true, enumerable: true, writable: true })
  else object[name] = value
}
