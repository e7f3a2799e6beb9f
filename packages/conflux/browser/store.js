/**
 * A Redux store whose state is that of a conflux cluster, for browsers and Node.
 *
 *     import { connect } from 'http://127.0.0.1:8001/store.js'   // or 'conflux/client' of the npm package
 *     import * as words from './words.js'                        // the container, as the nodes have it
 *     const store = connect('http://127.0.0.1:8001', words)
 *     store.subscribe(() => console.log(store.getState()))
 *     await store.perform('append', ['foo'])
 *
 * The committed state comes from the cluster only, as patches. The container's mutations, methods and reducer predict the effect of this store's
 * own calls until the cluster's state contains it. Its calls take effect in the order shown.
 *
 * The store starts on a WebSocket (`store-socket.js`), and changes to HTTP (`store-http.js`) if that cannot serve it.
 */
import { ConfluxError, default as conflux } from './client.js'
import { roomProblem } from './connection.js'
import { reduced } from './draft.js'
import { warnOnLeaving } from './leave-warning.js'
import { frozen, reusing } from './patch.js'
import { HttpTransport } from './store-http.js'
import { SocketTransport } from './store-socket.js'
import { isObject, uuidOf } from './values.js'

export { ConfluxError }

/**
 * @typedef {object} Options
 * @property {(state: any, action: any, world: any) => any} [reduce] the container's reducer
 * @property {Record<string, Function>} [methods] the container's methods
 * @property {Record<string, Function>} [mutations] the container's mutations
 * @property {any} [initialState] shown until the cluster's state is there. If it is given, methods get a context first
 * @property {string} [room] the room whose state the store has, for a container with rooms
 * @property {string} [token] a bearer token
 * @property {any} [WebSocket] the class of sockets; the global one by default. With `null`, the store uses only HTTP
 * @property {boolean} [background] follows the cluster while the page is hidden
 * @property {number} [timeout] of performs and reads, in milliseconds
 * @property {(error: Error) => void} [onError] is called when the store cannot follow the cluster
 * @property {boolean} [lazy] connects at the first `subscribe`, `perform` or `ready`, so that rendering on a server opens no connection
 * @property {boolean} [warnOnLeave] whether the browser asks before the user leaves a page whose calls would be lost
 * @property {string | false} [devTools] the name of the store in the Redux DevTools extension; `false` keeps it out
 */

/**
 * @typedef {object} Committed a state of the cluster
 * @property {number} index
 * @property {any} state
 * @property {(state: any) => void} [keep] set if it came by the stream: replaces it there by an equal one
 */

/**
 * @typedef {object} Call a perform whose effect is not part of the committed state yet
 * @property {string} name
 * @property {any[]} args
 * @property {number} timeout
 * @property {number} begun by `performance.now`
 * @property {string} requestId empty until it is sent by HTTP, unless the application chose it
 * @property {string} [firstTry] the cluster's time before its first try, once its outcome is unknown
 * @property {Prediction | null} [prediction] `undefined` until the method has run; `null` if there is nothing to show
 * @property {boolean} isSent whether it was sent by HTTP, where a state does not say which calls it contains
 * @property {number | null} index states from this index on contain it; `null` until that is known
 * @property {Promise<unknown>} visible
 * @property {() => void} onVisible
 */

/**
 * @typedef {object} Transport brings the cluster's states to the store, and the store's calls to the cluster
 * @property {(call: Call) => Promise<any>} perform sends a call after all earlier ones. Resolves to its `action`, and a mutation's `result`, once the store shows it
 * @property {(call: Call) => boolean} isOnItsWay whether a call has left on a connection that is still open
 * @property {boolean} isHolding whether it has a newer state that it cannot show yet
 * @property {() => void} close
 */

/**
 * @typedef {object} Host the store, as a transport sees it
 * @property {ReturnType<typeof conflux>} client
 * @property {string | undefined} room
 * @property {string | undefined} token
 * @property {boolean} background
 * @property {boolean} predicts
 * @property {() => Call[]} calls
 * @property {() => number | undefined} index that of the committed state
 * @property {(next: Committed | null) => void} show shows the calls on a new state, or on the last one. Each call that the state contains has its `index`
 * @property {(call: Call) => void} drop removes a call that has ended with an error
 * @property {() => void} onNewHistory
 * @property {(elapsed: number) => void} onElapsed
 * @property {(error: Error) => void} onError
 */

/** @typedef {{ timeout?: number, requestId?: string }} CallOptions */

const CALL_MS = 10_000

const GIVEN_IDS_MAX = 1000

const OBSERVABLE = /** @type {any} */ (Symbol).observable ?? '@@observable'

/**
 * Connects to a cluster.
 *
 * @param {string | URL | (string | URL)[]} [addresses] of one or more nodes; the origin of this module by default
 * @param {Options} [options]
 */
export function connect(addresses, options) {
  return new Store(addresses, options)
}

/** @typedef {(draft: any, world: object) => any} Change changes a draft as a reducer does */

/** The expected change of one call. Its method ran once, and its time and random numbers are fixed. A mutation runs again for each state. */
class Prediction {
  /** @type {number[]} */
  #draws = []
  /** The last run of the change. @type {{ before: any, after: any } | null} */
  #last = null
  #change
  #world

  /** @param {Change} change @param {object} world */
  constructor(change, world) {
    this.#change = change
    this.#world = world
  }

  /** The state to which the change led last. */
  get result() {
    return this.#last?.after
  }

  /** Returns the state after the change, or the same state if that fails. @param {any} before @param {boolean} hasSchedule */
  applyTo(before, hasSchedule) {
    if (this.#last !== null && this.#last.before === before) return this.#last.after
    this.#last = { before, after: before }
    const changed = (/** @type {any} */ state) =>
      reduced(state, (draft) => {
        let drawn = 0
        const random = () => (this.#draws[drawn++] ??= Math.random())
        return this.#change(draft, { ...this.#world, random, uuid: () => uuidOf(random) })
      })
    try {
      const { visible, $conflux } = split(before, hasSchedule)
      const after = changed(visible)
      if (after !== visible)
        this.#last.after = $conflux === undefined ? after : Object.freeze({ ...after, $conflux })
    } catch {
      // The leader decides, and says why.
    }
    return this.#last.after
  }
}

/** Separates the timers and effects of mutations from the state that the container's functions see. @param {any} state @param {boolean} hasSchedule */
function split(state, hasSchedule) {
  if (!hasSchedule || state?.$conflux === undefined) return { visible: state, $conflux: undefined }
  const { $conflux, ...visible } = state
  return { visible: Object.freeze(visible), $conflux }
}

/** A prediction shows no timers and effects. */
const ignore = () => {}

class Store {
  /** @type {Host} */
  #host
  /** `null` until the store connects. @type {Transport | null} */
  #transport = null
  #WebSocket
  #container
  #timeout
  /** @type {Committed | null} */
  #committed = null
  /** In the order of `perform`. @type {Call[]} */
  #calls = []
  /** The performs that have not ended. @type {Set<Promise<unknown>>} */
  #pending = new Set()
  /** The last request ids that the application chose, or got with an `unknown`. @type {string[]} */
  #givenIds = []
  /** The state that `getState` returns. */
  #shown
  #initial
  /** Whether the shown state is the stream's own, so that the next state from there shares its unchanged parts. */
  #showsStream = false
  /** @type {Set<() => void>} */
  #listeners = new Set()
  /** The cluster's `elapsed` at the zero of this page's clock, approximately. */
  #elapsedOffset = 0
  #isClosing = false
  /** @type {DevTools | null} */
  #devTools = null
  #devToolsName
  #warnOnLeave
  #ready
  /** @type {(value?: any) => void} */
  #onReady = () => {}

  /** @param {string | URL | (string | URL)[] | undefined} addresses @param {Options} options */
  constructor(addresses, options = {}) {
    const {
      reduce,
      methods,
      mutations,
      initialState,
      devTools,
      lazy,
      warnOnLeave = true,
      WebSocket,
      onError = console.error,
      ...rest
    } = options
    // The options may be a container's module, with a helper of this name.
    if (typeof rest.room === 'function') delete rest.room
    const { room, token, background } = rest
    const problem = room === undefined ? null : roomProblem(room)
    if (problem !== null) throw new ConfluxError(problem, 'invalid')
    if (typeof (WebSocket ?? Object) !== 'function')
      throw new ConfluxError(
        `the option WebSocket must be a class or null, got ${typeof WebSocket}`,
        'invalid',
      )
    this.#WebSocket = WebSocket
    this.#container = { reduce, methods, mutations, hasContext: initialState !== undefined }
    this.#timeout = rest.timeout ?? CALL_MS
    this.#initial = initialState === undefined && reduce ? initialOf(reduce) : initialState
    this.#shown = this.#initial
    this.#host = {
      client: conflux(addresses, { ...rest, onError }),
      room,
      token,
      background: background === true,
      predicts: Boolean(methods ?? mutations),
      calls: () => this.#calls,
      index: () => this.#committed?.index,
      show: (next) => this.#show(next),
      drop: (call) => {
        this.#calls = this.#calls.filter((other) => other !== call)
      },
      onNewHistory: () => this.#devTools?.restart(),
      onElapsed: (elapsed) => {
        this.#elapsedOffset = elapsed - performance.now()
      },
      onError,
    }
    this.#ready = new Promise((resolve) => {
      this.#onReady = resolve
    })
    this.#devToolsName = devTools
    this.#warnOnLeave = warnOnLeave
    if (!lazy) this.#connect()
  }

  #connect() {
    if (this.#transport !== null || this.#isClosing) return
    this.#devTools = DevTools.connect(this.#devToolsName, this.#shown)
    const WebSocket = this.#WebSocket === undefined ? defaultWebSocket() : this.#WebSocket
    if (WebSocket)
      this.#transport = new SocketTransport(this.#host, WebSocket, (undecided) => this.#useHttp(undecided))
    else this.#useHttp([])
  }

  /** @param {Call[]} undecided */
  #useHttp(undecided) {
    // The next state comes from another stream, and shares no parts with this one.
    if (this.#committed !== null) this.#committed.keep = undefined
    this.#showsStream = false
    return (this.#transport = new HttpTransport(this.#host, undecided))
  }

  /** Resolves once the cluster's state is there. @returns {Promise<void>} */
  ready() {
    this.#connect()
    return this.#ready
  }

  /** Returns the committed state, with the predicted effects of this store's open calls. */
  getState = () => this.#shown

  /** Returns the first state of this store, which a server renders, too. */
  getInitialState = () => this.#initial

  /**
   * Calls `listener` whenever the state has changed.
   *
   * @param {() => void} listener
   * @returns {() => void} unsubscribes
   */
  subscribe = (listener) => {
    this.#connect()
    const own = () => listener()
    this.#listeners.add(own)
    return () => {
      this.#listeners.delete(own)
    }
  }

  /**
   * Performs a method. Resolves to its action once the state has its effect, or to `null` if there was nothing to do. A mutation
   * resolves to its result, or to `null`.
   *
   * @param {string} name
   * @param {any[]} [args]
   * @param {number | CallOptions} [options] a timeout in milliseconds, or more
   */
  perform = async (name, args = [], options = {}) => {
    const { timeout = this.#timeout, requestId } = checkedCall(name, args, options)
    if (this.#isClosing) throw new ConfluxError('the store is closed', 'closed')
    this.#connect()
    /** @type {(value?: any) => void} */
    let onVisible = this.#onReady
    const visible = new Promise((resolve) => {
      onVisible = resolve
    })
    /** @type {Call} */
    const call = {
      name,
      args: JSON.parse(JSON.stringify(args)),
      timeout,
      begun: performance.now(),
      requestId: requestId ?? '',
      isSent: false,
      index: null,
      visible,
      onVisible,
    }
    // The state may already contain a call that is repeated.
    if (requestId !== undefined && !this.#rememberId(requestId)) call.prediction = null
    this.#calls.push(call)
    const performed = /** @type {Transport} */ (this.#transport).perform(call)
    this.#pending.add(performed)
    this.#show(null)
    const isOnItsWay = () => this.#transport?.isOnItsWay(call) === true
    const endWarning = this.#warnOnLeave ? warnOnLeaving(isOnItsWay) : null
    try {
      const { action, result } = await performed
      return result === undefined ? actionIn(this.#host.room, action) : result
    } catch (thrown) {
      const error = /** @type {ConfluxError} */ (thrown)
      if (error.code === 'unknown' && error.requestId !== undefined) this.#rememberId(error.requestId)
      throw error.rejection?.data === undefined ? error : Object.assign(error, { data: error.rejection.data })
    } finally {
      this.#pending.delete(performed)
      endWarning?.()
    }
  }

  /** Returns whether the request id is new. @param {string} requestId */
  #rememberId(requestId) {
    if (this.#givenIds.includes(requestId)) return false
    this.#givenIds = [...this.#givenIds.slice(1 - GIVEN_IDS_MAX), requestId]
    return true
  }

  /**
   * Performs the method `type` with `args`, or with `payload` as its only argument. A function is called as a thunk.
   *
   * @param {{ type: string, args?: any[], payload?: any } | Function} action
   * @returns {Promise<any>}
   */
  dispatch = (action) => {
    if (typeof action === 'function') return Promise.resolve(action(this.dispatch, this.getState))
    const { type, args, payload } = action
    return this.perform(type, args ?? (payload === undefined ? [] : [payload]))
  }

  /** Uses another reducer for predictions. The cluster's reducer changes by an upgrade. @param {Options['reduce']} reduce */
  replaceReducer = (reduce) => {
    this.#container.reduce = reduce
  };

  /** Returns the states as an observable, for RxJS and similar libraries. */
  [OBSERVABLE]() {
    const subscribe = (/** @type {{ next?: (state: any) => void }} */ observer) => {
      const notify = () => observer.next?.(this.#shown)
      notify()
      return { unsubscribe: this.subscribe(notify) }
    }
    return {
      subscribe,
      [OBSERVABLE]() {
        return this
      },
    }
  }

  /** Ends the connection, once the open calls are answered. */
  async close() {
    this.#listeners.clear()
    this.#isClosing = true
    for (const call of this.#calls) call.onVisible()
    await Promise.allSettled(this.#pending)
    this.#transport?.close()
    await this.#host.client.close()
  }

  /** Shows the committed state with the predictions on top. @param {Committed | null} next a new committed state */
  #show(next) {
    const isFirst = this.#committed === null
    const committed = (this.#committed = next ?? this.#committed)
    if (committed === null) return
    const visible = this.#calls.filter(({ index }) => index !== null && index <= committed.index)
    if (visible.length > 0) this.#calls = this.#calls.filter((call) => !visible.includes(call))
    // If a prediction came true, the later ones still start from the same state and need not run again.
    const expected = visible.findLast(({ prediction }) => prediction)?.prediction?.result
    if (expected !== undefined) committed.state = reusing(expected, committed.state)
    let state = this.#predicted(committed)
    const isCommitted = state === committed.state
    // Reusing the shown objects spares a render if a prediction came true. It walks the changed objects, so patches go without.
    const hasShownParts =
      isFirst || (this.#showsStream && (next === null || (isCommitted && next.keep !== undefined)))
    if (!hasShownParts) state = reusing(this.#shown, state)
    if (isCommitted) committed.state = state
    committed.keep?.(committed.state)
    this.#showsStream = isCommitted && committed.keep !== undefined && !this.#transport?.isHolding
    const hasChanged = state !== this.#shown
    this.#shown = state
    if (isFirst && this.#initial === undefined) this.#initial = state
    this.#onReady()
    for (const call of visible) call.onVisible()
    if (isFirst && !this.#isClosing) this.#devTools?.follow(this.#host, committed.index)
    if (next !== null) this.#devTools?.show(next.index, state)
    if (hasChanged) this.#notify()
  }

  #notify() {
    for (const listener of new Set(this.#listeners)) {
      try {
        listener()
      } catch (error) {
        // The other listeners still run, and the application sees the error.
        queueMicrotask(() => {
          throw error
        })
      }
    }
  }

  /** @param {Committed} committed */
  #predicted({ index, state }) {
    const { reduce, mutations } = this.#container
    if (reduce === undefined && mutations === undefined) return state
    for (const call of this.#calls) {
      // A call that left before the first state arrived may be part of it.
      if (call.prediction === undefined)
        call.prediction = call.isSent ? null : this.#predict(call, state, index + 1)
      if (call.prediction === null) continue
      state = call.prediction.applyTo(state, mutations !== undefined)
      index += 1
    }
    return state
  }

  /** Runs the method of a call. @param {Call} call @param {any} whole @param {number} index */
  #predict({ name, args }, whole, index) {
    const { methods = {}, mutations, reduce, hasContext } = this.#container
    const room = this.#host.room ?? null
    const world = {
      index,
      origin: '',
      time: Date.now(),
      elapsed: Math.round(performance.now() + this.#elapsedOffset),
    }
    // `reject` is final, even if the function catches its error.
    let isRejected = false
    const context = {
      ...world,
      random: Math.random,
      uuid: () => uuidOf(Math.random),
      reject() {
        isRejected = true
        refuseCall()
      },
      caller: null,
      claims: null,
      room,
    }
    if (!Object.hasOwn(methods, name)) {
      if (mutations === undefined || !Object.hasOwn(mutations, name)) return null
      const planning = { schedule: ignore, cancel: ignore }
      /** @type {Change} */
      const mutate = (state, /** @type {any} */ fixed) => {
        const given = JSON.parse(JSON.stringify(args))
        isRejected = false
        const result = mutations[name](
          { ...context, ...fixed, ...planning, run: fixed.uuid, each: fixed.uuid, state },
          ...given,
        )
        if (isRejected || (result !== undefined && complaint(result, 'result') !== null)) refuseCall()
      }
      return new Prediction(mutate, world)
    }
    if (reduce === undefined) return null
    const state = split(whole, mutations !== undefined).visible
    const getState = () => state
    try {
      const given = JSON.parse(JSON.stringify(args))
      const action = hasContext
        ? methods[name]({ ...context, state }, ...given)
        : methods[name].apply({ ...context, getState, getProvisionalState: getState }, given)
      if (isRejected || action === null || action instanceof Error || complaint(action, 'action') !== null)
        return null
      const expected = frozen(JSON.parse(JSON.stringify(action)))
      // `replaceReducer` may be called before the next run.
      return new Prediction((draft, fixed) => this.#container.reduce?.(draft, expected, fixed), world)
    } catch {
      // The leader decides, and says why.
      return null
    }
  }
}

/** Shows the cluster's actions in the Redux DevTools extension, each with the first state that contains it. */
class DevTools {
  /** Actions that are ahead of the state. @type {{ index: number, action: any }[]} */
  #actions = []
  #index = -1
  /** @type {any} */
  #state
  #connection

  /** Returns `null` without the extension. @param {Options['devTools']} name @param {any} state */
  static connect(name, state) {
    const extension =
      name === false ? undefined : /** @type {any} */ (globalThis).__REDUX_DEVTOOLS_EXTENSION__
    if (extension === undefined) return null
    return new DevTools(
      extension.connect({ name: name ?? 'conflux', features: { jump: false, dispatch: false } }),
      state,
    )
  }

  /** @param {any} connection @param {any} state */
  constructor(connection, state) {
    this.#connection = connection
    connection.init(state)
  }

  /** Subscribes to the actions after an index. They have a stream of their own. @param {Host} host @param {number} from */
  follow({ client, room }, from) {
    client.subscribe(
      (event) => {
        this.#actions.push({
          index: event.index,
          action: event.type === 'reset' ? { type: '@@conflux/RESET' } : actionIn(room, event.action),
        })
        this.#flush()
      },
      { from },
    )
  }

  /** Forgets the indexes of a history that has ended. */
  restart() {
    this.#actions = []
    this.#index = -1
  }

  /** @param {number} index @param {any} state */
  show(index, state) {
    if (this.#index < 0) this.#connection.send({ type: '@@conflux/STATE' }, state)
    this.#index = index
    this.#state = state
    this.#flush()
  }

  #flush() {
    const ahead = this.#actions.findIndex(({ index }) => index > this.#index)
    for (const { action } of this.#actions.splice(0, ahead < 0 ? Infinity : ahead)) {
      this.#connection.send(
        typeof action?.type === 'string' ? action : { type: JSON.stringify(action), action },
        this.#state,
      )
    }
  }
}

/** The sockets of jsdom deliver their events by timers, so a test with fake timers would wait for ever. */
const defaultWebSocket = () =>
  globalThis.navigator?.userAgent?.includes('jsdom/') ? null : globalThis.WebSocket

function refuseCall() {
  throw new Error('refused')
}

/** With rooms, the cluster's actions are `{ room, action }`, `{ room, parts }` or `{ room, removed }`. @param {string | undefined} room @param {any} action @returns {any} */
function actionIn(room, action) {
  if (room === undefined || action?.room !== room) return action
  if ('parts' in action)
    return actionIn(room, action.parts.find((/** @type {any} */ part) => part.room === room) ?? null)
  return 'action' in action ? action.action : action
}

/** @param {string} name @param {any[]} args @param {number | CallOptions | null} given @returns {CallOptions} */
function checkedCall(name, args, given) {
  if (typeof name !== 'string')
    throw new ConfluxError("perform takes the name to call, as in perform('append', ['foo'])", 'invalid')
  if (!Array.isArray(args)) throw new TypeError('conflux: the arguments of a perform are an array')
  const unfit = complaint(args, 'args')
  if (unfit !== null) throw new ConfluxError(`${name} cannot be called with ${unfit}`, 'invalid')
  const { timeout, requestId, ...rest } = /** @type {CallOptions} */ (
    typeof given === 'object' ? (given ?? {}) : { timeout: given }
  )
  const [unknown] = Object.keys(rest)
  if (unknown !== undefined)
    throw new ConfluxError(
      `"${unknown}" is not an option of perform; the options are timeout, requestId`,
      'invalid',
    )
  if (timeout !== undefined && !(typeof timeout === 'number' && timeout >= 1 && timeout < 2 ** 31)) {
    throw new TypeError(
      `conflux: a timeout is a number of milliseconds from 1 to ${2 ** 31 - 1}, got ${String(timeout)}`,
    )
  }
  return { timeout, requestId }
}

/** Asks a reducer for its initial state, as nodes do. @param {(state: any, action: any, world: any) => any} reduce */
function initialOf(reduce) {
  for (const action of [null, { type: '@@conflux/INIT' }]) {
    try {
      const state = reduce(undefined, action, undefined)
      if (state !== undefined) return state
    } catch {
      // A Redux reducer needs an action with a type.
    }
  }
  return undefined
}

/** Names a part that JSON would silently change; `null` if there is none. @param {any} value @param {string} path @returns {string | null} */
function complaint(value, path) {
  if (typeof value === 'number' && !Number.isFinite(value)) return `${value} at ${path}`
  if (['undefined', 'function', 'symbol', 'bigint'].includes(typeof value))
    return `${typeof value} at ${path}`
  if (!isObject(value)) return null
  // Another realm, such as that of a test runner, has another `Object.prototype`.
  const prototype = Object.getPrototypeOf(value)
  if (!Array.isArray(value) && prototype !== null && Object.getPrototypeOf(prototype) !== null) {
    return `${value.constructor?.name ?? 'an object'} at ${path}`
  }
  for (const [name, part] of Object.entries(value)) {
    // A property that is undefined is left out.
    const found =
      part === undefined && !Array.isArray(value)
        ? null
        : complaint(part, Array.isArray(value) ? `${path}[${name}]` : `${path}.${name}`)
    if (found !== null) return found
  }
  return null
}
