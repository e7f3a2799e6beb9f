// Checks that the token function still names the user of the socket. An application need not report a sign-in or a sign-out.
//
// Each call, signal and new view takes a *ticket*: the number of the next call of the token function. It is sent once that call, or a later
// one, has returned a token of the socket's user. One check runs at a time, and serves all tickets that were taken before it began.
import { ConfluxError } from './conflux-error.js'
import { Hints } from './hints.js'
import { compare } from './identity.js'
import { Listeners, until } from './listeners.js'

/**
 * @typedef {object} CheckOwner
 * @property {() => void} onPass more tickets have passed
 * @property {(token: string) => void} sendToken lets the node compare the users. It answers with `welcome` or `other_user`
 * @property {(answer: import('./identity.js').TokenAnswer) => void} onOtherUser must end the socket, like the next two
 * @property {() => void} onNoToken the function has returned `null` for a signed-in user
 * @property {() => void} onUnknownUser the function keeps failing, although the network works
 * @property {() => void} wake a user may have signed in while the page has no socket
 * @property {() => boolean} isWatched whether the application has a view, or listens to the client
 * @property {(error: unknown) => void} report
 */

/** An idle page checks at these intervals, by how its token function answers. */
const IDLE_MS = { atOnce: 1000, byPromise: 10_000, byRequest: 30_000 }

/**
 * Hints cause at most one check in this time. A ticket does not wait for that. The time doubles while indirect hints keep coming, because
 * the page may poll a server, or each check may cause the next hint.
 */
const HINT_MS_MIN = 1000
const HINT_MS_MAX = 16_000

/** The time starts over if no hint comes for this long after a pause. */
const QUIET_MS = 5000

/**
 * A stream of calls must not cause a stream of requests. A function that makes requests is therefore called this many times in a row, and
 * then once in each `REFILL_MS`. In between, its last answer holds until the next hint, or until the stream pauses for `STREAM_MS`.
 */
const BURST = 5
const REFILL_MS = 5000
const STREAM_MS = 1000

/** The pauses after the function has failed. The last one repeats. */
const RETRY_PAUSES_MS = [250, 1000, 2000]

const ANSWER_MS_MAX = 15_000

/** A function may fail for this long while the node is heard. Some providers throw after a sign-out. */
const FAILING_MS_MAX = 3000

export class UserCheck {
  /** Run when tickets have passed, and when a socket has ended. */
  listeners = new Listeners()
  #connection
  #identity
  #owner
  #hints
  /** The highest ticket that has passed. */
  #passed = 0
  /** The highest ticket that was taken. */
  #wanted = 0
  /** The ticket that covers the last hint. */
  #hinted = 0
  /** The check that is under way, or whose repeat is due. @type {{ ticket: number } | null} */
  #running = null
  /** The failures since the last answer, and the time at which the first of these checks began. */
  #failures = { count: 0, since: 0 }
  #isRenewalDue = false
  /** The time at which the whole `BURST` is available again. */
  #refilledAt = 0
  /** The time of the last ticket. */
  #ticketAt = 0
  /** Runs while hints cause no check. @type {ReturnType<typeof setTimeout> | undefined} */
  #hintPause
  #hintPauseMs = HINT_MS_MIN
  /** The time at which the last pause ends. */
  #hintPauseEnd = 0
  #hasPausedHint = false

  /** @param {import('../connection.js').Connection<any>} connection @param {import('./identity.js').Identity} identity @param {CheckOwner} owner */
  constructor(connection, identity, owner) {
    this.#connection = connection
    this.#identity = identity
    this.#owner = owner
    this.#hints = new Hints(this.#onHint)
    identity.onAsk = () => this.#hints.beginTokenCall()
  }

  start() {
    if (this.#identity.canChange) this.#hints.start()
  }

  close() {
    this.#hints.stop()
    clearTimeout(this.#hintPause)
  }

  /** Returns the ticket for something that the page does now. A function that answers at once has then been asked already. */
  ticket() {
    if (!this.#identity.canChange) return 0
    this.#hints.flush()
    const now = Date.now()
    const isStream = now - this.#ticketAt < STREAM_MS
    this.#ticketAt = now
    if (isStream && this.#mayReuseAnswer(now)) return 0
    const ticket = this.#identity.asks + 1
    if (this.#wanted < ticket) this.#spend(now)
    this.#request()
    return ticket
  }

  /** @param {number} ticket */
  hasPassed(ticket) {
    return ticket <= this.#passed
  }

  /** Whether the running check serves a ticket. @param {number} ticket */
  isChecking(ticket) {
    return !this.hasPassed(ticket) && ticket <= (this.#running?.ticket ?? 0)
  }

  /** Checks the user of a live socket. Resolves once that has passed, or the socket has ended. Returns `null` if there is nothing to wait for. */
  settled() {
    const { link, isWelcomed } = this.#connection
    if (!isWelcomed) return null
    const ticket = this.ticket()
    const isOver = () => this.hasPassed(ticket) || link !== this.#connection.link
    return isOver() ? null : until((listener) => this.listeners.add(listener), isOver)
  }

  /** Gives the node a new token. */
  renew() {
    this.#isRenewalDue = true
    this.#request()
  }

  /** Records the first `welcome` of a socket. @param {number} ticket that of the token in `hello` */
  attach(ticket) {
    this.#passed = ticket
  }

  /** Starts to check, once the socket carries calls. */
  resume() {
    if (this.#identity.answersAtOnce || this.#hinted > this.#passed) this.#request()
    else this.#next()
  }

  /** Forgets the socket, whose timers have ended. */
  detach() {
    this.#running = null
    this.#failures.count = 0
    this.#isRenewalDue = false
    // The socket ends later in this task.
    queueMicrotask(() => this.listeners.notify(this.#owner.report))
  }

  /** Records the `welcome` that answers `sendToken`. */
  onRenewal() {
    if (this.#running !== null) this.#finish(this.#running.ticket)
  }

  notifyOtherTabs() {
    this.#hints.notifyOtherTabs()
  }

  /** @param {number} now */
  #mayReuseAnswer(now) {
    if (!this.#hints.hasSeenTokenRequest || this.#identity.answersAtOnce) return false
    if (!this.#connection.isWelcomed || this.#failures.count > 0 || this.#hinted > this.#passed) return false
    const debt = this.#refilledAt - now
    // A larger debt means that the device's clock was set back.
    return debt > (BURST - 1) * REFILL_MS && debt <= BURST * REFILL_MS
  }

  /** @param {number} now */
  #spend(now) {
    this.#refilledAt = Math.min(Math.max(this.#refilledAt, now) + REFILL_MS, now + BURST * REFILL_MS)
  }

  #request() {
    this.#wanted = this.#identity.asks + 1
    this.#next()
  }

  /** Starts the check that is due, or waits for the next one. */
  #next() {
    if (this.#running !== null || !this.#connection.isWelcomed) return
    if (this.#wanted > this.#passed || this.#isRenewalDue) this.#check()
    else if (this.#identity.canChange) this.#connection.after('check', this.#idleMs(), this.#onIdle)
  }

  #idleMs() {
    if (this.#identity.answersAtOnce) return IDLE_MS.atOnce
    return this.#hints.hasSeenTokenRequest ? IDLE_MS.byRequest : IDLE_MS.byPromise
  }

  #onIdle = () => {
    if (this.#identity.answersAtOnce || this.#owner.isWatched()) this.#request()
    else this.#next()
  }

  #check() {
    const identity = this.#identity
    const check = (this.#running = { ticket: identity.asks + 1 })
    if (this.#failures.count === 0) this.#failures.since = Date.now()
    const request = identity.ask()
    const { immediate } = request
    const isCurrent = () => this.#running === check
    // Any other answer is handled in a later microtask, so that no listener runs inside the application's call.
    const isSame = immediate !== undefined && compare(identity.user.token, immediate) === 'same'
    if (isSame && isCurrent() && !this.#isRenewalDue) return this.#finish(check.ticket)

    request.token.then(
      (token) => isCurrent() && this.#onAnswer(check.ticket, { request, token }),
      (error) => isCurrent() && this.#onFailure(error),
    )
    if (isCurrent())
      this.#connection.after('check', ANSWER_MS_MAX, () =>
        this.#onFailure(
          new ConfluxError(`the token function did not return for ${ANSWER_MS_MAX / 1000} s`, 'timeout'),
        ),
      )
  }

  /** @param {number} ticket @param {import('./identity.js').TokenAnswer} answer */
  #onAnswer(ticket, answer) {
    const { token } = answer
    this.#connection.cancel('check')
    if (this.#identity.isMissing(token)) return this.#owner.onNoToken()
    const result = compare(this.#identity.user.token, token)
    if (result === 'other') return this.#owner.onOtherUser(answer)
    if (token === null || (result === 'same' && !this.#isRenewalDue)) {
      this.#isRenewalDue = false
      return this.#finish(ticket)
    }

    this.#isRenewalDue = false
    this.#owner.sendToken(token)
    if (result === 'same') this.#pass(ticket)
  }

  /** @param {unknown} error */
  #onFailure(error) {
    const failures = this.#failures
    if (failures.count === 0) this.#owner.report(error)
    // Without a network, the function fails as well. The page then keeps its values.
    const heardAt = this.#connection.link?.heardAt ?? 0
    if (heardAt > failures.since + FAILING_MS_MAX) return this.#owner.onUnknownUser()
    const pause = RETRY_PAUSES_MS[Math.min(failures.count, RETRY_PAUSES_MS.length - 1)]
    failures.count += 1
    // A new object, so that a late answer of the failed check is ignored.
    this.#running = { ticket: 0 }
    this.#connection.after('check', pause, () => this.#check())
  }

  /** @param {number} ticket */
  #finish(ticket) {
    this.#running = null
    this.#failures.count = 0
    this.#pass(ticket)
    this.#next()
  }

  /** @param {number} ticket */
  #pass(ticket) {
    this.#passed = ticket
    this.#owner.onPass()
    this.listeners.notify(this.#owner.report)
  }

  /** @param {boolean} isDirect */
  #onHint = (isDirect) => {
    this.#hinted = this.#identity.asks + 1
    const mayEndPause = isDirect && this.#hintPauseMs > HINT_MS_MIN
    if (this.#hintPause === undefined || mayEndPause) this.#followHint(isDirect)
    else this.#hasPausedHint = true
  }

  /** @param {boolean} isDirect */
  #followHint(isDirect) {
    const startsOver = isDirect || Date.now() > this.#hintPauseEnd + QUIET_MS
    this.#hintPauseMs = startsOver ? HINT_MS_MIN : Math.min(this.#hintPauseMs * 2, HINT_MS_MAX)
    this.#hintPauseEnd = Date.now() + this.#hintPauseMs
    this.#hasPausedHint = false
    clearTimeout(this.#hintPause)
    this.#hintPause = setTimeout(() => {
      this.#hintPause = undefined
      if (this.#hasPausedHint) this.#followHint(false)
    }, this.#hintPauseMs)
    if (!this.#connection.isWelcomed) this.#owner.wake()
    else if (this.#hinted > this.#passed) this.#request()
  }
}
