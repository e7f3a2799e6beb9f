// The stored values of one user's views. An index lists them, from the one that was written first.
import { frozen } from '../patch.js'
import { parsed } from './record.js'
import { isFull } from './storage.js'

/** @typedef {{ value: any, last: number }} Known a value without predictions, and the number up to which it includes the outbox's calls */

/** @typedef {{ key: string, known: Known | null, text: string | undefined }} ValueChange */

/** @typedef {{ owner: string | null, lengths: [key: string, length: number][] }} Index */

/** The pause after a write grows with its size, because the page has to serialize each value again. */
const WRITE_PAUSE_MS_MIN = 100
const WRITE_PAUSE_MS_MAX = 1000
const LENGTH_PER_MS = 1000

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
  /** The values whose write has begun, and has not ended. @type {Map<string, Known | null>} */
  #writing = new Map()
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
    this.#writing.clear()
    if (this.#handed().size > 0) this.#writeSoon()
    // Any text that is there belongs to an earlier owner.
    else this.#setHanded(new Map())
  }

  /** @param {string} viewKey @returns {Promise<Known | null>} */
  async get(viewKey) {
    const key = this.#indexKey + viewKey
    const pending = [this.#unwritten, this.#writing, this.#handed()].find((values) => values.has(key))
    if (pending !== undefined) return frozen(pending.get(key))
    const stored = parsed(await this.#storage.get(key).catch(() => undefined))
    return stored !== null && stored.owner === this.#owner ? frozen(stored) : null
  }

  /** @param {string} viewKey @param {Known | null} known `null` deletes the value */
  set(viewKey, known) {
    this.#unwritten.set(this.#indexKey + viewKey, known)
    this.#writeSoon()
  }

  /** Begins to write the changed values now, and those that any page has handed over. Returns the length of the changed ones. */
  flush() {
    clearTimeout(this.#timer)
    this.#timer = undefined
    if (this.#unwritten.size === 0 && this.#handed().size === 0) return 0
    const changes = this.#changesOf(this.#unwritten)
    for (const { key, known } of changes) this.#writing.set(key, known)
    this.#unwritten.clear()
    void this.#write(changes)
    return changes.reduce((sum, { key, text = '' }) => sum + key.length + text.length, 0)
  }

  /** @param {Map<string, Known | null>} values @returns {ValueChange[]} */
  #changesOf(values) {
    const owner = this.#owner
    const textOf = (/** @type {Known | null} */ known) =>
      known === null ? undefined : JSON.stringify({ owner, ...known })
    return Array.from(values, ([key, known]) => ({ key, known, text: textOf(known) }))
  }

  /** @param {ValueChange[]} changes */
  async #write(changes) {
    const owner = this.#owner
    // Only a tab's first write takes the index over. Two versions of the page would otherwise keep deleting each other's values.
    const claims = !this.#isClaimed
    this.#isClaimed = true
    // The write may run much later. A change that was handed over meanwhile must not replace what the next page has stored.
    const latest = () => changes.filter(({ key, known }) => this.#writing.get(key) === known)
    /** @type {string | undefined} */
    let handedText
    const change = (/** @type {string | undefined} */ indexText) => {
      if (owner !== this.#owner) return new Map()
      handedText = this.#handedText()
      return this.#writes(indexText, owner, [...this.#changesOf(this.#handed()), ...latest()], claims)
    }
    try {
      await this.#storage.update(this.#indexKey, change, false)
      if (handedText !== undefined && handedText === this.#handedText()) this.#setHanded(new Map())
    } catch (error) {
      if (claims) this.#isClaimed = false
      // Some of the old values may be those that had to be deleted.
      if (isFull(error)) await this.clear().catch(() => {})
    }
    for (const { key } of latest()) this.#writing.delete(key)
  }

  /** Leaves the values that are not stored yet to the next write of any page. No browser completes a write that an unloading page begins. */
  handOver() {
    const own = [...this.#writing, ...this.#unwritten]
    if (own.length === 0) return
    const earlier = this.#handed()
    if (this.#setHanded(new Map([...earlier, ...own]))) {
      this.#writing.clear()
      this.#unwritten.clear()
      return
    }
    // The values do not fit, but the deletions may. They are small, and matter most.
    this.#setHanded(new Map([...earlier, ...own.filter(([, known]) => known === null)]))
  }

  #handedText() {
    return this.#storage.handover?.get(this.#indexKey)
  }

  /** Returns the values of this owner that pages have handed over. @returns {Map<string, Known | null>} */
  #handed() {
    const { owner, values } = parsed(this.#handedText()) ?? {}
    const isValid = Array.isArray(values) && values.every(Array.isArray)
    return new Map(isValid && owner === this.#owner ? /** @type {[string, Known | null][]} */ (values) : [])
  }

  /** Returns whether they are stored. @param {Map<string, Known | null>} values */
  #setHanded(values) {
    const text = values.size === 0 ? undefined : JSON.stringify({ owner: this.#owner, values: [...values] })
    return this.#storage.handover?.set(this.#indexKey, text)
  }

  /** Deletes all stored values. @param {boolean} [isFinal] whether other tabs must stop writing, too */
  clear(isFinal = false) {
    this.#setHanded(new Map())
    const change = (/** @type {string | undefined} */ text) => {
      const { owner, lengths } = indexIn(text)
      const index = isFinal || owner === null ? undefined : JSON.stringify({ owner, lengths: [] })
      return new Map([...lengths.map(([key]) => deletion(key)), [this.#indexKey, index]])
    }
    return this.#storage.update(this.#indexKey, change, isFinal)
  }

  #writeSoon() {
    if (this.#timer === undefined) this.#writeAfter(0)
  }

  /** @param {number} ms */
  #writeAfter(ms) {
    this.#timer = setTimeout(() => {
      const length = this.flush()
      if (length > 0)
        this.#writeAfter(Math.min(WRITE_PAUSE_MS_MIN + length / LENGTH_PER_MS, WRITE_PAUSE_MS_MAX))
    }, ms)
  }

  /**
   * Returns the writes in an order in which a crash leaves no value that the index lacks.
   *
   * @param {string | undefined} indexText @param {string | null} owner @param {ValueChange[]} texts @param {boolean} claims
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
