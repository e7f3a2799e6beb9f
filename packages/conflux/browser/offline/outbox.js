// One tab's copy of a user's outbox, and the changes that the tab makes to the stored one.
import { messageOf } from '../connection.js'
import { ConfluxError } from '../users/conflux-error.js'
import {
  OUTBOX_BYTES_MAX,
  UNKNOWN,
  add,
  bytesIn,
  bytesOfCall,
  isWaiting,
  newRecord,
  parseRecord,
} from './record.js'
import { ANSWER_MS_MAX, isFull } from './storage.js'

/** @typedef {import('./record.js').OutboxRecord} OutboxRecord */
/** @typedef {import('./record.js').StoredCall} StoredCall */

/**
 * @typedef {object} Change
 * @property {(record: OutboxRecord) => void} [apply] may run twice, each time on a fresh record
 * @property {StoredCall} [added] a new call. Its number is `Infinity` until the record has given it one
 * @property {boolean} [creates] whether a missing record is created
 * @property {string} [replaces] the id of a record that a new one replaces
 * @property {boolean} [deletes]
 */

/** @typedef {Change & { error?: ConfluxError, end: (error?: ConfluxError) => void }} QueuedChange */

/**
 * @typedef {object} OutboxOwner
 * @property {(record: OutboxRecord) => void} prepare changes the record before and after the changes of each update
 * @property {() => Promise<void>} freeSpace
 * @property {() => void} onChange
 */

export class Outbox {
  /** The record after this tab's last update. @type {OutboxRecord | null} */
  record = null
  isLoaded = false
  /** Whether the last update has failed. */
  isBroken = false
  /** The calls that were waiting when their record vanished. @type {StoredCall[]} */
  lost = []
  /** The new calls that are not in `record` yet. @type {Set<StoredCall>} */
  unstored = new Set()
  #storage
  #owner
  /** The changes for the next update, which stores them together. @type {QueuedChange[]} */
  #queue = []
  #isUpdating = false

  /** @param {import('./storage.js').Storage} storage @param {string} key @param {OutboxOwner} owner */
  constructor(storage, key, owner) {
    this.#storage = storage
    this.key = key
    this.#owner = owner
  }

  /** Resolves once a change is stored. @param {Change} change @returns {Promise<void>} */
  change(change) {
    if (change.added) this.unstored.add(change.added)
    return new Promise((resolve, reject) => {
      this.#queue.push({ ...change, end: (error) => (error ? reject(error) : resolve()) })
      if (!this.#isUpdating) void this.#updateAll()
    })
  }

  /** Like `change`, for a change that no caller waits for. Without one, it reads what other tabs have stored. @param {Change} [change] */
  tryChange(change = {}) {
    return this.change(change).catch(() => {})
  }

  async #updateAll() {
    this.#isUpdating = true
    // Collects the changes of the current task.
    await Promise.resolve()
    while (this.#queue.length > 0) {
      // A deletion ends an update, so that it cannot swallow a later call.
      const count = this.#queue.findIndex((change) => change.deletes) + 1 || this.#queue.length
      const changes = this.#queue.splice(0, count)
      /** @type {ConfluxError | undefined} */
      let failure
      try {
        this.#adopt(await this.#update(changes), changes)
      } catch (cause) {
        failure =
          cause instanceof ConfluxError ? cause : storageError(messageOf(cause) || String(cause), { cause })
      }
      this.isBroken = failure !== undefined
      for (const { added } of changes) if (added) this.unstored.delete(added)
      this.#owner.onChange()
      for (const change of changes) change.end(failure ?? change.error)
    }
    this.#isUpdating = false
  }

  /** Stores changes, and returns the new record. @param {QueuedChange[]} changes */
  async #update(changes) {
    try {
      return await this.#updateInTime(changes)
    } catch (error) {
      if (!isFull(error)) throw error
      await this.#owner.freeSpace()
      return this.#updateInTime(changes)
    }
  }

  /** @param {QueuedChange[]} changes @returns {Promise<OutboxRecord | null>} */
  #updateInTime(changes) {
    return new Promise((resolve, reject) => {
      /** @type {OutboxRecord | null | undefined} */
      let record
      let isLate = false
      const timer = setTimeout(() => {
        isLate = true
        const why = `the storage has not answered for ${ANSWER_MS_MAX / 1000} s`
        if (record === undefined) reject(new Error(why))
        else reject(new ConfluxError(`the change to the outbox may or may not be stored: ${why}`, 'unknown'))
      }, ANSWER_MS_MAX)
      const change = (/** @type {string | undefined} */ before) => {
        // The changes have already failed with an error that says that nothing is stored.
        if (isLate) return new Map()
        record = this.#changed(parseRecord(before), changes)
        const after = record === null ? undefined : JSON.stringify(record)
        return new Map(after === before ? [] : [[this.key, after]])
      }
      const mayOnlyRead = changes.every(({ apply, added, deletes }) => !apply && !added && !deletes)
      const update = async () => {
        // Most updates follow another tab's notice and change nothing. A read does not block that tab.
        if (mayOnlyRead && change(await this.#storage.get(this.key)).size === 0) return
        record = undefined
        await this.#storage.update(this.key, change, true)
      }
      update()
        .then(() => resolve(record ?? null), reject)
        .finally(() => clearTimeout(timer))
    })
  }

  /** @param {OutboxRecord | null} record @param {QueuedChange[]} changes */
  #changed(record, changes) {
    if (changes.some((change) => change.deletes)) return null
    if (changes.some((change) => change.creates)) record ??= newRecord()
    if (record === null) return null
    const { id } = record
    if (changes.some((change) => change.replaces === id)) record = newRecord()

    this.#owner.prepare(record)
    let bytes = changes.some((change) => change.added) ? bytesIn(record) : 0
    for (const change of changes) {
      change.apply?.(record)
      const { added } = change
      // An update that has lost its connection to the storage may have been stored before it is repeated.
      if (added === undefined || record.calls.some(({ tag }) => tag === added.tag)) continue
      const isTooLarge = bytes + bytesOfCall(added.body) > OUTBOX_BYTES_MAX
      change.error = isTooLarge ? storageError(FULL, { reason: 'limit' }) : undefined
      if (isTooLarge) continue
      bytes += bytesOfCall(added.body)
      // Another tab may send the call before this update has returned. The number then ends its prediction.
      added.number = add(record, added)
    }
    this.#owner.prepare(record)
    return record
  }

  /** @param {OutboxRecord | null} record @param {Change[]} changes */
  #adopt(record, changes) {
    const before = this.record
    if (changes.some((change) => change.deletes)) this.lost = []
    else if (before !== null && before.id !== record?.id)
      this.lost.push(
        ...before.calls.filter(isWaiting).map((call) => Object.assign(call, { answer: UNKNOWN })),
      )
    this.record = record
    this.isLoaded = true
  }
}

const FULL = `its waiting and failed calls may have at most ${OUTBOX_BYTES_MAX} bytes; connect to send them, or dismiss those that have failed`

/** @param {string} why @param {object} more */
const storageError = (why, more) => new ConfluxError(`the outbox cannot be stored: ${why}`, 'storage', more)
