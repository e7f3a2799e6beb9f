// The texts that a user has typed and not yet sent. They are in `localStorage`, or in memory if that cannot take them.

/** The key of the device's last user, while that user has drafts. A page that has opened in an outage needs it to sign out. */
const LAST_OWNER = 'conflux:draft-owner'

/** Returns `undefined` if the storage is missing, forbidden or full. @template T @param {(storage: Storage) => T} use */
function withStorage(use) {
  if (!globalThis.document) return undefined
  try {
    return use(localStorage)
  } catch {
    return undefined
  }
}

export const lastOwner = () => withStorage((storage) => storage.getItem(LAST_OWNER)) ?? null

export class Drafts {
  #owner
  #prefix
  /** The texts that are not in the storage. `null` stands for a deleted one. @type {Map<string, string | null>} */
  #unstored = new Map()
  /** @type {Set<() => void>} */
  #listeners = new Set()
  /** Gets all later writes, once the unknown owner is known. @type {Drafts | null} */
  #heir = null
  #isForgotten = false

  /** @param {string | null} owner the drafts of an unknown owner stay in memory */
  constructor(owner) {
    this.#owner = owner
    this.#prefix = owner === null ? null : `conflux:draft:${JSON.stringify(owner)}:`
  }

  get isEmpty() {
    return this.#keys().every((key) => this.get(key) === null)
  }

  /** @param {string} key @returns {string | null} */
  get(key) {
    if (this.#heir !== null) return this.#heir.get(key)
    if (this.#unstored.has(key)) return this.#unstored.get(key) ?? null
    return this.#withStorage((storage, prefix) => storage.getItem(prefix + key)) ?? null
  }

  /** @param {string} key @param {string | null} text `null` deletes the draft @returns {void} */
  set(key, text) {
    if (this.#heir !== null) return this.#heir.set(key, text)
    if (this.#isForgotten) return
    this.#unstored.set(key, text)
    this.#withStorage((storage, prefix) => {
      if (text === null) storage.removeItem(prefix + key)
      else storage.setItem(prefix + key, text)
      this.#unstored.delete(key)
    })
    this.markOwner()
    for (const listener of this.#listeners) listener()
  }

  /** Calls `listener` when a draft may have changed, also in another tab. @param {() => void} listener */
  subscribe = (listener) => {
    this.#listeners.add(listener)
    globalThis.window?.addEventListener?.('storage', listener)
    return () => {
      this.#listeners.delete(listener)
      globalThis.window?.removeEventListener?.('storage', listener)
    }
  }

  /** Records that the owner is the device's last user. */
  markOwner() {
    const owner = this.#owner
    if (owner === null) return
    withStorage((storage) =>
      this.isEmpty ? storage.removeItem(LAST_OWNER) : storage.setItem(LAST_OWNER, owner),
    )
  }

  /** Appends each text to the heir's own, which the page could not show while the user was unknown. @param {Drafts} heir */
  handTo(heir) {
    for (const [key, text] of this.#unstored)
      if (text !== null) heir.set(key, [heir.get(key), text].filter(Boolean).join(' '))
    this.#heir = heir
  }

  /** Deletes all drafts. A call that fails afterwards cannot put its text back. */
  forget() {
    for (const key of this.#keys()) this.set(key, null)
    this.#isForgotten = true
  }

  #keys() {
    const stored = this.#withStorage((storage, prefix) =>
      Object.keys(storage)
        .filter((name) => name.startsWith(prefix))
        .map((name) => name.slice(prefix.length)),
    )
    return [...this.#unstored.keys(), ...(stored ?? [])]
  }

  /** @template T @param {(storage: Storage, prefix: string) => T} use */
  #withStorage(use) {
    const prefix = this.#prefix
    return prefix === null ? undefined : withStorage((storage) => use(storage, prefix))
  }
}
