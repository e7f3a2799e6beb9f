// The document that a room's log describes, without any local edit.
//
// The nodes cannot read updates, so a writer can store a damaged one. Yjs may apply half of it, or hold it back and fail later, inside
// another user's update. Every page and the compaction therefore try each update on this copy first, and all drop the same ones.
// This file has all uses of Yjs's internals: `store.pendingStructs`, `store.pendingDs`, `transaction.local` and the links of items.
import * as Y from 'yjs'

/** After this many changes, the copy folds them into one, from which it can be rebuilt. */
const CHANGES_MAX = 1000

/** Throws unless this version of Yjs has what the copy relies on. */
export function checkYjs() {
  const { store } = new Y.Doc()
  if (store.pendingStructs !== null || store.pendingDs !== null || typeof Y.decodeUpdate !== 'function')
    throw new Error('conflux/yjs needs a version of yjs from 13.6.8 on, and below 14')
}

/**
 * Applies updates. Yjs would tidy formats after a remote change, by deletions that no other copy hears of.
 *
 * @param {Y.Doc} doc
 * @param {Uint8Array[]} updates
 */
function applyWithoutTidying(doc, updates) {
  doc.transact((transaction) => {
    for (const update of updates) Y.applyUpdate(doc, update)
    transaction.local = true
  })
}

/** @param {Y.Item} from @param {'left' | 'right'} side @param {unknown} target */
function leadsTo(from, side, target) {
  for (let item = /** @type {Y.Item | null} */ (from); item !== null; item = item[side])
    if (item === target) return true
  return false
}

/**
 * Returns whether an item lies between its two origins. Otherwise its place would depend on the order of updates.
 *
 * @param {Y.Doc} doc
 * @param {Y.Item} decoded
 */
function isBetweenOrigins({ store }, { id, origin, rightOrigin }) {
  const item = Y.getItem(store, id)
  // The item's parent was deleted.
  if (!(item instanceof Y.Item)) return true
  const hasRight = rightOrigin === null || leadsTo(item, 'right', Y.getItem(store, rightOrigin))
  return hasRight && (origin === null || leadsTo(item, 'left', Y.getItem(store, origin)))
}

export class RoomCopy {
  doc = new Y.Doc()
  /** The updates that make up the copy. @type {Uint8Array[]} */
  #changes = []

  /** Throws if the base is damaged. @param {Uint8Array} [base] the result of a compaction */
  constructor(base) {
    if (base === undefined) return
    applyWithoutTidying(this.doc, [base])
    this.#checkNothingWaits()
    this.#changes.push(base)
  }

  /**
   * Applies an update whole, and returns the change that it has made, if any. Otherwise it throws, and changes nothing.
   *
   * @param {Uint8Array} update
   */
  add(update) {
    const { structs } = Y.decodeUpdate(update)
    if (structs.some(({ length }) => length === 0)) throw new Error('it has an empty item')
    const isInserted = (/** @type {Y.AbstractStruct} */ struct) =>
      struct instanceof Y.Item &&
      struct.rightOrigin !== null &&
      struct.id.clock >= Y.getState(this.doc.store, struct.id.client)
    const inserted = /** @type {Y.Item[]} */ (structs.filter(isInserted))

    let change = /** @type {Uint8Array | null} */ (null)
    const takeChange = (/** @type {Uint8Array} */ made) => {
      change = made
    }
    this.doc.on('update', takeChange)
    try {
      applyWithoutTidying(this.doc, [update])
      this.#checkNothingWaits()
      if (!inserted.every((item) => isBetweenOrigins(this.doc, item)))
        throw new Error('it has an item without a place')
      // The page's own document and the next base must be able to read what Yjs has made of the update.
      if (change !== null) Y.decodeUpdate(change)
    } catch (error) {
      this.#rebuild()
      throw error
    }
    this.doc.off('update', takeChange)

    if (change !== null) this.#changes.push(change)
    if (this.#changes.length > CHANGES_MAX) this.#changes = [Y.encodeStateAsUpdate(this.doc)]
    return change
  }

  /**
   * Returns the update with everything that another document has and this copy lacks, or `null`. Throws if the room would drop it.
   *
   * @param {Y.Doc} other
   */
  missingFrom(other) {
    if (Y.equalSnapshots(Y.snapshot(other), Y.snapshot(this.doc))) return null
    // Yjs would include the edits that wait for others, and the room would drop the whole update because of them.
    const { store } = other
    const { pendingStructs, pendingDs } = store
    Object.assign(store, { pendingStructs: null, pendingDs: null })
    const update = Y.encodeStateAsUpdate(other, Y.encodeStateVector(this.doc))
    Object.assign(store, { pendingStructs, pendingDs })
    // That update has all deletions that were ever made. Its change to a second copy has only the new ones.
    return new RoomCopy(Y.encodeStateAsUpdate(this.doc)).add(update)
  }

  #checkNothingWaits() {
    const { pendingStructs, pendingDs } = this.doc.store
    if (pendingStructs !== null || pendingDs !== null)
      throw new Error('it refers to edits that the document lacks')
  }

  #rebuild() {
    this.doc = new Y.Doc()
    applyWithoutTidying(this.doc, this.#changes)
    if (this.#changes.length > 1) this.#changes = [Y.encodeStateAsUpdate(this.doc)]
  }
}
