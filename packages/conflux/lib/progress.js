'use strict'
// Sends the parts that an attempt passes to `progress`: in order, with one call under way, and with a pause between two calls.

// A test runner may replace the global timers.
const { clearTimeout, setTimeout } = require('node:timers')

const PAUSE_MS = 100

/** A call has at most this many characters of JSON, which leaves room in its patch for the mutation's own changes. */
const CALL_LENGTH_MAX = 256 << 10

/** An attempt fails if this many characters wait, because it produces them faster than the cluster commits them. */
const WAITING_LENGTH_MAX = 8 << 20

/** Makes an error of `progress` end the effect, because another attempt would only repeat it. @param {Error} error */
const permanent = (error) => Object.assign(error, { permanent: true })

class Progress {
  #commit
  #onFailure
  /** @type {{ part: unknown, length: number }[]} */
  #waiting = []
  #waitingLength = 0
  /** Resolves once no part waits. @type {Promise<void> | undefined} */
  #sending
  /** The pause after the last call, while it lasts. @type {{ over: Promise<void>, skip: () => void } | undefined} */
  #pause
  #isClosed = false

  /**
   * @param {(parts: unknown[]) => Promise<unknown>} commit
   * @param {(error: any) => void} onFailure is called if any part may be lost
   */
  constructor(commit, onFailure) {
    this.#commit = commit
    this.#onFailure = onFailure
  }

  /** Queues a part, which must be a copy. Does nothing after `close` or a failure. @param {unknown} part */
  add(part) {
    if (this.#isClosed) return
    const { length } = JSON.stringify(part)
    if (length > CALL_LENGTH_MAX)
      throw permanent(
        new RangeError(
          `progress got ${length} characters of JSON; pass at most ${CALL_LENGTH_MAX} at a time`,
        ),
      )
    this.#waiting.push({ part, length })
    this.#waitingLength += length
    if (this.#waitingLength > WAITING_LENGTH_MAX)
      this.#fail(
        new RangeError(`more than ${WAITING_LENGTH_MAX} characters of progress wait for their commit`),
      )
    else this.#sending ??= this.#send()
  }

  /** Resolves once all parts are committed, or after a failure. The next call does not wait for its pause. */
  async flush() {
    this.#pause?.skip()
    await this.#sending
  }

  /** Ignores all further parts. */
  close() {
    this.#isClosed = true
  }

  /** Also drops the parts that wait. */
  abort() {
    this.close()
    this.#waiting = []
  }

  /** @param {unknown} error */
  #fail(error) {
    this.abort()
    this.#onFailure(error)
  }

  async #send() {
    // Without a pause, this still lets the parts of one task share a call.
    await this.#pause?.over
    while (this.#waiting.length > 0) {
      this.#beginPause()
      await this.#commit(this.#take()).catch((error) => this.#fail(error))
      if (this.#waiting.length > 0 && !this.#isClosed) await this.#pause?.over
    }
    this.#sending = undefined
  }

  #beginPause() {
    this.#pause?.skip()
    /** @type {() => void} */
    let skip
    /** @type {Promise<void>} */
    const over = new Promise((resolve) => {
      const timer = setTimeout(resolve, PAUSE_MS)
      skip = () => {
        clearTimeout(timer)
        resolve()
      }
    })
    this.#pause = { over, skip: () => skip() }
  }

  /** Removes the parts for one call from the queue. */
  #take() {
    let count = 0
    let total = 0
    for (const { length } of this.#waiting) {
      if (count > 0 && total + length + count > CALL_LENGTH_MAX) break
      count += 1
      total += length
    }
    this.#waitingLength -= total
    return this.#waiting.splice(0, count).map(({ part }) => part)
  }
}

module.exports = { Progress, permanent }
