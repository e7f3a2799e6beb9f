// The store's transport over HTTP. The state comes from `/follow`, or for a room from `/state`. Calls go to `/perform`, one at a time.
import { CallNumbers, ConfluxError } from './client.js'
import { frozen } from './patch.js'

/** @typedef {import('./store.js').Call} StoreCall */

/** A new state waits this long for the answer that says whether it contains a predicted call. Then the store asks. */
const ANSWER_MS = 100

/** A committed action usually arrives by the stream. After this time the store reads the state: a hidden page has no stream. */
const STREAM_MS = 500

/** The pause after a read that failed. */
const AGAIN_MS = 500

/** Codes after which an earlier try of the same call may still take effect. */
const UNDECIDED = new Set([
  'unknown',
  'unreachable',
  'never_proposed',
  'busy',
  'closed',
  'not_ready',
  'too_slow',
  'bad_answer',
])

export class HttpTransport {
  #host
  #client
  /** A newer state that may or may not contain the call in flight. @type {import('./store.js').Committed | null} */
  #held = null
  #isAsking = false
  #isReading = false
  /** Whether the room has changed since the last read began. */
  #isStale = false
  /** The highest index in an answer. The call in flight comes after it. */
  #answered = 0
  /** Settles when the last call has its answer. @type {Promise<unknown>} */
  #queue = Promise.resolve()
  /** When a node last decided a call of this store. */
  #progressAt = 0
  /** The calls that ended as `unknown`, in order. They must be decided before the next one is sent, or they could overtake it. */
  #undecided
  #numbers = new CallNumbers()
  #end = new AbortController()

  /** @param {import('./store.js').Host} host @param {StoreCall[]} undecided */
  constructor(host, undecided) {
    this.#host = host
    this.#client = host.client
    this.#undecided = undecided
    if (host.room === undefined) this.#followState()
    else this.#followRoom()
    if (host.predicts) this.#client.getElapsed(this.#end.signal).then(host.onElapsed, () => {})
  }

  /** `/follow` has no rooms, so each action of the room causes a read. */
  async #followRoom() {
    await this.#read()
    if (this.#end.signal.aborted) return
    this.#client.subscribe(
      () => {
        this.#isStale = true
        this.#read()
      },
      { from: this.#host.index() ?? this.#held?.index },
    )
  }

  #followState() {
    const host = this.#host
    let isFirst = true
    this.#client.followState(({ index, state, isAnew }, keep) => {
      // A read may be ahead of the stream, or of a history that has ended since. Another read shows which.
      if (isFirst && index < (host.index() ?? 0)) this.#read()
      isFirst = false
      this.#receive({ index, state, keep }, isAnew)
    })
    // If no node can be reached, the read reports that.
    this.#pause(STREAM_MS).then(() => (host.index() === undefined ? this.#read() : undefined))
  }

  get isHolding() {
    return this.#held !== null
  }

  /** @param {StoreCall} call */
  isOnItsWay(call) {
    return call.isSent
  }

  /** @param {StoreCall} call */
  async perform(call) {
    const answer = await this.#sendInTurn(call)
    const { index } = answer
    const timer = setTimeout(() => this.#read(), STREAM_MS)
    const deadline = performance.now() + STREAM_MS + call.timeout
    await inTime(call.visible, () => deadline - performance.now()).catch(() => {
      throw new ConfluxError('the call is committed, but its state has not arrived in time', 'not_visible', {
        index,
        requestId: call.requestId,
      })
    })
    clearTimeout(timer)
    return answer
  }

  close() {
    this.#end.abort()
  }

  /**
   * Sends a call after the earlier ones. Its timeout starts again whenever one of those is decided.
   *
   * @param {StoreCall} call @returns {Promise<{ index: number, action: any }>}
   */
  #sendInTurn(call) {
    const { begun, timeout } = call
    const left = () => Math.max(begun, this.#progressAt) + timeout - performance.now()
    const earlier = this.#queue
    const answer = (async () => {
      try {
        await inTime(earlier, left)
        await this.#decideUndecided(call, left)
        return await this.#send(call, Math.max(1, Math.min(timeout, left())))
      } catch (error) {
        this.#host.drop(call)
        throw error
      } finally {
        this.#release()
      }
    })()
    this.#queue = Promise.allSettled([earlier, answer]).then(() => {})
    return answer
  }

  /** Repeats the calls whose outcome is unknown, under their request ids. @param {StoreCall} next @param {() => number} left */
  async #decideUndecided(next, left) {
    for (const call of this.#undecided) {
      if (call.requestId === next.requestId) {
        next.firstTry = call.firstTry
        return
      }
      try {
        await this.#send(call, Math.max(1, left()))
      } catch (error) {
        if (this.#undecided[0]?.requestId === call.requestId) throw notSent(error)
      }
    }
  }

  /** @param {StoreCall} call @param {number} timeout */
  async #send(call, timeout) {
    call.isSent = true
    call.requestId ||= this.#numbers.next()
    const { name, args, requestId, firstTry } = call
    const others = this.#undecided.filter((other) => other.requestId !== requestId)
    try {
      const answer = await this.#client.performWithIndex(name, args, timeout, { requestId, firstTry })
      this.#undecided = others
      this.#progressAt = performance.now()
      this.#commitAt(call, answer)
      return answer
    } catch (thrown) {
      const error = /** @type {ConfluxError} */ (thrown)
      if (error.code === 'unknown') this.#undecided = [{ ...call, firstTry: error.firstTry }, ...others]
      // The application may ask for the outcome, so no later call may replace it.
      if (UNDECIDED.has(error.code)) this.#numbers = new CallNumbers()
      else {
        this.#undecided = others
        this.#progressAt = performance.now()
      }
      throw error
    }
  }

  /** @param {StoreCall} call @param {{ index: number, action: any }} answer */
  #commitAt(call, { index, action }) {
    call.index = index
    if (action === null) call.prediction = null
    this.#answered = Math.max(this.#answered, index)
  }

  /** @param {import('./store.js').Committed} next @param {boolean} isNewHistory */
  #receive(next, isNewHistory) {
    if (isNewHistory) {
      // Their indexes belong to the old history.
      for (const call of this.#host.calls()) if (call.index !== null) call.index = 0
      this.#answered = 0
      this.#host.onNewHistory()
    } else if (next.index < (this.#held?.index ?? this.#host.index() ?? 0)) return
    this.#held = next
    this.#release()
  }

  /** Returns the predicted call that was sent and has no answer, if there is one. */
  #inFlight() {
    return this.#host.calls().find(({ isSent, index, prediction }) => isSent && index === null && prediction)
  }

  /** Shows the newest state, unless it could contain the call in flight, which would then show twice. */
  #release() {
    const held = this.#held
    if (held !== null && held.index > this.#answered && this.#inFlight()) {
      this.#askAboutHeld()
      this.#show(null)
    } else this.#show(held)
  }

  /** @param {import('./store.js').Committed | null} next */
  #show(next) {
    if (next === this.#held) this.#held = null
    this.#host.show(next)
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
      this.#isStale = false
      const before = this.#host.index() ?? 0
      const answered = this.#host.calls().filter(({ index }) => index !== null)
      try {
        const { index, state } = await this.#client.getStateWithIndex(this.#end.signal, before)
        for (const call of answered) call.index = Math.min(call.index ?? 0, index)
        // Within one history, a read never returns a state older than one that the client has seen.
        this.#receive({ index, state: frozen(state) }, index < before)
        isNeeded = this.#isStale || this.#host.calls().some((call) => (call.index ?? 0) > index)
      } catch (error) {
        if (!this.#end.signal.aborted) this.#host.onError(/** @type {Error} */ (error))
        await this.#pause(AGAIN_MS)
      }
    }
    this.#isReading = false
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

/** @param {unknown} [cause] */
const notSent = (cause) =>
  new ConfluxError('it was not sent: an earlier call of this store has no answer yet', 'never_proposed', {
    cause,
  })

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
