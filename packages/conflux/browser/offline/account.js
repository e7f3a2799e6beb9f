// Everything that a device keeps for one user, and the values and lists that the page shows of it.
import { messageOf, randomHex } from '../connection.js'
import { frozen } from '../patch.js'
import { ConfluxError } from '../users/conflux-error.js'
import { refusalOf } from '../users/errors.js'
import { predictionFor } from '../users/predictions.js'
import { Outbox } from './outbox.js'
import { fieldsOf, hasFailed, highest, isWaiting } from './record.js'
import { Replays } from './replays.js'
import { Tickets } from './tickets.js'
import { Values } from './values.js'

/** @typedef {import('../connection.js').Obstacle} Obstacle */
/** @typedef {import('../users/view.js').View} View */
/** @typedef {import('./record.js').StoredCall} StoredCall */
/** @typedef {import('./values.js').Known} Known */

/** @typedef {Readonly<{ id: number, room: string | undefined, method: string, args: readonly any[], error?: ConfluxError, obstacle?: Obstacle }>} ListedCall */

/** @typedef {import('../users/predictions.js').Predicting & { listed: ListedCall }} ParsedCall */

/** @typedef {Readonly<{ waiting: readonly ListedCall[], failed: readonly ListedCall[] }>} Lists */

/**
 * @typedef {object} AccountOwner
 * @property {(record: import('./record.js').OutboxRecord) => void} prepare
 * @property {import('../users/user-check.js').UserCheck} check
 * @property {() => Obstacle | null} obstacle returns the obstacle of the first waiting call
 * @property {() => void} onChange
 * @property {(error: ConfluxError) => void} onFailure gets the error of a call that this tab has known as waiting
 * @property {(error: unknown) => void} report
 */

/** @type {Lists} */
export const NO_CALLS = Object.freeze({ waiting: Object.freeze([]), failed: Object.freeze([]) })

export class Account {
  /** The calls that the page lists. An array is the same until its calls change. */
  lists = NO_CALLS
  /** Set while the node's user is not the one whose data this is. @type {ConfluxError | null} */
  mismatch = null
  /** Whether the page has deleted the data. Only a new call or a new sign-in then creates it again. */
  isForgotten = false
  #settings
  #owner
  /** The id of the record to which the numbers below belong. @type {string | undefined} */
  #recordId
  /** The last value of each view from a socket or from the storage. It is `null` after a rejection. @type {WeakMap<View, Known | null>} */
  #known = new WeakMap()
  /** The views whose stored values have been requested. @type {WeakSet<View>} */
  #read = new WeakSet()
  /** The views whose first live value has arrived. @type {WeakSet<View>} */
  #checked = new WeakSet()
  /** The names of those that were reported. @type {Set<string>} */
  #misfitting = new Set()
  /** All calls that this tab knows, in order. @type {Map<StoredCall, ParsedCall>} */
  #calls = new Map()
  #replays
  #lastListedId = 0

  /** @param {string | null} name @param {import('./settings.js').Settings} settings @param {AccountOwner} owner */
  constructor(name, settings, owner) {
    this.name = name
    this.#settings = settings
    this.#owner = owner
    this.tickets = new Tickets(owner.check)
    this.#replays = new Replays(owner.report)
    this.values = new Values(settings.storage, `conflux:values:${JSON.stringify(name)}`)
    this.outbox = new Outbox(settings.storage, `conflux:outbox:${JSON.stringify(name)}`, {
      prepare: (record) => {
        this.tickets.failRefused(record)
        owner.prepare(record)
      },
      freeSpace: () => this.values.clear(),
      onChange: () => this.#update(),
    })
  }

  /** Stores a call. Its prediction shows before that. @param {string} body @param {number} ticket @param {boolean} isHeld */
  enqueue(body, ticket, isHeld) {
    this.isForgotten = false
    const added = { number: Infinity, tag: randomHex(6), body, isHeld: isHeld || undefined }
    this.tickets.set(added.tag, ticket)
    const stored = this.outbox.change({ added, creates: true })
    this.#update()
    return { tag: added.tag, stored }
  }

  /** Fails a call that another user may have made. @param {string} tag */
  refuse(tag) {
    this.tickets.refuse(tag)
    void this.outbox.tryChange()
  }

  /** Removes such a call, because `enqueue` reports it. Resolves with `false` if it stays, because another tab has sent it or the storage fails. @param {string} tag */
  async withdraw(tag) {
    this.tickets.refuse(tag)
    await this.outbox.tryChange({
      apply(record) {
        record.calls = record.calls.filter((call) => call.tag !== tag || call.since !== undefined)
      },
    })
    return !this.outbox.record?.calls.some((call) => call.tag === tag)
  }

  /** Removes a failed call. @param {unknown} listed */
  async dismiss(listed) {
    const { outbox } = this
    const [call] = [...this.#calls].find(([, its]) => its.listed.id === Object(listed).id) ?? []
    if (call === undefined || !hasFailed(call)) return
    if (outbox.lost.includes(call)) {
      outbox.lost = outbox.lost.filter((other) => other !== call)
      return this.#update()
    }
    const id = this.#recordId
    await outbox.change({
      apply(record) {
        if (record.id === id) record.calls = record.calls.filter(({ number }) => number !== call.number)
      },
    })
  }

  /** Resolves with whether the outbox has waiting or failed calls, including those that another tab has just stored. */
  async hasCalls() {
    await this.outbox.tryChange()
    return this.lists.waiting.length + this.lists.failed.length > 0
  }

  async forget() {
    this.isForgotten = true
    await this.outbox.change({ deletes: true })
    await this.values.clear(true).catch((cause) => {
      throw new ConfluxError(`the stored values cannot be deleted: ${messageOf(cause)}`, 'storage', { cause })
    })
  }

  /** Returns a function that says whether the calls that are waiting now have ended: all of them, or those that its filter accepts. */
  watchWaiting() {
    const { outbox } = this
    const unstored = [...outbox.unstored]
    let last = outbox.isLoaded ? highest(outbox.record, isWaiting) : null
    return (/** @type {(call: ListedCall | undefined) => boolean} */ isCounted = () => true) => {
      if (outbox.isBroken || this.mismatch !== null) return true
      if (!outbox.isLoaded || unstored.some((call) => outbox.unstored.has(call))) return false
      last ??= highest(outbox.record, isWaiting)
      const until = Math.max(last, ...unstored.map(({ number }) => number).filter(Number.isFinite))
      return !outbox.record?.calls.some(
        (call) => isWaiting(call) && call.number <= until && isCounted(this.#calls.get(call)?.listed),
      )
    }
  }

  /** Notes a view's value from the socket. @param {View} view @param {number} last @param {boolean} mayStore */
  note(view, last, mayStore) {
    const before = this.#known.get(view)
    const { committed: value, error } = view
    if (error !== null && error.code !== 'rejected') return
    if (before?.value === value && before?.last === last) return
    const known = error === null ? { value, last } : null
    this.#known.set(view, known)
    if (known !== null) this.#checkFirst(view, value)
    const isNew = known !== null || before !== null
    if (isNew && mayStore && this.#settings.isStored(view)) this.values.set(view.storedKey, known)
  }

  /** Reports a stored view whose first live value contradicts the contract. @param {View} view @param {unknown} value */
  #checkFirst(view, value) {
    if (this.#checked.has(view)) return
    this.#checked.add(view)
    if (!this.#settings.isStored(view) || this.#misfitting.has(view.name)) return
    const path = this.#settings.misfitOf(view, value)
    if (path === null) return
    this.#misfitting.add(view.name)
    const message =
      `the view ${view.name} will not show offline, because ${path} does not fit the page's contract: ` +
      'correct its type, run `npx conflux contract` again, or load the new page'
    this.#owner.report(new ConfluxError(message, 'invalid'))
  }

  /** Stores the values that have arrived before the record was known to be this user's. @param {Iterable<View>} views */
  storeAll(views) {
    for (const view of views) {
      const known = this.#known.get(view)
      const isSettled = view.isLive && known !== undefined && (view.error === null || known === null)
      if (isSettled && this.#settings.isStored(view)) this.values.set(view.storedKey, known)
    }
  }

  /** Returns a view's latest value, with the predictions of the calls that it lacks. @param {View} view */
  valueOf(view) {
    if (view.error !== null || view.mode.once) return view.committed
    const known = this.#known.has(view) ? this.#known.get(view) : this.#meet(view)
    const isShown = view.committed !== undefined || this.#settings.isStored(view)
    if (!known || !isShown) return view.committed === undefined ? this.#predictedAlone(view) : view.committed
    const base = view.committed === undefined ? known.value : view.committed
    return this.#replays.valueOf(view, base, this.#callsAfter(known.last))
  }

  /** Returns the predictions for a view that has no value, on its fallback. Without any, the view stays unknown. @param {View} view */
  #predictedAlone(view) {
    const fallback = this.#settings.fallbackOf(view)
    if (fallback === undefined) return undefined
    const calls = this.#callsAfter(0).filter((call) => predictionFor(call, view) !== undefined)
    return calls.length === 0 ? undefined : this.#replays.valueOf(view, fallback, calls)
  }

  /** @param {number} last */
  #callsAfter(last) {
    const later = []
    for (const [call, its] of this.#calls) if (call.number > last && !hasFailed(call)) later.push(its)
    return later
  }

  /** Finds the value of a view that no socket of this record has delivered. @param {View} view @returns {Known | null} */
  #meet(view) {
    const { record } = this.outbox
    if (view.committed !== undefined) {
      // Another tab sends a held call right after its check, which may have ended since this copy of the record was read.
      const mayBeSent = (/** @type {StoredCall} */ call) =>
        call.since !== undefined || this.tickets.isHeldElsewhere(call)
      const known = { value: view.committed, last: highest(record, mayBeSent) }
      this.#known.set(view, known)
      return known
    }
    if (record === null || !this.#settings.isStored(view) || this.#read.has(view)) return null
    this.#read.add(view)
    const all = this.#known
    void this.values.get(view.storedKey).then((known) => {
      if (known === null || all.has(view) || view.isLive) return
      // Another build of the page, or of the container, may have stored the value.
      if (this.#settings.misfitOf(view, known.value) !== null) return
      all.set(view, known)
      this.#owner.onChange()
    })
    return null
  }

  /** Takes in a change of the outbox. */
  #update() {
    const { record, unstored, lost } = this.outbox
    this.tickets.follow(this.outbox)
    if (record?.id !== this.#recordId) {
      this.#recordId = record?.id
      this.#known = new WeakMap()
      this.#read = new WeakSet()
      this.values.use(record && JSON.stringify([record.id, this.#settings.version]))
    }

    // Each update parses the record again, so a call is recognized by its tag.
    const before = new Map(Array.from(this.#calls, ([call, its]) => [call.tag, its]))
    const inRecord = new Set(record?.calls.map(({ tag }) => tag))
    const errors = []
    const first = record?.calls.find(isWaiting)
    this.#calls = new Map()
    for (const call of [
      ...lost.filter(({ tag }) => !inRecord.has(tag)),
      ...(record?.calls ?? []),
      ...unstored,
    ]) {
      const its = before.get(call.tag) ?? this.#parse(call)
      its.listed = withObstacle(its.listed, call === first ? this.#owner.obstacle() : null)
      if (call.answer && hasFailed(call) && its.listed.error === undefined) {
        const error = refusalOf(
          `the call of ${its.listed.method}`,
          call.answer.outcome,
          call.answer,
          its.listed.args,
        )
        its.listed = Object.freeze({ ...its.listed, error })
        // An earlier page has reported a call that had failed before this one read it.
        if (before.has(call.tag)) errors.push(error)
      }
      this.#calls.set(call, its)
    }

    const waiting = this.#list(isWaiting, this.lists.waiting)
    const failed = this.#list(hasFailed, this.lists.failed)
    if (waiting !== this.lists.waiting || failed !== this.lists.failed)
      this.lists = Object.freeze({ waiting, failed })
    this.#owner.onChange()
    for (const error of errors) this.#owner.onFailure(error)
  }

  /** @param {(call: StoredCall) => boolean} isListed @param {readonly ListedCall[]} before is returned if it has the same calls */
  #list(isListed, before) {
    const list = [...this.#calls].filter(([call]) => isListed(call)).map(([, its]) => its.listed)
    const isSame = list.length === before.length && list.every((call, position) => call === before[position])
    return isSame ? before : Object.freeze(list)
  }

  /** @param {StoredCall} call @returns {ParsedCall} */
  #parse({ body }) {
    const { room, method, args } = frozen(fieldsOf(body) ?? { method: '(damaged)', args: [] })
    this.#lastListedId += 1
    const listed = Object.freeze({ id: this.#lastListedId, room, method, args })
    let predict = null
    try {
      predict = this.#settings.predictionsOf(room, method, args)
    } catch (cause) {
      // An earlier version of the page may have stored other arguments. The call is still sent.
      const message = `the prediction of ${method} failed: ${messageOf(cause)}`
      this.#owner.report(new ConfluxError(message, 'invalid', { cause }))
    }
    return { listed, predict, runs: null }
  }
}

/** Returns a listed call with this obstacle. That is the same object unless the obstacle differs. @param {ListedCall} listed @param {Obstacle | null} obstacle */
function withObstacle(listed, obstacle) {
  if (listed.obstacle?.reason === obstacle?.reason && listed.obstacle?.hold === obstacle?.hold) return listed
  const { obstacle: _, ...rest } = listed
  return Object.freeze(obstacle === null ? rest : { ...rest, obstacle: Object.freeze(obstacle) })
}
