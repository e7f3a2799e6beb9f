/**
 * A client of conflux for browsers and Node: one ES module, no dependencies.
 *
 *     import conflux from 'http://127.0.0.1:8001/client.js'      // or a copy of this file
 *     const words = conflux()                                     // where the module came from, or addresses
 *     const unsubscribe = words.subscribe((event) => console.log(event.index, event.action))
 *     await words.perform('append', ['foo'])                      // the action; null when there was nothing to do
 *     console.log(await words.getState())
 *     await words.close()
 *
 * It has the names of the conflux of 2016. What differs: the state is on the other side of a network, so `getState` and
 * `getProvisionalState` give promises. Every function that gives a promise also takes a callback `(error, value)`.
 */
import { frozen, patched, reusing } from './patch.js'

export { frozen, patched, reusing }

/** How long a perform is tried unless told otherwise: the nodes' own default. */
const TIMEOUT_MS = 10_000
/** How long an answer may take beyond the time that the node was given. */
const MARGIN_MS = 5_000
/** The longest time that can be asked for: timers have no longer one. */
const TIMEOUT_MS_MAX = 2 ** 31 - 1 - MARGIN_MS
/** The least that one of several addresses is given, where there is so much. */
const SHARE_MS_MIN = 1_000
/** The least time for a try after one that was refused. */
const TRY_MS_MIN = 50
/** How long one of several addresses may take for what a node answers at once. */
const PATIENCE_MS = 2_500
/** How long the head of an answer may take where a subscription begins. */
const HEAD_MS = 10_000
/**
 * How long one perform is under way, all its tries together, where the nodes are too old to judge by the cluster's time: they
 * remember a request id for 300 s after it was decided, and a try that is decided later than that would take effect again.
 */
const UNDER_WAY_MS = 240_000
/** The longest that a node is told to try: none takes more than an hour, and each has a limit of its own. */
const TOLD_MS_MAX = 240_000
/** For how long a time that a node told serves for the first tries of performs. */
const FRESH_MS = 120_000
/** How long a subscription may hear nothing: nodes send a comment every 15 s unless told otherwise. */
const SILENCE_MS = 60_000
/** How often a tab without the stream asks the tab that holds it for a sign of life, and after how many misses it opens its own. */
const PING_MS = 1_000
const PINGS_MAX = 2
const BACKOFF_MS_MIN = 100
const BACKOFF_MS_MAX = 5_000

/** Codes that tell what became of a call, wherever else it was sent. */
const OUTCOMES = new Set(['rejected', 'failed', 'conflict'])
/** Codes of a node that cannot just now: another one may, or the same one later. */
const PASSING = new Set([
  'busy', 'closed', 'never_proposed', 'not_readable', 'not_ready', 'not_visible', 'too_slow', 'unknown',
])
/** The options of `log`. */
const OF_LOG = ['method', 'caller', 'room', 'rejected', 'search', 'after', 'before', 'index', 'oldest', 'limit']

/**
 * Why something was not done.
 *
 * `code` is the word for programs: `rejected`, `failed`, `unknown_method`, `unknown` and so on, as `/openapi.json` lists
 * them; and of the client itself `unreachable` (nothing was performed by any node) and `closed`. Where there are such:
 * `rejection` and `index` (rejected), `requestId` (unknown, conflict, not_visible), `near` and `methods`
 * (unknown_method), `history` (not_held), `status` of the answer.
 */
export class ConfluxError extends Error {
  constructor(message, code, more = {}) {
    super(message)
    this.name = 'ConfluxError'
    this.code = code
    Object.assign(this, more)
  }
}

/**
 * Request ids for calls that follow each other. The cluster remembers only the last one, so take the next only once that is decided.
 */
export class CallNumbers {
  #client = randomId()
  #number = 0

  next() {
    return `client:${this.#client}:${(this.#number += 1).toString(16).padStart(16, '0')}`
  }
}

/**
 * A client of one cluster.
 *
 * @param {string | URL | (string | URL)[]} [addresses] of one or more nodes, which are tried in turn; where the module
 *   came from, unless told.
 * @param {object} [options]
 * @param {string} [options.token] a bearer token.
 * @param {string} [options.room] for a container with rooms: the room of all performs, reads and subscriptions.
 * @param {number} [options.timeout] how long a perform is tried, and a read, in milliseconds: 1 to 2147478647, 10,000 unless
 *   told.
 * @param {(error: ConfluxError) => void} [options.onError] is told when a subscription is refused for good.
 * @param {boolean} [options.background] follow also while nobody looks at the page. Otherwise a hidden one hears what it missed when
 *   it is looked at again.
 */
export default function conflux(addresses, options) {
  return new Client(addresses, options)
}

class Client {
  #bases
  #turn = 0
  #options
  #closed = false
  /** What is under way, to be waited for at the end. */
  #pending = new Set()
  /** The feed that all plain subscriptions share, while there is one. */
  #feed = null
  #feeds = new Set()
  /** The newest place that was seen: states never go back from there, whichever node is asked. A history that was begun
   * anew has its own places. */
  #seen = 0
  /** The cluster's time as a node told it last, and when that was. */
  #told = null
  /** Settled when every address was asked for it once. */
  #asking = null
  /** The series of request ids that no perform uses at present. */
  #numbers = []

  constructor(addresses, options = {}) {
    // Not `new URL('.', import.meta.url)`: bundlers take that for an import of a file.
    // webpack would replace `import.meta.url` by the path of this file on the build machine.
    const given = [addresses ?? String(import.meta.webpack ? '' : import.meta.url).replace(/[?#].*/, '').replace(/[^/]*$/, '')].flat()
    if (typeof fetch !== 'function') throw new TypeError('conflux: there is no global fetch. Under jest with jsdom, provide that of Node')
    if (given.length === 0) throw new TypeError('conflux: there is no address')
    this.#bases = given.map(base)
    const timeout = checkedTimeout(options.timeout ?? TIMEOUT_MS)
    this.#options = { onError: (error) => console.error(error), ...options, timeout }
  }

  /** The URLs of the nodes. */
  get addresses() {
    return this.#bases.map((url) => new URL(url))
  }

  /** Adds the room to the path of a read. */
  #inRoom(path, separator = '?') {
    const { room } = this.#options
    return room === undefined ? path : `${path}${separator}room=${encodeURIComponent(room)}`
  }

  /**
   * Performs a mutation, and resolves to its result.
   *
   * Performs a method: resolves to the action when it is committed and visible on the node that was asked, or to null
   * when there was nothing to do. It takes effect once, however often the network makes it be sent.
   *
   * @param {string} method
   * @param {any[]} [args]
   * @param {number | { timeout?: number, caller?: string, claims?: object }} [options] the timeout in milliseconds, or also the
   *   user as whom the call is made
   * @param {(error: ConfluxError | null, action?: any) => void} [callback]
   */
  perform(method, args = [], options, callback) {
    if (typeof options === 'function') [options, callback] = [undefined, options]
    const perform = async () => {
      const { timeout, ...user } = typeof options === 'object' ? options ?? {} : { timeout: options }
      checkNames('perform', user, ['timeout', 'caller', 'claims'])
      const answer = await this.#perform(method, args, timeout ?? this.#options.timeout, user)
      return 'result' in answer ? answer.result : answer.action
    }
    return this.#track(perform(), callback)
  }

  /**
   * The same, and resolves to the action with its index.
   *
   * @param {string} method
   * @param {any[]} [args]
   * @param {number} [timeout] in milliseconds
   * @param {{ requestId?: string, firstTry?: string, caller?: string, claims?: object }} [call] the user as whom the call is made
   *   and, to repeat a call, the properties of its `unknown` error
   * @returns {Promise<{ index: number, action: any }>}
   */
  performWithIndex(method, args = [], timeout = this.#options.timeout, call = {}) {
    return this.#track(this.#perform(method, args, timeout, call))
  }

  /**
   * Resolves or rejects as the perform with this request id did. Rejects with `undecided` if the cluster has not decided it.
   *
   * @param {string} requestId
   * @param {AbortSignal} [signal] ends it
   * @returns {Promise<{ index: number, action: any }>}
   */
  outcome(requestId, signal) {
    return this.#track(this.#read(`outcome/${encodeURIComponent(requestId)}`, signal))
  }

  /**
   * Calls back with every action that is committed from now on, in order and without holes: `{ type: 'change', index,
   * action, origin, time }`. After too long an absence, once `{ type: 'reset', index, state }`: start again from there.
   * An action that is performed here afterwards is heard.
   *
   * @param {(event: object) => void} callback
   * @param {{ from?: number | string }} [options] `from`: the index of the last action that is known, instead of now.
   * @returns {() => void} unsubscribes
   */
  subscribe(callback, { from } = {}) {
    if (typeof callback !== 'function') throw new TypeError('conflux: subscribe takes a function')
    if (this.#closed) throw closed()
    const shared = from === undefined
    let feed = shared ? this.#feed : null
    if (!feed) {
      feed = this.#begin('subscribe', {
        lastId: shared ? '' : String(from),
        heard: (index, anew) => (anew ? (this.#seen = index) : this.#see(index)),
      })
      if (shared) this.#feed = feed
    }
    // One that subscribes twice is called twice, and unsubscribes each by itself.
    const subscriber = { callback }
    feed.subscribers.add(subscriber)
    return () => feed.remove(subscriber)
  }

  /**
   * Calls back with the committed state and its index, now and whenever it has changed. Only what changed comes by the network. Changes
   * that follow each other quickly may come as one. The state is frozen. What did not change is the same object as before.
   * `isAnew` says that the cluster has a new history, with other indexes. The second argument takes an equal frozen state, to which
   * the next changes are applied instead.
   *
   * @param {(committed: { index: number, state: any, isAnew: boolean }, keep: (state: any) => void) => void} callback
   * @returns {() => void} ends it
   */
  followState(callback) {
    if (typeof callback !== 'function') throw new TypeError('conflux: followState takes a function')
    if (this.#closed) throw closed()
    /** The state as the node that is followed has it. */
    let whole = null
    let told = null
    // No node has events of this id, so the first one is the whole state.
    const feed = this.#begin('follow', { lastId: '0.0-0', heard: () => {} })
    const subscriber = {
      callback: ({ type, history, index, state, patch }) => {
        whole = { history, index, state: type === 'reset' ? reusing(told?.state, frozen(state)) : patched(whole.state, patch) }
        const isAnew = told !== null && told.history !== history
        // Another node may be late.
        if (told !== null && !isAnew && index < told.index) return
        if (isAnew) this.#seen = index
        else this.#see(index)
        const present = told = whole
        callback({ index, state: whole.state, isAnew }, (state) => { present.state = state })
      },
    }
    feed.subscribers.add(subscriber)
    return () => feed.remove(subscriber)
  }

  /** Begins a feed of events, from a path of the nodes. */
  #begin(path, { lastId, heard }) {
    const feed = new Feed({
      lastId,
      present: (signal) => this.#present(signal),
      open: (lastId, signal) => this.#open(this.#inRoom(path), lastId, signal),
      silent: (from) => this.#advance(from),
      // All tabs of one origin that follow the same nodes share a stream: a browser has six connections for all of them.
      name: `${this.#inRoom(path === 'subscribe' ? 'conflux' : `conflux ${path}`)} ${this.#bases.join(' ')}`,
      background: this.#options.background === true,
      several: this.#bases.length > 1,
      isOfNode: path === 'follow',
      heard,
      refused: (error) => this.#options.onError(error),
      ended: () => {
        this.#feeds.delete(feed)
        if (this.#feed === feed) this.#feed = null
      },
    })
    this.#feeds.add(feed)
    return feed
  }

  /** The committed state. Never goes back, and has what this client has performed. */
  getState(callback) {
    return this.#track(this.#state().then(({ state }) => state), callback)
  }

  /**
   * The same with its index.
   *
   * @param {AbortSignal} [signal] ends it
   * @param {number} [seen] the index of a state that the caller got by another way
   * @returns {Promise<{ index: number, state: any }>}
   */
  getStateWithIndex(signal, seen) {
    return this.#track(this.#state(signal, seen))
  }

  /** For how many milliseconds the cluster has served: the clock of leases. */
  getElapsed(signal) {
    return this.#track(this.#read('time', signal).then(({ elapsed_ms: elapsed }) => elapsed))
  }

  /** The state with what is not committed yet on top; it may never come to be. */
  getProvisionalState(callback) {
    return this.#track(this.#read(this.#inRoom('provisional')).then(({ state }) => state), callback)
  }

  /** Resolves to how far back the node's history reaches. */
  history() {
    return this.#track(this.#inspect('inspect/history'))
  }

  /** Resolves to the newest decided calls that match a query, which has the parameters of `GET /inspect/log`. */
  async log(query = {}) {
    checkNames('log', query, OF_LOG)
    const page = await this.#track(this.#inspect(this.#withQuery('inspect/log', query)))
    return { ...page, calls: page.calls.map(inCamelCase) }
  }

  /** Resolves to `{ index, state, history }` for the state after the action with this index. */
  async stateAt(index, options = {}) {
    checkNames('stateAt', options, ['room'])
    return this.#track(this.#inspect(this.#withQuery('state', { ...options, index: checkedIndex(index) })))
  }

  /** Resolves to the differences between the states at two indexes. */
  async diff(from, to, options = {}) {
    checkNames('diff', options, ['room'])
    return this.#track(this.#inspect(this.#withQuery('inspect/diff', { ...options, from: checkedIndex(from), to: checkedIndex(to) })))
  }

  /** Resolves to what a method would answer now, even if that is a rejection. Nothing is committed. */
  async dryRun(method, args = [], options = {}) {
    checkNames('dryRun', options, ['room', 'caller', 'claims'])
    if (!Array.isArray(args)) throw new TypeError('conflux: the arguments of a dry run must be an array')
    const body = JSON.stringify({ at: { room: options.room ?? this.#options.room }, method, args, ...userOf(options) })
    return this.#track(this.#inspect('inspect/dry-run', { method: 'POST', headers: { 'content-type': 'application/json' }, body }))
  }

  /** Adds parameters to a path. The room defaults to the client's. */
  #withQuery(path, query) {
    const given = Object.entries({ ...query, room: query.room ?? this.#options.room }).filter(([, value]) => (value ?? null) !== null)
    return `${path}?${given.map(([name, value]) => `${name}=${encodeURIComponent(value)}`).join('&')}`
  }

  /** Sends a request about the node's history. */
  async #inspect(path, request) {
    const answer = await this.#read(path, undefined, request).catch((error) => {
      if (error.history) error.history = inCamelCase(error.history)
      throw error
    })
    if (path === 'inspect/history') return inCamelCase(answer)
    return { ...answer, history: inCamelCase(answer.history) }
  }

  /** Ends the subscriptions, and waits for what is under way. */
  close(callback) {
    this.#closed = true
    for (const feed of this.#feeds) feed.end()
    return settled(Promise.allSettled([...this.#pending]).then(() => undefined), callback)
  }

  #track(promise, callback) {
    const forget = () => this.#pending.delete(promise)
    this.#pending.add(promise)
    promise.then(forget, forget)
    return settled(promise, callback)
  }

  #see(index) {
    this.#seen = Math.max(this.#seen, index)
  }

  /** The next address in turn. */
  #advance(from) {
    if (this.#bases[this.#turn] === from) this.#turn = (this.#turn + 1) % this.#bases.length
  }

  async #perform(method, args, timeout, options = {}) {
    const [{ requestId, firstTry }, user] = [options, userOf(options)]
    if (requestId !== undefined) return this.#performAs(requestId, method, args, timeout, firstTry, user)
    const numbers = this.#numbers.pop() ?? new CallNumbers()
    try {
      const answer = await this.#performAs(numbers.next(), method, args, timeout, firstTry, user)
      this.#numbers.push(numbers)
      return answer
    } catch (error) {
      // A series ends with an unknown outcome: the caller may ask for that, so no later call may replace it.
      if (error.code !== 'unknown' && error.code !== 'not_visible') this.#numbers.push(numbers)
      throw error
    }
  }

  async #performAs(requestId, method, args, timeout, earlierTry, user) {
    if (this.#closed) throw closed()
    if (!Array.isArray(args)) throw new TypeError('conflux: the arguments of a perform are an array')
    checkedTimeout(timeout)
    const call = { room: this.#options.room, method, args, ...user, request_id: requestId }
    // What cannot be written must not be tried again and again.
    JSON.stringify(call)
    const watch = new Watch()
    await this.#begun(timeout)
    const left = () => timeout - watch.waited
    const backoff = new Backoff()
    const fate = new Fate(call.request_id)
    // If fresh times do not help, a purge has erased the outcome.
    let freshTimes = 3
    for (;;) {
      // A node judges by it whether the call may have been forgotten: the clocks here may stop in sleep, and be set back.
      const firstTry = earlierTry ?? (await this.#firstTry(left))
      const rest = () => Math.min(left(), firstTry === undefined ? UNDER_WAY_MS - fate.underWay : TOLD_MS_MAX)
      const describe = (told) => {
        fate.begin()
        return {
          path: 'perform',
          method: 'POST',
          headers: { 'content-type': 'application/json' },
          body: JSON.stringify({ ...call, first_try: firstTry, timeout_ms: Math.max(1, Math.floor(told)) }),
        }
      }
      try {
        const answer = await this.#retry(rest, describe, fate)
        this.#see(answer.index)
        return answer
      } catch (error) {
        if (error.code === 'unknown') error.firstTry = firstTry
        if (fate.mayHaveArrived || firstTry === undefined || earlierTry !== undefined) throw error
        // No try was performed. Only the time is too old.
        if (error.code !== 'forgotten' || freshTimes-- === 0 || !(await backoff.pause(left()))) throw error
        this.#told = null
      }
    }
  }

  /** The cluster's time, before anything is sent; `undefined` where it is not told. `left` says how much time there is. */
  async #firstTry(left) {
    const backoff = new Backoff()
    let last
    while (!(this.#told?.watch.passed < FRESH_MS)) {
      // Performs that begin together ask once.
      if (!this.#asking) {
        this.#asking = this.#askTime(left()).finally(() => (this.#asking = null))
        // Whoever waits hears of it.
        this.#asking.catch(() => {})
      }
      try {
        return await inTime(this.#asking, Math.max(1, left()))
      } catch (error) {
        last = left() > 0 ? telling(last, error) : (last ?? error)
      }
      if (!(await backoff.pause(left()))) throw ended(last)
    }
    return this.#told.time
  }

  /** Asks every address for it once, and throws where that may go better later. */
  async #askTime(left) {
    const watch = new Watch()
    // A page to log in at, say, is not followed.
    const describe = () => ({ path: 'time', method: 'GET', headers: {}, redirect: 'manual' })
    let last
    let isHidden = false
    for (let tries = 0; tries < this.#bases.length; tries += 1) {
      const from = this.#bases[this.#turn]
      try {
        const answer = await this.#ask(Math.max(1, left - watch.waited), describe, PATIENCE_MS)
        const time = typeof answer?.time === 'string' ? answer.time : undefined
        this.#told = { time, watch }
        return time
      } catch (error) {
        if (error.status >= 500 && !PASSING.has(error.code)) isHidden = true
        else if (await this.#isUnreadable(error, left - watch.waited)) isHidden = true
        else if (!(error instanceof ConfluxError) || PASSING.has(error.code)) last = telling(last, error)
        else {
          // What stands in front of a node may answer that by itself. Whatever else is wrong, the perform says.
          this.#told = { time: undefined, watch }
          return undefined
        }
        this.#advance(from)
      }
    }
    // A gateway may answer so as long as its node is away, or always: that is not remembered.
    if (isHidden) return undefined
    throw last
  }

  /** Whether there was an answer, and this page of another origin may not read it: it hears of that as of none. */
  async #isUnreadable(error, left) {
    if (!(error instanceof TypeError) || !globalThis.location) return false
    return this.#ask(Math.max(1, left), () => ({ path: 'time', mode: 'no-cors' }), PATIENCE_MS)
      .then(() => false, (error) => error instanceof ConfluxError)
  }

  /** Waits until it is known where the subscriptions begin, so that they hear what is performed now. */
  async #begun(timeout) {
    await inTime(Promise.all([...this.#feeds].map((feed) => feed.begun)), timeout).catch(() => {})
  }

  async #state(signal, seen = 0) {
    let read = await this.#read(this.#inRoom('state'), signal)
    // The node is another one than before, and behind it.
    if (read.index < Math.max(this.#seen, seen)) read = await this.#read(this.#inRoom('state?linearizable=true', '&'), signal)
    this.#see(read.index)
    return read
  }

  async #read(path, signal, request = { method: 'GET', headers: {} }) {
    if (this.#closed) throw closed()
    const watch = new Watch()
    const left = () => (signal?.aborted ? 0 : this.#options.timeout - watch.waited)
    return this.#retry(left, () => ({ path, ...request }), undefined, signal)
  }

  /** Asks until there is an answer that counts, or no time is left. `fate` is that of a call, which must not take effect twice. */
  async #retry(left, describe, fate, signal) {
    const backoff = new Backoff()
    let last
    for (let tries = 1; ; tries += 1) {
      const from = this.#bases[this.#turn]
      try {
        return await this.#ask(Math.max(1, left()), describe)
      } catch (error) {
        if (fate) fate.hear(error)
        else if (!isPassing(error)) throw error
        last = telling(last, error)
        this.#advance(from)
        // Every address has its turn at once; then there is a pause.
        const goesOn = tries % this.#bases.length === 0 ? await backoff.pause(left(), signal) : left() > 0
        if (!goesOn) throw fate ? fate.end(last) : ended(last)
      }
    }
  }

  /**
   * Asks the address that is in turn. Where there are several, none is given all of the time, nor more than `longest`: it may hang. And a
   * node that is told less than it is given still says what became of a call.
   */
  async #ask(left, describe, longest = Infinity) {
    const several = this.#bases.length > 1
    const share = Math.min(left, longest, Math.max(SHARE_MS_MIN, left / this.#bases.length))
    const { path, ...init } = describe(several ? share * 0.8 : left)
    const late = new Late(several ? share : left + MARGIN_MS)
    try {
      const response = await fetch(new URL(path, this.#bases[this.#turn]), this.#withToken({ ...init, signal: late.signal }))
      // It is there, and what it says may be long.
      late.allow(left + MARGIN_MS)
      return await answerOf(response)
    } finally {
      late.end()
    }
  }

  #withToken(init) {
    const { token } = this.#options
    return token === undefined ? init : { ...init, headers: { ...init.headers, authorization: `Bearer ${token}` } }
  }

  /** The id of the present place. */
  async #present(signal) {
    const { cluster, generation, index } = await answerOf(await this.#askOnce('status', { signal }))
    // A node that waits for its cluster knows no history yet.
    return cluster === null ? String(index) : `${cluster}.${generation}-${index}`
  }

  /** Opens a stream of events, and says where. */
  async #open(path, lastId, signal) {
    const headers = { accept: 'text/event-stream', 'last-event-id': lastId }
    const from = this.#bases[this.#turn]
    const response = await this.#askOnce(path, { headers, signal, cache: 'no-store' })
    if (!response.ok) await answerOf(response)
    return { reader: response.body.getReader(), from }
  }

  /** Asks at the address that is in turn; the next one is when this one cannot answer, or not in time. */
  async #askOnce(path, { signal, ...init }) {
    const from = this.#bases[this.#turn]
    const late = new Late(HEAD_MS)
    try {
      const either = anyOf(signal, late.signal)
      const response = await fetch(new URL(path, from), this.#withToken({ ...init, signal: either }))
      if (response.status >= 500) this.#advance(from)
      return response
    } catch (error) {
      this.#advance(from)
      throw error
    } finally {
      late.end()
    }
  }
}

/**
 * What is known of one call, however many tries it takes. A node that refuses a try says nothing of those before it: a call that may have
 * arrived stays such a call, and one that is committed stays committed, until a node tells the outcome.
 */
class Fate {
  #requestId
  /** Why it may have taken effect, or that it has (`not_visible`); `null` while no try can have: then the next one is as the first. */
  #known = null
  /** Since the first try that may have arrived. */
  #since = new Watch()

  constructor(requestId) {
    this.#requestId = requestId
  }

  get mayHaveArrived() {
    return this.#known !== null
  }

  /** For how long it has been under way. */
  get underWay() {
    return this.#known ? this.#since.passed : 0
  }

  /** A try is sent. */
  begin() {
    if (!this.#known) this.#since = new Watch()
  }

  /** A try came to no success. Throws where no other one can tell more. */
  hear(error) {
    if (OUTCOMES.has(error.code)) throw error
    // It would take effect a second time.
    if (error.code === 'forgotten') throw this.end(error)
    const arrived = error instanceof ConfluxError ? error.code === 'unknown' || isSpoiled(error) : !neverLeft(error)
    if (error.code === 'not_visible' || (arrived && this.#known?.code !== 'not_visible')) this.#known = error
    if (!this.#known && !isPassing(error)) throw error
    // During an overload, a later try can still learn the outcome of an earlier one.
    if (error.reason === 'held' || (error.reason === 'overloaded' && !this.#known)) throw this.end(error)
  }

  /** What the caller is told when it ends with this error. */
  end(last) {
    const known = this.#known
    if (!known) return ended(last)
    if (known.code === 'not_visible') return known
    if (last.reason === 'held') {
      const message = `the call may take effect by an earlier try, but now an operator holds a room that it needs (hold ${last.hold})`
      return new ConfluxError(message, 'unknown', { requestId: this.#requestId, reason: last.reason, hold: last.hold, cause: known })
    }
    const message = last.code === 'forgotten'
      ? `${reason(known)}, and by now the nodes may have forgotten the call: it may have taken effect`
      : `no answer came (${reason(known)}): it may have taken effect, or may still`
    return new ConfluxError(message, 'unknown', { requestId: this.#requestId, cause: known })
  }
}

/** One sequence of events: by a stream that is opened again whenever it breaks, or by that of another tab. */
class Feed {
  subscribers = new Set()
  /** Settled once it is known from where on events are heard. */
  begun
  #lastId
  #wires
  #abort = new AbortController()
  #begin
  /** The other tabs, where there may be some. */
  #tabs
  /** This feed holds the stream of all tabs. */
  #leads = false
  /** Another tab is as far as this, and this feed has missed something. */
  #missed = null
  /** The stream of all tabs cannot be had: locks are refused, or its tab does not answer. */
  #isAlone = false
  #pings = 0
  #wake = () => {}

  constructor({ lastId, ...wires }) {
    this.#lastId = lastId
    this.#wires = wires
    this.#tabs = Tabs.of(wires.name, (said) => this.#hear(said))
    this.begun = new Promise((resolve) => (this.#begin = resolve))
    if (lastId !== '') this.#begin()
    this.#run()
  }

  remove(subscriber) {
    if (this.subscribers.delete(subscriber) && this.subscribers.size === 0) this.end()
  }

  end() {
    this.subscribers.clear()
    this.#wires.ended()
    this.#abort.abort()
    this.#tabs?.close()
    this.#begin()
  }

  async #run() {
    const { signal } = this.#abort
    let backoff = new Backoff()
    while (!signal.aborted) {
      const look = new Look(signal, this.#wires.background)
      let turn
      try {
        if (this.#lastId === '') {
          this.#lastId = await this.#wires.present(signal)
          this.#begin()
        }
        await look.begun
        this.#tabs?.say({ asks: true })
        turn = await this.#turn(look.signal)
        const whole = await this.#follow(look.signal, () => (backoff = new Backoff()))
        if (whole) continue
      } catch (error) {
        if (signal.aborted) return
        if (look.signal.aborted) continue
        if (error instanceof ConfluxError && !PASSING.has(error.code) && !(error.status >= 500)) {
          this.end()
          this.#wires.refused(error)
          return
        }
      } finally {
        turn?.()
        look.end()
      }
      if (!signal.aborted) await sleep(backoff.next(), signal)
    }
  }

  /**
   * Waits until this feed needs a stream, and gives what is called at its end. One feed of all tabs holds one; and one that has missed
   * something does, until it has that.
   */
  async #turn(signal) {
    if (!this.#tabs) return () => {}
    const enough = new AbortController()
    const missed = new Promise((resolve) => (this.#wake = resolve))
    if (this.#missed) this.#wake()
    const goAlone = () => {
      this.#isAlone = true
      this.#wake()
    }
    const led = this.#tabs.lead(anyOf(signal, enough.signal))
    this.#pings = 0
    const pinging = setInterval(() => ((this.#pings += 1) > PINGS_MAX ? goAlone() : this.#tabs.say({ asks: true })), PING_MS)
    const refused = (error) => {
      if (signal.aborted || enough.signal.aborted) throw error
      goAlone()
    }
    const release = await Promise.race([led.catch(refused), missed]).finally(() => clearInterval(pinging))
    if (!release) {
      // It may come all the same.
      led.then((release) => release(), () => {})
      enough.abort()
      return () => {}
    }
    this.#leads = true
    this.#missed = null
    return () => {
      this.#leads = false
      release()
    }
  }

  /** Another tab says something. */
  #hear({ asks, id, frame }) {
    if (asks) {
      if (this.#leads) this.#tabs.say({ id: this.#lastId })
      return
    }
    this.#pings = 0
    this.#isAlone = false
    // What is not known yet is asked for once it is.
    if (this.#leads || this.#lastId === '' || this.#abort.signal.aborted) return
    const missing = missingBetween(this.#lastId, id)
    if (missing === 1 && frame !== undefined) this.#take(frame)
    else if (missing > 0) {
      this.#missed = id
      this.#wake()
    }
  }

  /** Reads one stream to its end; `true` when it was only needed for what was missed. */
  async #follow(signal, begun) {
    const silence = new Late(SILENCE_MS)
    let from
    try {
      const opened = await this.#wires.open(this.#lastId, anyOf(signal, silence.signal))
      const { reader } = opened
      from = opened.from
      // jsdom has none.
      const decoder = new (globalThis.TextDecoder ?? globalThis.process.getBuiltinModule('node:util').TextDecoder)()
      // What has come of the next frame: a list, as adding to a long text again and again would be slow.
      let parts = []
      for (;;) {
        const { done, value } = await reader.read()
        // What was not told to its end was not told.
        if (done) return
        silence.allow(SILENCE_MS)
        const text = decoder.decode(value, { stream: true })
        // An end of a frame may be cut in two.
        if (!text.includes('\n')) {
          parts.push(text)
          continue
        }
        const frames = (parts.join('') + text).split('\n\n')
        parts = [frames.pop()]
        for (const frame of frames) {
          // It waits, and another node may serve.
          if (frame.endsWith(': not ready') && this.#wires.several) return this.#wires.silent(from)
          begun()
          this.#take(frame)
        }
        if (signal.aborted) return
        if (this.#tabs && !this.#leads && !this.#missed && !this.#isAlone) return true
      }
    } catch (error) {
      // A node that holds the connection and says nothing would hold the next one, too.
      if (from && silence.signal.aborted && !signal.aborted) this.#wires.silent(from)
      throw error
    } finally {
      silence.cut()
    }
  }

  #take(frame) {
    let id
    let type
    let data = ''
    for (const line of frame.split('\n')) {
      const colon = line.indexOf(':')
      const name = line.slice(0, colon)
      const text = line.slice(colon + 1).replace(/^ /, '')
      if (name === 'id') id = text
      else if (name === 'event') type = text
      else if (name === 'data') data += text
    }
    if (id === undefined) return
    const isStep = type === 'change' || type === 'patch'
    if (this.#leads) this.#tabs.say(isStep ? { id, frame } : { id })
    // Another tab has passed it on before.
    if (isStep && missingBetween(this.#lastId, id) === 0) return
    const anew = historyOf(this.#lastId) !== '' && historyOf(this.#lastId) !== historyOf(id)
    this.#lastId = id
    if (this.#missed) {
      const behind = missingBetween(id, this.#missed)
      // In another history than the tab that has more, there is nothing to catch up with. Where ids mean something to one node only, that
      // tab follows another node, and each keeps its own stream.
      if (behind === 0 || (behind === Infinity && !this.#wires.isOfNode)) this.#missed = null
    }
    if (data === '') return
    const { time_ms: time, ...told } = JSON.parse(data)
    const event = { type, ...told, ...(time === undefined ? {} : { time: new Date(time) }) }
    this.#wires.heard(event.index, anew)
    for (const subscriber of [...this.subscribers]) {
      // One that was unsubscribed by another just now is not called.
      if (!this.subscribers.has(subscriber)) continue
      try {
        subscriber.callback(event)
      } catch (error) {
        // A subscriber that throws is its own affair: the others hear the event, and the program hears of the error.
        queueMicrotask(() => {
          throw error
        })
      }
    }
  }
}

/** What the tabs of one origin say to each other. */
class Tabs {
  #name
  #channel
  #closed = false

  /** `null` where there are none, or they cannot agree on one: browsers let pages with https do so, and those of this machine. */
  static of(name, hear) {
    const can = typeof document !== 'undefined' && globalThis.BroadcastChannel && globalThis.navigator?.locks
    try {
      return can ? new Tabs(name, hear) : null
    } catch {
      // Some browsers refuse a channel where site data are blocked.
      return null
    }
  }

  constructor(name, hear) {
    this.#name = name
    this.#channel = new BroadcastChannel(name)
    this.#channel.onmessage = ({ data }) => hear(data)
  }

  say(message) {
    if (!this.#closed) this.#channel.postMessage(message)
  }

  /** Waits until nobody else leads, and gives what ends it. A tab that is closed leads no more. */
  lead(signal) {
    return new Promise((resolve, reject) => {
      navigator.locks.request(this.#name, { signal }, () => new Promise((release) => resolve(release))).catch(reject)
    })
  }

  close() {
    this.#closed = true
    this.#channel.close()
  }
}

/** The time in which somebody looks at the page, once that has begun: a hidden one needs no stream. */
class Look {
  /** Settled when it has begun. */
  begun
  #end = new AbortController()
  #outer
  #look

  constructor(outer, always) {
    this.#outer = outer
    const isHidden = () => !always && typeof document !== 'undefined' && document.hidden
    let begin
    this.begun = new Promise((resolve) => (begin = resolve))
    let hasBegun = false
    this.#look = () => {
      if (outer.aborted || (hasBegun && isHidden())) this.#end.abort()
      if (outer.aborted || !isHidden()) {
        hasBegun = true
        begin()
      }
    }
    outer.addEventListener('abort', this.#look)
    globalThis.document?.addEventListener('visibilitychange', this.#look)
    this.#look()
  }

  /** Aborted when it is over. */
  get signal() {
    return this.#end.signal
  }

  end() {
    this.#outer.removeEventListener('abort', this.#look)
    globalThis.document?.removeEventListener('visibilitychange', this.#look)
  }
}

/** Time that passes here. One clock may stand still while the machine sleeps, and the other may be set. */
class Watch {
  #steady = performance.now()
  #wall = Date.now()

  /** How long something was waited for. */
  get waited() {
    return performance.now() - this.#steady
  }

  /** How much time has passed, by the clock that says more. */
  get passed() {
    return Math.max(this.waited, Date.now() - this.#wall)
  }
}

/** Waits longer each time, and each time a little differently, so that many clients do not come at once. */
class Backoff {
  #next = BACKOFF_MS_MIN

  next() {
    const longest = this.#next
    this.#next = Math.min(longest * 2, BACKOFF_MS_MAX)
    return longest * (0.5 + Math.random() / 2)
  }

  /** Waits before another try, and leaves time for it: one that is cut off would hide what is known. `false` where there is none. */
  async pause(left, signal) {
    const longest = left - TRY_MS_MIN
    if (longest <= 0) return false
    await sleep(Math.min(this.next(), longest), signal)
    return !signal?.aborted
  }
}

/** Aborts what has not come in time. */
class Late {
  #controller = new AbortController()
  #timer

  constructor(ms) {
    this.allow(ms)
  }

  get signal() {
    return this.#controller.signal
  }

  /** Gives it so long from now on. */
  allow(ms) {
    clearTimeout(this.#timer)
    this.#timer = setTimeout(() => this.#controller.abort(new Error('it did not answer in time')), ms)
  }

  end() {
    clearTimeout(this.#timer)
  }

  /** Ends it, and what may still be coming. */
  cut() {
    this.end()
    this.#controller.abort()
  }
}

/** A time that timers have. */
function checkedTimeout(timeout) {
  if (typeof timeout === 'number' && timeout >= 1 && timeout <= TIMEOUT_MS_MAX) return timeout
  const came = typeof timeout === 'number' ? timeout : `a ${typeof timeout}`
  throw new TypeError(`conflux: a timeout is a number of milliseconds from 1 to ${TIMEOUT_MS_MAX}, but ${came} came`)
}

function checkedIndex(index) {
  if (Number.isSafeInteger(index) && index >= 0) return index
  throw new TypeError(`conflux: an index must be a whole number of at least 0, not ${JSON.stringify(index)}`)
}

/** Refuses options that a function would ignore. */
function checkNames(what, options, known) {
  if (typeof options !== 'object' || options === null) throw new TypeError(`conflux: ${what} takes an object of options, not ${String(options)}`)
  const other = Object.keys(options).find((name) => !known.includes(name))
  if (other !== undefined) throw new TypeError(`conflux: "${other}" is not an option of ${what}; the options are ${known.join(', ')}`)
}

/** Returns the user of a call. The presence of the key decides, so that `{ caller: user?.id }` cannot make a stranger an operator. */
function userOf(options) {
  if (!('caller' in options || 'claims' in options)) return {}
  const { caller, claims } = options
  if (typeof caller === 'string') return { caller, claims }
  throw new TypeError(`conflux: "caller" must be the id of a user, which is a string, not ${JSON.stringify(caller)}`)
}

/** Renames only the top-level keys, because the values may be the application's. */
function inCamelCase(object) {
  return Object.fromEntries(Object.entries(object).map(([key, value]) => [key.replace(/_(.)/g, (_, letter) => letter.toUpperCase()), value]))
}

/** Which history the id of an event is of: all before its place. */
function historyOf(id) {
  return id.slice(0, Math.max(0, id.lastIndexOf('-')))
}

/** How many events there are after the first id up to the second, 0 where there are none; of another history, it is not known. */
function missingBetween(id, later) {
  const [one, other] = [historyOf(id), historyOf(later)]
  if (one !== '' && one !== other) return Infinity
  const place = (id) => Number(id.slice(id.lastIndexOf('-') + 1))
  return Math.max(0, place(later) - place(id))
}

/** An address that paths are added to. */
function base(address) {
  const text = String(address)
  const url = URL.canParse(text) ? new URL(text.endsWith('/') ? text : `${text}/`) : null
  if (url?.protocol !== 'http:' && url?.protocol !== 'https:') {
    throw new TypeError(`conflux: ${text} is no address of a node: it begins with http:// or https://`)
  }
  return url
}

/** The value of an answer; throws what is no success. */
async function answerOf(response) {
  let value
  try {
    value = await response.json()
  } catch (error) {
    if (!(error instanceof SyntaxError)) throw error
  }
  if (response.status === 200 && value !== undefined) return value
  if (response.status === 202 && value?.code === 'not_visible') {
    const message = 'it is committed, and the node that was asked has not come so far yet'
    throw new ConfluxError(message, 'not_visible', { index: value.index, requestId: value.request_id, status: 202 })
  }
  const { code, message, request_id: requestId, ...more } = value?.error ?? {}
  const { status } = response
  if (typeof code !== 'string') {
    throw new ConfluxError(`status ${status} came with a body that is no answer of conflux`, 'bad_answer', { status })
  }
  throw new ConfluxError(message, code, { ...more, ...(requestId === undefined ? {} : { requestId }), status })
}

/** A success that cannot be read is one, and what stands in front of a node may have passed the request on. */
function isSpoiled({ code, status }) {
  return code === 'bad_answer' && (status < 300 || status >= 500)
}

/** Whether another address may do better, or the same one later. */
function isPassing(error) {
  return !(error instanceof ConfluxError) || isSpoiled(error) || PASSING.has(error.code)
}

/** Which of two errors tells the caller more: what a node said last, also where nothing came of a later try. */
function telling(last, error) {
  return last instanceof ConfluxError && !(error instanceof ConfluxError) ? last : error
}

/** What a caller is told when the time is over, of whom nothing was performed. */
function ended(error) {
  if (error instanceof ConfluxError) return error
  return new ConfluxError(`no node can be reached: ${reason(error)}`, 'unreachable', { cause: error })
}

/** Whether a request certainly did not arrive. A browser does not tell. */
function neverLeft(error) {
  const code = error?.cause?.code ?? error?.cause?.errors?.[0]?.code
  return ['ECONNREFUSED', 'ENOTFOUND', 'EAI_AGAIN', 'EHOSTUNREACH', 'ENETUNREACH'].includes(code)
}

function reason(error) {
  return error?.cause?.message || error?.cause?.code || error?.message || String(error)
}

function closed() {
  return new ConfluxError('the client is closed', 'closed')
}

/** 128 bits that nobody else draws. `randomUUID` is not there on pages without https. */
function randomId() {
  const bytes = crypto.getRandomValues(new Uint8Array(16))
  return Array.from(bytes, (byte) => byte.toString(16).padStart(2, '0')).join('')
}

function sleep(ms, signal) {
  return new Promise((resolve) => {
    const woken = () => {
      clearTimeout(timer)
      signal?.removeEventListener('abort', woken)
      resolve()
    }
    const timer = setTimeout(woken, ms)
    signal?.addEventListener('abort', woken)
  })
}

/** What a promise gives, unless that takes longer. */
async function inTime(promise, ms) {
  const late = new AbortController()
  try {
    return await Promise.race([
      promise,
      sleep(ms, late.signal).then(() => {
        throw new ConfluxError('no node answered in time, and nothing was asked of any', 'unreachable')
      }),
    ])
  } finally {
    late.abort()
  }
}

function anyOf(...signals) {
  if (AbortSignal.any) return AbortSignal.any(signals)
  const either = new AbortController()
  for (const signal of signals) {
    if (signal.aborted) either.abort(signal.reason)
    signal.addEventListener('abort', () => either.abort(signal.reason), { once: true })
  }
  return either.signal
}

/** A promise, and the callback of those who want one. */
function settled(promise, callback) {
  if (callback === undefined) return promise
  const call = (...values) => queueMicrotask(() => callback(...values))
  promise.then((value) => call(null, value), (error) => call(error))
}
