/**
 * A Redux store whose state is that of a conflux cluster, for browsers and Node.
 *
 *     import { connect } from 'http://127.0.0.1:8001/store.js'   // or 'conflux/client' of the npm package
 *     import * as words from './words.js'                        // the container, as the nodes have it
 *     const store = connect('http://127.0.0.1:8001', words)
 *     store.subscribe(() => console.log(store.getState()))
 *     await store.perform('append', ['foo'])
 *
 * The committed state comes from the cluster only, as patches. The container's `methods` and `reduce` predict the effect of this store's
 * own calls until the cluster's state contains it. The store sends one call at a time, so its calls take effect in the order shown.
 */
import conflux, { CallNumbers, ConfluxError, frozen, reusing } from './client.js'
import { reduced } from './draft.js'
import { isObject, uuidOf } from './values.js'

export { ConfluxError }

/**
 * @typedef {object} Options
 * @property {(state: any, action: any, world: any) => any} [reduce] the container's reducer
 * @property {Record<string, Function>} [methods] the container's methods
 * @property {any} [initialState] shown until the cluster's state is there. If it is given, methods get a context first
 * @property {string} [token] a bearer token
 * @property {number} [timeout] of performs and reads, in milliseconds
 * @property {(error: Error) => void} [onError] is called when the store cannot follow the cluster
 * @property {boolean} [lazy] connects at the first `subscribe`, `perform` or `ready`, so that rendering on a server opens no connection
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
 * @property {string} requestId empty until it is sent, unless the application chose it
 * @property {string} [firstTry] the cluster's time before its first try, once its outcome is unknown
 * @property {Prediction | null} [prediction] `undefined` until the method has run; `null` if there is nothing to show
 * @property {boolean} isSent
 * @property {number | null} index the index of its action, once that is known
 * @property {() => void} onVisible
 */

/** @typedef {{ timeout?: number, requestId?: string }} CallOptions */

const CALL_MS = 10_000

/** A new state waits this long for the answer that says whether it contains a predicted call. Then the store asks. */
const ANSWER_MS = 100

/** A committed action usually arrives by the stream. After this time the store reads the state: a hidden page has no stream. */
const STREAM_MS = 500

/** The pause after a read that failed. */
const AGAIN_MS = 500

const GIVEN_IDS_MAX = 1000

/** Codes after which an earlier try of the same call may still take effect. */
const UNDECIDED = new Set(['unknown', 'unreachable', 'never_proposed', 'busy', 'closed', 'not_ready', 'too_slow', 'bad_answer'])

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

/** The expected action of one call. Its method ran once, and its time and random numbers are fixed. */
class Prediction {
  /** @type {number[]} */
  #draws = []
  /** The last run of the reducer. @type {{ before: any, after: any } | null} */
  #last = null

  /** @param {any} action @param {object} world */
  constructor(action, world) {
    this.action = action
    this.world = world
  }

  /** The state to which the action led last. */
  get result() {
    return this.#last?.after
  }

  /** Returns the state after the action, or the same state if the reducer fails. @param {any} before @param {Function} reduce */
  applyTo(before, reduce) {
    if (this.#last !== null && this.#last.before === before) return this.#last.after
    this.#last = { before, after: before }
    try {
      this.#last.after = reduced(before, (draft) => {
        let drawn = 0
        const random = () => this.#draws[drawn++] ??= Math.random()
        return reduce(draft, this.action, { ...this.world, random, uuid: () => uuidOf(random) })
      })
    } catch {
      // The leader decides, and says why.
    }
    return this.#last.after
  }
}

class Store {
  #client
  #container
  #onError
  #timeout
  /** @type {Committed | null} */
  #committed = null
  /** A newer state that may or may not contain the call in flight. @type {Committed | null} */
  #held = null
  #isAsking = false
  /** The highest index in an answer. The call in flight comes after it. */
  #answered = 0
  /** In the order of `perform`. @type {Call[]} */
  #calls = []
  /** Settles when the last call has its answer. @type {Promise<unknown>} */
  #queue = Promise.resolve()
  /** When a node last decided a call of this store. */
  #progressAt = 0
  /** A call that ended as `unknown`. It must be decided before the next one is sent, or it could overtake that. @type {Call | null} */
  #undecided = null
  /** The last request ids that the application chose. @type {string[]} */
  #givenIds = []
  #numbers = new CallNumbers()
  /** The state that `getState` returns. */
  #shown
  #initial
  /** Whether the shown state is the stream's own, so that the next state from there shares its unchanged parts. */
  #showsStream = false
  /** @type {Set<() => void>} */
  #listeners = new Set()
  #isReading = false
  /** The cluster's `elapsed` at the zero of this page's clock, approximately. */
  #elapsedOffset = 0
  #isConnected = false
  #isClosing = false
  #end = new AbortController()
  /** @type {DevTools | null} */
  #devTools = null
  #devToolsName
  #ready
  /** @type {(value?: any) => void} */
  #onReady = () => {}

  /** @param {string | URL | (string | URL)[] | undefined} addresses @param {Options} options */
  constructor(addresses, options = {}) {
    const { reduce, methods, initialState, devTools, lazy, onError = console.error, ...rest } = options
    this.#container = { reduce, methods, hasContext: initialState !== undefined }
    this.#onError = onError
    this.#timeout = rest.timeout ?? CALL_MS
    this.#initial = initialState === undefined && reduce ? initialOf(reduce) : initialState
    this.#shown = this.#initial
    this.#client = conflux(addresses, { ...rest, onError })
    this.#ready = new Promise((resolve) => { this.#onReady = resolve })
    this.#devToolsName = devTools
    if (!lazy) this.#connect()
  }

  #connect() {
    if (this.#isConnected || this.#isClosing) return
    this.#isConnected = true
    this.#devTools = DevTools.connect(this.#devToolsName, this.#shown, this.#client)
    let isFirst = true
    this.#client.followState(({ index, state, isAnew }, keep) => {
      // A read may be ahead of the stream, or of a history that has ended since. Another read shows which.
      if (isFirst && index < (this.#committed?.index ?? 0)) this.#read()
      isFirst = false
      this.#receive({ index, state, keep }, isAnew)
    })
    // If no node can be reached, the read reports that.
    this.#pause(STREAM_MS).then(() => (this.#committed === null ? this.#read() : undefined))
    if (!this.#container.methods) return
    this.#client.getElapsed(this.#end.signal).then((elapsed) => { this.#elapsedOffset = elapsed - performance.now() }, () => {})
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
    return () => { this.#listeners.delete(own) }
  }

  /**
   * Performs a method. Resolves to its action once the state has its effect, or to `null` if there was nothing to do.
   *
   * @param {string} name
   * @param {any[]} [args]
   * @param {number | CallOptions} [options] a timeout in milliseconds, or more
   */
  perform = async (name, args = [], options = {}) => {
    const { timeout = this.#timeout, requestId } = checkedCall(name, args, options)
    if (this.#isClosing) throw new ConfluxError('the store is closed', 'closed')
    this.#connect()
    /** @type {Call} */
    const call = { name, args: JSON.parse(JSON.stringify(args)), requestId: requestId ?? '', isSent: false, index: null, onVisible: () => {} }
    // The state may already contain a call that is repeated.
    if (call.requestId === this.#undecided?.requestId || this.#givenIds.includes(call.requestId)) call.prediction = null
    else if (requestId !== undefined) this.#givenIds = [...this.#givenIds.slice(1 - GIVEN_IDS_MAX), requestId]
    const visible = new Promise((resolve) => { call.onVisible = () => resolve(null) })
    const answer = this.#sendInTurn(call, timeout)
    this.#calls.push(call)
    this.#show()
    try {
      const { action, index } = await answer
      const timer = setTimeout(() => this.#read(), STREAM_MS)
      const deadline = performance.now() + STREAM_MS + timeout
      if (!this.#isClosing) {
        await inTime(visible, () => deadline - performance.now()).catch(() => {
          throw new ConfluxError('the call is committed, but its state has not arrived in time', 'not_visible', { index, requestId: call.requestId })
        })
      }
      clearTimeout(timer)
      return action
    } catch (error) {
      const { rejection } = /** @type {ConfluxError} */ (error)
      throw rejection?.data === undefined ? error : Object.assign(/** @type {ConfluxError} */ (error), { data: rejection.data })
    }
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
    return { subscribe, [OBSERVABLE]() { return this } }
  }

  /** Ends the connection, once the open calls are answered. */
  async close() {
    this.#listeners.clear()
    this.#isClosing = true
    for (const call of this.#calls) call.onVisible()
    await this.#queue
    this.#end.abort()
    await this.#client.close()
  }

  /**
   * Sends a call after the earlier ones. Its timeout starts again whenever one of those is decided.
   *
   * @param {Call} call @param {number} timeout @returns {Promise<{ index: number, action: any }>}
   */
  #sendInTurn(call, timeout) {
    const begun = performance.now()
    const left = () => Math.max(begun, this.#progressAt) + timeout - performance.now()
    const earlier = this.#queue
    const answer = (async () => {
      try {
        await inTime(earlier, left)
        await this.#decideUndecided(call, left)
        return await this.#send(call, Math.max(1, Math.min(timeout, left())))
      } catch (error) {
        this.#calls = this.#calls.filter((other) => other !== call)
        throw error
      } finally {
        this.#release()
      }
    })()
    this.#queue = Promise.allSettled([earlier, answer]).then(() => {})
    return answer
  }

  /** Repeats the call whose outcome is unknown, under its request id. @param {Call} next @param {() => number} left */
  async #decideUndecided(next, left) {
    const call = this.#undecided
    if (call === null) return
    if (call.requestId === next.requestId) {
      next.firstTry = call.firstTry
      return
    }
    try {
      await this.#send(call, Math.max(1, left()))
    } catch (error) {
      if (this.#undecided !== null) throw notSent(error)
    }
  }

  /** @param {Call} call @param {number} timeout */
  async #send(call, timeout) {
    call.isSent = true
    call.requestId ||= this.#numbers.next()
    const { name, args, requestId, firstTry } = call
    try {
      const answer = await this.#client.performWithIndex(name, args, timeout, { requestId, firstTry })
      this.#undecided = null
      this.#progressAt = performance.now()
      this.#commitAt(call, answer)
      return answer
    } catch (thrown) {
      const error = /** @type {ConfluxError} */ (thrown)
      if (error.code === 'unknown') this.#undecided = { ...call, firstTry: error.firstTry }
      // The application may ask for the outcome, so no later call may replace it.
      if (UNDECIDED.has(error.code)) this.#numbers = new CallNumbers()
      else {
        this.#undecided = null
        this.#progressAt = performance.now()
      }
      throw error
    }
  }

  /** @param {Call} call @param {{ index: number, action: any }} answer */
  #commitAt(call, { index, action }) {
    call.index = index
    if (action === null) call.prediction = null
    this.#answered = Math.max(this.#answered, index)
  }

  /** @param {Committed} next @param {boolean} isNewHistory */
  #receive(next, isNewHistory) {
    if (isNewHistory) {
      // Their indexes belong to the old history.
      for (const call of this.#calls) if (call.index !== null) call.index = 0
      this.#answered = 0
      this.#devTools?.restart()
    } else if (next.index < ((this.#held ?? this.#committed)?.index ?? 0)) return
    this.#held = next
    this.#release()
  }

  /** Returns the predicted call that was sent and has no answer, if there is one. */
  #inFlight() {
    return this.#calls.find(({ isSent, index, prediction }) => isSent && index === null && prediction)
  }

  /** Shows the newest state, unless it could contain the call in flight, which would then show twice. */
  #release() {
    const held = this.#held
    if (held !== null && held.index > this.#answered && this.#inFlight()) {
      this.#askAboutHeld()
      this.#show()
    } else this.#show(held)
  }

  /** Asks for the outcome of the call in flight while its answer is late, so that other changes keep appearing. */
  async #askAboutHeld() {
    if (this.#isAsking) return
    this.#isAsking = true
    while (this.#held !== null && !this.#end.signal.aborted) {
      const call = this.#inFlight()
      await this.#pause(ANSWER_MS)
      const held = this.#held
      if (held === null || call === undefined || call !== this.#inFlight()) continue
      try {
        const answer = await this.#client.outcome(call.requestId, this.#end.signal)
        if (call.index === null) this.#commitAt(call, answer)
      } catch (error) {
        const { code } = /** @type {ConfluxError} */ (error)
        if (code === 'rejected' || code === 'failed') call.prediction = null
        // The question was asked after this state had arrived, so the state cannot contain the call.
        if (code === 'undecided' && this.#held !== null && call === this.#inFlight()) this.#show(held)
      }
      this.#release()
    }
    this.#isAsking = false
  }

  /** Reads the whole state, until that succeeds and covers all answered calls. */
  async #read() {
    if (this.#isReading) return
    this.#isReading = true
    for (let isNeeded = true; isNeeded && !this.#end.signal.aborted;) {
      const before = this.#committed?.index ?? 0
      const answered = this.#calls.filter(({ index }) => index !== null)
      try {
        const { index, state } = await this.#client.getStateWithIndex(this.#end.signal)
        for (const call of answered) call.index = Math.min(call.index ?? 0, index)
        // Within one history, a read never returns a state older than one that the client has seen.
        this.#receive({ index, state: frozen(state) }, index < before)
        isNeeded = this.#calls.some((call) => (call.index ?? 0) > index)
      } catch (error) {
        if (!this.#end.signal.aborted) this.#onError(/** @type {Error} */ (error))
        await this.#pause(AGAIN_MS)
      }
    }
    this.#isReading = false
  }

  /** Shows the committed state with the predictions on top. @param {Committed | null} [next] a new committed state */
  #show(next = null) {
    const isFirst = this.#committed === null
    if (next !== null && next === this.#held) this.#held = null
    const committed = this.#committed = next ?? this.#committed
    if (committed === null) return
    const visible = this.#calls.filter(({ index }) => index !== null && index <= committed.index)
    if (visible.length > 0) this.#calls = this.#calls.filter((call) => !visible.includes(call))
    // If a prediction came true, the later ones still start from the same state and need not run again.
    const expected = visible.findLast(({ prediction }) => prediction)?.prediction?.result
    if (expected !== undefined) committed.state = reusing(expected, committed.state)
    let state = this.#predicted(committed)
    const isCommitted = state === committed.state
    // Reusing the shown objects spares a render if a prediction came true. It walks the changed objects, so patches go without.
    const hasShownParts = isFirst || (this.#showsStream && (next === null || (isCommitted && next.keep !== undefined)))
    if (!hasShownParts) state = reusing(this.#shown, state)
    if (isCommitted) committed.state = state
    committed.keep?.(committed.state)
    this.#showsStream = isCommitted && committed.keep !== undefined && this.#held === null
    const hasChanged = state !== this.#shown
    this.#shown = state
    if (isFirst && this.#initial === undefined) this.#initial = state
    this.#onReady()
    for (const call of visible) call.onVisible()
    if (next !== null) this.#devTools?.show(next.index, state)
    if (hasChanged) this.#notify()
  }

  #notify() {
    for (const listener of new Set(this.#listeners)) {
      try {
        listener()
      } catch (error) {
        // The other listeners still run, and the application sees the error.
        queueMicrotask(() => { throw error })
      }
    }
  }

  /** @param {Committed} committed */
  #predicted({ index, state }) {
    const { reduce } = this.#container
    if (reduce === undefined) return state
    for (const call of this.#calls) {
      // A call that left before the first state arrived may be part of it.
      if (call.prediction === undefined) call.prediction = call.isSent ? null : this.#predict(call, state, index + 1)
      if (call.prediction === null) continue
      state = call.prediction.applyTo(state, reduce)
      index += 1
    }
    return state
  }

  /** Runs the method of a call. @param {Call} call @param {any} state @param {number} index */
  #predict({ name, args }, state, index) {
    const { methods, hasContext } = this.#container
    if (methods === undefined || !Object.hasOwn(methods, name)) return null
    const world = { index, origin: '', time: Date.now(), elapsed: Math.round(performance.now() + this.#elapsedOffset) }
    const context = { ...world, random: Math.random, uuid: () => uuidOf(Math.random), reject: refuseCall, caller: null, claims: null }
    const getState = () => state
    try {
      const given = JSON.parse(JSON.stringify(args))
      const action = hasContext
        ? methods[name]({ ...context, state }, ...given)
        : methods[name].apply({ ...context, getState, getProvisionalState: getState }, given)
      if (action === null || action instanceof Error || complaint(action, 'action') !== null) return null
      return new Prediction(frozen(JSON.parse(JSON.stringify(action))), world)
    } catch {
      // The leader decides, and says why.
      return null
    }
  }

  /** Resolves after some time, or when the store closes. @param {number} ms @returns {Promise<void>} */
  #pause(ms) {
    const { signal } = this.#end
    return new Promise((resolve) => {
      const end = () => {
        clearTimeout(timer)
        signal.removeEventListener('abort', end)
        resolve()
      }
      const timer = setTimeout(end, signal.aborted ? 0 : ms)
      signal.addEventListener('abort', end)
    })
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

  /** Returns `null` without the extension. @param {Options['devTools']} name @param {any} state @param {ReturnType<typeof conflux>} client */
  static connect(name, state, client) {
    const extension = name === false ? undefined : /** @type {any} */ (globalThis).__REDUX_DEVTOOLS_EXTENSION__
    if (extension === undefined) return null
    const tools = new DevTools(extension.connect({ name: name ?? 'conflux', features: { jump: false, dispatch: false } }), state)
    client.subscribe((event) => {
      tools.#actions.push({ index: event.index, action: event.type === 'reset' ? { type: '@@conflux/RESET' } : event.action })
      tools.#flush()
    })
    return tools
  }

  /** @param {any} connection @param {any} state */
  constructor(connection, state) {
    this.#connection = connection
    connection.init(state)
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
      this.#connection.send(typeof action?.type === 'string' ? action : { type: JSON.stringify(action), action }, this.#state)
    }
  }
}

function refuseCall() {
  throw new Error('refused')
}

/** @param {unknown} [cause] */
const notSent = (cause) => new ConfluxError('it was not sent: an earlier call of this store has no answer yet', 'never_proposed', { cause })

/** Waits for earlier calls, while there is time left. @param {Promise<unknown>} earlier @param {() => number} left */
function inTime(earlier, left) {
  return new Promise((resolve, reject) => {
    const check = () => {
      if (left() > 0) timer = setTimeout(check, left())
      else reject(notSent())
    }
    let timer = setTimeout(check, left())
    earlier.then(() => resolve(clearTimeout(timer)))
  })
}

/** @param {string} name @param {any[]} args @param {number | CallOptions | null} given @returns {CallOptions} */
function checkedCall(name, args, given) {
  if (typeof name !== 'string') throw new ConfluxError("perform takes the name of a method, as in perform('append', ['foo'])", 'invalid')
  if (!Array.isArray(args)) throw new TypeError('conflux: the arguments of a perform are an array')
  const unfit = complaint(args, 'args')
  if (unfit !== null) throw new ConfluxError(`${name} cannot be called with ${unfit}`, 'invalid')
  const { timeout, requestId, ...rest } = /** @type {CallOptions} */ (typeof given === 'object' ? given ?? {} : { timeout: given })
  const [unknown] = Object.keys(rest)
  if (unknown !== undefined) throw new ConfluxError(`"${unknown}" is not an option of perform; the options are timeout, requestId`, 'invalid')
  if (timeout !== undefined && !(typeof timeout === 'number' && timeout >= 1 && timeout < 2 ** 31)) {
    throw new TypeError(`conflux: a timeout is a number of milliseconds from 1 to ${2 ** 31 - 1}, got ${String(timeout)}`)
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
  if (['undefined', 'function', 'symbol', 'bigint'].includes(typeof value)) return `${typeof value} at ${path}`
  if (!isObject(value)) return null
  // Another realm, such as that of a test runner, has another `Object.prototype`.
  const prototype = Object.getPrototypeOf(value)
  if (!Array.isArray(value) && prototype !== null && Object.getPrototypeOf(prototype) !== null) {
    return `${value.constructor?.name ?? 'an object'} at ${path}`
  }
  for (const [name, part] of Object.entries(value)) {
    // A property that is undefined is left out.
    const found = part === undefined && !Array.isArray(value) ? null : complaint(part, Array.isArray(value) ? `${path}[${name}]` : `${path}.${name}`)
    if (found !== null) return found
  }
  return null
}
