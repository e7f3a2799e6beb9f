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
import { Connection, ENVELOPE_BYTES, NAME_BYTES_MAX, bytesOf, fits, messageOf, randomHex, roomProblem, socketUrlOf } from './connection.js'
import { adopted, frozen, patched, reusing } from './patch.js'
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
 * @typedef {object} Perform
 * @property {string} method
 * @property {string | undefined} room
 * @property {Predict | null} predict
 * @property {Map<View, { before: any, after: any } | null> | null} runs the last run of `predict` for each view; `null` if it threw
 * @property {(error?: ConfluxError) => void} settle
 */

/** @typedef {import('./connection.js').Numbered & Perform} Call */

/** @typedef {{ views?: any[], answers?: any[], last?: number }} Update */

/** A token is sent before the node has stated its limits. */
const TOKEN_BYTES_MAX = 64 * 1024 - ENVELOPE_BYTES

/** The default timeout. It is longer than the 15 s for which a node may be silent, so that a call survives a dead socket. */
const CALL_MS = 30_000

/** A token is renewed this long before it expires, or after half of its remaining life if that is later. */
const RENEW_AHEAD_MS = 60_000
const RENEW_MS_MIN = 250

const GUEST_KEY = 'conflux:guest'

const NO_OPTIONS = Object.freeze({})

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

/** Callbacks, which may be added and removed while they run. */
class Listeners {
  /** @type {Set<{ run: (() => void) | null }>} */
  #entries = new Set()
  /** A copy of `#entries`, which is reused until they change. @type {{ run: (() => void) | null }[] | null} */
  #list = null

  /** @param {() => void} listener @returns {() => void} unsubscribes */
  add(listener) {
    if (typeof listener !== 'function') throw invalid(`a listener must be a function, got ${kindOf(listener)}`)
    /** @type {{ run: (() => void) | null }} */
    const entry = { run: listener }
    this.#entries.add(entry)
    this.#list = null
    return () => {
      entry.run = null
      this.#entries.delete(entry)
      this.#list = null
    }
  }

  /** @param {(error: unknown) => void} onError */
  notify(onError) {
    this.#list ??= [...this.#entries]
    for (const { run } of this.#list) {
      try {
        run?.()
      } catch (error) {
        onError(error)
      }
    }
  }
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
  listeners = new Listeners()
  /** The displayed value, including predictions. @type {any} */
  value = undefined
  /** @type {Snapshot['status']} */
  status = 'loading'
  /** @type {ConfluxError | null} */
  shownError = null
  /** @type {Snapshot | null} */
  #snapshot = null
  #wasPredicted = false

  /** @param {number} id @param {string | undefined} room @param {string} name @param {any[]} args */
  constructor(id, room, name, args) {
    this.id = id
    this.room = room
    this.bytes = bytesOf(JSON.stringify(args))
    this.name = name
    this.args = args
  }

  /** The same object until `show` changes anything. */
  get snapshot() {
    return this.#snapshot ??= Object.freeze({ value: this.value, status: this.status, error: this.shownError })
  }

  /** Applies an item of an update. @param {{ value?: any, patch?: any[], error?: any }} item */
  receive({ value, patch, error }) {
    if (error) this.committed = undefined
    else this.committed = patch ? patched(this.committed, patch) : adopted(this.committed, value)
    this.error = error ? refusalOf(`the view ${this.name}`, error.code, error) : null
    this.isLive = true
  }

  /** Updates the displayed value, status and error, and returns whether any has changed. @param {any} value with predictions @param {boolean} isOffline */
  show(value, isOffline) {
    const { error } = this
    const isPredicted = value !== this.committed
    // Reusing the shown parts spares a render when a prediction comes true.
    if (isPredicted || this.#wasPredicted) value = reusing(this.value, value)
    if (!isPredicted) this.committed = value
    this.#wasPredicted = isPredicted
    const status = error ? 'refused' : this.isLive ? 'ready' : isOffline || value !== undefined ? 'offline' : 'loading'
    if (value === this.value && status === this.status && error === this.shownError) return false
    this.value = value
    this.status = status
    this.shownError = error
    this.#snapshot = null
    return true
  }
}

class Client {
  /** @type {Connection<Call>} */
  #connection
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
  /** The status that was last reported to listeners. @type {Status} */
  #announcedStatus = 'loading'
  /** @type {string | null} */
  #announcedCaller = null
  #listeners = new Listeners()
  /** The reason for the status `refused` or `closed`. @type {ConfluxError | null} */
  #stopped = null
  /** Whether the last attempt to connect had no token. @type {boolean | null} */
  #isGuest = null
  /** The token in the last `hello` or renewal. @type {string | null} */
  #sentToken = null
  /** The first refusal of a token since the last `welcome`. @type {{ token: string, message: string } | null} */
  #refusal = null
  /**
   * After a reconnect: the ids of the views that still show a value from an earlier socket, and the updates that wait for
   * them, so that all views change together.
   *
   * @type {{ stale: Set<number>, updates: Update[] } | null}
   */
  #held = null
  /** The calls whose predictions show, in order. @type {Set<Call>} */
  #predicting = new Set()
  /** Ids are not reused, so a late item for a closed view is ignored. */
  #lastId = 0
  /** By `keyOf`. @type {Map<string, View>} */
  #views = new Map()
  /** The views that the current socket has opened. @type {Map<number, View>} */
  #viewsById = new Map()

  /** @param {Parameters<typeof connect>[0]} addresses @param {Options} [options] */
  constructor(addresses, options = {}) {
    checkOptions('connect', options, ['token', 'WebSocket', 'guest', 'timeout', 'onError', 'lazy'])
    const { token, WebSocket, guest, timeout = CALL_MS, onError = console.error, lazy } = options
    const urls = [addresses ?? '/'].flat().map(socketUrl)
    if (urls.length === 0) throw invalid("the list of addresses is empty; pass the address of a node's users' port")
    if (token !== null && !['undefined', 'string', 'function'].includes(typeof token)) throw invalid(`the option token must be a function or a string, got ${kindOf(token)}`)
    if (typeof onError !== 'function') throw invalid(`the option onError must be a function, got ${kindOf(onError)}`)
    if (guest !== undefined && !isSecret(guest)) throw invalid('the option guest must be a random string of 32 to 256 bytes')
    this.#token = typeof token === 'function' ? token : () => token
    this.#WebSocket = WebSocket
    this.#guest = guest
    this.#timeout = checkedTimeout(timeout)
    this.#onError = onError
    this.#connection = new Connection(urls, {
      createSocket: (url) => new this.#WebSocket(url),
      prepare: () => this.#prepare(),
      onWelcome: (welcome, isRenewal) => this.#welcome(welcome, isRenewal),
      onReady: () => this.#show(),
      onUpdate: (update) => this.#update(update),
      onRefusal: (error) => this.#endedByNode(error),
      onLoss: () => this.#lose(),
      admits: (call) => this.#admits(call),
    }, false)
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
    return this.#listeners.add(listener)
  }

  /** Resolves once the user is signed in. Rejects if the user is refused or the client is closed. @returns {Promise<void>} */
  ready = () => until(this.subscribe, () => this.#stopped ?? this.#status === 'ready')

  /** Asks `token` again and opens a new socket. Settles like `ready`. */
  reconnect = () => {
    if (this.#status !== 'closed') {
      this.#start()
      // No `welcome` could show that the waiting calls are another user's.
      if (this.#caller === null) this.#forgetUser()
      this.#forgetSocket()
      this.#status = 'loading'
      this.#stopped = null
      this.#refusal = null
      this.#connection.failures = 0
      this.#connection.connect()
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
    /** @type {Pick<View, 'value' | 'status' | 'shownError'>} */
    let shown = view
    /** The functions that end this handle's subscriptions. @type {Set<() => void>} */
    const subscriptions = new Set()
    const subscribe = (/** @type {() => void} */ listener) => {
      const end = view.listeners.add(listener)
      if (shown === view) subscriptions.add(end)
      else end()
      return () => {
        subscriptions.delete(end)
        end()
      }
    }
    const waiting = new Listeners()
    const ready = async () => {
      // Closing the handle or the client ends the wait, although the view's listeners may not run then.
      const watch = (/** @type {() => void} */ check) => {
        const ends = [subscribe(check), waiting.add(check), this.#listeners.add(check)]
        return () => ends.forEach((end) => end())
      }
      await until(watch, () => shown.shownError ?? this.#stopped ?? shown.status === 'ready')
      return shown.value
    }
    const close = () => {
      if (shown !== view) return
      shown = { value: undefined, status: 'refused', shownError: new ConfluxError(`the view ${name} is closed`, 'closed') }
      for (const end of subscriptions) end()
      waiting.notify(this.#report)
      view.handles -= 1
      // A view that is opened again in the same task keeps its value. React does that when it replaces a component.
      queueMicrotask(() => this.#closeUnusedViews())
    }
    return { get: () => shown.value, status: () => shown.status, error: () => shown.shownError, subscribe, ready, close }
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
    return {
      name: room,
      view: (/** @type {string} */ name, /** @type {any[]} */ args = []) => this.view(name, args, { room }),
      perform: (/** @type {string} */ method, /** @type {any[]} */ args = [], options = NO_OPTIONS) => this.#perform(method, args, options, room),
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
  perform = (method, args = [], options = NO_OPTIONS) => this.#perform(method, args, options, undefined)

  /**
   * @param {string} method
   * @param {any[]} args
   * @param {{ room?: string, predict?: Predict, timeout?: number }} options
   * @param {string | undefined} fixedRoom the room of a handle from `room`
   * @returns {Promise<void>}
   */
  #perform = (method, args, options, fixedRoom) => new Promise((resolve, reject) => {
    args = checkedArguments('perform', method, args)
    if (options !== NO_OPTIONS) {
      if (fixedRoom === undefined) checkOptions('perform', options, ['room', 'predict', 'timeout'])
      else checkOptions("a room's perform", options, ['predict', 'timeout'])
    }
    const room = fixedRoom ?? roomOf(options)
    const predict = options.predict === undefined ? null : checkedPredict(options.predict)
    const timeout = options.timeout === undefined ? this.#timeout : checkedTimeout(options.timeout)
    if (this.#stopped !== null) throw this.#stopped
    this.#start()
    const timer = setTimeout(() => this.#giveUp(call, timeout), timeout)
    /** @type {Call['settle']} */
    const settle = (error) => {
      clearTimeout(timer)
      this.#connection.remove(call)
      if (predict !== null) this.#predicting.delete(call)
      if (error) reject(error)
      else resolve()
    }
    /** @type {Call} */
    const call = { method, room, body: JSON.stringify({ room, method, args }), number: 0, since: '', isDue: false, predict, runs: null, settle }
    if (predict !== null) this.#predicting.add(call)
    this.#connection.add(call)
    if (predict !== null) this.#show()
  })

  #start() {
    if (this.#isStarted || this.#status === 'closed') return
    this.#WebSocket ??= globalThis.WebSocket
    if (typeof this.#WebSocket !== 'function') {
      throw invalid("there is no WebSocket class; pass one as the option WebSocket, such as that of the package 'ws'")
    }
    this.#isStarted = true
    this.#connection.connect()
  }

  /** Asks for the token. The result is called only if the attempt to connect is still the current one. */
  async #prepare() {
    const { link } = this.#connection
    const token = await this.#askToken().catch((error) => {
      if (link === this.#connection.link) this.#report(error)
      throw error
    })
    const refusal = link === this.#connection.link ? this.#refusal : null
    if (refusal !== null && (token === null || token === refusal.token)) this.#refuse(refusal.message)
    return () => {
      if (this.#isGuest === (token !== null)) {
        this.#forgetUser()
        queueMicrotask(() => this.#show())
      }
      this.#isGuest = token === null
      this.#sentToken = token
      return token === null ? { guest: this.#guest ??= guestSecret() } : { token }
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

  /** @param {{ caller: string, expires: number | null }} welcome @param {boolean} isRenewal */
  #welcome({ caller, expires }, isRenewal) {
    this.#refusal = null
    if (this.#caller !== null && this.#caller !== caller) {
      this.#changeUser(caller)
      return false
    }
    this.#caller = caller
    if (expires !== null) this.#renewBefore(performance.now() + expires)
    if (isRenewal) return true
    this.#status = 'ready'
    for (const view of this.#views.values()) {
      const error = this.#excessOf(view)
      if (error !== null) Object.assign(view, { committed: undefined, error })
      else this.#sendView(view)
      if (view.committed !== undefined) (this.#held ??= { stale: new Set(), updates: [] }).stale.add(view.id)
    }
    return true
  }

  /** @param {number} expiresAt by `performance.now` */
  #renewBefore(expiresAt) {
    const { link } = this.#connection
    const left = expiresAt - performance.now()
    this.#connection.after('renew', Math.max(left - RENEW_AHEAD_MS, left / 2, RENEW_MS_MIN), async () => {
      try {
        const token = await this.#askToken()
        if (link !== this.#connection.link) return
        this.#sentToken = token
        if (token === null) this.#changeUser(null)
        else this.#connection.send({ type: 'token', token })
      } catch (error) {
        if (link !== this.#connection.link) return
        this.#report(error)
        this.#renewBefore(expiresAt)
      }
    })
  }

  /** @param {{ code: string, message: string }} error */
  #endedByNode({ code, message }) {
    if (code === 'other_user') return this.#changeUser(null)
    if (code === 'unauthorized') return this.#tryAnotherToken(message)
    if (code !== 'bad_message') return this.#connection.moveOn({ code, message })
    const error = new ConfluxError(`the client is closed, because the node refused a message: ${message}`, 'closed')
    this.#report(error)
    this.#stop('closed', error)
  }

  /** A token can expire before a slow node reads it, so the token function is asked once more. @param {string} message */
  #tryAnotherToken(message) {
    if (this.#sentToken === null || this.#refusal !== null) return this.#refuse(message)
    this.#refusal = { token: this.#sentToken, message }
    this.#forgetSocket()
    if (this.#status === 'ready') this.#status = 'offline'
    this.#connection.connect()
    this.#show()
  }

  /** @param {string} message */
  #refuse(message) {
    const error = new ConfluxError(`${message}; call reconnect() when there is another token`, 'unauthorized')
    this.#report(error)
    this.#stop('refused', error)
  }

  /** @param {string | null} caller the new user, if known */
  #changeUser(caller) {
    this.#forgetUser()
    this.#caller = caller
    this.#status = 'loading'
    this.#forgetSocket()
    this.#connection.connectLater()
    this.#show()
  }

  /** Drops everything that belongs to the current user. @param {ConfluxError} [reason] the error of the calls that were not sent */
  #forgetUser(reason = new ConfluxError('the call was not sent, because the user changed', 'never_proposed')) {
    this.#endCalls(reason, 'the user was signed out')
    for (const view of this.#views.values()) Object.assign(view, { committed: undefined, error: null })
    this.#caller = null
    this.#isGuest = null
    this.#connection.newPage()
  }

  /** @param {'refused' | 'closed'} status @param {ConfluxError} reason */
  #stop(status, reason) {
    this.#forgetSocket()
    this.#connection.disconnect()
    if (status === 'closed') this.#endCalls(reason, 'the client was closed')
    else this.#forgetUser(reason)
    this.#status = status
    this.#stopped = reason
    this.#show()
  }

  #lose() {
    const { rounds, lastFailure } = this.#connection
    this.#forgetSocket()
    if (this.#status === 'ready' || rounds >= 1) this.#status = 'offline'
    // Once for each outage.
    if (rounds === 3) this.#report(new ConfluxError(`no node accepts the connection, and the client keeps trying (${lastFailure})`, 'unreachable'))
    this.#show()
  }

  #forgetSocket() {
    for (const view of this.#views.values()) view.isLive = false
    this.#viewsById.clear()
    this.#held = null
  }

  /** Ends a call that is too large for the node. @param {Call} call */
  #admits(call) {
    const error = this.#sizeError(call.method, call.body)
    if (error === null) return true
    call.settle(error)
    queueMicrotask(() => this.#show())
    return false
  }

  /** @param {Call} call @param {number} timeout */
  #giveUp(call, timeout) {
    const { lastFailure } = this.#connection
    const why = this.#status === 'ready' || lastFailure === '' ? '' : ` (${lastFailure})`
    call.settle(call.number > 0
      ? new ConfluxError(`${call.method} got no answer within ${timeout} ms, and may still take effect${why}`, 'unknown')
      : new ConfluxError(`${call.method} could not be sent within ${timeout} ms, and has no effect${why}`, 'never_proposed'))
    // The next calls may be about to time out, too. They keep a definite outcome if they stay unsent.
    this.#connection.pauseCalls()
    this.#show()
  }

  /** @param {ConfluxError} unsent the error of the calls that were not sent @param {string} why */
  #endCalls(unsent, why) {
    const { sent, queued } = this.#connection
    for (const call of sent.values()) call.settle(new ConfluxError(`${call.method} may or may not take effect: ${why} before its answer`, 'unknown'))
    for (const call of queued) call.settle(unsent)
  }

  /** @param {Update} update */
  #update(update) {
    if (this.#held === null) return this.#apply([update])
    this.#held.updates.push(update)
    for (const { id } of update.views ?? []) this.#held.stale.delete(id)
    this.#releaseUpdates()
  }

  #releaseUpdates() {
    if (this.#held === null || this.#held.stale.size > 0) return
    const { updates } = this.#held
    this.#held = null
    this.#apply(updates)
  }

  /** @param {Update[]} updates */
  #apply(updates) {
    /** Predictions can change any view. @type {View[] | undefined} */
    const received = this.#predicting.size > 0 ? undefined : []
    for (const { views = [], answers = [], last = 0 } of updates) {
      for (const item of views) {
        const view = this.#viewsById.get(item.id)
        if (view === undefined) continue
        view.receive(item)
        received?.push(view)
      }
      if (last > 0) for (const call of this.#predicting) if (call.number > 0 && call.number <= last) this.#predicting.delete(call)
      for (const answer of answers) {
        const call = this.#connection.endedBy(answer)
        call?.settle(answer.outcome === 'done' ? undefined : refusalOf(`the method ${call.method}`, answer.outcome, answer))
      }
    }
    this.#connection.sendCalls()
    this.#show(received)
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
      if (this.#connection.isWelcomed) this.#sendView(view)
    }
    view.handles += 1
    return view
  }

  /** @param {View} view */
  #sendView(view) {
    const { id, room, name, args } = view
    this.#viewsById.set(id, view)
    this.#connection.send({ type: 'view', id, room, name, args })
  }

  /** Returns an error if the node would not accept this view beside the open ones. @param {View} view */
  #excessOf({ room, name, args, bytes }) {
    const { views, argumentBytes } = this.#connection.limits
    if (this.#viewsById.size >= views) return invalid(`the view ${name} cannot be opened: ${views} views are open; close one, or combine some`)
    for (const other of this.#viewsById.values()) bytes += other.bytes
    if (bytes <= argumentBytes) return this.#sizeError(name, keyOf(room, name, args))
    return invalid(`the view ${name} cannot be opened: the arguments of all open views would have ${bytes} bytes; the limit is ${argumentBytes}`)
  }

  /** Returns an error if a message would make the node close the socket. @param {string} name @param {string} json */
  #sizeError(name, json) {
    const max = this.#connection.limits.messageBytes - ENVELOPE_BYTES
    return fits(json, max) ? null : invalid(`the arguments of ${name} have ${bytesOf(json)} bytes as JSON; send at most ${max} at a time`)
  }

  #closeUnusedViews() {
    for (const [key, { id, handles }] of this.#views) {
      if (handles > 0) continue
      this.#views.delete(key)
      if (this.#viewsById.delete(id)) this.#connection.send({ type: 'close', id })
      this.#held?.stale.delete(id)
    }
    this.#releaseUpdates()
  }

  /** Brings the views up to date, and only then runs the listeners. @param {Iterable<View>} [views] those that may have changed */
  #show(views = this.#views.values()) {
    const changed = []
    for (const view of views) if (this.#refresh(view)) changed.push(view)
    if (this.#announcedStatus !== this.#status || this.#announcedCaller !== this.#caller) {
      this.#announcedStatus = this.#status
      this.#announcedCaller = this.#caller
      this.#listeners.notify(this.#report)
    }
    for (const view of changed) view.listeners.notify(this.#report)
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
    const run = call.room === view.room && call.predict !== null && Object.hasOwn(call.predict, view.name) ? call.predict[view.name] : undefined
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

  /** Calls `onError` later, so that it finds the client in a consistent state. @param {any} error */
  #report = (error) => {
    Promise.resolve().then(() => this.#onError(error)).catch(console.error)
  }
}

/** @param {string} message */
const invalid = (message) => new ConfluxError(message, 'invalid')

/** @param {unknown} value */
const kindOf = (value) => (value === null ? 'null' : typeof value)

/** @param {string | undefined} room @param {string} name @param {any[]} args */
const keyOf = (room, name, args) => JSON.stringify([room, name, args])

/** @param {{ room?: string }} options */
const roomOf = ({ room }) => (room === undefined ? undefined : checkedRoom(room))

/** @param {string} room */
function checkedRoom(room) {
  const problem = roomProblem(room)
  if (problem !== null) throw invalid(problem)
  return room
}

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
  return socketUrlOf(url)
}

/** @param {string} action @param {object} options @param {string[]} names */
function checkOptions(action, options, names) {
  if (!isObject(options)) throw invalid(`the options of ${action} must be an object, got ${kindOf(options)}`)
  const unknown = Object.keys(options).find((name) => !names.includes(name))
  if (unknown !== undefined) throw invalid(`"${unknown}" is not an option of ${action}; the options are ${names.join(', ')}`)
}

/** Returns a copy of the option `predict`, or `null` if it is empty. @param {Predict} predict */
function checkedPredict(predict) {
  if (!isObject(predict) || Object.values(predict).some((run) => run !== undefined && typeof run !== 'function')) {
    throw invalid('the option predict must have a function for each view, as in { predict: { mine: (seats) => [...seats, 12] } }')
  }
  return Object.keys(predict).length > 0 ? { ...predict } : null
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
