// One view's value and status.
import { bytesOf } from '../connection.js'
import { adopted, patched, reusing } from '../patch.js'
import { refusalOf } from './errors.js'
import { Listeners } from './listeners.js'

/** @typedef {import('./conflux-error.js').ConfluxError} ConfluxError */

/** @typedef {Readonly<{ value: any, status: 'loading' | 'ready' | 'offline' | 'refused', error: ConfluxError | null }>} Snapshot */

/** @typedef {{ presence?: false, once?: true, fresh?: true, signals?: true }} Mode the fields of the message that opens a view. By default, it stays live and makes its user present */

/** @param {string | undefined} room @param {string} name @param {any[]} args @param {Mode} mode */
export const keyOf = (room, name, args, { presence, signals }) =>
  JSON.stringify([room, name, args, signals ?? presence])

/** The value of a signal without senders. @type {readonly any[]} */
export const NO_SIGNALS = Object.freeze([])

/** An open view. All handles with the same name and arguments share it. */
export class View {
  /** The node's value, without predictions. @type {any} */
  committed = undefined
  /** @type {ConfluxError | null} */
  error = null
  /** Whether the current socket has delivered this view. */
  isLive = false
  /** Whether `error` says that the view exceeds a limit of the node. */
  isExcess = false
  /** The check of the user for which the view waits before a live socket opens it. */
  ticket = 0
  /** The number of open handles. */
  handles = 0
  listeners = new Listeners()
  /** The displayed value, including predictions. @type {any} */
  value = undefined
  /** @type {Snapshot['status']} */
  status = 'loading'
  /** @type {ConfluxError | null} */
  shownError = null
  /** @type {Snapshot | null} */
  #snapshot = null
  #wasPredicted = false
  /** For a signal: the node's value from which `value` was listed. @type {any} */
  #listed = undefined

  /** @param {number} id @param {string | undefined} room @param {string} name @param {any[]} args @param {Mode} mode */
  constructor(id, room, name, args, mode) {
    this.id = id
    this.room = room
    this.mode = mode
    /** The key of the value on the device. */
    this.storedKey = keyOf(room, name, args, mode)
    // A query or a fresh view is never shared, because it must include what precedes it.
    this.key = this.storedKey + (mode.once || mode.fresh ? id : '')
    this.bytes = bytesOf(JSON.stringify(args))
    this.name = name
    this.args = args
  }

  /** The same object until `show` changes anything. */
  get snapshot() {
    return (this.#snapshot ??= Object.freeze({
      value: this.value,
      status: this.status,
      error: this.shownError,
    }))
  }

  /** Applies an item of an update. @param {{ value?: any, patch?: any[], error?: any }} item */
  receive({ value, patch, error }) {
    if (error) this.committed = undefined
    else this.committed = patch ? patched(this.committed, patch) : adopted(this.committed, value)
    this.error = error
      ? refusalOf(`the ${this.mode.signals ? 'signal' : 'view'} ${this.name}`, error.code, error)
      : null
    this.isLive = true
  }

  /** Returns the senders' items. Old values would be cursors that never leave, so there are none without a socket. @param {any} items by id */
  #list(items) {
    if (items === this.#listed && this.value !== undefined) return this.value
    this.#listed = items
    const list = Object.values(items ?? {})
    return list.length === 0 ? NO_SIGNALS : Object.freeze(list)
  }

  /**
   * Updates the displayed value, status and error, and returns whether any has changed.
   *
   * @param {any} value with predictions @param {boolean} isOffline @param {boolean} isBehind
   * @param {ConfluxError | null} refusal the reason that the user is refused
   */
  show(value, isOffline, isBehind, refusal) {
    const error = refusal ?? this.error
    const isPredicted = value !== this.committed
    // Reusing the shown parts spares a render when a prediction comes true.
    if (isPredicted || this.#wasPredicted) value = reusing(this.value, value)
    if (!isPredicted) this.committed = value
    this.#wasPredicted = isPredicted
    const status = error
      ? 'refused'
      : this.isLive && !isBehind
        ? 'ready'
        : isOffline || value !== undefined
          ? 'offline'
          : 'loading'
    if (this.mode.signals) value = this.#list(status === 'ready' ? value : undefined)
    if (value === this.value && status === this.status && error === this.shownError) return false
    this.value = value
    this.status = status
    this.shownError = error
    this.#snapshot = null
    return true
  }
}
