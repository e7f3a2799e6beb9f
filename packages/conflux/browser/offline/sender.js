// Sends the calls of an outbox on one socket. Every tab does that, and the cluster drops the repeats.
import { jittered, obstacleIn } from '../connection.js'
import { sizeError } from '../users/checks.js'
import { catchUp, fieldsOf, highest, isDone, isUnsent, isWaiting, settle, windowOf } from './record.js'

/** @typedef {import('./record.js').OutboxRecord} OutboxRecord */
/** @typedef {import('../connection.js').Obstacle} Obstacle */

const RETRY_MS = 50

/** The pause doubles up to this limit while a call has an obstacle. */
const RETRY_MS_MAX = 2000

/** The pause after the storage has failed, or while the socket may be dead. */
const STALLED_MS = 1000

/** The time after which a page asks again for a cluster that keeps receipts. */
const UNSUPPORTED_MS = 30_000

export class Sender {
  /** The user whom the node has welcomed, if the outbox may be that user's. @type {string | null} */
  caller = null
  #connection
  #link
  #outbox
  #tickets
  /** The lowest number of the calls that are stored after `hello`. */
  #firstNew
  /** Whether a stored call waits for a check of the user. */
  #needsCheck = false
  /** The number of the last call that the node has reported as decided. `null` if the node takes no calls of an outbox. @type {number | null} */
  #decided = null
  /** The number up to which this socket's values include all calls that take effect. */
  #included
  /** The numbers that this socket has sent, unless they must be sent again. @type {Set<number>} */
  #sent = new Set()
  #isPaused = false
  /** The last obstacle of a first waiting call, and the pause before that call's repeat. @type {{ number: number, obstacle: Obstacle, pauseMs: number } | null} */
  #blocked = null

  /** Must be called before `hello` is sent. @param {import('../connection.js').Connection<any>} connection @param {import('./account.js').Account} account */
  constructor(connection, { outbox, tickets }) {
    this.#connection = connection
    this.#link = connection.link
    this.#outbox = outbox
    this.#tickets = tickets
    this.#firstNew = outbox.record?.next ?? 0
    /** The id in `hello`. */
    this.id = outbox.record?.id
    // A restored cluster may lack these calls. Their predictions would then show for ever.
    this.#included = highest(outbox.record, isDone)
  }

  /** Whether the socket is still in use. */
  get isCurrent() {
    return this.#link === this.#connection.link
  }

  /** Returns the number up to which this socket's values include the calls of the outbox. */
  get last() {
    // If the node does not say, any call that was sent may be included.
    if (this.#decided === null) return highest(this.#outbox.record, (call) => call.since !== undefined)
    return Math.max(this.#included, this.#decided)
  }

  get isSupported() {
    return this.#decided !== null
  }

  /** The obstacle of the first waiting call, or `null`. Each refusal of that call makes a new object. */
  get obstacle() {
    const blocked = this.#blocked
    return blocked !== null && this.#isFirst(blocked.number) ? blocked.obstacle : null
  }

  /** @param {string} caller @param {number | undefined} last from `welcome` */
  welcome(caller, last) {
    this.caller = caller
    this.#decided = last ?? null
  }

  /** Returns whether a record is this socket's, and its user's. @param {OutboxRecord | null} record @returns {record is OutboxRecord} */
  serves(record) {
    if (record === null || this.caller === null || !this.isCurrent) return false
    return record.id === this.id && record.caller === this.caller
  }

  /** Makes the changes that must be stored before calls are sent. @param {OutboxRecord} record */
  prepare(record) {
    if (record.id === this.id) record.caller ??= this.caller
    if (!this.serves(record) || this.#decided === null) return
    catchUp(record, this.#decided)

    const { freshTime, limits } = this.#connection
    for (const call of windowOf(record)) {
      // Every tab sends a call that has `since`.
      if (this.#lacksCheck(call)) break
      // A node would end the client for a damaged call.
      if (fieldsOf(call.body) === null) call.answer = { outcome: 'unknown' }
      else if (sizeError('', call.body, limits.messageBytes) === null) call.since ??= freshTime
      // A node with a higher limit may have run the call.
      else if (call.since !== undefined) call.answer = { outcome: 'unknown' }
      else call.answer = { outcome: 'failed', reason: 'limit' }
    }
  }

  /** Sends the stored calls that this socket has not sent. */
  send() {
    const { record, isBroken } = this.#outbox
    if (this.caller === null || !this.isCurrent || !this.#connection.isWelcomed || this.#isPaused) return
    if (isBroken) return this.#resumeAfter(STALLED_MS)
    if (!this.serves(record)) return
    const calls = windowOf(record)
    if (!this.isSupported) {
      this.#isPaused = calls.length > 0
      if (this.#isPaused) this.#connection.after('outbox', UNSUPPORTED_MS, () => this.#connection.moveOn(OLD))
      return
    }

    // Another tab has completed this call. Its repeat brings the update that ends the predictions.
    const lastDone = highest(record, isDone)
    const done = record.calls.find((call) => call.number === lastDone)
    if (done !== undefined && done.number > this.last) this.#sendOnce(done, done.number)
    const unchecked = calls.filter((call) => this.#lacksCheck(call))
    this.#needsCheck = calls.some(isUnsent)
    // The token function may end the socket, so it runs after this method.
    if (unchecked.length > 0)
      queueMicrotask(() => this.isCurrent && this.#tickets.takeFor(unchecked) && this.onCheck())
    for (const call of calls) {
      const isTooLarge = sizeError('', call.body, this.#connection.limits.messageBytes) !== null
      if (call.since === undefined || isTooLarge || fieldsOf(call.body) === null)
        return this.#resumeAfter(STALLED_MS, false)
      this.#sendOnce(call, calls[0].number)
      // The leader would skip the later calls, and they would count against the user's rate limit.
      if (this.obstacle !== null) return
    }
  }

  /** Repeats a call that has an obstacle now, without the rest of its pause. */
  repeatNow() {
    if (this.obstacle === null || !this.isCurrent) return
    this.#connection.cancel('outbox')
    this.#isPaused = false
    void this.#outbox.tryChange()
  }

  /** Continues with the calls whose tickets have passed. */
  onCheck() {
    if (this.#needsCheck && this.isCurrent) void this.#outbox.tryChange()
  }

  /** Takes in an update, after the views have. @param {import('../users/views.js').Update} update */
  receive({ outbox = 0, answers = [] }) {
    if (this.#decided === null) return
    this.#decided = Math.max(this.#decided, outbox)
    for (const { outbox: isOurs, number, outcome, message, data, reason, hold, at, id } of answers) {
      if (!isOurs) continue
      if (outcome === 'retry') {
        this.#onRetry(number, obstacleIn({ reason, hold }))
        continue
      }
      if (number === this.#blocked?.number) this.#blocked = null
      const isSettled = number <= highest(this.#outbox.record, isDone)
      if (outcome !== 'unknown' || isSettled) this.#included = Math.max(this.#included, number)
      const apply = (/** @type {OutboxRecord} */ record) => {
        if (record.id === this.id) settle(record, number, { outcome, message, data, reason, at, id })
      }
      // If the outcome cannot be stored, a repeat gets it again.
      void this.#outbox.tryChange({ apply }).then(() => this.#sent.delete(number))
    }
  }

  /** Schedules the repeat of a call. @param {number} number @param {Obstacle | null} obstacle */
  #onRetry(number, obstacle) {
    this.#sent.delete(number)
    const lastPauseMs = this.#blocked?.number === number ? this.#blocked.pauseMs : RETRY_MS
    // A refusal for another cause does not prove that the obstacle has ended.
    if (obstacle === null || !this.#isFirst(number)) return this.#resumeAfter(lastPauseMs)

    const pauseMs = Math.min(2 * lastPauseMs, RETRY_MS_MAX)
    this.#blocked = { number, obstacle, pauseMs }
    // This pause replaces the short one that the answer to a later call may have begun.
    this.#isPaused = false
    this.#resumeAfter(jittered(pauseMs))
    // The page learns of the obstacle with the next reading of the record.
    void this.#outbox.tryChange()
  }

  /** Returns whether a call is the first that waits. @param {number} number */
  #isFirst(number) {
    const { record } = this.#outbox
    if (record === null || record.id !== this.id || number <= (this.#decided ?? 0)) return false
    return record.calls.find(isWaiting)?.number === number
  }

  /** @param {import('./record.js').StoredCall} call */
  #lacksCheck(call) {
    return isUnsent(call) && !this.#tickets.hasPassed(call, call.number < this.#firstNew)
  }

  /** @param {import('./record.js').StoredCall} call @param {number} oldest */
  #sendOnce({ number, since, body }, oldest) {
    if (this.#sent.has(number)) return
    this.#sent.add(number)
    const head = JSON.stringify({ type: 'call', outbox: true, number, oldest, since })
    this.#connection.send(`${head.slice(0, -1)},${body.slice(1)}`)
  }

  /** Reads the record again after a while, and so sends what is due. @param {number} ms @param {boolean} pauses whether no call is sent until then */
  #resumeAfter(ms, pauses = true) {
    if (this.#isPaused) return
    this.#isPaused = pauses
    this.#connection.after('outbox', ms, () => {
      this.#isPaused = false
      void this.#outbox.tryChange()
    })
  }
}

const OLD = { code: 'unavailable', message: 'the node takes no calls of an outbox' }
