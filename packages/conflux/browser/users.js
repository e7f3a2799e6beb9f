/**
 * The client for the users' port of a conflux cluster, for browsers and Node.
 *
 *     import { connect } from '/users.js'   // or 'conflux/users' of the npm package
 *     const client = connect('http://127.0.0.1:3000', { token: () => auth.getToken() })
 *     const mine = client.view('mine', [])
 *     mine.subscribe(() => console.log(mine.get()))
 *     await client.perform('book', [12], { predict: { mine: (seats) => [...seats, 12] } })
 *     await client.room('table/7').perform('play', ['QH'])
 *     const found = await client.room('chat/acme').query('search', ['invoice'])
 *     client.room('chat/acme').signal('cursor', [x, y])
 *
 * One WebSocket carries all views, calls and signals. `docs/reference/users-socket.md` describes its messages.
 */
import {
  checkOptions,
  checkedArguments,
  checkedKey,
  checkedPredictions,
  checkedRoom,
  checkedSwitch,
  checkedTimeout,
  checkedTtl,
  modeOf,
  roomOf,
  socketUrl,
} from './users/checks.js'
import { ConfluxError } from './users/conflux-error.js'
import { invalid, kindOf } from './users/errors.js'
import { Identity } from './users/identity.js'
import { Listeners, until } from './users/listeners.js'
import { Session } from './users/session.js'
import { NO_SIGNALS } from './users/view.js'

export { ConfluxError }

/**
 * @typedef {object} Options
 * @property {string | import('./users/identity.js').TokenFunction} [token] returns the user's token, or `null` for a guest
 * @property {any} [WebSocket] the class of sockets; the global one by default
 * @property {string} [guest] the secret that identifies a guest
 * @property {number} [timeout] of performs and queries, in milliseconds
 * @property {(error: Error) => void} [onError] receives the errors that belong to no call or view
 * @property {import('./users/session.js').Offline} [offline] the result of `offline` from `conflux/users/offline`
 * @property {boolean} [warnOnLeave] whether the browser asks before the user leaves a page whose calls would be lost
 * @property {boolean} [lazy] connects at first use, so that rendering on a server opens no connection
 */

/** @typedef {import('./users/view.js').Snapshot} Snapshot */
/** @typedef {import('./users/predictions.js').Predict} Predict */

/** The default timeout. It is longer than the 15 s for which a node may be silent, so that a call survives a dead socket. */
const CALL_MS = 30_000

/** The default time for which a signal lasts. */
const SIGNAL_MS = 10_000

const CONNECT_OPTIONS = [
  'token',
  'WebSocket',
  'guest',
  'timeout',
  'onError',
  'lazy',
  'offline',
  'warnOnLeave',
]
const PERFORM_OPTIONS = ['predict', 'predictIn', 'timeout', 'latest', 'warnOnLeave']

const NO_OPTIONS = Object.freeze({})
/** @type {readonly any[]} */
const NO_CALLS = Object.freeze([])

/** Without a dialog, there is no consent. @param {boolean} hasUnsaved */
const confirmLoss = (hasUnsaved) =>
  !hasUnsaved ||
  globalThis.confirm?.('Some of your changes are not saved. Delete them, and sign out?') === true

/**
 * Connects a user to a cluster.
 *
 * @param {string | URL | readonly (string | URL)[]} [addresses] the users' ports of one or more nodes; the page's origin by default
 * @param {Options} [options]
 */
export function connect(addresses, options) {
  return new Client(addresses, options)
}

class Client {
  /** The user's id, or `null` until it is known. @type {string | null} */
  caller = null
  #session
  #WebSocket
  #timeout
  #warnOnLeave
  #onError
  #isStarted = false

  /** @param {Parameters<typeof connect>[0]} addresses @param {Options} [options] */
  constructor(addresses, options = {}) {
    checkOptions('connect', options, CONNECT_OPTIONS)
    const { token, WebSocket, guest, timeout = CALL_MS, onError = console.error, lazy, offline } = options
    const urls = [addresses ?? '/'].flat().map(socketUrl)
    if (urls.length === 0)
      throw invalid("the list of addresses is empty; pass the address of a node's users' port")
    if (typeof onError !== 'function')
      throw invalid(`the option onError must be a function, got ${kindOf(onError)}`)
    if (offline !== undefined && typeof offline?.attach !== 'function')
      throw invalid("the option offline must be the result of offline() from 'conflux/users/offline'")
    if (typeof globalThis.crypto?.getRandomValues !== 'function')
      throw invalid(
        "there is no crypto.getRandomValues; in React Native, import 'react-native-get-random-values'",
      )
    this.#WebSocket = WebSocket
    this.#timeout = checkedTimeout(timeout)
    this.#warnOnLeave = checkedSwitch('warnOnLeave', options.warnOnLeave ?? true)
    this.#onError = onError
    this.#session = new Session(
      urls,
      (url) => new this.#WebSocket(url),
      new Identity(token, guest),
      this.#report,
      offline,
    )
    // A getter of the class would fail behind a proxy, such as Vue's, which has no private fields.
    Object.defineProperty(this, 'caller', { get: () => this.#session.caller })
    // `conflux/yjs` and the hooks need these members, which are not public.
    Object.defineProperty(this, Symbol.for('conflux.session'), {
      value: {
        clusterId: () => this.#session.clusterId,
        onPing: (/** @type {() => void} */ listener) => this.#session.pings.add(listener),
        draftsOf: (/** @type {string | null} */ caller) => this.#session.drafts.of(caller),
        report: this.#report,
      },
      configurable: true,
    })
    const { device } = this.#session
    /** The calls that wait, and those that have failed. Without the option `offline`, there are none. */
    this.outbox = Object.freeze({
      get waiting() {
        return device?.lists.waiting ?? NO_CALLS
      },
      get failed() {
        return device?.lists.failed ?? NO_CALLS
      },
      subscribe: (/** @type {() => void} */ listener) => {
        this.#start()
        return device?.listeners.add(listener) ?? (() => {})
      },
      dismiss: async (/** @type {unknown} */ call) => device?.dismiss(call),
      forget: async () => device?.currentAccount()?.forget(),
    })
    if (!lazy) this.#start()
  }

  status = () => this.#session.status

  /** Returns whether the application was deployed again since this client first connected. */
  isOutdated = () => this.#session.release.isOutdated

  /** Returns whether a signed-in user has left this client, or may have. What a server has rendered may belong to that user. */
  hasLostUser = () => this.#session.hasLostUser

  /** Returns the time by the node's wall clock, in milliseconds since 1970. */
  now = () => Date.now() + this.#session.clockOffset

  /**
   * Calls `listener` whenever the status, the caller, `isOutdated` or `hasLostUser` has changed.
   *
   * @param {() => void} listener
   * @returns {() => void} unsubscribes
   */
  subscribe = (listener) => {
    this.#start()
    return this.#session.listeners.add(listener)
  }

  /** Resolves once the user is signed in. Rejects if the user is refused or the client is closed. @returns {Promise<void>} */
  ready = () => until(this.subscribe, () => this.#session.stopped ?? this.#session.status === 'ready')

  /** Opens a new socket. Later calls belong to the user of the next token, who may be a guest. Settles like `ready`. */
  reconnect = () => {
    this.#start()
    if (this.#session.status !== 'closed') this.#session.reconnect()
    const ready = this.ready()
    // The caller need not wait: `onError` reports a refusal, too.
    ready.catch(() => {})
    return ready
  }

  /**
   * Ends the user's session, and only then deletes what the device has of that user. Resolves with `false` if the user decides to stay.
   *
   * @param {() => unknown} endSession must throw unless the session has ended
   * @param {{ confirm?: (hasUnsaved: boolean) => boolean | Promise<boolean> }} [options]
   */
  signOut = async (endSession, options = NO_OPTIONS) => {
    if (typeof endSession !== 'function')
      throw invalid(`signOut takes a function that ends the session, got ${kindOf(endSession)}`)
    checkOptions('signOut', options, ['confirm'])
    const { confirm = confirmLoss } = options
    const session = this.#session
    // The page may have another user by the time that the session has ended.
    const caller = session.drafts.lastCaller
    const account = session.device?.currentAccount()
    const hasUnsaved =
      (await account?.hasCalls()) || session.hasUnansweredCalls || !session.drafts.of(caller).isEmpty
    if (!(await confirm(hasUnsaved))) return false

    /** @type {any} */
    const answer = await endSession()
    // better-auth, Supabase and `fetch` return a failure instead of throwing it.
    if (answer?.error || answer?.ok === false)
      throw new Error('You are still signed in. Try again.', { cause: answer.error ?? answer })
    session.drafts.forget(caller)
    try {
      await account?.forget()
    } finally {
      void this.reconnect()
    }
    return true
  }

  /** Closes the socket at once. Unanswered calls end as `unknown` if they may take effect, and otherwise as `closed`. */
  close = () => {
    if (this.#session.status !== 'closed')
      this.#session.close(new ConfluxError('the client is closed', 'closed'))
  }

  /**
   * Opens a view. It stays up to date until its `close` is called.
   *
   * @param {string} name
   * @param {any[]} [args]
   * @param {{ room?: string, presence?: boolean, fresh?: boolean }} [options] with `presence: false`, the view does not make the user
   *   present. With `fresh`, its first value includes everything that any node has shown before
   */
  view = (name, args = [], options = {}) => {
    checkOptions('view', options, ['room', 'presence', 'fresh'])
    return this.#open(roomOf(options), name, checkedArguments('view', name, args), modeOf(options))
  }

  /**
   * Runs a view once, after all earlier calls of this client. It makes no user present.
   *
   * @param {string} name
   * @param {any[]} [args]
   * @param {{ room?: string, timeout?: number }} [options]
   * @returns {Promise<any>}
   */
  query = async (name, args = [], options = {}) => {
    checkOptions('query', options, ['room', 'timeout'])
    const room = roomOf(options)
    const copy = checkedArguments('query', name, args)
    const timeout = checkedTimeout(options.timeout ?? this.#timeout)
    const { caller } = this
    /** @type {ReturnType<typeof setTimeout> | undefined} */
    let timer
    /** @type {Promise<never>} */
    const late = new Promise((_, reject) => {
      timer = setTimeout(
        () => reject(new ConfluxError(`the query ${name} got no answer within ${timeout} ms`, 'timeout')),
        timeout,
      )
    })
    let view
    try {
      await Promise.race([this.#session.afterCalls(room), late])
      view = this.#open(room, name, copy, { once: true })
      const value = await Promise.race([view.ready(), late])
      if (caller !== null && caller !== this.caller)
        throw new ConfluxError(
          `the query ${name} has no answer, because the user has changed`,
          'unauthorized',
        )
      return value
    } finally {
      clearTimeout(timer)
      view?.close()
    }
  }

  /**
   * Sends a signal. Only the latest of each room and name counts. `onError` gets a refusal.
   *
   * @param {string} name
   * @param {any[]} [args]
   * @param {{ room?: string, ttl?: number }} [options]
   */
  signal = (name, args = [], options = {}) => {
    checkOptions('signal', options, ['room', 'ttl'])
    const signal = {
      room: roomOf(options),
      name,
      args: checkedArguments('signal', name, args),
      ttl: checkedTtl(options.ttl ?? SIGNAL_MS),
    }
    if (this.#session.stopped !== null) return
    this.#start()
    this.#session.signals.send(signal)
  }

  /**
   * Subscribes to the values that all senders have for a signal, until its `close` is called.
   *
   * @param {string} name
   * @param {{ room?: string }} [options]
   */
  signals = (name, options = {}) => {
    checkOptions('signals', options, ['room'])
    const view = this.#open(roomOf(options), name, checkedArguments('signals', name, []), { signals: true })
    return { ...view, get: () => view.get() ?? NO_SIGNALS }
  }

  /**
   * Requests a path of the server functions as this client's user, from the node that it is connected to.
   *
   * @param {string} path
   * @param {RequestInit} [init]
   */
  fetch = async (path, init) => {
    // The token must not reach another host.
    if (typeof path !== 'string' || !path.startsWith('/'))
      throw invalid(`fetch takes a path such as /api/files, got ${JSON.stringify(path)}`)
    const { url, header } = await this.#session.authorization()
    const headers = new Headers(init?.headers)
    headers.set('authorization', header)
    return globalThis.fetch(url.replace(/^ws/, 'http').replace(/\/socket(\?.*)?$/, '') + path, {
      ...init,
      headers,
    })
  }

  /** @param {string | undefined} room @param {string} name @param {any[]} args @param {import('./users/view.js').Mode} mode */
  #open(room, name, args, mode) {
    const session = this.#session
    if (session.status === 'closed') throw session.stopped
    this.#start()
    const ticket = session.check.ticket()
    const view = session.views.acquire(room, name, args, mode, ticket)
    // Other handles' listeners must not miss a change.
    if (view.listeners.isEmpty) session.refresh(view)
    /** @type {Pick<typeof view, 'value' | 'status' | 'shownError'>} */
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
    // Closing the handle or the client ends the wait, although the view's listeners may not run then.
    const watch = (/** @type {() => void} */ check) => {
      const ends = [
        subscribe(check),
        waiting.add(check),
        session.listeners.add(check),
        session.check.listeners.add(check),
      ]
      return () => ends.forEach((end) => end())
    }
    // A view that was open already may have the previous user's value.
    const isReady = () => shown.status === 'ready' && session.check.hasPassed(ticket)
    const ready = async () => {
      await until(watch, () => shown.shownError ?? session.stopped ?? isReady())
      return shown.value
    }
    const close = () => {
      if (shown !== view) return
      shown = {
        value: undefined,
        status: 'refused',
        shownError: new ConfluxError(`the view ${name} is closed`, 'closed'),
      }
      for (const end of subscriptions) end()
      waiting.notify(this.#report)
      session.views.release(view)
    }
    return {
      get: () => shown.value,
      status: () => shown.status,
      error: () => shown.shownError,
      subscribe,
      ready,
      close,
    }
  }

  /**
   * Returns the value, status and error of a view if it is open, without opening it. The object is the same until one of them changes.
   *
   * @param {string} name
   * @param {any[]} [args]
   * @param {{ room?: string, presence?: boolean }} [options]
   */
  peek = (name, args = [], options = {}) =>
    this.#session.views.find(options.room, name, args, options.presence === false ? { presence: false } : {})
      ?.snapshot

  /** Returns the views, calls and signals of one room. This sends nothing. @param {string} room */
  room = (room) => {
    checkedRoom(room)
    return {
      name: room,
      client: this,
      view: (/** @type {string} */ name, /** @type {any[]} */ args = [], options = NO_OPTIONS) => {
        checkOptions("a room's view", options, ['presence', 'fresh'])
        return this.view(name, args, { ...options, room })
      },
      query: async (/** @type {string} */ name, /** @type {any[]} */ args = [], options = NO_OPTIONS) => {
        checkOptions("a room's query", options, ['timeout'])
        return this.query(name, args, { ...options, room })
      },
      perform: (/** @type {string} */ method, /** @type {any[]} */ args = [], options = NO_OPTIONS) =>
        this.#perform(method, args, options, room),
      enqueue: async (/** @type {string} */ method, /** @type {any[]} */ args = [], options = NO_OPTIONS) => {
        checkOptions("a room's enqueue", options, [])
        return this.enqueue(method, args, { room })
      },
      signal: (/** @type {string} */ name, /** @type {any[]} */ args = [], options = NO_OPTIONS) => {
        checkOptions("a room's signal", options, ['ttl'])
        this.signal(name, args, { ...options, room })
      },
      signals: (/** @type {string} */ name) => this.signals(name, { room }),
    }
  }

  /**
   * Performs a method, after all earlier calls of this client. Resolves once the views include its effect.
   *
   * @param {string} method
   * @param {any[]} [args]
   * @param {{ room?: string, predict?: Predict, predictIn?: Record<string, Predict>, timeout?: number, latest?: string | number, warnOnLeave?: boolean }} [options]
   * @returns {Promise<void>}
   */
  perform = (method, args = [], options = NO_OPTIONS) => this.#perform(method, args, options, undefined)

  /**
   * @param {string} method
   * @param {any[]} args
   * @param {{ room?: string, predict?: Predict, predictIn?: Record<string, Predict>, timeout?: number, latest?: string | number, warnOnLeave?: boolean }} options
   * @param {string | undefined} fixedRoom the room of a handle from `room`
   * @returns {Promise<void>}
   */
  #perform = (method, args, options, fixedRoom) =>
    new Promise((resolve, reject) => {
      args = checkedArguments('perform', method, args)
      if (options !== NO_OPTIONS) {
        if (fixedRoom === undefined) checkOptions('perform', options, ['room', ...PERFORM_OPTIONS])
        else checkOptions("a room's perform", options, PERFORM_OPTIONS)
      }
      const room = fixedRoom ?? roomOf(options)
      const predict =
        options.predict === undefined && options.predictIn === undefined
          ? null
          : checkedPredictions(room, options)
      const timeout = options.timeout === undefined ? this.#timeout : checkedTimeout(options.timeout)
      const latest = checkedKey(options.latest)
      const warnOnLeave = checkedSwitch('warnOnLeave', options.warnOnLeave ?? this.#warnOnLeave)
      if (this.#session.stopped !== null) throw this.#session.stopped
      this.#start()
      this.#session.perform({ method, args, room, predict, timeout, latest, warnOnLeave }, resolve, reject)
    })

  /**
   * Stores a call in the outbox, from which it takes effect exactly once. Resolves once it is stored.
   *
   * @param {string} method
   * @param {any[]} [args]
   * @param {{ room?: string }} [options]
   * @returns {Promise<void>}
   */
  enqueue = async (method, args = [], options = NO_OPTIONS) => {
    const { device, status, stopped } = this.#session
    if (!device) throw invalid('enqueue needs the option offline of connect')
    checkOptions('enqueue', options, ['room'])
    const copy = checkedArguments('enqueue', method, args)
    if (status === 'closed') throw stopped
    this.#start()
    return device.enqueue(roomOf(options), method, copy)
  }

  #start() {
    if (this.#isStarted || this.#session.status === 'closed') return
    this.#WebSocket ??= globalThis.WebSocket
    if (typeof this.#WebSocket !== 'function') {
      throw invalid(
        "there is no WebSocket class; pass one as the option WebSocket, such as that of the package 'ws'",
      )
    }
    this.#isStarted = true
    this.#session.start()
  }

  /** Calls `onError` later, so that it finds the client in a consistent state. @param {any} error */
  #report = (error) => {
    Promise.resolve()
      .then(() => this.#onError(error))
      .catch(console.error)
  }
}
