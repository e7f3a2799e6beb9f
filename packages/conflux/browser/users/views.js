// The open views of a page, and the messages that make the node open the same ones.
import { ENVELOPE_BYTES, bytesOf } from '../connection.js'
import { frozen } from '../patch.js'
import { sizeError } from './checks.js'
import { overLimit } from './errors.js'
import { View, keyOf } from './view.js'

/** @typedef {{ views?: any[], answers?: any[], last?: number, outbox?: number }} Update */
/** @typedef {import('./view.js').Mode} Mode */
/** @typedef {Pick<View, 'id' | 'room' | 'name' | 'args'> & Mode} Opening */

/**
 * A node delays all messages of a user who sends more than 100 a second, after a burst of 200. Views use about half of
 * that. While they have no credit, changes wait, and a view that closes meanwhile costs nothing.
 */
const CREDIT_MAX = 100
const REFILL_MS = 100
const REFILL = 5

/** A node counts a message once more for each this many bytes. Changes wait while it has not answered that many. */
const MESSAGE_BYTES = 4096

/** This many new views are sent before a call even without credit. */
const FEW = 64

export class Views {
  #connection
  #check
  #onUpdates
  #onChange
  /** Ids are not reused, so a late item for a closed view is ignored. */
  #lastId = 0
  /** @type {Map<string, View>} */
  #byKey = new Map()
  /** Whether a socket carries views. */
  #isLive = false
  #isFlushDue = false
  /** The size of the messages that the node has not answered, and the last view in them. More would delay calls on a slow link. */
  #unanswered = { bytes: 0, id: 0 }
  /** The views that the socket has opened, by id. @type {Map<number, View>} */
  #sent = new Map()
  /** The total size of their arguments. */
  #sentBytes = 0
  /** The views that wait for credit, or for others to close. @type {Set<View>} */
  #unsent = new Set()
  /** The ids for which `close` is yet to be sent. @type {number[]} */
  #closed = []
  /** The number of messages that may be sent now. Changes are sent together, so it can be negative. */
  #credit = CREDIT_MAX
  /**
   * After a reconnect: the ids of the views that still show a value from an earlier socket, and the updates that wait for
   * them, so that all views change together.
   *
   * @type {{ stale: Set<number>, updates: Update[] } | null}
   */
  #held = null

  /**
   * @param {import('../connection.js').Connection<any>} connection
   * @param {import('./user-check.js').UserCheck} check
   * @param {(updates: Update[]) => void} onUpdates applies updates
   * @param {() => void} onChange is called in a later microtask if a view has entered or left the node's limits
   */
  constructor(connection, check, onUpdates, onChange) {
    this.#connection = connection
    this.#check = check
    this.#onUpdates = onUpdates
    this.#onChange = onChange
  }

  get isEmpty() {
    return this.#byKey.size === 0
  }

  all() {
    return this.#byKey.values()
  }

  /** @param {string | undefined} room @param {string} name @param {any[]} args @param {Mode} mode */
  find(room, name, args, mode) {
    return mode.once || mode.fresh ? undefined : this.#byKey.get(keyOf(room, name, args, mode))
  }

  /** Returns the view for an item of an update, unless it has closed. @param {number} id */
  withId(id) {
    return this.#sent.get(id)
  }

  /**
   * Adds a handle to a view. If it has none, it is opened once the ticket has passed.
   *
   * @param {string | undefined} room @param {string} name @param {any[]} args @param {Mode} mode @param {number} ticket
   */
  acquire(room, name, args, mode, ticket) {
    let view = this.find(room, name, args, mode)
    if (view === undefined) {
      view = new View(++this.#lastId, room, name, frozen(args), mode)
      view.ticket = ticket
      if (this.#excessOf(view) !== null) this.#removeUnused()
      this.#byKey.set(view.key, view)
      this.#unsent.add(view)
    }
    view.handles += 1
    this.#sendWithCredit()
    return view
  }

  /** @param {View} view */
  release(view) {
    view.handles -= 1
    // A view that is opened again in the same task keeps its value. React does that when it replaces a component.
    queueMicrotask(() => {
      if (view.handles === 0 && this.#byKey.get(view.key) === view) this.#remove(view)
      // An answered query costs the node no time, so the next message can close it.
      if (!view.mode.once || this.#unsent.size > 0) this.#sendWithCredit()
      this.#releaseUpdates()
    })
  }

  /** Opens all views on a new socket. */
  attach() {
    this.#unanswered.bytes = 0
    this.#isLive = true
    this.#credit = CREDIT_MAX
    this.#unsent = new Set(this.all())
    // A page's first values must not wait for a second token. The check that follows hides them if the user has changed meanwhile.
    for (const view of this.#unsent) if (!view.mode.once) view.ticket = 0
    this.#flush()
    const stale = [...this.#sent.values()]
      .filter(({ committed }) => committed !== undefined)
      .map(({ id }) => id)
    this.#held = stale.length > 0 ? { stale: new Set(stale), updates: [] } : null
  }

  /** Forgets the socket. The views keep their values. */
  detach() {
    for (const view of this.all()) view.isLive = false
    this.#isLive = false
    this.#sent.clear()
    this.#sentBytes = 0
    this.#closed = []
    this.#held = null
  }

  /** Drops everything that a node has sent. */
  clear() {
    for (const view of this.all()) Object.assign(view, { committed: undefined, error: null, isExcess: false })
  }

  /** @param {Update} update */
  receive(update) {
    if (this.#unanswered.bytes > 0 && update.views?.some(({ id }) => id === this.#unanswered.id)) {
      this.#unanswered.bytes = 0
      this.#sendWithCredit()
    }
    if (this.#held === null) return this.#onUpdates([update])
    this.#held.updates.push(update)
    for (const { id } of update.views ?? []) this.#held.stale.delete(id)
    this.#releaseUpdates()
  }

  /** Lets the views that were opened before a call have their values when it resolves, unless they would delay it. */
  flushBeforeCall() {
    if (this.#unsent.size <= FEW || this.#hasCredit) this.#flush()
  }

  /** Sends the views that have waited for a check of the user. */
  resume() {
    if (this.#unsent.size > 0) this.#sendWithCredit()
  }

  get #hasCredit() {
    return this.#credit > 0 && this.#unanswered.bytes <= MESSAGE_BYTES
  }

  /** Sends all changes now, even without credit. */
  #flush() {
    if (!this.#isLive || this.#closed.length + this.#unsent.size === 0) return
    const closed = this.#closed.splice(0)
    /** @type {Opening[]} */
    const opened = []
    let hasChanged = false
    for (const view of this.#unsent) {
      if (view.handles === 0 || !this.#check.hasPassed(view.ticket)) continue
      const excess = this.#excessOf(view)
      if (view.isExcess !== (excess !== null)) {
        Object.assign(view, { committed: undefined, error: excess?.() ?? null, isExcess: excess !== null })
        hasChanged = true
      }
      if (excess === null) opened.push(this.#open(view))
    }
    this.#sendLists(closed, opened)
    if (hasChanged) queueMicrotask(this.#onChange)
  }

  #sendWithCredit() {
    if (!this.#hasCredit || this.#isFlushDue) return
    this.#isFlushDue = true
    queueMicrotask(() => {
      this.#isFlushDue = false
      this.#flush()
    })
  }

  /** Sends changes in as few messages as the node allows. @param {number[]} closed @param {Opening[]} opened */
  #sendLists(closed, opened) {
    const unanswered = this.#unanswered
    // The node may close that view before it has run.
    if (closed.includes(unanswered.id)) unanswered.bytes = 0
    const changes = [...closed, ...opened]
    const bytesMax = this.#connection.limits.messageBytes - ENVELOPE_BYTES
    const sizes = changes.map((change) => bytesOf(JSON.stringify(change)) + 1)
    for (let start = 0, end = 0; start < changes.length; start = end) {
      let bytes = sizes[end++]
      while (end < changes.length && bytes + sizes[end] <= bytesMax) bytes += sizes[end++]
      const some = changes.slice(start, end)
      const close = some.filter((it) => typeof it === 'number')
      const open = some.filter((it) => typeof it === 'object')
      this.#send({ type: 'views', close, open }, 1 + Math.floor(bytes / MESSAGE_BYTES))
      if (open.length > 0)
        Object.assign(unanswered, { bytes: unanswered.bytes + bytes, id: open[open.length - 1].id })
    }
  }

  /** @param {View} view */
  #open(view) {
    const { id, room, name, args, mode } = view
    this.#unsent.delete(view)
    this.#sent.set(id, view)
    this.#sentBytes += view.bytes
    return { id, room, name, args, ...mode }
  }

  /** @param {object} message @param {number} cost */
  #send(message, cost) {
    if (this.#credit === CREDIT_MAX) this.#refillLater()
    this.#credit = Math.max(this.#credit - cost, -CREDIT_MAX)
    this.#connection.send(message)
  }

  #refillLater() {
    this.#connection.after('views', REFILL_MS, () => {
      this.#credit = Math.min(this.#credit + REFILL, CREDIT_MAX)
      if (this.#credit < CREDIT_MAX) this.#refillLater()
      this.#sendWithCredit()
    })
  }

  #removeUnused() {
    for (const view of this.all()) if (view.handles === 0) this.#remove(view)
  }

  /** @param {View} view */
  #remove(view) {
    this.#byKey.delete(view.key)
    this.#unsent.delete(view)
    this.#held?.stale.delete(view.id)
    if (!this.#sent.delete(view.id)) return
    this.#sentBytes -= view.bytes
    this.#closed.push(view.id)
  }

  #releaseUpdates() {
    if (this.#held === null || this.#held.stale.size > 0) return
    const { updates } = this.#held
    this.#held = null
    this.#onUpdates(updates)
  }

  /** If the node would not accept a view beside the open ones, returns a function that creates the error. @param {View} view */
  #excessOf({ name, key, bytes }) {
    const { views, argumentBytes, messageBytes } = this.#connection.limits
    const total = this.#sentBytes + bytes
    if (this.#sent.size >= views)
      return () =>
        overLimit(`the view ${name} cannot be opened: ${views} views are open; close one, or combine some`)
    if (total > argumentBytes) {
      return () =>
        overLimit(
          `the view ${name} cannot be opened: the arguments of all open views would have ${total} bytes; the limit is ${argumentBytes}`,
        )
    }
    const error = sizeError(name, key, messageBytes)
    return error && (() => error)
  }
}
