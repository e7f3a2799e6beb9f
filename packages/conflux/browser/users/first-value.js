// The value that a server has rendered for a view. It is shown until the view is live, and never again after that.

/** @typedef {import('./view.js').Snapshot} Snapshot */
/** @typedef {{ readonly caller: string | null, hasLostUser: () => boolean }} Client */

/** A client remembers this many ended values that are not objects. */
const ENDED_MAX = 1000

/** The objects that have ended. A router may render one again, after a navigation back. @type {WeakSet<object>} */
const endedObjects = new WeakSet()

/** The key of the view for which each object was first passed. @type {WeakMap<object, string>} */
const firstKeys = new WeakMap()

/** The other values that have ended, each with the key of its view. @type {WeakMap<Client, Set<string>>} */
const endedTexts = new WeakMap()

/**
 * Returns whether a value may belong to a view. An object belongs to the first view that gets it.
 *
 * @param {unknown} value
 * @param {string} key
 */
export function mayBelongTo(value, key) {
  if (typeof value !== 'object' || value === null) return value !== undefined
  if (!firstKeys.has(value)) firstKeys.set(value, key)
  return firstKeys.get(value) === key
}

export class FirstValue {
  #client
  #value
  /** Identifies a value that is not an object. */
  #text
  #isOver = false
  /** Whether the value is on the screen already. An end that it had elsewhere then does not count. */
  #isShown = false
  /** The user that the client had when the value was last shown. @type {string | null} */
  #caller = null
  /** @type {Record<'loading' | 'offline', Snapshot>} */
  #snapshots

  /** @param {Client} client @param {string} key identifies the view @param {unknown} value */
  constructor(client, key, value) {
    this.#client = client
    this.#value = value
    this.#text = typeof value === 'object' && value !== null ? null : JSON.stringify([key, value])
    this.#snapshots = {
      loading: Object.freeze({ value, status: 'loading', error: null }),
      offline: Object.freeze({ value, status: 'offline', error: null }),
    }
  }

  /** Returns the snapshot for a server, and for the hydration of its page. */
  rendered() {
    this.#isShown = true
    return this.#snapshots.loading
  }

  /**
   * Returns the snapshot to show in place of the view's own. A value from the device's storage may be older, so it waits, too.
   *
   * @param {Snapshot} own
   */
  over(own) {
    if (this.#isOver) return own
    const { caller } = this.#client
    const hasOtherUser = this.#client.hasLostUser() || (this.#caller !== null && this.#caller !== caller)
    if (
      own.status === 'ready' ||
      own.status === 'refused' ||
      hasOtherUser ||
      (!this.#isShown && this.#hasEnded())
    ) {
      this.end()
      return own
    }
    this.#isShown = true
    this.#caller = caller
    return this.#snapshots[own.status]
  }

  #hasEnded() {
    if (this.#text === null) return endedObjects.has(/** @type {object} */ (this.#value))
    return endedTexts.get(this.#client)?.has(this.#text) === true
  }

  /** Keeps the value from being shown again, also by another component. */
  end() {
    this.#isOver = true
    if (this.#text === null) {
      endedObjects.add(/** @type {object} */ (this.#value))
      return
    }
    const texts = endedTexts.get(this.#client) ?? new Set()
    endedTexts.set(this.#client, texts.add(this.#text))
    const [oldest] = texts
    if (texts.size > ENDED_MAX) texts.delete(oldest)
  }
}
