// Moves long updates between a page and its room, in chunks.
import { randomHex } from '../connection.js'

/** @typedef {import('../../types/users.js').Room} Room */
/** @typedef {{ seq: number, time: number, text: string }} Part an entry or a base, with its update. That of an empty base is empty */

/** A message of a page may have 64 KiB. */
const CHUNK_LENGTH = 48_000

/** Returns the members of a room's client that are not public. @param {{ client: any }} room @returns {{ clusterId: () => string, onPing: (listener: () => void) => () => void }} */
export const sessionOf = ({ client }) => client[Symbol.for('conflux.session')]

/** Adds their numbers to the entries that follow one. @template Entry @param {Entry[]} entries @param {number} seq */
export const numbered = (entries, seq) => entries.map((entry, nth) => ({ ...entry, seq: seq + 1 + nth }))

/**
 * Fetches the blobs of entries or of a base. The result ends before the first blob that a compaction has removed.
 *
 * @param {Room} room @param {{ seq: number, time: number, text?: string, blob?: string | null }[]} entries
 */
export async function download(room, entries) {
  /** @type {Part[]} */
  const parts = []
  for (const { seq, time, text = '', blob } of entries) {
    const chunks = [text]
    for (let next = blob ? 0 : null; next !== null;) {
      /** @type {{ chunks: string[], next: number | null } | null} */
      const answer = await room.query('yjsBlob', [blob, next])
      if (answer === null) return parts
      chunks.push(answer.chunks.join(''))
      next = answer.next
    }
    parts.push({ seq, time, text: chunks.join('') })
  }
  return parts
}

/** An update on its way to the room. It has one call under way at a time, so that the page's other calls can pass it. */
export class Upload {
  #id = randomHex(12)
  /** The number of the next chunk. */
  #next = 0

  /** @param {string} text */
  constructor(text) {
    this.text = text
  }

  get isSent() {
    return this.#next * CHUNK_LENGTH >= this.text.length
  }

  /** Returns whether the room has stored this update as a blob with that key. @param {string | undefined} key */
  isBlob = (key) => key?.startsWith(`u${this.#id}-`)

  /** Sends the next chunk. It can be repeated after any error. @param {Room} room @param {string | null} documentId */
  async advance(room, documentId) {
    const start = this.#next * CHUNK_LENGTH
    const chunk = this.text.slice(start, start + CHUNK_LENGTH)
    const remaining = this.text.length - start - chunk.length
    try {
      if (chunk === this.text) await room.perform('yjsPush', [chunk, documentId])
      else await room.perform('yjsUpload', [this.#id, this.#next, chunk, remaining, documentId])
      this.#next += 1
    } catch (/** @type {any} */ error) {
      // The room may have a chunk whose answer was lost, or have removed the upload.
      if (error.code === 'rejected') this.#next = error.data?.next ?? 0
      if (error.code === 'rejected' && this.#next === 0) this.#id = randomHex(12)
      if (error.data?.next === undefined) throw error
    }
  }
}
