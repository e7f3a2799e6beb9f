// Subscriptions, and waiting for a condition on them.
import { invalid, kindOf } from './errors.js'

/** Callbacks, which may be added and removed while they run. */
export class Listeners {
  /** @type {Set<{ run: (() => void) | null }>} */
  #entries = new Set()
  /** A copy of `#entries`, which is reused until they change. @type {{ run: (() => void) | null }[] | null} */
  #list = null

  get isEmpty() {
    return this.#entries.size === 0
  }

  /** @param {() => void} listener @returns {() => void} unsubscribes */
  add(listener) {
    if (typeof listener !== 'function')
      throw invalid(`a listener must be a function, got ${kindOf(listener)}`)
    /** @type {{ run: (() => void) | null }} */
    const entry = { run: listener }
    this.#entries.add(entry)
    this.#list = null
    return () => {
      entry.run = null
      this.#entries.delete(entry)
      this.#list = null
    }
  }

  /** @param {(error: unknown) => void} onError */
  notify(onError) {
    this.#list ??= [...this.#entries]
    for (const { run } of this.#list) {
      try {
        run?.()
      } catch (error) {
        onError(error)
      }
    }
  }
}

/**
 * Resolves once `outcome` returns `true`, and rejects once it returns an error.
 *
 * @param {(listener: () => void) => () => void} subscribe @param {() => Error | boolean} outcome @returns {Promise<void>}
 */
export function until(subscribe, outcome) {
  return new Promise((resolve, reject) => {
    const check = () => {
      const result = outcome()
      if (result === false) return
      unsubscribe()
      if (result === true) resolve()
      else reject(result)
    }
    const unsubscribe = subscribe(check)
    check()
  })
}
