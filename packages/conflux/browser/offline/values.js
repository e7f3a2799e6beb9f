// The stored values of one user's views. An index lists them, from the one that was written first.
import { frozen } from '../patch.js'
import { parsed } from './record.js'
import { isFull } from './storage.js'

/** @typedef {{ value: any, last: number }} Known a value without predictions, and the number up to which it includes the outbox's calls */

/** @typedef {{ owner: string | null, lengths: [key: string, length: number][] }} Index */

const WRITE_PAUSE_MS = 1000
const LENGTH_MAX = 20_000_000
const COUNT_MAX = 2000

export class Values {
  #storage
  #indexKey
  /** Identifies the outbox whose numbers the values have, and the code that can read them. @type {string | null} */
  #owner = null
  #isClaimed = false
  /** The values for the next write, by key. `null` deletes one. @type {Map<string, Known | null>} */
  #unwritten = new Map()
  /** Set during the pause after a write. @type {ReturnType<typeof setTimeout> | undefined} */
  #timer

  /** @param {import('./storage.js').Storage} storage @param {string} indexKey */
  constructor(storage, indexKey) {
    this.#storage = storage
    this.#indexKey = indexKey
  }

  /** Sets the owner of the values that are read and written from now on. @param {string | null} owner */
  use(owner) {
    this.#owner = owner
    this.#isClaimed = false
    this.#unwritten.clear()
  }

  /** @param {string} viewKey @returns {Promise<Known | null>} */
  async get(viewKey) {
    const key = this.#indexKey + viewKey
    const unwritten = this.#unwritten.get(key)
    if (unwritten !== undefined) return unwritten
    const stored = parsed(await this.#storage.get(key).catch(() => undefined))
    return stored !== null && stored.owner === this.#owner ? frozen(stored) : null
  }

  /** @param {string} viewKey @param {Known | null} known `null` deletes the value */
  set(viewKey, known) {
    this.#unwritten.set(this.#indexKey + viewKey, known)
    if (this.#timer === undefined) this.#writeAfter(0)
  }

  /** Writes the changed values now. */
  async flush() {
    clearTimeout(this.#timer)
    this.#timer = undefined
    if (this.#unwritten.size === 0) return
    const owner = this.#owner
    const texts = Array.from(this.#unwritten, ([key, known]) => ({
      key,
      text: known === null ? undefined : JSON.stringify({ owner, ...known }),
    }))
    this.#unwritten.clear()
    // Only a tab's first write takes the index over. Two versions of the page would otherwise keep deleting each other's values.
    const claims = !this.#isClaimed
    this.#isClaimed = true
    try {
      await this.#storage.update(this.#indexKey, (text) => this.#writes(text, owner, texts, claims), false)
    } catch (error) {
      if (claims) this.#isClaimed = false
      // Some of the old values may be those that had to be deleted.
      if (isFull(error)) await this.clear().catch(() => {})
    }
  }

  /** Deletes all stored values. @param {boolean} [isFinal] whether other tabs must stop writing, too */
  clear(isFinal = false) {
    const change = (/** @type {string | undefined} */ text) => {
      const { owner, lengths } = indexIn(text)
      const index = isFinal || owner === null ? undefined : JSON.stringify({ owner, lengths: [] })
      return new Map([...lengths.map(([key]) => deletion(key)), [this.#indexKey, index]])
    }
    return this.#storage.update(this.#indexKey, change, isFinal)
  }

  /** @param {number} ms */
  #writeAfter(ms) {
    this.#timer = setTimeout(() => {
      const isBusy = this.#unwritten.size > 0
      void this.flush()
      if (isBusy) this.#writeAfter(WRITE_PAUSE_MS)
    }, ms)
  }

  /**
   * Returns the writes in an order in which a crash leaves no value that the index lacks.
   *
   * @param {string | undefined} indexText @param {string | null} owner @param {{ key: string, text: string | undefined }[]} texts @param {boolean} claims
   * @returns {import('./storage.js').Writes}
   */
  #writes(indexText, owner, texts, claims) {
    const index = indexIn(indexText)
    if (index.owner !== owner && !claims) return new Map()
    const lengths = new Map(index.owner === owner ? index.lengths : [])
    for (const { key, text } of texts) {
      lengths.delete(key)
      if (text !== undefined) lengths.set(key, key.length + text.length)
    }
    let total = [...lengths.values()].reduce((sum, length) => sum + length, 0)
    for (const [key, length] of lengths) {
      if (total <= LENGTH_MAX && lengths.size <= COUNT_MAX) break
      lengths.delete(key)
      total -= length
    }

    /** @type {import('./storage.js').Writes} */
    const writes = new Map(index.lengths.filter(([key]) => !lengths.has(key)).map(([key]) => deletion(key)))
    writes.set(this.#indexKey, JSON.stringify({ owner, lengths: [...lengths] }))
    for (const { key, text } of texts) if (lengths.has(key)) writes.set(key, text)
    return writes
  }
}

/** @param {string | undefined} text @returns {Index} */
function indexIn(text) {
  const index = parsed(text)
  return Array.isArray(index?.lengths) ? index : { owner: null, lengths: [] }
}

/** @param {string} key @returns {[string, string | undefined]} */
const deletion = (key) => [key, undefined]
