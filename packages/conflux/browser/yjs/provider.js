// Keeps a page's Yjs document and a room's log equal.
//
//     room's log --- view yjsTail, or queries if the page is far behind ---> RoomCopy ---> document
//          ^                                                                                  |
//          +------------------- one push at a time, with all edits since the last -----------+
//
// The room drops an update that depends on one that it lacks, so a single lost edit would hide all later ones. After any doubt, such
// as a failed push, a reconnect or a restore, the provider therefore compares the document with the copy, and sends the difference.
import * as Y from 'yjs'
import { messageOf, randomHex } from '../connection.js'
import { checkOptions } from '../users/checks.js'
import { ConfluxError } from '../users/conflux-error.js'
import { invalid } from '../users/errors.js'
import { Listeners } from '../users/listeners.js'
import { entryAt } from '../yjs-kind.js'
import { fromBase64, toBase64 } from './base64.js'
import { Cursors } from './cursors.js'
import { RoomCopy, checkYjs } from './room-copy.js'

/** @typedef {import('../../types/yjs-kind.js').YjsEntry} Entry */
/** @typedef {import('../../types/yjs-kind.js').YjsKind['views']} Views */
/** @typedef {ReturnType<Views['yjsTail']>} Tail */

/** A message of a page may have 64 KiB. */
const CHUNK_LENGTH = 48_000

/** The pause after a failure. It doubles with each further one. */
const PAUSE_MS_MIN = 250
const PAUSE_MS_MAX = 30_000

/** The errors that only mean that the connection was bad. */
const OF_CONNECTION = new Set(['unknown', 'never_proposed', 'timeout'])

/** Returns the calls that add an update. @param {string} text @returns {{ name: string, args: unknown[] }[]} */
function callsFor(text) {
  if (text.length <= CHUNK_LENGTH) return [{ name: 'yjsPush', args: [text] }]
  const id = randomHex(12)
  return Array.from({ length: Math.ceil(text.length / CHUNK_LENGTH) }, (_, index) => {
    const end = Math.min((index + 1) * CHUNK_LENGTH, text.length)
    return { name: 'yjsUpload', args: [id, index, text.slice(index * CHUNK_LENGTH, end), text.length - end] }
  })
}

/** Waits longer after each failure in a row. */
class Backoff {
  #failures = 0
  /** Ends the current wait. */
  skip = () => {}

  noteFailure() {
    this.#failures += 1
  }

  reset() {
    this.#failures = 0
    this.skip()
  }

  /** @returns {Promise<void>} */
  wait() {
    return new Promise((resolve) => {
      const timer = setTimeout(resolve, Math.min(PAUSE_MS_MIN * 2 ** (this.#failures - 1), PAUSE_MS_MAX))
      this.skip = () => {
        clearTimeout(timer)
        resolve()
      }
    })
  }
}

export class Provider {
  #room
  #doc
  #onError
  #tail
  #cursors
  #unsubscribe
  /** Whether the client had lost a user before this provider was created. */
  #hadLostUser
  #listeners = new Listeners()
  /** The values that were last reported to the listeners. */
  #announced = ''
  /** The first user that the client has had since this provider was created. Edits are sent as no other. @type {string | null} */
  #user = null
  /** The reason that the provider has stopped for good. @type {ConfluxError | null} */
  #stopped = null

  #copy = new RoomCopy()
  /** The number and the time of the last entry that the copy includes. */
  #position = { seq: 0, time: 0 }
  /** Whether queries are fetching what the view lacks. */
  #isFetching = false
  #isLoaded = false
  /** Whether an update of the room is being applied to the document. */
  #isShowing = false
  #fetchBackoff = new Backoff()

  /** The local edits since the last push. They do not matter while `#mustCompare` is set. @type {Uint8Array[]} */
  #unsent = []
  #mustCompare = true
  #isSending = false
  #isSaved = false
  /** The text of the last push, by which the provider recognizes its entry. */
  #lastPush = ''
  #pushBackoff = new Backoff()
  /** Whether the next push must wait, because the last one has failed. */
  #mustPause = false

  /** @param {import('../../types/users.js').Room} room @param {Y.Doc} doc @param {import('../../types/yjs.js').ProvideOptions} options */
  constructor(room, doc, options) {
    checkOptions('provide', options, ['awareness', 'onError'])
    checkYjs()
    if (typeof room?.view !== 'function' || room.client === undefined)
      throw invalid("provide takes a room of a page's client, as in provide(client.room('doc/7'), ydoc)")
    if (!(doc instanceof Y.Doc))
      throw invalid(
        'provide takes a Y.Doc of the same copy of yjs as conflux imports; `npm ls yjs` lists the copies',
      )
    if (!doc.gc)
      throw invalid(
        'provide cannot take a document with `gc: false`, because the room keeps no deleted content',
      )
    const { awareness, onError = console.error } = options
    if (awareness !== undefined && awareness?.doc !== doc)
      throw invalid(
        'the option awareness must be an Awareness of the same document, as in new Awareness(ydoc)',
      )
    this.#room = room
    this.#doc = doc
    this.#onError = onError
    /** Editors read this. */
    this.awareness = awareness
    // A view that is open already may be the previous user's, if the client has not noticed a sign-in yet.
    this.#tail = room.view('yjsTail', [], { fresh: true })
    this.#cursors = awareness && new Cursors(room, awareness, this.#report)
    this.#tail.subscribe(this.#onTail)
    this.#user = room.client.caller
    this.#hadLostUser = room.client.hasLostUser()
    this.#unsubscribe = room.client.subscribe(this.#onClient)
    doc.on('update', this.#onEdit)
    doc.on('destroy', this.close)
    // The view may be refused already. The caller gets the provider before the document changes.
    queueMicrotask(this.#onTail)
  }

  status = () => {
    if (this.#stopped !== null) return 'refused'
    const status = this.#tail.status()
    return status === 'ready' && !this.#isLoaded ? 'loading' : status
  }

  error = () => this.#stopped ?? this.#tail.error()

  canWrite = () => this.#stopped === null && this.#tail.get()?.right === 'write'

  isSaved = () => this.#isSaved

  subscribe = (/** @type {() => void} */ listener) => this.#listeners.add(listener)

  close = () => {
    if (!this.#isSaved && this.#isLoaded && this.#liveTail()?.right === 'write' && this.#compare()) {
      // The client keeps these calls in order, and repeats them after a reconnect.
      const calls = this.#unsent.splice(0).flatMap((update) => callsFor(toBase64(update)))
      Promise.all(calls.map(({ name, args }) => this.#room.perform(name, args))).catch(this.#report)
    }
    this.#stop(new ConfluxError('the provider is closed', 'closed'))
  }

  /** @param {ConfluxError} reason */
  #stop(reason) {
    if (this.#stopped !== null) return
    this.#stopped = reason
    this.#doc.off('update', this.#onEdit)
    this.#doc.off('destroy', this.close)
    this.#cursors?.close(reason.code !== 'unauthorized')
    this.#tail.close()
    this.#unsubscribe()
    this.#fetchBackoff.skip()
    this.#pushBackoff.skip()
    this.#announce()
  }

  /** Returns the view's value if it is current, and if it is that of the document's user. @returns {Tail | undefined} */
  #liveTail() {
    const tail = this.#stopped === null && this.#tail.status() === 'ready' ? this.#tail.get() : undefined
    return tail?.user === this.#user ? tail : undefined
  }

  #onClient = () => {
    const { caller, hasLostUser } = this.#room.client
    // The document may have the stored edits of a user whom no node has named yet.
    const hasLeftUnnamed = this.#user === null && hasLostUser() && !this.#hadLostUser
    this.#user ??= caller
    if (hasLeftUnnamed || (caller !== null && caller !== this.#user))
      this.#stop(
        new ConfluxError('the user has changed: create a new document and a new provider', 'unauthorized'),
      )
  }

  #onTail = () => {
    if (this.#stopped !== null) return
    if (this.#tail.status() !== 'ready') {
      // The room may be restored before this page sees it again.
      this.#mustCompare = true
      this.#fetchBackoff.reset()
      this.#pushBackoff.reset()
    }
    if (!this.#isFetching && this.#liveTail() !== undefined) {
      if (this.#followTail()) this.#isLoaded = true
      else void this.#fetchRest()
    }
    void this.#send()
    this.#announce()
  }

  /** Applies the view's entries. Returns `false` if that does not suffice to catch up. */
  #followTail() {
    const tail = this.#liveTail()
    if (tail === undefined) return true
    const { seq, time } = this.#position
    if (seq > 0 && entryAt(tail.log, seq)?.time !== time) return false
    while (this.#position.seq < tail.seq) {
      const entry = entryAt(tail.log, this.#position.seq + 1)
      if (entry?.text === undefined) return false
      this.#apply(entry.time, entry.text)
    }
    return true
  }

  /** Catches up by queries. */
  async #fetchRest() {
    this.#isFetching = true
    this.#mustCompare = true
    do {
      try {
        await this.#fetchNext()
        this.#fetchBackoff.reset()
      } catch (error) {
        // The status already shows that the user is refused or offline.
        if (this.#liveTail() === undefined) break
        this.#reportUnlessConnection(error)
        this.#fetchBackoff.noteFailure()
        await this.#fetchBackoff.wait()
      }
    } while (!this.#followTail())
    this.#isFetching = false
    this.#onTail()
  }

  /** Applies the base, or some entries. It stops at a blob that a compaction has removed meanwhile. */
  async #fetchNext() {
    /** @type {ReturnType<Views['yjsAfter']>} */
    const { base, entries } = await this.#query('yjsAfter', [this.#position.seq, this.#position.time])
    if (base !== null) {
      const text = base.blob === null ? '' : await this.#fetchBlob(base.blob)
      if (text === null) return
      const update = text === '' ? undefined : fromBase64(text)
      // After a restore, the old copy has edits that the room has lost.
      this.#copy = new RoomCopy(update)
      this.#position = { seq: base.seq, time: base.time }
      if (update !== undefined) this.#show(update)
    }
    for (const entry of entries) {
      const text = entry.text ?? (await this.#fetchBlob(entry.blob))
      if (text === null) return
      this.#apply(entry.time, text)
    }
  }

  /** Resolves with `null` if the room no longer has the blob. @param {string} key */
  async #fetchBlob(key) {
    const chunks = []
    for (let next = /** @type {number | null} */ (0); next !== null;) {
      /** @type {ReturnType<Views['yjsBlob']>} */
      const part = await this.#query('yjsBlob', [key, next])
      if (part === null) return null
      chunks.push(part.chunks.join(''))
      next = part.next
    }
    return chunks.join('')
  }

  /** @param {string} name @param {unknown[]} args */
  async #query(name, args) {
    const value = await this.#room.query(name, args)
    if (this.#stopped !== null) throw this.#stopped
    return value
  }

  /** Applies the next entry, unless it is damaged. @param {number} time @param {string} text */
  #apply(time, text) {
    const seq = this.#position.seq + 1
    this.#position = { seq, time }
    const isOwn = text === this.#lastPush
    let change
    try {
      change = this.#copy.add(fromBase64(text))
    } catch (cause) {
      if (isOwn) this.#noteFailedPush()
      this.#report(
        new ConfluxError(
          `the update ${seq} of ${this.#room.name} was dropped: ${messageOf(cause)}`,
          'invalid',
          { cause },
        ),
      )
      return
    }
    if (isOwn) this.#pushBackoff.reset()
    if (change !== null) this.#show(change)
  }

  /** An editor's observers run inside this, and may throw. @param {Uint8Array} update */
  #show(update) {
    this.#isShowing = true
    try {
      Y.applyUpdate(this.#doc, update, this)
    } catch (error) {
      this.#report(error)
    }
    this.#isShowing = false
  }

  #onEdit = (/** @type {Uint8Array} */ update, /** @type {unknown} */ origin) => {
    if (origin === this) return
    // Yjs tidies formats after a remote change. The writers send the same deletions, so a reader has nothing to save.
    if (this.#isShowing && origin === null && !this.canWrite()) return
    if (!this.#mustCompare) this.#unsent.push(update)
    this.#isSaved = false
    // The edits of one task share a push.
    queueMicrotask(() => void this.#send())
    this.#announce()
  }

  #noteFailedPush() {
    this.#mustCompare = true
    this.#mustPause = true
    this.#isSaved = false
    this.#pushBackoff.noteFailure()
  }

  /** Pushes until the room has all edits, or until the page must wait for the view. */
  async #send() {
    if (this.#isSending) return
    this.#isSending = true
    while (!this.#isFetching && this.#isLoaded && this.#liveTail() !== undefined) {
      if (this.#mustCompare && !this.#compare()) break
      this.#isSaved = this.#unsent.length === 0
      if (this.#isSaved || !this.canWrite()) break
      this.#announce()
      if (this.#mustPause) {
        this.#mustPause = false
        await this.#pushBackoff.wait()
        continue
      }
      try {
        await this.#push(toBase64(Y.mergeUpdates(this.#unsent.splice(0))))
      } catch (error) {
        this.#noteFailedPush()
        if (this.#liveTail()?.right === 'write') this.#reportUnlessConnection(error)
      }
    }
    this.#isSending = false
    this.#announce()
  }

  /** Replaces the unsent edits by everything that the room lacks. Stops the provider if the room cannot take that. */
  #compare() {
    try {
      const missing = this.#copy.missingFrom(this.#doc)
      this.#unsent = missing === null ? [] : [missing]
      this.#mustCompare = false
      return true
    } catch (cause) {
      const message = `the document cannot be saved in ${this.#room.name}, because the room would drop its update: ${messageOf(cause)}`
      const error = new ConfluxError(message, 'invalid', { cause })
      this.#report(error)
      this.#stop(error)
      return false
    }
  }

  /** @param {string} text */
  async #push(text) {
    this.#lastPush = text
    for (const { name, args } of callsFor(text)) {
      if (this.#liveTail() === undefined)
        throw new ConfluxError('the upload was interrupted', 'never_proposed')
      await this.#room.perform(name, args)
    }
  }

  #announce() {
    const now = `${this.status()} ${this.canWrite()} ${this.#isSaved}`
    if (now === this.#announced) return
    this.#announced = now
    this.#listeners.notify(this.#report)
  }

  /** @param {any} error */
  #reportUnlessConnection(error) {
    if (!OF_CONNECTION.has(error?.code)) this.#report(error)
  }

  /** Calls `onError` later, so that it finds the provider in a consistent state. @param {any} error */
  #report = (error) => {
    Promise.resolve()
      .then(() => this.#onError(error))
      .catch(console.error)
  }
}
