// Marks a page's document as a copy of one document in one room.
//
// An empty room gets all the content of a page's document, unless the room has ended since it had that content. The page may not have seen
// that end: `y-indexeddb` keeps a document for as long as it likes. The mark is therefore part of the document. It consists of the clocks of
// two made-up Yjs clients, which have no content. The clients stand for the room and its cluster, so a restored cluster takes every copy.
// The clocks stand for the document's id. Their sum is fixed, so the mark of any other id advances one of them.
import * as Y from 'yjs'
import { hashOf } from '../users/first-value.js'
import { toBase64 } from './base64.js'

const CLOCK_SUM = 2 ** 24

export class Mark {
  /** The clock of each client. @type {[number, number][]} */
  #clocks

  /**
   * @param {string} cluster @param {string} room
   * @param {string | null | undefined} id `null` if the room has no document, and `undefined` while a deploy has gone back to 0.1.14
   */
  constructor(cluster, room, id) {
    const first = 1 + (hashOf(id ?? '') % (CLOCK_SUM - 1))
    const clocks = id === undefined ? [] : id === null ? [0, 0] : [first, CLOCK_SUM - first]
    this.#clocks = clocks.map((clock, nth) => [hashOf(`${nth} ${cluster} ${room}`), clock])
    this.cluster = cluster
    this.id = id
  }

  /** Accepts the marks in the room's own document, which it has if it was filled from an export of an earlier one. @param {Y.Doc} doc */
  admit({ store }) {
    this.#clocks = this.#clocks.map(([client, clock]) => [client, Math.max(clock, Y.getState(store, client))])
  }

  /** Returns whether a document is a copy of another document that the room has had. @param {Y.Doc} doc */
  contradicts({ store }) {
    return this.#clocks.some(([client, clock]) => Y.getState(store, client) > clock)
  }

  /** Returns the update that marks a document, unless it needs none. @param {Y.Doc} doc */
  updatesFor({ store }) {
    if (this.#clocks.every(([client, clock]) => Y.getState(store, client) >= clock)) return []
    // Each client has one struct of the kind 0, which is a run of collected items, from the clock 0 on. No deletion follows.
    const numbers = [2, ...this.#clocks.flatMap(([client, clock]) => [1, client, 0, 0, clock]), 0]
    const encoder = new Y.UpdateEncoderV1()
    for (const number of numbers) encoder.writeLen(number)
    return [toBase64(encoder.toUint8Array())]
  }
}
