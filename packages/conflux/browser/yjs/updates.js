// Applies and compares Yjs updates. Yjs alone decides what an update means: one that refers to missing edits waits inside the document.
import * as Y from 'yjs'
import { entryAt } from '../yjs-kind.js'
import { fromBase64, toBase64 } from './base64.js'

/** A copy folds its updates into one when it has this many. */
const UPDATES_MAX = 5000

/**
 * Applies updates in base64, within a transaction. An update that Yjs cannot read must not keep the later ones from the document.
 *
 * @param {Y.Doc} doc @param {string[]} texts @param {(error: unknown) => void} onDamage
 */
export function applyEach(doc, texts, onDamage) {
  for (const text of texts.filter(Boolean)) {
    try {
      Y.applyUpdate(doc, fromBase64(text))
    } catch (error) {
      onDamage(error)
    }
  }
}

/**
 * Applies updates to a document that no editor shows. Yjs would clean its formats up, by deletions that are sent to no page.
 *
 * @param {Y.Doc} doc @param {string[]} texts @param {(error: unknown) => void} [onDamage]
 */
export function load(doc, texts, onDamage = () => {}) {
  doc.transact((transaction) => {
    applyEach(doc, texts, onDamage)
    // Only a remote transaction is followed by a cleanup.
    transaction.local = true
  })
  return doc
}

/** Returns the whole document as one update in base64. @param {Y.Doc} doc */
export const encoded = (doc) => toBase64(Y.encodeStateAsUpdate(doc))

/** Returns the updates that `change` makes in a temporary document. @param {Y.Doc} doc @param {() => unknown} change */
export function updatesOf(doc, change) {
  /** @type {Uint8Array[]} */
  const made = []
  doc.on('update', (/** @type {Uint8Array} */ update) => made.push(update))
  change()
  return made
}

/** Returns a text that changes when Yjs applies an edit that has waited for another. @param {Y.Doc} doc */
export const waitingIn = ({ store: { pendingStructs, pendingDs } }) =>
  [pendingStructs?.update, pendingDs].map((update) => (update ? toBase64(update) : '')).join('')

/** The updates that a page has got from its room. They become a document only for a comparison, because that needs far more memory. */
export class RoomCopy {
  /** The number and the time of the last entry that the copy includes. */
  seq = 0
  time = 0
  /** @type {string[]} */
  #texts = []

  /** @param {import('./transfer.js').Part[]} parts */
  add(parts) {
    for (const { seq, time, text } of parts) {
      Object.assign(this, { seq, time })
      this.#texts.push(text)
    }
    if (this.#texts.length > UPDATES_MAX) this.#texts = [encoded(this.load())]
  }

  /** @param {Pick<import('../../types/yjs-kind.js').YjsStored, 'seq' | 'log'>} tail */
  isAtEndOf = ({ seq, log }) => this.seq === seq && (seq === 0 || entryAt(log, seq)?.time === this.time)

  load = () => load(new Y.Doc(), this.#texts)

  /** Returns the updates of a document that are neither here nor among the `known` ones. @param {string} whole @param {string[]} known */
  missingFrom(whole, known) {
    const doc = load(this.load(), known)
    return updatesOf(doc, () => load(doc, [whole]))
  }
}
