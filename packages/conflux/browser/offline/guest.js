// Keeps the secret of a guest in the storage, because there may be no `localStorage`.
import { isSecret, storeSecret, storedSecret } from '../users/identity.js'
import { ANSWER_MS_MAX, STORAGE_MS_MAX, inTime } from './storage.js'

const KEY = 'conflux:guest'

export class Guest {
  /** Whether the storage has the secret that the client uses. */
  isKept = false
  #storage
  #identity
  /** The read that is under way. @type {Promise<void> | null} */
  #loading = null

  /** @param {import('./storage.js').Storage} storage @param {import('../users/identity.js').Identity} identity */
  constructor(storage, identity) {
    this.#storage = storage
    this.#identity = identity
  }

  /** Gives the client the stored secret. If there is none, a guest gets a new one. @param {boolean} isGuest */
  async load(isGuest) {
    if (this.#identity.hasGivenGuest) return
    // The user may have deleted the site's data since the last connection.
    this.#loading ??= this.#read(isGuest).finally(() => (this.#loading = null))
    // A guest who connected without the secret would be another user, whose calls belong to no one afterwards.
    const isNeeded = isGuest && !this.isKept && storedSecret() === undefined
    await inTime(this.#loading, isNeeded ? ANSWER_MS_MAX : STORAGE_MS_MAX)
  }

  /** @param {boolean} isGuest */
  async #read(isGuest) {
    /** @type {string | undefined} */
    let secret
    const change = (/** @type {string | undefined} */ stored) => {
      secret = storedSecret() ?? (isSecret(stored) ? stored : undefined)
      if (isGuest) secret ??= this.#identity.guestSecret()
      return new Map(secret === stored ? [] : [[KEY, secret]])
    }
    try {
      if (change(await this.#storage.get(KEY)).size > 0) await this.#storage.update(KEY, change, true)
    } catch {
      // The next connection tries again.
      return
    }
    // A page may clear `localStorage`, and the next one may find the storage broken.
    if (secret !== undefined) storeSecret(secret)
    this.#identity.guest = secret ?? this.#identity.guest
    this.isKept = secret !== undefined
  }
}
