'use strict'
// The editions of a container that a node can run. A cluster switches from one to another at one index, on all nodes.
//
// Besides the application's own, they are that of `previous`, each with fewer top-level keys, and each under the rules of the package's
// first release. A node runs the one whose digest its cluster has, and the cluster upgrades once all voters have the same own edition.

const { Broken, Container, isRecord } = require('./container')
const { wrong } = require('./options')

/** The limits of the editions with fewer keys: their number, and the total length of their initial states. */
const VARIANTS_MAX = 256
const VARIANTS_LENGTH_MAX = 4 << 20

/** @typedef {import('./container').Batch} Batch */

class Edition {
  /**
   * @param {InstanceType<typeof Container>} container
   * @param {string[]} missing top-level keys of the container's initial state that the states of this edition lack
   * @param {boolean} isLegacy
   */
  constructor(container, missing, isLegacy) {
    this.container = container
    this.missing = missing
    this.isLegacy = isLegacy
    this.initial = this.#stored(container.initial)
  }

  /** Returns a state as the functions expect it. @param {any} state */
  completed(state) {
    if (this.missing.length === 0 || !isRecord(state)) return state
    const added = this.missing.filter((key) => !Object.hasOwn(state, key)).map((key) => [key, this.container.initial[key]])
    return Object.freeze({ ...state, ...Object.fromEntries(added) })
  }

  /** Removes the keys that `completed` adds to `before`. @param {any} state @param {any} [before] */
  #stored(state, before = {}) {
    if (this.missing.length === 0 || !isRecord(state)) return state
    const isStored = (/** @type {string} */ key) => !this.missing.includes(key) || Object.hasOwn(before ?? {}, key)
    return Object.freeze(Object.fromEntries(Object.entries(state).filter(([key]) => isStored(key))))
  }

  /**
   * Returns the state to which an action leads. Throws `Broken` if there is none.
   *
   * @param {any} state @param {any} action @param {string} origin @param {number} index @param {Batch} batch @param {number} nth
   * @param {boolean} [isNew] whether the action is not committed yet, so that it can be refused
   */
  next(state, action, origin, index, batch, nth, isNew = false) {
    const given = this.completed(state)
    const next = this.container.next(given, action, origin, index, batch, nth, this.isLegacy)
    if (given === state) return next
    const isLost = (/** @type {string} */ key) => !Object.hasOwn(state, key) && next?.[key] !== undefined && next[key] !== given[key]
    const lost = isNew ? this.missing.find(isLost) : undefined
    if (lost !== undefined) throw new Broken(`this call changes state.${lost}, which the cluster gets once all voters run the new code`)
    return this.#stored(next, state)
  }
}

/** Yields the subsets of `keys` with `size` items. @param {string[]} keys @param {number} size @returns {Generator<string[]>} */
function* subsets(keys, size) {
  if (size === 0) {
    yield []
    return
  }
  for (let last = keys.length - 1; last >= size - 1; last--) {
    for (const subset of subsets(keys.slice(0, last), size - 1)) yield [...subset, keys[last]]
  }
}

/** Yields the sets of top-level keys that may be new, the smallest first. @param {any} initial @returns {Generator<string[]>} */
function* newKeys(initial) {
  yield []
  const keys = isRecord(initial) ? Object.keys(initial) : []
  let left = Math.min(VARIANTS_MAX, VARIANTS_LENGTH_MAX / JSON.stringify(initial).length)
  for (let size = 1; size <= keys.length; size++) {
    for (const subset of subsets(keys, size)) {
      if ((left -= 1) < 0) return
      yield subset
    }
  }
}

class Editions {
  /** The application's own edition is first. @type {Edition[]} */
  all = []

  /** @param {any} options as `checkContainer` has checked them @param {boolean} [isOwnOnly] */
  constructor(options, isOwnOnly = false) {
    this.own = new Container(options)
    this.all.push(new Edition(this.own, [], false))
    if (isOwnOnly) return
    const containers = [this.own]
    for (let { previous } = options; previous !== undefined; previous = previous.previous) {
      const [later, container] = [containers[containers.length - 1], new Container(previous)]
      if (container.version >= later.version) {
        wrong('version', `is ${later.version}, and must be higher than that of "previous": pass version: ${container.version + 1}`)
      }
      containers.push(container)
    }
    this.all = containers.flatMap((container) =>
      [...newKeys(container.initial)].flatMap((missing) => [false, true].map((isLegacy) => new Edition(container, missing, isLegacy))))
  }

  /** Returns what `program.rs` reads. */
  described() {
    /** @type {string[]} */
    const functions = []
    const editions = this.all.map(({ container, initial, isLegacy }) => {
      const text = isLegacy ? container.legacyCode : container.code
      if (!functions.includes(text)) functions.push(text)
      const { version, hasWake } = container
      return { version, functions: functions.indexOf(text), initial: JSON.stringify(initial), isLegacy, hasWake }
    })
    return { methods: this.own.names, functions, editions }
  }

  /**
   * Converts a state for another edition, as scripts do: by `migrate`, and by adding the top-level keys that are new.
   *
   * @param {any} state @param {{ version: number, initial?: any }} from @param {Edition} [to]
   */
  converted(state, from, to = this.all[0]) {
    const next = from.version === to.container.version ? state : to.container.migrated(state, from.version)
    if (!isRecord(next) || !isRecord(to.initial)) return next
    // A key that the earlier initial state had was deleted on purpose.
    const added = Object.entries(to.initial).filter(([key]) => !Object.hasOwn(next, key) && !Object.hasOwn(from.initial ?? {}, key))
    return added.length === 0 ? next : Object.freeze({ ...next, ...Object.fromEntries(added) })
  }
}

module.exports = { Edition, Editions }
