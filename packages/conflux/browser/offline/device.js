// Connects a client to the data on its device: it chooses the user's account, and gives each socket a sender.
import { sizeError } from '../users/checks.js'
import { ConfluxError } from '../users/conflux-error.js'
import { Listeners } from '../users/listeners.js'
import { Account, NO_CALLS } from './account.js'
import { Guest } from './guest.js'
import { keepWelcome, lastWelcome } from './last-welcome.js'
import { Sender } from './sender.js'
import { STORAGE_MS_MAX, inTime } from './storage.js'

/** @typedef {import('../connection.js').Obstacle} Obstacle */
/** @typedef {import('../users/view.js').View} View */

/**
 * @typedef {object} Host the parts of a client's session that a device uses
 * @property {import('../connection.js').Connection<any>} connection
 * @property {import('../users/identity.js').Identity} identity
 * @property {import('../users/views.js').Views} views
 * @property {{ clockOffset: number }} clock
 * @property {() => string | null} caller returns the user whose values the views have from a node
 * @property {import('../users/user-check.js').UserCheck} check
 * @property {() => string | null} suspect returns the user whom the token function has stopped naming, until the next `welcome`
 * @property {() => void} hide drops those values
 * @property {() => void} show brings the views up to date
 * @property {() => void} reopen replaces the socket
 * @property {(error: unknown) => void} report
 */

/** @param {string} message */
const unauthorized = (message) => new ConfluxError(message, 'unauthorized')

/** @typedef {{ caller: string, ticket: number, end: (isOtherUser: boolean) => void }} Doubt a new call that `caller` may not have made */

/** `enqueue` waits this long for the check of its user, so that a sign-out after it does not fail the call. */
const CHECK_MS_MAX = 2000

export class Device {
  /** Runs when `lists` has changed. */
  listeners = new Listeners()
  #settings
  #host
  /** `null` until the option `user` has named the user. @type {Account | null} */
  #account = null
  /** The sender of the latest socket, if it is for the current account. @type {Sender | null} */
  #sender = null
  /** Whether the values of the sender's socket are being stored. */
  #isStoring = false
  #hadRecord = false
  #announced = NO_CALLS
  #hasReportedOldCluster = false
  #guest
  /** The last socket for which `hello` was prepared. @type {import('../connection.js').Link | null} */
  #greeted = null
  /** Whether a guest on that socket is the one whose secret the device keeps. */
  #isKeptGuest = false
  /** The waits for earlier calls. Each has a function that returns its result, or `undefined` until it is over. @type {Map<(result: Obstacle | null) => void, () => Obstacle | null | undefined>} */
  #waits = new Map()
  /** @type {Set<Doubt>} */
  #doubts = new Set()
  /** @type {(() => void) | undefined} */
  #stopWatching

  /** @param {import('./settings.js').Settings} settings @param {Host} host */
  constructor(settings, host) {
    this.#settings = settings
    this.#host = host
    this.#guest = new Guest(settings.storage, host.identity)
    host.check.listeners.add(() => this.#onCheck())
    host.identity.accountNow = () => {
      this.followUser()
      return this.#account
    }
  }

  /** Returns the account, unless the page shows another user. */
  get #shown() {
    const account = this.#account
    if (account === null || account.mismatch !== null) return null
    const caller = this.#host.caller()
    if (caller === null) return account
    const { isLoaded, record } = account.outbox
    return isLoaded && caller === (record?.caller ?? caller) ? account : null
  }

  /** The user whose stored values the views show. */
  get caller() {
    return this.#shown?.outbox.record?.caller ?? null
  }

  /** Whether the option `user` has named a user who is not a guest. */
  get isSignedIn() {
    return typeof this.#account?.name === 'string'
  }

  get lists() {
    return this.#shown?.lists ?? NO_CALLS
  }

  start() {
    const facts = lastWelcome(this.#settings.storage)
    if (facts !== null) {
      this.#host.clock.clockOffset = facts.clockOffset
      this.#host.connection.limits.messageBytes = facts.messageBytes
    }
    const endWatch = this.#settings.storage.watch((key) => {
      if (key === this.#account?.outbox.key) void this.#account.outbox.tryChange()
    })
    globalThis.document?.addEventListener('visibilitychange', this.#onVisibility)
    globalThis.addEventListener?.('pagehide', this.#handOver)
    this.#stopWatching = () => {
      endWatch()
      globalThis.document?.removeEventListener('visibilitychange', this.#onVisibility)
      globalThis.removeEventListener?.('pagehide', this.#handOver)
    }
    // The client's constructor has not returned, and `user` may need a variable that is declared after the client.
    queueMicrotask(() => this.#stopWatching && this.#account === null && this.#askUser())
  }

  close() {
    this.#stopWatching?.()
    this.#stopWatching = undefined
    this.#flush()
    this.#endWaits(true)
    this.#endDoubts(false)
  }

  /** Fails the new calls whose check has named another user. They would otherwise run at the previous user's next sign-in. */
  onOtherUser() {
    this.#endDoubts(true)
  }

  /** Without a network, the option `user` alone names the owner of a call. */
  onLoss() {
    if (this.#host.suspect() === null) this.#endDoubts(false)
  }

  /** Follows a sign-in or a sign-out. */
  reconnect() {
    this.#askUser()
    if (this.#account !== null) this.#account.isForgotten = false
  }

  /** Switches to the account of the device's user, and replaces a socket that was opened for another. Returns whether it has switched. */
  followUser() {
    const hasSwitched = this.#askUser()
    if (hasSwitched && this.#greeted !== null && this.#greeted === this.#host.connection.link)
      this.#host.reopen()
    return hasSwitched
  }

  /** Reads the outbox and the guest's secret before a socket is opened. @param {boolean} isGuest */
  prepare(isGuest) {
    this.#askUser()
    const account = this.#account
    const loaded = account?.outbox.tryChange({ creates: !account.isForgotten })
    return Promise.all([inTime(loaded, STORAGE_MS_MAX), this.#guest.load(isGuest)])
  }

  /**
   * Returns the fields that `hello` gets. If the user has changed since the token was requested, the token may be either user's. The socket
   * then gets no outbox, and its `welcome` replaces it.
   *
   * @param {object | null} tokenAccount the account at the time of that request
   */
  hello(tokenAccount) {
    const account = this.#account === tokenAccount ? this.#account : null
    this.#greeted = this.#host.connection.link
    this.#isKeptGuest = this.#guest.isKept
    this.#sender = account && new Sender(this.#host.connection, account)
    this.#isStoring = false
    return { outboxId: this.#sender?.id }
  }

  /**
   * Returns `false` if the socket must be replaced, because its `hello` had the outbox of the previous user.
   *
   * @param {{ caller: string, outbox?: number }} welcome @param {boolean} isGuest @param {boolean} isRenewal
   */
  welcome({ caller, outbox: last }, isGuest, isRenewal) {
    this.#endDoubts(true, (doubt) => doubt.caller !== caller)
    const { clock, connection } = this.#host
    const { messageBytes } = connection.limits
    keepWelcome(this.#settings.storage, { clockOffset: clock.clockOffset, messageBytes })
    this.#askUser()
    const account = this.#account
    if (account === null) return true
    if (this.#sender === null) return false
    if (isRenewal) return true

    const isOwner =
      isGuest === (account.name === null) && caller === (account.outbox.record?.caller ?? caller)
    if (isOwner) {
      account.mismatch = null
      this.#sender.welcome(caller, last)
      void account.outbox.tryChange()
    } else if (isGuest && account.name === null && this.#isKeptGuest) {
      // The secret of the record's guest is lost, so no socket can ever send its calls.
      void account.outbox.tryChange({ replaces: this.#sender.id })
    } else this.#noteMismatch(account, caller)
    // A listener may end the socket, so none must run while the session handles its `welcome`.
    queueMicrotask(() => this.#announce())
    return true
  }

  /** Takes in an update, after the views have. @param {import('../users/views.js').Update} update */
  receive(update) {
    const sender = this.#sender
    const account = this.#shown
    if (sender === null || account === null) return
    sender.receive(update)
    const { last } = sender
    const mayStore = this.#isStoring && sender.serves(account.outbox.record)
    // The numbers of another record say nothing about this one's calls.
    if (sender.id !== account.outbox.record?.id) return
    for (const view of this.#host.views.all()) if (view.isLive) account.note(view, last, mayStore)
  }

  /** Returns a view's value with the predictions of the outbox. Without a value from a node, that may be a stored one. @param {View} view */
  valueOf(view) {
    const account = this.#shown
    return account === null ? view.committed : account.valueOf(view)
  }

  /** @param {string | undefined} room @param {string} method @param {any[]} args */
  enqueue(room, method, args) {
    this.#settings.checkListed(room, method)
    const wasSignedIn = this.isSignedIn
    const changed = () => unauthorized(`${method} was not stored, because the user has changed`)
    // The page still shows the previous user, who has made this call.
    if (this.followUser() && wasSignedIn) throw changed()
    const account = this.#account
    if (account === null)
      throw unauthorized(
        `${method} was not stored, because the option user has returned neither an id nor null`,
      )
    if (account.mismatch !== null) throw account.mismatch
    const body = JSON.stringify({ room, method, args })
    const error = sizeError(method, body, this.#host.connection.limits.messageBytes)
    if (error !== null) throw error
    return this.#store(account, body, changed)
  }

  /**
   * Stores a call at once, because the page may be left. The application may not have noticed a change of the user either, so that `user`
   * still names the previous one. The call is therefore sent only after a check, and fails if that names another user.
   *
   * @param {Account} account @param {string} body @param {() => ConfluxError} changed
   */
  async #store(account, body, changed) {
    const { check, connection, identity } = this.#host
    const { isWelcomed } = connection
    // Without a socket, `user` is believed, unless it names the user whom the token function has stopped naming.
    const suspect = this.#host.suspect() === account.outbox.record?.caller ? this.#host.suspect() : null
    const caller = isWelcomed ? (identity.confirmed?.caller ?? null) : suspect
    const ticket = check.ticket()
    const isHeld = caller !== null && !(isWelcomed && check.hasPassed(ticket))
    const { tag, stored } = account.enqueue(body, ticket, isHeld)
    if (!isHeld) return stored

    /** @type {Promise<boolean>} */
    const verdict = new Promise((end) => this.#doubts.add({ caller, ticket, end }))
    const ending = async () => {
      if (isWelcomed && (await inTime(verdict, CHECK_MS_MAX))) {
        if (await account.withdraw(tag)) throw changed()
      } else void verdict.then((isOtherUser) => isOtherUser && account.refuse(tag))
    }
    await Promise.all([stored, ending()])
  }

  #onCheck() {
    const { check, connection, identity } = this.#host
    if (!connection.isWelcomed) return
    this.#endDoubts(
      false,
      ({ caller, ticket }) => check.hasPassed(ticket) && caller === identity.confirmed?.caller,
    )
    this.#sender?.onCheck()
  }

  /** @param {boolean} isOtherUser @param {(doubt: Doubt) => boolean} isEnded */
  #endDoubts(isOtherUser, isEnded = () => true) {
    for (const doubt of this.#doubts) {
      if (!isEnded(doubt)) continue
      this.#doubts.delete(doubt)
      doubt.end(isOtherUser)
    }
  }

  /** @param {unknown} call */
  async dismiss(call) {
    await this.#shown?.dismiss(call)
  }

  /** Returns the account of the user whom the page has now. */
  currentAccount() {
    if (this.#account === null) this.followUser()
    return this.#account
  }

  /**
   * Resolves once a request may pass the calls that are waiting now, or with the obstacle that ends a `perform`.
   * Returns `null` if the request may pass at once. `docs/reference/offline.md` has the rules.
   *
   * @param {'perform' | 'query'} verb @param {string | undefined} room
   * @returns {Promise<Obstacle | null> | null}
   */
  turnOf(verb, room) {
    const account = this.currentAccount()
    const haveEnded = account?.watchWaiting()
    if (!account || !haveEnded) return null

    const known = this.#sender?.obstacle
    const result = () => {
      if (account !== this.#account || haveEnded()) return null
      const obstacle = this.#sender?.isCurrent && this.#sender.obstacle
      if (!obstacle) return undefined
      if (haveEnded((call) => call?.room === room)) return null
      // The known obstacle may be gone, so only a new refusal counts.
      if (obstacle === known) return undefined
      if (verb === 'perform') return obstacle
      // An overload is short, whereas a hold may never end.
      return obstacle.reason === 'held' ? null : undefined
    }
    if (result() === null) return null
    if (!haveEnded((call) => call?.room === room)) this.#sender?.repeatNow()
    const isLoading = () => !account.outbox.isLoaded && account.outbox.unstored.size === 0
    return new Promise((resolve) => {
      this.#waits.set(resolve, result)
      if (isLoading()) setTimeout(() => isLoading() && resolve(null), STORAGE_MS_MAX)
    })
  }

  /** Like `followUser`, but leaves the socket to the caller. */
  #askUser() {
    const before = this.#account
    let name
    try {
      name = this.#settings.askUser()
    } catch (error) {
      this.#host.report(error)
    }
    if (name === before?.name) return false

    this.#flush()
    this.#sender = null
    this.#account = name === undefined ? null : this.#open(name)
    if (before !== null) this.#host.hide()
    queueMicrotask(() => this.#announce())
    return true
  }

  /** @param {string | null} name */
  #open(name) {
    /** @type {Account} */
    const account = new Account(name, this.#settings, {
      prepare: (record) => account === this.#account && this.#sender?.prepare(record),
      check: this.#host.check,
      obstacle: () => (account === this.#account ? (this.#sender?.obstacle ?? null) : null),
      onChange: () => account === this.#account && this.#onChange(account),
      // The page has another user by the time that a call fails as `never_proposed`. That error has no data of the previous one.
      onFailure: (error) =>
        (account === this.#shown || error.code === 'never_proposed') && this.#host.report(error),
      report: this.#host.report,
    })
    void account.outbox.tryChange()
    return account
  }

  /** @param {Account} account */
  #onChange(account) {
    const sender = this.#sender
    const { record } = account.outbox
    const hasVanished = this.#hadRecord && record === null
    this.#hadRecord = record !== null
    // Another tab may have signed the user out.
    if (hasVanished && this.followUser()) return
    if (sender?.isCurrent && sender.id !== record?.id) {
      // The storage was slow, or has lost the record.
      if (record !== null) this.#host.reopen()
    } else if (sender?.isCurrent && sender.caller !== null && record !== null) {
      // Another tab may have bound the record first.
      if (record.caller === sender.caller) this.#serve(account, sender)
      else if (record.caller !== null) this.#noteMismatch(account, sender.caller)
    }
    if (account === this.#account) sender?.send()
    this.#announce()
  }

  /** @param {Account} account @param {Sender} sender */
  #serve(account, sender) {
    if (!this.#isStoring) account.storeAll(this.#host.views.all())
    this.#isStoring = true
    if (sender.isSupported || account.lists.waiting.length === 0 || this.#hasReportedOldCluster) return
    this.#hasReportedOldCluster = true
    const message = 'the calls of the outbox wait until the cluster has format level 6; see `conflux status`'
    this.#host.report(new ConfluxError(message, 'unreachable'))
  }

  /** @param {Account} account @param {string} caller */
  #noteMismatch(account, caller) {
    if (account.mismatch !== null) return
    account.mismatch = unauthorized(
      `the stored data of the user ${JSON.stringify(account.name)} is not used, because the node has signed in ${caller}; ` +
        'the option user must name the user of the token, and return null only for a guest',
    )
    this.#host.report(account.mismatch)
  }

  #announce() {
    this.#host.show()
    if (this.#announced !== this.lists) {
      this.#announced = this.lists
      this.listeners.notify(this.#host.report)
    }
    this.#endWaits(false)
  }

  /** @param {boolean} endsAll */
  #endWaits(endsAll) {
    for (const [end, resultOf] of this.#waits) {
      const result = endsAll ? null : resultOf()
      if (result === undefined) continue
      this.#waits.delete(end)
      end(result)
    }
  }

  #flush() {
    this.#account?.values.flush()
  }

  #handOver = () => this.#account?.values.handOver()

  #onVisibility = () => {
    if (document.visibilityState === 'hidden') {
      // A phone may end a hidden page without any further event.
      this.#handOver()
      this.#flush()
      return
    }
    // A frozen tab has missed the other tabs' notices.
    if (!this.followUser()) void this.#account?.outbox.tryChange()
  }
}
