/**
 * A Redux store whose state is that of a conflux cluster, for browsers and Node. An ES module that needs only `client.js` beside it.
 *
 *     import { connect } from 'http://127.0.0.1:8001/store.js'   // or 'conflux/client' of the npm package
 *     import { methods, reduce } from './words.js'               // the container, as the nodes have it
 *     const store = connect('http://127.0.0.1:8001', { methods, reduce })
 *     store.subscribe(() => console.log(store.getState()))
 *     await store.perform('append', ['foo'])
 *
 * With `reduce` the store takes the stream of actions and reduces them itself. With `methods`, too, it shows the effect of a perform at
 * once, and takes it back if the leader refuses the call. Without `reduce` the nodes send what has changed in the state.
 */
import conflux, { ConfluxError, frozen } from './client.js'

export { ConfluxError }

/**
 * @typedef {object} Options
 * @property {(state: any, action: any, world: object) => any} [reduce] the container's reducer
 * @property {Record<string, Function>} [methods] the container's methods
 * @property {any} [initialState] shown until the cluster's state is there. If it is given, methods get a context first
 * @property {string} [token] a bearer token
 * @property {number} [timeout] of performs and reads, in milliseconds
 * @property {(error: Error) => void} [onError] is called when the store cannot follow the cluster
 * @property {string | false} [devTools] how the Redux DevTools extension calls the store; `false` keeps it out
 */

/**
 * While the answer to a perform is awaited, actions from the stream are held for so many milliseconds at most: one of them may be that of
 * the perform, whose effect is shown already.
 */
const ANSWER_MS = 100

/** What was committed mostly comes by the stream before the answer. After so many milliseconds the store reads the state. */
const STREAM_MS = 500

/** A pause after a read that failed. The client has tried for all of its time before. */
const AGAIN_MS = 500

/** @typedef {{ name: string, args: any[], action: any, index: number | null }} Pending a perform that is shown before it is committed */

/**
 * Connects to a cluster.
 *
 * @param {string | URL | (string | URL)[]} [addresses] of one or more nodes; where this module came from, unless given
 * @param {Options} [options]
 */
export function connect(addresses, options) {
  return new Store(addresses, options)
}

class Store {
  #client
  #options
  /** The cluster's state; `null` until it was read. @type {{ index: number, state: any } | null} */
  #committed = null
  /** Events that came before it. @type {any[]} */
  #early = []
  /** Events that are not shown yet. @type {any[]} */
  #held = []
  /** @type {any} */
  #holding = null
  /** @type {Pending[]} */
  #pending = []
  /** The state that `getState` gives. */
  #shown
  /** @type {Set<() => void>} */
  #listeners = new Set()
  /** The reducer changes states in place. */
  #inPlace = false
  #isReading = false
  /** The cluster's `elapsed` at the zero of this page's clock, about. Methods need it for predictions. */
  #elapsedOffset = 0
  #isStale = false
  /** Performs are still answered, but need not be visible. */
  #isEnding = false
  #isClosed = false
  #end = new AbortController()
  /** Callbacks for the next committed state. @type {((value?: any) => void)[]} */
  #waiting = []
  /** @type {Set<Promise<any>>} */
  #performing = new Set()
  #devTools
  #ready
  /** @type {(value?: any) => void} */
  #begin = () => {}

  /** @param {string | URL | (string | URL)[] | undefined} addresses @param {Options} options */
  constructor(addresses, options = {}) {
    const { reduce, methods, initialState, devTools, ...rest } = options
    this.#options = { reduce, methods, withContext: initialState !== undefined, onError: options.onError ?? console.error }
    this.#shown = initialState === undefined && reduce ? initialOf(reduce) : initialState
    this.#client = conflux(addresses, { ...rest, onError: this.#options.onError })
    this.#ready = new Promise((resolve) => { this.#begin = resolve })
    const extension = devTools === false ? undefined : /** @type {any} */ (globalThis).__REDUX_DEVTOOLS_EXTENSION__
    this.#devTools = extension?.connect({ name: devTools ?? 'conflux', features: { jump: false, dispatch: false } })
    this.#devTools?.init(this.#shown)
    if (reduce) {
      this.#client.subscribe((event) => this.#hear(event))
      this.#read()
    } else {
      this.#client.followState(({ isAnew, ...committed }) => {
        if (isAnew) this.#committed = null
        this.#begun(committed)
      })
      // A hidden page has no stream; and where no node can be reached, reading says so.
      setTimeout(() => { if (this.#committed === null) this.#read() }, STREAM_MS)
    }
    if (methods) {
      // Without it a prediction may be wrong, and the leader decides.
      this.#client.getElapsed().then((elapsed) => { this.#elapsedOffset = elapsed - performance.now() }, () => {})
    }
  }

  /** Resolves once the cluster's state is there. @returns {Promise<void>} */
  ready() {
    return this.#ready
  }

  /** The state: what is committed, with the effects of the performs that this store has begun. */
  getState = () => this.#shown

  /**
   * Calls `listener` whenever the state has changed.
   *
   * @param {() => void} listener
   * @returns {() => void} unsubscribes
   */
  subscribe = (listener) => {
    const own = () => listener()
    this.#listeners.add(own)
    return () => { this.#listeners.delete(own) }
  }

  /**
   * Has a method performed. Resolves to its action, or to `null` when there was nothing to do.
   *
   * @param {string} name
   * @param {any[]} [args]
   * @param {number} [timeout] in milliseconds
   */
  perform = (name, args = [], timeout) => {
    const performing = this.#perform(name, args, timeout)
    this.#performing.add(performing)
    const forget = () => this.#performing.delete(performing)
    performing.then(forget, forget)
    return performing
  }

  /** @param {string} name @param {any[]} args @param {number} [timeout] */
  async #perform(name, args, timeout) {
    const unfit = complaint(args, 'args')
    if (unfit !== null) throw new ConfluxError(`${name} cannot be called with ${unfit}`, 'invalid')
    /** @type {Pending} */
    const pending = { name, args, action: undefined, index: null }
    this.#pending.push(pending)
    this.#show()
    try {
      const { index, action } = await this.#client.performWithIndex(name, args, timeout)
      Object.assign(pending, { index, action })
      this.#release()
      await this.#reached(index)
      this.#forget(pending)
      return action
    } catch (error) {
      this.#forget(pending)
      this.#release()
      const { rejection } = /** @type {ConfluxError} */ (error)
      throw rejection?.data === undefined ? error : Object.assign(/** @type {ConfluxError} */ (error), { data: rejection.data })
    }
  }

  /**
   * The same for Redux: `{ type, args }`, or `{ type, payload }` for one argument. `type` is the name of the method.
   *
   * @param {{ type: string, args?: any[], payload?: any }} action
   */
  dispatch = ({ type, args, payload }) => this.perform(type, args ?? (payload === undefined ? [] : [payload]))

  /** Ends the connection, once the performs that were begun are answered. */
  async close() {
    this.#listeners.clear()
    this.#isEnding = true
    this.#wake()
    await Promise.allSettled(this.#performing)
    this.#isClosed = true
    this.#end.abort()
    await this.#client.close()
  }

  /** Waits until the committed state has come to a place, so that the caller of a perform sees its effect. @param {number} index */
  async #reached(index) {
    const isThere = () => this.#isEnding || (this.#committed !== null && this.#committed.index >= index)
    // The stream brings it. A hidden page has none.
    const timer = setTimeout(() => this.#read(), STREAM_MS)
    while (!isThere()) await new Promise((resolve) => { this.#waiting.push(resolve) })
    clearTimeout(timer)
  }

  #wake() {
    for (const resolve of this.#waiting.splice(0)) resolve()
  }

  /** @param {Pending} pending */
  #forget(pending) {
    this.#pending = this.#pending.filter((other) => other !== pending)
    this.#show()
  }

  /** Reads the whole state, until it succeeds, and again if an action was committed meanwhile that this store cannot reduce. */
  async #read() {
    if (this.#isReading) return
    this.#isReading = true
    this.#isStale = true
    while (this.#isStale && !this.#isClosed) {
      this.#isStale = false
      try {
        const read = await this.#client.getStateWithIndex(this.#end.signal)
        if (!this.#isClosed) this.#begun(read)
      } catch (error) {
        if (this.#isClosed) break
        this.#isStale = true
        this.#options.onError(/** @type {Error} */ (error))
        await new Promise((resolve) => { setTimeout(resolve, AGAIN_MS) })
      }
    }
    this.#isReading = false
  }

  /** @param {{ index: number, state: any }} read */
  #begun({ index, state }) {
    // A state that is read may be older than what the stream has brought.
    if (this.#committed === null || index >= this.#committed.index) {
      this.#committed = { index, state: shared(this.#committed?.state, frozen(state)) }
    }
    for (const event of this.#early.splice(0)) this.#take(event)
    this.#begin()
    this.#show()
    this.#devTools?.send({ type: '@@conflux/STATE' }, this.#shown)
  }

  /** @param {any} event */
  #hear(event) {
    if (this.#committed === null && event.type !== 'reset') {
      this.#early.push(event)
      return
    }
    this.#held.push(event)
    this.#release()
  }

  /** Takes the events that are held, unless an answer may tell more of them. */
  #release(isLate = false) {
    const isPredicted = (/** @type {Pending} */ { index, action }) => index === null && action !== undefined && action !== null
    if (!isLate && this.#pending.some(isPredicted)) {
      this.#holding ??= setTimeout(() => this.#release(true), ANSWER_MS)
      return
    }
    clearTimeout(this.#holding)
    this.#holding = null
    for (const event of this.#held.splice(0)) {
      this.#take(event)
      this.#begin()
      this.#show()
      this.#devTools?.send(event.type === 'reset' ? { type: '@@conflux/RESET' } : named(event.action), this.#shown)
    }
  }

  /** @param {any} event */
  #take({ type, index, action, state, time, origin }) {
    if (type === 'reset') {
      this.#committed = { index, state: shared(this.#committed?.state, frozen(state)) }
      return
    }
    const committed = /** @type {{ index: number, state: any }} */ (this.#committed)
    if (index <= committed.index) return
    // The answer to a perform may come later than its action. An equal action of another caller looks the same.
    const own = this.#pending.find((pending) => pending.index === null && isEqual(pending.action, action))
    if (own) own.index = index
    if (index === committed.index + 1) {
      try {
        this.#committed = { index, state: this.#next(committed.state, frozen(action), new World(index, origin, Number(time))) }
        return
      } catch (error) {
        if (!(error instanceof Unknown)) this.#options.onError(/** @type {Error} */ (error))
      }
    }
    this.#isStale = true
    this.#read()
  }

  /** @param {any} state @param {any} action @param {object} world */
  #next(state, action, world) {
    const reduce = /** @type {Function} */ (this.#options.reduce)
    if (!this.#inPlace) {
      try {
        return reduce(state, action, world) ?? state
      } catch (error) {
        if (!(error instanceof TypeError) || typeof state !== 'object' || state === null) throw error
      }
    }
    // Frozen, it cannot be changed.
    const draft = structuredClone(state)
    const next = shared(state, frozen(reduce(draft, action, world) ?? draft))
    this.#inPlace = true
    return next
  }

  /** Shows the committed state, with the performs on top that are not in it. */
  #show() {
    if (this.#committed === null) return
    this.#wake()
    let { index } = this.#committed
    this.#pending = this.#pending.filter((pending) => pending.index === null || pending.index > index)
    let { state } = this.#committed
    if (this.#options.reduce && this.#options.methods) {
      for (const pending of this.#pending) {
        state = this.#predicted(state, pending, index + 1)
        if (pending.action !== undefined && pending.action !== null) index += 1
      }
    }
    // A prediction that came true is the same state.
    state = shared(this.#shown, state)
    if (this.#pending.length === 0) this.#committed.state = state
    if (state === this.#shown) return
    this.#shown = state
    for (const listener of new Set(this.#listeners)) {
      try {
        listener()
      } catch (error) {
        // The others hear of the state, too, and the application of the error.
        queueMicrotask(() => { throw error })
      }
    }
  }

  /** @param {any} state @param {Pending} pending @param {number} index */
  #predicted(state, pending, index) {
    const elapsed = Math.round(performance.now() + this.#elapsedOffset)
    const world = { index, origin: '', time: Date.now(), elapsed, random: Math.random }
    try {
      if (pending.index === null) pending.action = this.#judge(state, pending, world)
      return pending.action === undefined || pending.action === null ? state : this.#next(state, frozen(pending.action), world)
    } catch {
      // The leader decides, and says why.
      pending.action = undefined
      return state
    }
  }

  /** @param {any} state @param {Pending} pending @param {object} world */
  #judge(state, { name, args }, world) {
    const method = this.#options.methods?.[name]
    if (method === undefined) return undefined
    const given = structuredClone(args)
    const getState = () => state
    const context = Object.assign(world, this.#options.withContext ? { state } : { getState, getProvisionalState: getState }, { reject: refuse })
    const said = this.#options.withContext ? method(context, ...given) : method.apply(context, given)
    return said instanceof Error ? undefined : said
  }
}

function refuse() {
  throw new Error('refused')
}

/** A function asked for something that only nodes know. */
class Unknown extends Error {}

/** The context of a reducer for a committed action, as far as the stream has it. */
class World {
  /** @param {number} index @param {string} origin @param {number} time */
  constructor(index, origin, time) {
    this.index = index
    this.origin = origin
    this.time = time
  }

  /** @returns {number} */
  get elapsed() {
    throw new Unknown('elapsed')
  }

  /** @returns {() => number} */
  get random() {
    throw new Unknown('random')
  }
}

/** @param {any} action */
const named = (action) => (typeof action?.type === 'string' ? action : { type: JSON.stringify(action), action })

/** The state that a reducer begins with, if it says so. @param {(state: any, action: any, world: any) => any} reduce */
function initialOf(reduce) {
  try {
    return reduce(undefined, null, undefined)
  } catch {
    return undefined
  }
}

/** @param {any} value */
const isObject = (value) => typeof value === 'object' && value !== null

/** What JSON would silently change, and where; `null` if there is nothing. @param {any} value @param {string} path @returns {string | null} */
function complaint(value, path) {
  if (typeof value === 'number' && !Number.isFinite(value)) return `${value} at ${path}`
  if (['undefined', 'function', 'symbol', 'bigint'].includes(typeof value)) return `${typeof value} at ${path}`
  if (!isObject(value)) return null
  const isPlain = Array.isArray(value) || [null, Object.prototype].includes(Object.getPrototypeOf(value))
  if (!isPlain) return `${value.constructor?.name ?? 'an object'} at ${path}`
  for (const [name, part] of Object.entries(value)) {
    // A property that is undefined is left out.
    const found = part === undefined && !Array.isArray(value) ? null : complaint(part, Array.isArray(value) ? `${path}[${name}]` : `${path}.${name}`)
    if (found !== null) return found
  }
  return null
}

/** @param {any} one @param {any} other @returns {boolean} */
function isEqual(one, other) {
  if (Object.is(one, other)) return true
  if (!isObject(one) || !isObject(other) || Array.isArray(one) !== Array.isArray(other)) return false
  const names = Object.keys(one)
  return names.length === Object.keys(other).length && names.every((name) => Object.hasOwn(other, name) && isEqual(one[name], other[name]))
}

/**
 * The next state with all parts of the last one that are equal: a component whose part is the same one need not be drawn again.
 *
 * @param {any} last @param {any} next @returns {any}
 */
function shared(last, next) {
  if (Object.is(last, next) || !isObject(last) || !isObject(next) || Array.isArray(last) !== Array.isArray(next)) return next
  // Parts of `initialState` belong to the application, and a reducer could change them in place.
  if (!Object.isFrozen(last)) return next
  const names = Object.keys(next)
  /** @type {any} */
  const same = Array.isArray(next) ? [] : {}
  let isSame = names.length === Object.keys(last).length
  for (const name of names) {
    same[name] = Object.hasOwn(last, name) ? shared(last[name], next[name]) : next[name]
    if (!Object.hasOwn(last, name) || !Object.is(same[name], last[name])) isSame = false
  }
  return isSame ? last : Object.freeze(same)
}
