// The provider, as applications and editors see it. A `Link` does its work.
import * as Y from 'yjs'
import { checkOptions } from '../users/checks.js'
import { ConfluxError } from '../users/conflux-error.js'
import { invalid } from '../users/errors.js'
import { Listeners, until } from '../users/listeners.js'
import { Cursors } from './cursors.js'
import { Link } from './link.js'
import { correctOrigins } from './undo.js'
import { fetchVersion, restoreDocument } from './versions.js'

/** Returns whether Yjs has only removed redundant formats after a remote change. @param {Y.Transaction} transaction */
function isCleanup(transaction) {
  const { origin, beforeState, afterState, deleteSet } = transaction
  let isOnlyFormats = origin === null && [...afterState].every(([id, clock]) => beforeState.get(id) === clock)
  Y.iterateDeletedStructs(transaction, deleteSet, (/** @type {any} */ item) => {
    isOnlyFormats &&= item.content instanceof Y.ContentFormat
  })
  return isOnlyFormats
}

export class Provider extends Y.AbstractConnector {
  // Editors read these, under the names of y-websocket and of Hocuspocus.
  document = this.doc
  synced = false
  isSynced = false
  hasUnsyncedChanges = true
  /** @type {import('./link.js').Owner} */
  #owner
  /** `stopped` is final, and has a reason. @type {{ is: 'connected', cursors?: Cursors } | { is: 'disconnected' } | { is: 'stopped', reason: ConfluxError }} */
  #state = { is: 'disconnected' }
  /** The last link, unless the document has changed since `disconnect`. @type {Link | null} */
  #link = null
  #listeners = new Listeners()
  /** The values that were last reported. */
  #announced = { view: '', status: 'disconnected' }
  /** The transactions of a reader in which Yjs has only cleaned formats up. @type {WeakSet<Y.Transaction>} */
  #cleanups = new WeakSet()

  /** @param {import('../../types/users.js').Room} room @param {Y.Doc} doc @param {import('../../types/yjs.js').ProvideOptions} options */
  constructor(room, doc, options) {
    checkOptions('provide', options, ['awareness', 'connect', 'initial', 'onError'])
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
    const { awareness, connect = true, initial, onError = console.error } = options
    if (awareness !== undefined && awareness?.doc !== doc)
      throw invalid(
        'the option awareness must be an Awareness of the same document, as in new Awareness(ydoc)',
      )
    if (initial !== undefined && typeof initial !== 'function')
      throw invalid(
        "the option initial must be a function, as in (doc) => doc.getText('code').insert(0, 'Hello')",
      )
    // `onError` runs later, so that it finds the provider in a consistent state.
    const report = (/** @type {any} */ error) =>
      void Promise.resolve(error).then(onError).catch(console.error)
    const user = { id: room.client.caller, hadLostAnother: room.client.hasLostUser() }
    super(doc, awareness)
    this.#owner = { room, doc, origin: this, initial, user, report }
    doc.on('beforeObserverCalls', this.#onTransaction)
    doc.on('update', this.#onUpdate)
    doc.on('destroy', this.close)
    if (connect) this.connect()
  }

  /** The link, while the provider is connected. */
  get #active() {
    return this.#state.is === 'connected' ? this.#link : null
  }

  status = () => {
    if (this.#state.is === 'stopped') return 'refused'
    const status = this.#active?.tail.status() ?? 'offline'
    return status === 'ready' && this.#active?.phase === 'loading' ? 'loading' : status
  }

  error = () => (this.#state.is === 'stopped' ? this.#state.reason : (this.#active?.tail.error() ?? null))

  canWrite = () => this.#active?.tail.get()?.right === 'write'

  isSaved = () => this.#link !== null && this.#link.phase !== 'loading' && this.#link.isSaved

  subscribe = (/** @type {() => void} */ listener) => this.#listeners.add(listener)

  connect = () => {
    if (this.#state.is !== 'disconnected') return
    const { room, report } = this.#owner
    this.#link = new Link(this.#owner)
    this.#link.listeners.add(this.#onLink)
    this.#state = { is: 'connected', cursors: this.awareness && new Cursors(room, this.awareness, report) }
  }

  disconnect = () => {
    if (this.#state.is === 'connected') this.#leave({ is: 'disconnected' })
  }

  close = () => {
    if (this.#state.is === 'stopped') return
    const { room, doc, report } = this.#owner
    if (this.#link === null && doc.store.clients.has(doc.clientID))
      report(
        new ConfluxError(
          `${room.name} lacks edits, because its provider was closed while it was disconnected`,
          'closed',
        ),
      )
    this.#leave({ is: 'stopped', reason: new ConfluxError('the provider is closed', 'closed') })
  }

  destroy = this.close

  /** @param {string} name @param {(...args: any[]) => void} handler */
  on(name, handler) {
    // Tiptap's `UniqueID` waits for this event, even if its editor is created later.
    const isWaiting = () => this['_observers'].get(name)?.has(handler)
    if (name === 'synced' && this.synced)
      queueMicrotask(() => this.synced && isWaiting() && handler({ state: true }))
    return super.on(name, handler)
  }

  setAwarenessField = (/** @type {string} */ key, /** @type {unknown} */ value) =>
    this.awareness?.setLocalStateField(key, value)

  saveVersion = async (/** @type {string} */ name) => {
    await this.#untilWritable(this.isSaved)
    return this.#owner.room.perform('yjsSaveVersion', [name])
  }

  readVersion = (/** @type {string} */ id) => fetchVersion(this.#owner.room, id)

  restoreVersion = async (/** @type {string} */ id) => {
    const version = await this.readVersion(id)
    await this.#untilWritable(() => this.synced)
    restoreDocument(this.doc, version)
  }

  removeVersion = (/** @type {string} */ id) => this.#owner.room.perform('yjsRemoveVersion', [id])

  /** Resolves once a condition holds. Rejects if the provider cannot write, because it might then wait for hours. @param {() => boolean} condition */
  #untilWritable(condition) {
    const subscribe = (/** @type {() => void} */ check) => this.#link?.listeners.add(check) ?? (() => {})
    return until(subscribe, () => {
      const status = this.status()
      if (status === 'offline') return new ConfluxError('the document is offline', 'never_proposed')
      if (status === 'ready' && !this.canWrite())
        return new ConfluxError('You may only read this document.', 'rejected')
      return this.error() ?? ((status === 'ready' && condition()) || (this.#active?.failure ?? false))
    })
  }

  /** @param {{ is: 'disconnected' } | { is: 'stopped', reason: ConfluxError }} next */
  #leave(next) {
    const before = this.#state
    this.#state = next
    if (before.is === 'connected') {
      before.cursors?.close(this.#link?.failure?.code !== 'unauthorized')
      this.#link?.finish()
    }
    this.#announce()
  }

  #onLink = () => {
    const reason = this.#active?.phase === 'stopped' ? this.#active.failure : null
    if (reason) this.#leave({ is: 'stopped', reason })
    else this.#announce()
  }

  /** This event precedes the collection of the deleted items, and the encoding of the update. @param {Y.Transaction} transaction */
  #onTransaction = (transaction) => {
    correctOrigins(transaction)
    if (this.#active !== null && !this.canWrite() && isCleanup(transaction)) this.#cleanups.add(transaction)
  }

  /** @param {Uint8Array} update @param {unknown} origin @param {Y.Doc} _ @param {Y.Transaction} transaction */
  #onUpdate = (update, origin, _, transaction) => {
    if (origin === this) return
    if (this.#active !== null) return this.#active.add(update, this.#cleanups.has(transaction))
    this.#link = null
    this.#announce()
    if (this.#state.is !== 'stopped') return
    this.doc.off('beforeObserverCalls', this.#onTransaction)
    this.doc.off('update', this.#onUpdate)
    this.doc.off('destroy', this.close)
  }

  #announce() {
    const before = { ...this.#announced, synced: this.synced, hasUnsyncedChanges: this.hasUnsyncedChanges }
    const isReady = this.#active?.tail.status() === 'ready'
    const isTrying = this.#active !== null && this.error() === null
    const status = isReady ? 'connected' : isTrying ? 'connecting' : 'disconnected'
    const synced = isReady && this.#active?.phase === 'current'
    const hasUnsyncedChanges = !this.isSaved()
    const view = `${this.status()} ${this.canWrite()} ${hasUnsyncedChanges} ${synced}`
    this.#announced = { view, status }
    Object.assign(this, { synced, isSynced: synced, hasUnsyncedChanges })
    try {
      // A handler may change the provider, and has then caused newer events.
      if (hasUnsyncedChanges !== before.hasUnsyncedChanges)
        this.emit('unsyncedChanges', [{ number: Number(this.hasUnsyncedChanges) }])
      if (status !== before.status) this.emit('status', [{ status }])
      if (this.synced && !before.synced) this.emit('synced', [{ state: true }])
      if (this.synced === synced && synced !== before.synced) this.emit('sync', [synced])
    } catch (error) {
      this.#owner.report(error)
    }
    if (view !== before.view) this.#listeners.notify(this.#owner.report)
  }
}
