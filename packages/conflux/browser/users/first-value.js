// The value that a server has rendered for a view. It is shown until the view is live, and never again after that.
// A render may build its value again, so a value is recognized by its content as well as by its identity.
import { isObject } from '../values.js'

/** @typedef {import('./view.js').Snapshot} Snapshot */
/** @typedef {{ readonly caller: string | null, hasLostUser: () => boolean }} Client */

/** @typedef {{ live: { value: unknown, caller: string | null } | null }} Ended has the last value of the view, unless it was refused */

/** A client remembers the contents of this many ended values. */
const ENDED_MAX = 200

/** The objects that have ended. A router may render one again, after a navigation back. @type {WeakSet<object>} */
const endedObjects = new WeakSet()

/** The key of the view for which each object was first passed. @type {WeakMap<object, string>} */
const firstKeys = new WeakMap()

/** For each client: the ended values by their view and digest, and the values of mounted components. @type {WeakMap<Client, { ended: Map<string, Ended>, mounted: Set<FirstValue> }>} */
const memories = new WeakMap()

/** Returns the FNV-1a hash of a text. Devices store some results, in the marks of Yjs documents. @param {string} text */
export function hashOf(text) {
  let hash = 0x811c9dc5
  for (let i = 0; i < text.length; i++) hash = Math.imul(hash ^ text.charCodeAt(i), 0x01000193)
  return hash >>> 0
}

/** Returns a short text that is equal for equal values. If two others collide, a view only loads without its value. @param {unknown} value */
export function digestOf(value) {
  const text = JSON.stringify(value) ?? ''
  return `${text.length}:${hashOf(text)}`
}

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
  #name
  #key
  #digest
  #memory
  /** Set once the value has ended. @type {Ended | null} */
  #ended = null
  /** Whether the value is on the screen already. An end that it had elsewhere then does not count. */
  #isShown = false
  /** The user that the client had when the value was last shown. @type {string | null} */
  #caller = null
  /** @type {Record<'loading' | 'offline', Snapshot>} */
  #snapshots

  /** @param {Client} client @param {string} name @param {string} key identifies the view with its arguments @param {unknown} value @param {string} digest */
  constructor(client, name, key, value, digest) {
    this.#client = client
    this.#name = name
    this.#key = key
    this.#value = value
    this.#digest = digest
    this.#memory = memories.get(client) ?? { ended: new Map(), mounted: new Set() }
    memories.set(client, this.#memory)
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
    const { caller } = this.#client
    const hasOtherUser = this.#client.hasLostUser() || (this.#caller !== null && this.#caller !== caller)
    const isSettled = own.status === 'ready' || own.status === 'refused'
    if (this.#ended === null && (isSettled || hasOtherUser || (!this.#isShown && this.#isKnown()))) this.end()
    if (this.#ended !== null) {
      if (isSettled) this.#ended.live = own.status === 'ready' ? { value: own.value, caller } : null
      return own
    }

    this.#isShown = true
    this.#caller = caller
    return this.#snapshots[/** @type {'loading' | 'offline'} */ (own.status)]
  }

  /** Records that a mounted component has the value. Returns the function that ends this. */
  mount() {
    this.#memory.mounted.add(this)
    return () => void this.#memory.mounted.delete(this)
  }

  /** Keeps the value from being shown again, also by another component. */
  end() {
    const { ended } = this.#memory
    if (isObject(this.#value)) endedObjects.add(Object(this.#value))
    this.#ended = ended.get(this.#key + this.#digest) ?? { live: null }
    ended.set(this.#key + this.#digest, this.#ended)
    const [oldest] = ended.keys()
    if (ended.size > ENDED_MAX) ended.delete(oldest)
  }

  /** Whether the value has ended before, or may be that of the component which this one replaces. */
  #isKnown() {
    if (endedObjects.has(Object(this.#value))) return true
    for (const other of this.#memory.mounted)
      if (other.#name === this.#name && other.#digest === this.#digest && other.#key !== this.#key)
        return true
    const ended = this.#memory.ended.get(this.#key + this.#digest)
    if (ended === undefined) return false
    // A server renders an equal value again as long as the view does not change.
    const { live } = ended
    return live === null || live.caller !== this.#client.caller || digestOf(live.value) !== this.#digest
  }
}
