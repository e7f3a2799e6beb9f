// Drives the status of a client: it signs the user in on each socket, and keeps one user's calls and values from the next.
import { Connection } from '../connection.js'
import { Calls } from './calls.js'
import { ConfluxError } from './conflux-error.js'
import { compare, mayOwn } from './identity.js'
import { loadOverlay } from './overlay.js'
import { Listeners } from './listeners.js'
import { OwnDrafts } from './own-drafts.js'
import { Release } from './release.js'
import { Signals } from './signals.js'
import { nextStatus } from './status.js'
import { UserCheck } from './user-check.js'
import { Views } from './views.js'

/** @typedef {import('./view.js').View} View */

/** @typedef {import('../offline/device.js').Device} Device */

/** @typedef {ReturnType<typeof import('../users-offline.js').offline>} Offline */

/** A token is renewed this long before it expires, or after half of its remaining life if that is later. */
const RENEW_AHEAD_MS = 60_000
const RENEW_MS_MIN = 250
/** Timers fire at once beyond 24 days. */
const RENEW_MS_MAX = 86_400_000

/** A token that is missing or refused is asked for again at once, and then after these pauses. The last one repeats. */
const TOKEN_PAUSES_MS = [500, 1000, 2000, 4000, 8000, 15_000]

/** The number of such tokens at which the status becomes `refused`. A signed-in user's provider gets time to refresh. */
const TOKEN_FAILURES_MAX = { guest: 1, new: 2, signedIn: 6 }

/** After `reconnect`, views keep their values for this long while the token function has not named the user. */
const UNKNOWN_USER_MS = 50

const NO_TOKEN = 'the token function returned no token for a signed-in user'

export class Session {
  /** @type {import('./status.js').Status} */
  status = 'loading'
  /** The reason for the status `refused` or `closed`. @type {ConfluxError | null} */
  stopped = null
  release
  /** By how many milliseconds the wall clock of the node was ahead of this device's at the last `welcome`. */
  clockOffset = 0
  listeners = new Listeners()
  /** Run at each ping of the node. Unlike timers, pings are not delayed in a hidden tab. */
  pings = new Listeners()
  drafts = new OwnDrafts()
  check
  views
  signals
  /** The outbox and the stored values, with the option `offline`. @type {Device | undefined} */
  device
  /** The user whose values the views have from a node. @type {string | null} */
  #caller = null
  /** Whether a signed-in user has left. */
  #hasUserLeft = false
  /** The signed-in user whom the token function has stopped naming, until the next `welcome`. @type {string | null} */
  #suspect = null
  /** @type {Connection<import('./calls.js').Call>} */
  #connection
  #calls
  #identity
  #report
  /** The values that were last reported to listeners. */
  #announced = { status: this.status, caller: this.#caller, hasLostUser: false }
  /** The token in the last `hello` or renewal. @type {string | null} */
  #sentToken = null
  /** The number of the call of the token function that the last `hello` has used. */
  #helloTicket = 0
  /** The number of tokens that were missing or refused since the last `welcome`. */
  #tokenFailures = 0
  /** Whether the views wait for an update that takes long to arrive. */
  #isBehind = false

  /**
   * @param {string[]} urls @param {(url: string) => any} createSocket @param {import('./identity.js').Identity} identity
   * @param {(error: unknown) => void} report @param {Offline} [offline]
   */
  constructor(urls, createSocket, identity, report, offline) {
    const show = () => this.#show()
    this.release = new Release(urls)
    this.#identity = identity
    this.#report = report
    this.#connection = new Connection(
      urls,
      {
        createSocket,
        prepare: () => this.#prepare(),
        onWelcome: (welcome, isRenewal) => this.#onWelcome(welcome, isRenewal),
        onReady: () => {
          this.check.resume()
          show()
        },
        onUpdate: (update) => this.views.receive(update),
        onBehind: () => {
          this.#isBehind = true
          show()
        },
        onPing: () => this.pings.notify(report),
        onRelease: (release) => this.release.update(release) && this.listeners.notify(report),
        onRefusal: (error) => this.#onRefusal(error),
        onLoss: () => this.#onLoss(),
        admits: (call) => this.#calls.admits(call),
      },
      false,
    )
    this.check = new UserCheck(this.#connection, identity, {
      onPass: () => this.#sendChecked(),
      sendToken: (token) => {
        this.#sentToken = token
        this.#connection.send({ type: 'token', token })
      },
      onOtherUser: (answer) => this.#onOtherUser(answer),
      onNoToken: () => {
        this.#suspectSignOut()
        this.#onUnusableToken()
      },
      onUnknownUser: () => {
        this.#suspectSignOut()
        this.#restart('outage')
      },
      wake: () => {
        if (this.#tokenFailures > 0 && this.#connection.link === null) this.#connection.connect()
      },
      isWatched: () => !this.views.isEmpty || !this.listeners.isEmpty,
      report,
    })
    this.#calls = new Calls(this.#connection, this.check, show, report)
    this.signals = new Signals(this.#connection, this.check, report)
    this.views = new Views(this.#connection, this.check, (updates) => this.#apply(updates), show)
    this.device = offline?.attach({
      connection: this.#connection,
      identity,
      views: this.views,
      clock: this,
      caller: () => this.#caller,
      check: this.check,
      suspect: () => this.#suspect,
      hide: () => this.#hide(),
      show,
      reopen: () => this.#restart('loss'),
      report,
    })
  }

  /** The user whose values the views show. @returns {string | null} */
  get caller() {
    return this.#caller ?? this.#usableDevice?.caller ?? null
  }

  /** Whether a signed-in user has left, or may have. */
  get hasLostUser() {
    return this.#hasUserLeft || this.#suspect !== null
  }

  /** Whether the user would miss a call that has no answer yet. */
  get hasUnansweredCalls() {
    return this.#calls.all().some((call) => call.warnOnLeave)
  }

  get clusterId() {
    return this.#connection.clusterId
  }

  /** A refused user gets no stored values. */
  get #usableDevice() {
    return this.stopped?.code === 'unauthorized' ? undefined : this.device
  }

  start() {
    this.check.start()
    this.device?.start()
    this.#connection.connect()
  }

  /** Connects as the user of the next token, who may be a guest. */
  reconnect() {
    // No node has named the user of this token, so the next user cannot be compared with that one.
    if (this.#identity.confirmed === null && this.#identity.user.token) this.#hasUserLeft = true
    this.#enter('reconnect')
    this.#identity.reset(true)
    this.#identity.refusal = null
    this.#tokenFailures = 0
    this.#connection.failures = 0
    this.device?.reconnect()
    this.#connection.connect()
    this.#connection.after('user', UNKNOWN_USER_MS, () => {
      this.#hideUnlessUserIsKnown()
      this.#show()
    })
    this.#show()
  }

  /** @param {ConfluxError} reason */
  close(reason) {
    if (this.status === 'refused') for (const view of this.views.all()) view.error = this.stopped
    this.#enter('close')
    this.stopped = reason
    this.#connection.disconnect()
    this.#calls.end(this.#calls.all(), reason, 'the client was closed')
    this.check.close()
    this.device?.close()
    this.#show()
  }

  /** @param {import('./calls.js').Request} request @param {(result: any) => void} resolve @param {(error: Error) => void} reject */
  perform(request, resolve, reject) {
    const ticket = this.check.ticket()
    this.#identity.prefetch()
    // The token function may have closed the client.
    if (this.stopped !== null) return reject(this.stopped)
    this.views.flushBeforeCall()
    const owner = { user: this.#identity.user, ticket }
    this.#calls.add(owner, request, resolve, reject, this.device?.turnOf('perform', request.room) ?? null)
    if (request.predict !== null) this.#show()
  }

  /** Returns the URL of the current socket, and the header `Authorization` that proves the user whom a call would now belong to. */
  async authorization() {
    const identity = this.#identity
    const owner = identity.user
    const token = await identity.ask().token
    // After `reconnect`, the token may be the next user's.
    let isOther = owner.token === undefined && owner !== identity.user
    if (owner.caller !== null && this.status !== 'refused' && compare(owner.token, token) !== 'same') {
      // Only a node can read some tokens. Without a connection, such a token counts as the successor of the last one.
      const isUnchanged = (await this.#isUserUnchanged()) ?? true
      isOther = !isUnchanged || !mayOwn(owner, token) || identity.user.caller !== owner.caller
    }
    if (token === null && !owner.mayBeGuest)
      throw new ConfluxError(`the request was not sent, because ${NO_TOKEN}`, 'unauthorized')
    if (isOther)
      throw new ConfluxError('the request was not sent, because the user has changed', 'unauthorized')
    const { guest } = identity.credentials(token)
    return { url: this.#connection.url, header: token === null ? `Guest ${guest}` : `Bearer ${token}` }
  }

  /** Resolves once a query may run: the unanswered calls have ended, and the outbox lets it pass. @param {string | undefined} room */
  afterCalls(room) {
    const ends = this.#calls
      .all()
      .map((call) => new Promise((resolve) => void (call.followers ??= []).push(() => resolve(undefined))))
    return Promise.all([...ends, this.device?.turnOf('query', room)])
  }

  /** Returns whether the view's snapshot has changed. @param {View} view */
  refresh(view) {
    const { status } = this
    const device = this.#usableDevice
    const predictedValue = () =>
      this.#calls.predictedValueOf(view, device ? device.valueOf(view) : view.committed)
    return view.show(
      view.mode.signals ? view.committed : predictedValue(),
      status === 'offline' || status === 'closed',
      this.#isBehind,
      status === 'refused' ? this.stopped : null,
    )
  }

  /** Resolves with `false` if the token function names another user than the socket has. Returns `null` if there is nothing to wait for. */
  #isUserUnchanged() {
    const caller = this.#identity.confirmed?.caller
    return this.check.settled()?.then(() => this.#identity.confirmed?.caller === caller) ?? null
  }

  /** Sends everything that has waited for a check of the user. */
  #sendChecked() {
    if (this.#connection.queued.size > 0) this.views.flushBeforeCall()
    this.views.resume()
    this.#connection.sendCalls()
    this.signals.resume()
  }

  /** Changes the status. Every event ends the use of the previous socket. @param {import('./status.js').StatusEvent} event */
  #enter(event) {
    this.status = nextStatus(this.status, event)
    if (this.status !== 'refused' && this.status !== 'closed') this.stopped = null
    this.#connection.isBackground = this.status === 'refused'
    this.#isBehind = false
    this.check.detach()
    this.views.detach()
    this.signals.detach()
  }

  /** Asks for the token. The result is called only if the attempt to connect is still the current one. */
  async #prepare() {
    const identity = this.#identity
    const { link } = this.#connection
    const isCurrent = () => link === this.#connection.link
    const askForToken = async () => {
      // Without a network, the token function may fail, so the user is asked before it, too.
      this.device?.followUser()
      const request = identity.ask()
      try {
        return { ...request, token: await request.token }
      } catch (error) {
        if (isCurrent()) this.#report(error)
        throw error
      }
    }
    let answer = await askForToken()
    // Some providers return no token while there is no network. That must neither hide the user's stored data, nor make the user a guest.
    if (answer.token === null && this.device?.isSignedIn && this.status !== 'refused' && isCurrent()) {
      await this.#connection.reachNode()
      if (isCurrent()) answer = await askForToken()
    }
    const { account, token, ticket } = answer
    if (isCurrent()) {
      this.#helloTicket = ticket
      const { refusal } = identity
      // A client that has given up tries a refused token again, because the node may have lacked its key.
      if (refusal?.token === token && (token === null || this.status !== 'refused'))
        this.#onUnusableToken(refusal.message)
      else if (identity.isMissing(token)) this.#onUnusableToken(refusal?.message)
      else this.#adopt(token)
    }
    if (this.device && isCurrent()) await this.device.prepare(token === null)
    return () => ({ ...identity.credentials(token), ...this.device?.hello(account) })
  }

  /** Drops what the user of this token must not get. @param {string | null} token */
  #adopt(token) {
    const identity = this.#identity
    this.#sentToken = token
    if (identity.refusal === null && this.status !== 'refused') this.#tokenFailures = 0
    identity.adopt(token)
    this.#endCalls((call) => !mayOwn(call.user, token))
    if (identity.confirmed !== null && compare(identity.confirmed.token, token) === 'other') {
      this.#enter('newUser')
      this.device?.onOtherUser()
      this.#forgetUser()
    } else if (identity.user.caller === null) this.#hide()
    this.#show()
  }

  /** @param {{ caller: string, expires: number | null, now?: number, overlay?: boolean }} welcome @param {boolean} isRenewal */
  #onWelcome(welcome, isRenewal) {
    const { caller, expires, now } = welcome
    if (now !== undefined) this.clockOffset = now - Date.now()
    if (welcome.overlay) loadOverlay(this.#connection.url)
    const identity = this.#identity
    const isNewUser = identity.confirmed !== null && identity.confirmed.caller !== caller
    this.#endCalls(({ user }) => user.caller !== null && user.caller !== caller)
    if (isNewUser) this.#forgetUser()
    this.#suspect = null
    identity.confirm(this.#sentToken, caller)
    for (const call of this.#calls.all()) call.user = identity.user
    if (this.#caller !== caller) this.check.notifyOtherTabs()
    this.#caller = caller
    this.#tokenFailures = 0
    const hasOtherOutbox = this.device?.welcome(welcome, this.#sentToken === null, isRenewal) === false
    if (isNewUser || hasOtherOutbox) {
      this.#restart()
      return false
    }
    if (expires !== null) this.#renewWithin(expires)
    if (isRenewal) this.check.onRenewal()
    else {
      this.#enter('welcome')
      this.check.attach(this.#helloTicket)
      this.views.attach()
      this.signals.attach()
    }
    return true
  }

  /** @param {number} left the remaining life of the token */
  #renewWithin(left) {
    const pause = Math.min(Math.max(left - RENEW_AHEAD_MS, left / 2, RENEW_MS_MIN), RENEW_MS_MAX)
    this.#connection.after('renew', pause, () => this.check.renew())
  }

  /** @param {{ code: string, message: string }} error */
  #onRefusal({ code, message }) {
    if (code === 'other_user') this.#onOtherUser()
    else if (code === 'unauthorized') {
      this.#identity.refusal = { token: this.#sentToken, message }
      this.#onUnusableToken(message)
    } else if (code === 'bad_message') {
      const error = new ConfluxError(
        `the client is closed, because the node refused a message: ${message}`,
        'closed',
      )
      this.#report(error)
      this.close(error)
    } else this.#connection.moveOn({ code, message })
  }

  /** @param {import('./identity.js').TokenAnswer} [answer] names the next user, unless a node has reported the change */
  #onOtherUser(answer) {
    this.device?.onOtherUser()
    this.#signOut()
    if (answer !== undefined) this.#identity.startWith(answer)
    this.#restart()
  }

  /** Stops showing a user whom the token function no longer names. Their calls wait, because the provider may only be refreshing. */
  #suspectSignOut() {
    const { confirmed } = this.#identity
    if (confirmed?.token) this.#suspect = confirmed.caller
    this.#hide()
    this.check.notifyOtherTabs()
  }

  /**
   * Asks for a token again after a pause, also once the status is `refused`.
   *
   * @param {string} [message] Why the token is unusable. Without a message, the token is missing.
   */
  #onUnusableToken(message) {
    const identity = this.#identity
    const failures = ++this.#tokenFailures
    const kind = identity.refusal?.token === null ? 'guest' : identity.confirmed === null ? 'new' : 'signedIn'
    this.#connection.disconnect()
    this.#connection.lastFailure = message ?? NO_TOKEN
    if (this.status !== 'refused' && (failures >= TOKEN_FAILURES_MAX[kind] || !identity.canChange)) {
      const error = new ConfluxError(
        message ?? `${NO_TOKEN}; call reconnect() to continue as a guest`,
        'unauthorized',
      )
      this.#report(error)
      this.#enter('refusal')
      this.stopped = error
      this.#signOut(error)
    } else this.#enter(failures > 1 ? 'outage' : 'loss')
    this.#hideUnlessUserIsKnown()
    if (failures === 1 && this.status !== 'refused') this.#connection.connect()
    else if (identity.canChange) {
      const pause = TOKEN_PAUSES_MS[Math.min(Math.max(failures - 2, 0), TOKEN_PAUSES_MS.length - 1)]
      this.#connection.after('link', pause, () => this.#connection.connect())
    }
    this.#show()
  }

  #onLoss() {
    const { rounds, lastFailure } = this.#connection
    this.#enter(rounds >= 1 ? 'outage' : 'loss')
    this.device?.onLoss()
    this.#hideUnlessUserIsKnown()
    // Once for each outage.
    if (rounds === 3)
      this.#report(
        new ConfluxError(
          `no node accepts the connection, and the client keeps trying (${lastFailure})`,
          'unreachable',
        ),
      )
    this.#show()
  }

  /** Replaces a socket whose `hello` had another page or outbox than the current one. @param {import('./status.js').StatusEvent} [event] */
  #restart(event = 'newUser') {
    this.#enter(event)
    this.#connection.connectLater()
    this.#show()
  }

  /** Ends all calls, and waits for the next token to name the user. @param {ConfluxError} [reason] */
  #signOut(reason) {
    this.#endCalls(() => true, reason)
    this.#forgetUser()
    this.#identity.reset(this.#identity.user.mayBeGuest)
  }

  /** Drops everything that a node has confirmed for the user. */
  #forgetUser() {
    this.#endCalls(({ number }) => number > 0)
    this.#hide()
    if (this.#identity.confirmed?.token) this.#hasUserLeft = true
    this.#identity.confirmed = null
    this.#connection.newPage()
  }

  #hideUnlessUserIsKnown() {
    if (this.#identity.user.token === undefined) this.#hide()
  }

  /** Stops showing a user who may have left. Their calls stay. */
  #hide() {
    if (this.#caller !== null) this.signals.clear()
    this.#caller = null
    this.views.clear()
  }

  /** @param {(call: import('./calls.js').Call) => boolean} isEnded @param {ConfluxError} [reason] the error of the calls that were not sent */
  #endCalls(isEnded, reason) {
    const calls = this.#calls.all().filter(isEnded)
    if (calls.length === 0) return
    this.#calls.end(
      calls,
      reason ??
        new ConfluxError('the call was not sent, because the user may have changed', 'never_proposed'),
      'the user was signed out',
    )
  }

  /** @param {import('./views.js').Update[]} updates */
  #apply(updates) {
    /** Predictions can change any view. @type {View[] | undefined} */
    const received = this.#calls.isPredicting || this.#isBehind || this.device ? undefined : []
    this.#isBehind = false
    for (const update of updates) {
      for (const item of update.views ?? []) {
        const view = this.views.withId(item.id)
        if (view === undefined) continue
        view.receive(item)
        received?.push(view)
      }
      this.device?.receive(update)
      this.#calls.receive(update)
      this.signals.receive(update)
    }
    this.#connection.sendCalls()
    this.#show(received)
  }

  /** Brings the views up to date, and only then runs the listeners. @param {Iterable<View>} [views] those that may have changed */
  #show(views = this.views.all()) {
    const { status, caller, hasLostUser } = this
    const last = this.#announced
    const changed = []
    for (const view of views) if (this.refresh(view)) changed.push(view)
    if (last.status !== status || last.caller !== caller || last.hasLostUser !== hasLostUser) {
      this.#announced = { status, caller, hasLostUser }
      this.drafts.follow(caller, hasLostUser)
      this.listeners.notify(this.#report)
    }
    for (const view of changed) view.listeners.notify(this.#report)
  }
}
