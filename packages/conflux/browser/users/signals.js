// The signals that a page sends. Only the latest of each room and name counts, so they wait here and replace each other.
import { sizeError } from './checks.js'
import { refusalOf } from './errors.js'

/** A page sends one signal in this many milliseconds. */
const PAUSE_MS = 25

/** The same refusal is reported once in this many milliseconds. */
const REPEAT_MS = 3000

/** @typedef {{ room: string | undefined, name: string, args: any[], ttl: number }} Signal */

export class Signals {
  #connection
  #check
  #report
  /** The unsent signals, with the times at which they end. @type {Map<string, [Signal, number]>} */
  #waiting = new Map()
  /** The signals that wait for a check of the user, in order. @type {{ key: string, ticket: number, signal: Signal, end: number }[]} */
  #unchecked = []
  /** Whether a socket carries signals. */
  #isLive = false
  #isPaused = false
  /** The last error, which a moving cursor would otherwise repeat. */
  #reported = { text: '', until: 0 }

  /**
   * @param {import('../connection.js').Connection<any>} connection @param {import('./user-check.js').UserCheck} check
   * @param {(error: unknown) => void} report
   */
  constructor(connection, check, report) {
    this.#connection = connection
    this.#check = check
    this.#report = report
  }

  /** @param {Signal} signal */
  send(signal) {
    const error = sizeError(signal.name, JSON.stringify(signal), this.#connection.limits.messageBytes)
    if (error !== null) throw error
    const ticket = this.#check.ticket()
    const key = JSON.stringify([signal.room, signal.name])
    // In a stream of signals, each would be replaced before its check has ended, unless that one stays.
    this.#unchecked = this.#unchecked.filter(
      (other) => other.key !== key || this.#check.isChecking(other.ticket),
    )
    this.#unchecked.push({ key, ticket, signal, end: Date.now() + signal.ttl })
    this.resume()
  }

  /** Sends the signals whose check has passed. */
  resume() {
    while (this.#unchecked.length > 0 && this.#check.hasPassed(this.#unchecked[0].ticket)) {
      const [{ key, signal, end }] = this.#unchecked.splice(0, 1)
      this.#waiting.set(key, [signal, end])
    }
    this.#sendNext()
  }

  /** Starts to use a new socket. */
  attach() {
    this.#isLive = true
    this.#isPaused = false
    // The socket takes messages once `welcome` is handled.
    queueMicrotask(() => this.resume())
  }

  detach() {
    this.#isLive = false
  }

  /** Drops the signals of a user who may have left. */
  clear() {
    this.#waiting.clear()
    this.#unchecked = []
  }

  /** Reports the refusals among the answers of an update. @param {import('./views.js').Update} update */
  receive({ answers = [] }) {
    for (const { signal, error } of answers)
      if (signal !== undefined) this.#fail(signal, refusalOf(`the signal ${signal}`, error.code, error))
  }

  /** @param {string} name @param {Error} error */
  #fail(name, error) {
    const text = `${name} ${error.message}`
    if (text === this.#reported.text && Date.now() < this.#reported.until) return
    this.#reported = { text, until: Date.now() + REPEAT_MS }
    this.#report(error)
  }

  #sendNext() {
    for (const [key, [signal, end]] of this.#waiting) {
      if (this.#isPaused || !this.#isLive) return
      this.#waiting.delete(key)
      const ttl = Math.min(end - Date.now(), signal.ttl)
      if (ttl > 0) {
        this.#connection.send({ type: 'signal', ...signal, ttl })
        this.#isPaused = true
        this.#connection.after('signals', PAUSE_MS, () => {
          this.#isPaused = false
          this.#sendNext()
        })
      }
    }
  }
}
