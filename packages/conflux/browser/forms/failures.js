// The failures of labelled actions. They outlive the component in which an action has begun.
import { errorOf } from './hooks.js'

/** @typedef {{ label: string, error: Error }} Failure */

/** @type {readonly Failure[]} */
export const NO_FAILURES = Object.freeze([])

class PreviousUserError extends Error {
  /** @override */
  name = 'PreviousUserError'
}

export class Failures {
  #users
  #report
  #caller
  #list = NO_FAILURES
  /** @type {Set<() => void>} */
  #listeners = new Set()

  /** @param {import('./hooks.js').Users} users @param {(error: Error) => void} report gets a failure whose user has left */
  constructor(users, report) {
    this.#users = users
    this.#report = report
    this.#caller = users.caller
  }

  get = () => {
    if (this.#caller !== this.#users.caller) {
      this.#caller = this.#users.caller
      this.#list = NO_FAILURES
    }
    return this.#list
  }

  subscribe = (/** @type {() => void} */ listener) => {
    const unsubscribe = this.#users.subscribe(listener)
    this.#listeners.add(listener)
    return () => {
      unsubscribe()
      this.#listeners.delete(listener)
    }
  }

  add = (/** @type {string} */ label, /** @type {unknown} */ thrown) =>
    this.#replace([...this.#without(label), { label, error: errorOf(thrown) }])

  dismiss = (/** @type {string} */ label) => {
    const rest = this.#without(label)
    if (rest.length < this.#list.length) this.#replace(rest)
  }

  attempt = (/** @type {string} */ label, /** @type {() => unknown} */ act) =>
    this.track(label, act).catch(() => {})

  /** Like `attempt`, but it also rejects with the failure. @param {string} label @param {() => unknown} act */
  async track(label, act) {
    const { caller } = this.#users
    this.dismiss(label)
    try {
      await act()
    } catch (thrown) {
      // An action that begins before the caller is known belongs to the first caller.
      if (caller === null || caller === this.#users.caller) this.add(label, thrown)
      else
        this.#report(
          new PreviousUserError('An action has failed after its user has left.', { cause: errorOf(thrown) }),
        )
      throw thrown
    }
  }

  /** @param {string} label */
  #without(label) {
    return this.get().filter((failure) => failure.label !== label)
  }

  /** @param {readonly Failure[]} list */
  #replace(list) {
    this.#list = list
    for (const listener of this.#listeners) listener()
  }
}
