// Keeps a page's Yjs document and a room's log equal, from a provider's `connect` until the edits before its `disconnect` are saved.
//
//     room's log --- view yjsTail, or queries if the page is far behind ---> document, and RoomCopy
//          ^                                                                    |
//          +------------ one upload at a time, with all edits since the last ---+
//
// Usually the document's events say what the room lacks. After any doubt, such as a restore, the link compares the document with the copy.
import * as Y from 'yjs'
import { messageOf } from '../connection.js'
import { ConfluxError } from '../users/conflux-error.js'
import { Listeners, until } from '../users/listeners.js'
import { IF_EMPTY, entryAt } from '../yjs-kind.js'
import { toBase64 } from './base64.js'
import { Mark } from './mark.js'
import { Upload, download, numbered, sessionOf } from './transfer.js'
import { RoomCopy, applyEach, encoded, waitingIn } from './updates.js'

/** @typedef {import('../../types/yjs-kind.js').YjsKind['views']} Views */
/** @typedef {ReturnType<Views['yjsTail']>} Tail */

/**
 * @typedef {object} Owner the provider
 * @property {import('../../types/users.js').Room} room
 * @property {Y.Doc} doc
 * @property {unknown} origin of the transactions that apply the room's updates
 * @property {((doc: Y.Doc) => unknown) | undefined} initial
 * @property {{ id: string | null, hadLostAnother: boolean }} user the first that the client has had. Edits are sent only as this user
 * @property {(error: unknown) => void} report
 */

/** The pause after a failure. It doubles with each further one. */
const PAUSE_MS_MIN = 250
const PAUSE_MS_MAX = 30_000

/** The errors that only mean that the connection was bad, or that the cluster was overloaded. */
const OF_CONNECTION = new Set(['unknown', 'never_proposed', 'timeout'])

/** Returns whether the application must learn of a step's error. A hold may last for hours. @param {any} error */
const isReported = (error) => error?.reason === 'held' || !OF_CONNECTION.has(error?.code)

/** Returns the id of the room's document, or `null` if it has none. @param {Tail} tail */
const idOf = ({ seq, id }) => (seq === 0 ? null : id)

export class Link {
  /** Run after each change of the link or its view. */
  listeners = new Listeners()
  /** `behind` follows `current` until the link has caught up again. @type {'loading' | 'current' | 'behind' | 'stopped'} */
  phase = 'loading'
  /** The reason that the link has stopped by itself, or that its last step has failed. @type {ConfluxError | null} */
  failure = null
  tail
  #owner
  #unsubscribe
  #mark = new Mark('', '', null)
  #copy = new RoomCopy()
  /** The update that is being sent. It stays until it has come back through the log. @type {Upload | null} */
  #upload = null
  /** The edits after those of the upload, or `null` if only a comparison can find them. @type {Uint8Array[] | null} */
  #unsent
  /** The cleanups of formats that a reader's Yjs has made by itself. They count as edits once the user may write. @type {Uint8Array[]} */
  #cleanups = []
  /** The whole document at the time of `finish`, or `null` before that. @type {string | null} */
  #final = null

  /** @param {Owner} owner */
  constructor(owner) {
    this.#owner = owner
    this.#unsent = owner.doc.store.clients.size === 0 ? [] : null
    // A view that is open already may be the previous user's, if the client has not noticed a sign-in yet.
    this.tail = owner.room.view('yjsTail', [], { fresh: true })
    this.tail.subscribe(this.#onChange)
    this.#unsubscribe = owner.room.client.subscribe(this.#onChange)
    void this.#repeat(this.#mustRead, this.#read)
    void this.#repeat(this.#mustWrite, this.#write)
    // The view may be refused already. The caller gets the provider first.
    queueMicrotask(this.#onChange)
  }

  get isSaved() {
    return this.#unsent?.length === 0 && this.#upload === null
  }

  /** Takes an edit that was not made by the room. @param {Uint8Array} update @param {boolean} isCleanup */
  add(update, isCleanup) {
    if (isCleanup) this.#cleanups.push(update)
    // While the document loads, `y-indexeddb` adds much that the room has.
    else if (this.phase === 'loading') this.#unsent = null
    else this.#unsent?.push(update)
    this.#onChange()
  }

  /** Leaves the document alone from now on, and stops once its edits are saved. */
  finish() {
    if (this.phase === 'stopped') return
    this.#final = this.isSaved ? '' : encoded(this.#owner.doc)
    this.#onChange()
  }

  /** @param {import('../../types/users.js').ErrorCode} [code] of a failure @param {string} [why] */
  #stop(code, why) {
    if (this.phase === 'stopped') return
    const { room, report } = this.#owner
    this.phase = 'stopped'
    this.failure = code ? new ConfluxError(`${room.name} is no longer saved, because ${why}`, code) : null
    this.tail.close()
    this.#unsubscribe()
    this.#copy = new RoomCopy()
    if (!this.isSaved) report(this.failure)
  }

  #onChange = () => {
    const { user, room, report } = this.#owner
    const { caller, hasLostUser, status } = room.client
    // The document may have the stored edits of a user whom no node has named yet.
    const hasLeftUnnamed = user.id === null && hasLostUser() && !user.hadLostAnother
    if (!hasLeftUnnamed) user.id ??= caller
    if (hasLeftUnnamed || (caller !== null && caller !== user.id))
      this.#stop('unauthorized', 'the user has changed: create a new document and a new provider')
    if (status() === 'closed') this.#stop('closed', 'the client is closed')

    const tail = this.#liveTail()
    if (tail === undefined && this.phase === 'current') this.phase = 'behind'
    if (tail?.right === 'write') this.#unsent?.push(...this.#cleanups.splice(0))
    // The view includes every answered call, unless an import has removed its entry.
    if (tail !== undefined && this.#upload?.isSent && this.#copy.isAtEndOf(tail)) this.#forgetEdits()
    if (this.#final !== null) {
      const isReader = tail?.right === 'read' && this.#unsent !== null && this.phase === 'current'
      if (this.isSaved) this.#stop()
      else if (isReader || this.tail.error()?.code === 'rejected')
        this.#stop('rejected', 'it was closed while its user could not write')
    }
    this.listeners.notify(report)
  }

  /** Lets a comparison find out what the room lacks. */
  #forgetEdits() {
    this.#upload = null
    this.#unsent = null
  }

  /** Returns the view's value if it is current, and if it is that of the document's user. @returns {Tail | undefined} */
  #liveTail() {
    const tail = this.tail.status() === 'ready' ? this.tail.get() : undefined
    return tail?.user === this.#owner.user.id ? tail : undefined
  }

  /** Runs `step` whenever it is due, with a pause after each failure. @param {(tail: Tail) => boolean} isDue @param {(tail: Tail) => Promise<void>} step */
  async #repeat(isDue, step) {
    const waitUntil = (/** @type {() => boolean} */ condition) =>
      until(
        (listener) => this.listeners.add(listener),
        () => this.phase === 'stopped' || condition(),
      )
    const dueTail = () => [this.#liveTail()].find((tail) => tail !== undefined && isDue(tail))
    for (let pause = PAUSE_MS_MIN; this.phase !== 'stopped';) {
      await waitUntil(() => dueTail() !== undefined)
      const tail = dueTail()
      if (tail === undefined) continue
      try {
        await step(tail)
        pause = PAUSE_MS_MIN
      } catch (/** @type {any} */ error) {
        const isUnchanged = () => this.#liveTail()?.right === tail.right && this.tail.get().id === tail.id
        // If the view has changed, the status shows the cause.
        if (isUnchanged() && isReported(error)) {
          this.failure = error
          this.#owner.report(error)
        }
        let isOver = false
        const timer = setTimeout(() => {
          isOver = true
          this.#onChange()
        }, pause)
        this.#onChange()
        await waitUntil(() => isOver || !isUnchanged())
        clearTimeout(timer)
        pause = isOver ? Math.min(2 * pause, PAUSE_MS_MAX) : PAUSE_MS_MIN
        if (this.#liveTail() !== undefined) this.failure = null
      }
      this.#onChange()
    }
  }

  /** Returns whether the room and the page have the same document, although either may lack edits. @param {Tail} tail */
  #isSameDocument = (tail) => idOf(tail) === this.#mark.id && !this.#mark.contradicts(this.#owner.doc)

  /** A document from before a restore has its first content already. @param {Tail} tail */
  #mustAddInitial({ seq, right }) {
    const { doc, initial } = this.#owner
    if (initial === undefined || seq > 0 || right !== 'write') return false
    return [...doc.store.clients.keys()].every((client) => client === doc.clientID)
  }

  /** @param {Tail} tail */
  #mustRead = (tail) =>
    this.phase !== 'current' ||
    !this.#isSameDocument(tail) ||
    !this.#copy.isAtEndOf(tail) ||
    this.#mustAddInitial(tail)

  /** Brings the document one step closer to the room. @param {Tail} tail */
  #read = async (tail) => {
    const { room, doc, initial } = this.#owner
    const cluster = sessionOf(room).clusterId()
    if (cluster !== this.#mark.cluster || idOf(tail) !== this.#mark.id) {
      if (this.#mark.id !== null) this.#startOver()
      this.#mark = new Mark(cluster, room.name, idOf(tail))
      this.#show(this.#mark.updatesFor(doc))
    }
    if (!this.#copy.isAtEndOf(tail)) {
      if (!this.#follow(tail)) await this.#fetchNext()
    } else if (this.#mark.contradicts(doc)) {
      await this.#checkForEnd()
    } else if (this.#mustAddInitial(tail)) {
      const first = new Y.Doc()
      await initial?.(first)
      const upload = new Upload(encoded(first))
      while (!upload.isSent && this.#liveTail()?.seq === 0) await upload.advance(room, IF_EMPTY)
    } else if (this.phase !== 'stopped') this.phase = 'current'
  }

  /** Loads the room's document again. A restore or an import may have removed entries that the copy has. */
  #startOver() {
    if (this.#copy.seq > 0 || this.phase !== 'loading') this.#unsent = null
    if (this.phase === 'current') this.phase = 'behind'
    this.#copy = new RoomCopy()
  }

  /** Stops, unless the room itself has the foreign mark, or another provider has brought a mark before the view has its document. */
  async #checkForEnd() {
    const { room, doc } = this.#owner
    this.#mark.admit(this.#copy.load())
    if (!this.#mark.contradicts(doc)) return
    const fresh = room.view('yjsTail', [], { fresh: true, presence: false })
    const now = await fresh.ready().finally(fresh.close)
    if (idOf(now) !== this.#mark.id || now.seq > this.#copy.seq)
      throw new ConfluxError('the view is behind', 'timeout')
    this.#forgetEdits()
    this.#stop('ended', 'its room has ended: delete the copy that this device may have stored')
  }

  /** Applies the view's next entries. Returns `false` if it has none that the page can use. @param {Tail} tail */
  #follow({ log }) {
    const { seq, time } = this.#copy
    if (seq > 0 && entryAt(log, seq)?.time !== time) return false
    const entries = []
    for (
      let entry = entryAt(log, seq + 1);
      entry !== undefined;
      entry = entryAt(log, seq + 1 + entries.length)
    ) {
      const text = this.#upload?.isBlob(entry.blob) ? this.#upload.text : entry.text
      if (text === undefined) break
      entries.push({ seq: seq + 1 + entries.length, time: entry.time, text })
    }
    this.#apply(entries)
    return entries.length > 0
  }

  /** Applies the base, or some entries. It stops at a blob that a compaction has removed meanwhile. */
  async #fetchNext() {
    const { room } = this.#owner
    const { seq, time } = this.#copy
    /** @type {ReturnType<Views['yjsAfter']>} */
    const { base, entries } = await room.query('yjsAfter', [seq, time])
    if (base !== null) this.#startOver()
    this.#onChange()
    const parts = await download(room, base ? [base] : numbered(entries, seq))
    const tail = this.#liveTail()
    if (tail === undefined || idOf(tail) !== this.#mark.id || parts.length === 0)
      throw new ConfluxError('the log has changed meanwhile', 'timeout')
    this.#apply(parts)
  }

  /** @param {import('./transfer.js').Part[]} parts */
  #apply(parts) {
    this.#copy.add(parts)
    const others = parts.map(({ text }) => text).filter((text) => text !== this.#upload?.text)
    if (others.length < parts.length) this.#upload = null
    if (this.#final === null) this.#show(others)
  }

  /** @param {string[]} texts */
  #show(texts) {
    if (texts.length === 0) return
    const { room, doc, origin, report } = this.#owner
    const onDamage = (/** @type {unknown} */ cause) =>
      report(
        new ConfluxError(`an update of ${room.name} is damaged: ${messageOf(cause)}`, 'invalid', { cause }),
      )
    const waiting = waitingIn(doc)
    try {
      Y.transact(doc, () => applyEach(doc, texts, onDamage), origin, false)
    } catch (error) {
      // An editor's observer has thrown.
      report(error)
    }
    // An edit of another provider may have waited for these updates, and has then taken effect under this origin.
    if (waiting !== '' && waiting !== waitingIn(doc)) this.#unsent = null
  }

  /** @param {Tail} tail */
  #mustWrite = (tail) => {
    if (this.phase !== 'current' || this.isSaved || this.#upload?.isSent || !this.#isSameDocument(tail))
      return false
    return this.#unsent === null || tail.right === 'write'
  }

  /** Finds the edits that the room lacks, or sends the next chunk of them. */
  #write = async () => {
    const { room, doc } = this.#owner
    const id = this.#mark.id ?? null
    if (this.#unsent === null) {
      const known = [...this.#mark.updatesFor(new Y.Doc()), this.#upload?.text ?? '']
      this.#unsent = this.#copy.missingFrom(this.#final ?? encoded(doc), known)
      return
    }
    this.#upload ??= new Upload(toBase64(Y.mergeUpdates(this.#unsent.splice(0))))
    try {
      await this.#upload.advance(room, id)
    } catch (/** @type {any} */ error) {
      const later = this.#unsent ?? []
      if (error.code !== 'rejected' || later.length === 0) throw error
      // The user may have deleted the text that did not fit, or other text to make space. A full document takes deletions alone.
      const deletions = Y.diffUpdate(Y.mergeUpdates(later), Y.encodeStateVector(doc))
      this.#forgetEdits()
      if (error.data?.isFull) await new Upload(toBase64(deletions)).advance(room, id)
      throw error
    }
  }
}
