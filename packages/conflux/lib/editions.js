'use strict'
// The editions of a container that a node can run. A cluster switches from one to another at one index, on all nodes.
//
// Besides the application's own, they are that of `previous`, each with fewer top-level keys, and each under the rules of the package's
// first release. A node runs the one whose digest its cluster has, and the cluster upgrades once all voters have the same own edition.

const { isDeepStrictEqual } = require('node:util')
const { MESSAGES } = require('../cjs/call-rules')
const { hasKinds } = require('../cjs/exports')
const { changeHashOf } = require('./changes')
const { Broken, Container, isRecord } = require('./container')
const { Kinds } = require('./kinds')
const { wrong } = require('./error')
const { Misuse, scheduleOf, withSchedule, withoutSchedule } = require('./mutations')
const { kindOf, roomMismatch } = require('./rooms')
const { storedRulesOf } = require('./stored-rules')

/** The limits of the editions with fewer keys: their number, and the total length of their initial states. */
const VARIANTS_MAX = 256
const VARIANTS_LENGTH_MAX = 4 << 20
const SUFFIXES_MAX = 32

/** @typedef {import('./container').Batch} Batch */
/** @typedef {import('./rooms').Room} Room */
/** @typedef {import('./stored-rules').StoredRules} StoredRules */

const NO_BATCH = { time: 0, elapsed: 0, seed: '0'.repeat(32) }

class Edition {
  /** @type {string[] | null} */
  #filled = null

  /**
   * @param {InstanceType<typeof Container>} container
   * @param {string[]} missing top-level keys of the container's initial state that the states of this edition lack
   * @param {StoredRules} [storedRules] the rules of an earlier release, if the edition continues its log
   * @param {boolean} [hasSchedule] whether states reserve a key for timers and effects, as they do if any kind has mutations
   */
  constructor(container, missing, storedRules, hasSchedule = container.hasMutations) {
    this.hasSchedule = hasSchedule
    this.container = container
    this.missing = missing
    this.storedRules = storedRules
    this.initial = without(container.initial, missing)
  }

  /** The editions of the kinds of room. Without kinds, there is only this one. @returns {Edition[]} */
  get parts() {
    return [this]
  }

  /** Returns the edition that runs in a room. @param {Room} _room @returns {Edition} */
  in(_room) {
    return this
  }

  /** Returns the timers and effects of a state, or `undefined`. @param {any} state */
  scheduleIn(state) {
    return this.hasSchedule ? scheduleOf(state) : undefined
  }

  /** Runs the container's function `name` on a state without its timers and effects, and gives them to the result. @param {string} name @param {any} state @param {(state: any) => any} run */
  keepingSchedule(name, state, run) {
    if (!this.hasSchedule) return run(state)
    try {
      return withSchedule(run(withoutSchedule(state)), scheduleOf(state))
    } catch (error) {
      throw error instanceof Misuse ? new Broken(`${name} ${error.message}`) : error
    }
  }

  /** Throws `Broken` if the patch of a mutation changes a key that a stored state still lacks. @param {any} state @param {import('../cjs/patch').Change[]} patch */
  checkPatch(state, patch) {
    const isChanged = (/** @type {string} */ key) => {
      const step = key.replaceAll('~', '~0').replaceAll('/', '~1')
      return patch.some(({ path }) => path === '' || path.split('/')[1] === step)
    }
    const changed = this.missing.filter((key) => !Object.hasOwn(state, key) && isChanged(key))
    if (changed.length > 0) throw tooEarly(changed)
  }

  /** Returns a state as the functions expect it. @param {any} stored */
  completed(stored) {
    const state = this.hasSchedule ? withoutSchedule(stored) : stored
    if (this.missing.length === 0 || !isRecord(state)) return state
    const added = this.missing
      .filter((key) => !Object.hasOwn(state, key))
      .map((key) => [key, this.container.initial[key]])
    return Object.freeze({ ...state, ...Object.fromEntries(added) })
  }

  /**
   * Returns the state to which an action leads. Throws `Broken` if there is none.
   *
   * While keys are missing, the result must be that of the program that did not have them. If its reducer was this one, that is the
   * result on the stored state. Otherwise the recorded change hash selects the result.
   *
   * @param {any} state @param {any} action @param {string} origin @param {number} index @param {Batch} batch @param {number} nth
   * @param {number} [changeHash] of a committed action: the recorded one, or -1. An action without it can still be refused
   */
  next(state, action, origin, index, batch, nth, changeHash) {
    return this.keepingSchedule('reduce', state, (visible) =>
      this.#next(visible, action, origin, index, batch, nth, changeHash),
    )
  }

  /** @type {Edition['next']} */
  #next(state, action, origin, index, batch, nth, changeHash) {
    if (this.missing.length === 0)
      return this.container.next(state, action, origin, index, batch, nth, this.storedRules)
    const run = (/** @type {any} */ given) =>
      this.container.next(given, action, origin, index, batch, nth, this.storedRules)
    const absent = isRecord(state) ? this.missing.filter((key) => !Object.hasOwn(state, key)) : []
    if (absent.length === 0) return run(state)
    let plain
    try {
      plain = run(state)
    } catch {
      const next = run(this.completed(state))
      if (changeHash === undefined) throw tooEarly(absent)
      return without(next, absent)
    }
    const filled = this.#filledKeys().filter((key) => absent.includes(key) && plain?.[key] !== undefined)
    const changed = filled.filter((key) => changeHashOf(this.container.initial[key], plain[key]) !== 0)
    if (changeHash === undefined && changed.length > 0) throw tooEarly(changed)
    const next = without(
      plain,
      filled.filter((key) => !changed.includes(key)),
    )
    if (changeHash === undefined || changeHash < 0) return next
    return (
      [next, plain].find((one) => changeHashOf(state, one) === changeHash) ??
      without(run(this.completed(state)), absent)
    )
  }

  /** Returns the missing keys that the reducer adds at any action, as `combineReducers` does. @returns {string[]} */
  #filledKeys() {
    if (this.#filled !== null) return this.#filled
    try {
      const state = this.container.next(this.initial, { type: '@@conflux/INIT' }, '', 0, NO_BATCH, 0)
      return (this.#filled = this.missing.filter((key) => Object.hasOwn(state, key)))
    } catch {
      return (this.#filled = [])
    }
  }
}

/** An edition with kinds of room. A new top-level key of a kind needs a new version, so no keys are missing. */
class KindsEdition {
  storedRules = undefined
  #byKind

  /** @param {InstanceType<typeof Kinds>} container */
  constructor(container) {
    this.container = container
    this.#byKind = new Map(
      [...container.kinds].map(([name, kind]) => [
        name,
        new Edition(kind, [], undefined, container.hasMutations),
      ]),
    )
    this.parts = [...this.#byKind.values()]
    this.initial = Object.fromEntries([...container.kinds].map(([name, { initial }]) => [name, initial]))
  }

  /** Returns the edition of a room's kind. Throws `Broken` if it has none. @param {Room} room */
  in(room) {
    const edition = room === null ? undefined : this.#byKind.get(kindOf(room))
    if (edition === undefined) throw new Broken(roomMismatch(this.container, room))
    return edition
  }
}

/** @param {any} options @param {(text: string) => void} refuse takes a mistake that no call would reveal */
const containerOf = (options, refuse) =>
  hasKinds(options) ? new Kinds(options, refuse) : new Container(options, refuse)

/** @param {string} mistake @returns {never} */
function refuseCode(mistake) {
  throw new TypeError(`conflux: ${mistake}`)
}

/** @param {any} state @param {string[]} keys */
function without(state, keys) {
  if (keys.length === 0 || !isRecord(state)) return state
  return Object.freeze(Object.fromEntries(Object.entries(state).filter(([key]) => !keys.includes(key))))
}

/** @param {string[]} keys */
const tooEarly = (keys) =>
  new Broken(
    `this call needs state.${keys.join(', state.')}, which the cluster gets once all voters run the new code`,
  )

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

/** Yields the sets of top-level keys that may be new: those at the end first, then the smallest. @param {any} initial @returns {Generator<string[]>} */
function* newKeys(initial) {
  yield []
  const keys = isRecord(initial) ? Object.keys(initial) : []
  const suffixes = Math.min(keys.length, SUFFIXES_MAX)
  let left = Math.min(VARIANTS_MAX, Math.max(1, VARIANTS_LENGTH_MAX / JSON.stringify(initial).length))
  for (let size = 1; size <= suffixes && (left -= 1) >= 0; size++) yield keys.slice(-size)
  for (let size = 1; size <= keys.length; size++) {
    for (const subset of subsets(keys, size)) {
      if (size <= suffixes && subset[0] === keys.at(-size)) continue
      if ((left -= 1) < 0) return
      yield subset
    }
  }
}

/** Returns a container's edition under the present rules, and then those under earlier rules. @param {InstanceType<typeof Container>} container @param {string[]} missing */
function editionsOf(container, missing) {
  const earlier = storedRulesOf(container).map((rules) => new Edition(container, missing, rules))
  return [new Edition(container, missing), ...earlier]
}

class Editions {
  /** The application's own edition is first. @type {(Edition | KindsEdition)[]} */
  all = []

  /** @param {any} options as `checkContainer` has checked them @param {boolean} [isOwnOnly] */
  constructor(options, isOwnOnly = false) {
    this.own = containerOf(options, refuseCode)
    /** @type {Function | undefined} */
    this.invariantOfAll = typeof options.invariantOfAll === 'function' ? options.invariantOfAll : undefined
    if (this.invariantOfAll !== undefined && !this.own.hasRooms) refuseCode(MESSAGES.invariantNeedsRooms())
    this.all.push(this.own instanceof Kinds ? new KindsEdition(this.own) : new Edition(this.own, []))
    if (isOwnOnly) return
    const containers = [this.own]
    for (let { previous } = options; previous !== undefined; previous = previous.previous) {
      const later = containers[containers.length - 1]
      // Earlier code has written the log, so it must load as it is.
      const container = containerOf(previous, () => {})
      if (container.version >= later.version) {
        wrong(
          'version',
          `is ${later.version}, and must be higher than that of "previous": pass version: ${container.version + 1}`,
        )
      }
      containers.push(container)
    }
    this.all = containers.flatMap(
      /** @returns {(Edition | KindsEdition)[]} */ (container) =>
        container instanceof Kinds
          ? [new KindsEdition(container)]
          : [...newKeys(container.initial)].flatMap((missing) => editionsOf(container, missing)),
    )
  }

  /** Either all editions have rooms, or none has. */
  get hasRooms() {
    return this.own.hasRooms
  }

  get hasEffects() {
    return this.all.some(({ parts }) =>
      parts.some(({ container }) => container.hooks.effects !== undefined || container.hasMutations),
    )
  }

  /** Returns what `program.rs` reads. */
  describe() {
    /** @type {string[]} */
    const functions = []
    const editions = this.all.map(({ container, parts, initial, storedRules }) => {
      const text =
        container instanceof Container && storedRules ? storedRules.codeOf(container) : container.code
      if (!functions.includes(text)) functions.push(text)
      const all = parts.map((part) => part.container)
      const named = container instanceof Kinds ? [...container.kinds] : []
      return {
        version: container.version,
        functions: functions.indexOf(text),
        initial: JSON.stringify(initial),
        isLegacy: storedRules !== undefined,
        hasWake: all.some(({ hasWake }) => hasWake),
        hasAgenda: all.some(({ hasAgenda }) => hasAgenda),
        hasMutations: container.hasMutations,
        rules: all.map(({ rules }) => rules),
        kinds: named.map(([name, { version, names: methods, viewNames: views }]) => ({
          name,
          version,
          methods,
          views,
        })),
      }
    })
    return { methods: this.own.names, hasRooms: this.hasRooms, functions, editions }
  }

  /**
   * Converts a state for another edition, as scripts do: by `migrate`, and by adding the top-level keys that are new.
   *
   * @param {any} stored @param {{ version: number, initial?: any, hasSchedule?: boolean }} from @param {Edition} to
   */
  converted(stored, from, to) {
    // Code without mutations must not see timers and effects, and its own key of that name must not pass for them.
    const state = (from.hasSchedule ?? to.hasSchedule) === to.hasSchedule ? stored : withoutSchedule(stored)
    const migrate = (/** @type {any} */ visible) => to.container.migrated(visible, from.version)
    const next = from.version === to.container.version ? state : to.keepingSchedule('migrate', state, migrate)
    if (!isRecord(next) || !isRecord(to.initial)) return next
    // A key that the earlier initial state had was deleted on purpose.
    const added = Object.entries(to.initial).filter(
      ([key]) => !Object.hasOwn(next, key) && !Object.hasOwn(from.initial ?? {}, key),
    )
    return added.length === 0 ? next : Object.freeze({ ...next, ...Object.fromEntries(added) })
  }

  /**
   * Throws `Broken` if a kind has a new `migrate` that would change a room, but no new version for which it would run.
   *
   * @param {any} state @param {string} room @param {Edition} earlier @param {Edition} own
   */
  checkSkippedMigration(state, room, earlier, own) {
    const { version, hooks } = own.container
    if (version !== earlier.container.version || hooks.migrate === earlier.container.hooks.migrate) return
    const visible = own.hasSchedule ? withoutSchedule(state) : state
    const resultOf = (/** @type {Edition} */ { container }) => {
      try {
        return container.migrated(visible, version)
      } catch (error) {
        // A `migrate` that throws for its own version converts nothing.
        if (error instanceof Broken) return visible
        throw error
      }
    }
    const result = resultOf(own)
    // The `migrate` that has led to this version need not check its argument.
    if (isDeepStrictEqual(result, visible) || isDeepStrictEqual(result, resultOf(earlier))) return
    throw new Broken(
      `the \`migrate\` of its kind would change the room ${JSON.stringify(room)} if it got version ${version}, but it runs only ` +
        'for a lower one: raise the `version` inside that kind',
    )
  }
}

module.exports = { Edition, Editions, KindsEdition }
