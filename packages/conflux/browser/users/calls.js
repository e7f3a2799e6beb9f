// The unanswered calls of a page: their deadlines, their answers and their predictions.
import { explanationOf, obstacleIn } from '../connection.js'
import { warnOnLeaving } from '../leave-warning.js'
import { sizeError } from './checks.js'
import { ConfluxError } from './conflux-error.js'
import { obstacleError, refusalOf } from './errors.js'
import { predicted } from './predictions.js'

/** @typedef {import('../connection.js').Obstacle} Obstacle */
/** @typedef {import('./view.js').View} View */
/** @typedef {import('./identity.js').User} User */
/** @typedef {import('./predictions.js').Predictions} Predictions */

/** @typedef {{ resolve: (result: any) => void, reject: (error: Error) => void }} Waiter */

/**
 * @typedef {object} Perform
 * @property {User} user the only user as whom the call may run
 * @property {number} ticket the check of that user for which the call waits
 * @property {string} method
 * @property {string | undefined} room
 * @property {string | undefined} latest a later call with the same key, method and room replaces this one while it is unsent
 * @property {Waiter[]} waiters those of this call, and of the calls that it has replaced
 * @property {boolean} warnOnLeave whether the user would miss the call
 * @property {boolean} isHeld whether it waits for earlier calls of the outbox
 * @property {(error?: ConfluxError, result?: unknown) => void} settle
 * @property {(() => void)[] | null} followers are called when it has ended
 */

/** @typedef {import('../connection.js').Numbered & import('./predictions.js').Predicting & Perform} Call */

/** @typedef {{ method: string, args: any[], room: string | undefined, predict: Predictions | null, timeout: number, latest: string | undefined, warnOnLeave: boolean }} Request */

export class Calls {
  #connection
  #check
  #onChange
  #report
  /** The calls whose predictions show, in order. @type {Set<Call>} */
  #predicting = new Set()

  /**
   * @param {import('../connection.js').Connection<Call>} connection
   * @param {import('./user-check.js').UserCheck} check
   * @param {() => void} onChange is called when a call has ended without an answer
   * @param {(error: unknown) => void} report
   */
  constructor(connection, check, onChange, report) {
    this.#connection = connection
    this.#check = check
    this.#onChange = onChange
    this.#report = report
  }

  get isPredicting() {
    return this.#predicting.size > 0
  }

  /**
   * Sends a call after all earlier ones.
   *
   * @param {{ user: User, ticket: number }} owner @param {Request} request @param {(result: any) => void} resolve @param {(error: Error) => void} reject
   * @param {Promise<Obstacle | null> | null} turn resolves when the call may pass the outbox, or with the obstacle that ends the call
   */
  add(
    { user, ticket },
    { method, args, room, predict, timeout, latest, warnOnLeave },
    resolve,
    reject,
    turn,
  ) {
    // With a turn, a call of the outbox may lie between the two.
    const replaced = latest === undefined || turn ? undefined : this.#replaceable(user, method, room, latest)
    const timer = setTimeout(() => this.#giveUp(call, timeout), timeout)
    const endWarning = warnOnLeave ? warnOnLeaving(() => this.#connection.isOnItsWay(call)) : null
    /** @type {Call['settle']} */
    const settle = (error, result) => {
      clearTimeout(timer)
      endWarning?.()
      this.#connection.remove(call)
      if (predict !== null) this.#predicting.delete(call)
      for (const waiter of call.waiters) {
        if (error) waiter.reject(error)
        else waiter.resolve(result)
      }
      call.followers?.forEach((follow) => follow())
    }
    /** @type {Call} */
    const call = {
      user,
      ticket,
      method,
      room,
      body: JSON.stringify({ room, method, args }),
      number: 0,
      since: '',
      isDue: false,
      openCopies: 0,
      isHeld: turn !== null,
      predict,
      runs: null,
      settle,
      latest,
      warnOnLeave,
      waiters: replaced?.waiters ?? [],
      followers: replaced?.followers ?? null,
    }
    call.waiters.push({ resolve, reject })
    if (replaced) Object.assign(replaced, { waiters: [], followers: null }).settle()
    if (predict !== null) this.#predicting.add(call)
    this.#connection.add(call)
    void turn?.then((obstacle) => {
      call.isHeld = false
      if (obstacle !== null) {
        const message = `${method} was not sent: an earlier call waits in the outbox, because ${explanationOf(obstacle, false)}`
        settle(new ConfluxError(message, 'never_proposed', obstacle))
        this.#onChange()
      }
      this.#connection.sendCalls()
    })
  }

  /**
   * Returns the unsent call that a new one replaces. A call without a key may depend on it, so none may follow it.
   *
   * @param {User} user @param {string} method @param {string | undefined} room @param {string} latest
   */
  #replaceable(user, method, room, latest) {
    let found
    for (const call of this.#connection.queued) {
      if (call.latest === undefined || call.user !== user) found = undefined
      else if (call.latest === latest && call.method === method && call.room === room) found = call
    }
    // In a stream of calls, each would otherwise be replaced before its check has ended.
    return found && this.#check.isChecking(found.ticket) ? undefined : found
  }

  /** Returns whether a call may be sent now. Ends one that is too large for the node. @param {Call} call */
  admits(call) {
    if (call.isHeld || !this.#check.hasPassed(call.ticket)) return false
    const error = sizeError(call.method, call.body, this.#connection.limits.messageBytes)
    if (error === null) return true
    call.settle(error)
    queueMicrotask(this.#onChange)
    return false
  }

  /** Ends the predictions and calls that an update includes. @param {import('./views.js').Update} update */
  receive({ answers = [], last = 0 }) {
    if (last > 0)
      for (const call of this.#predicting)
        if (call.number > 0 && call.number <= last) this.#predicting.delete(call)
    for (const answer of answers) {
      if (answer.outbox) continue
      const call = this.#connection.endedBy(answer)
      if (call === undefined) continue
      const obstacle = obstacleIn(answer)
      if (answer.outcome === 'done') call.settle(undefined, answer.result)
      else if (obstacle !== null) call.settle(obstacleError(call.method, obstacle, call.openCopies > 0))
      else
        call.settle(
          refusalOf(`the call of ${call.method}`, answer.outcome, answer, JSON.parse(call.body).args),
        )
    }
  }

  /** Returns all unanswered calls. */
  all() {
    return [...this.#connection.sent.values(), ...this.#connection.queued]
  }

  /** Ends calls before their answers. @param {Call[]} calls @param {ConfluxError} unsent the error of those that cannot take effect @param {string} why */
  end(calls, unsent, why) {
    for (const call of calls) {
      call.settle(
        call.openCopies > 0
          ? new ConfluxError(`${call.method} may or may not take effect: ${why} before its answer`, 'unknown')
          : unsent,
      )
    }
  }

  /** Returns a view's value with all predictions. @param {View} view @param {any} value its value without them */
  predictedValueOf(view, value) {
    if (value !== undefined && !view.mode.once)
      for (const call of this.#predicting) value = predicted(call, view, value, this.#report)
    return value
  }

  /** @param {Call} call @param {number} timeout */
  #giveUp(call, timeout) {
    const { lastFailure, isWelcomed } = this.#connection
    let why = isWelcomed || lastFailure === '' ? '' : ` (${lastFailure})`
    if (isWelcomed && call.isHeld) why = ' (earlier calls are still in the outbox)'
    else if (isWelcomed && !this.#check.hasPassed(call.ticket)) why = ' (the token function has not answered)'
    const verb = call.number > 0 ? 'run' : 'be sent'
    call.settle(
      call.openCopies > 0
        ? new ConfluxError(
            `${call.method} got no answer within ${timeout} ms, and may still take effect${why}`,
            'unknown',
          )
        : new ConfluxError(
            `${call.method} could not ${verb} within ${timeout} ms, and has no effect${why}`,
            'never_proposed',
          ),
    )
    // The next calls may be about to time out, too. They keep a definite outcome if they stay unsent.
    this.#connection.pauseCalls()
    this.#onChange()
  }
}
