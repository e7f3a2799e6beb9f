'use strict'
// The states of one node: runs methods and reducers for Rust, and verifies that each action has the effect that it had on the leader.

const { performance } = require('node:perf_hooks')
const { Unfit, copies, settled } = require('../cjs/values')
const { effectOf, effectText } = require('./changes')
const { Check } = require('./check')
const { Broken, failed } = require('./container')
const { WAY_FORWARD, warnOnce } = require('./options')
const { withoutClock } = require('./other-world')

/** @typedef {import('./container').Batch} Batch */
/** @typedef {import('./container').User} User */
/** @typedef {InstanceType<typeof import('./editions').Edition>} Edition */

/**
 * @typedef {object} Moment a state that Rust knows by a number
 * @property {any} state
 * @property {any} shown the state as the application's own edition has it, once that was needed
 * @property {Replica} replica
 * @property {Edition} edition
 * @property {{ hasDiverged: boolean }} line shared by all moments that actions lead to from one initial, restored or migrated state
 * @property {Step | null} step the action that led to it
 * @property {number} slots the total size of all objects and arrays that were copied on the way to it
 * @property {boolean} isBroken the reducer failed, so there is no state
 */

/**
 * @typedef {object} Step an action of which subscribers may still have to be notified
 * @property {any} state the state after it; `undefined` if it is reduced again for them
 * @property {any} action
 * @property {string} origin
 * @property {number} index
 * @property {Batch} batch
 * @property {number} nth
 * @property {number} effect its recorded effect, or -1
 * @property {Step | null} previous
 */

/**
 * @typedef {object} ReplicaOptions
 * @property {string} id
 * @property {boolean} checks whether the development check runs
 * @property {boolean} [isChanged] whether actions are meant to have other effects than they had
 * @property {(why: string) => void} onFailure the log cannot be continued
 * @property {(why: string, index: number) => void} [onDivergence] a new action had another effect here than on the leader
 * @property {number} [divergedAt] the last index for which an earlier run reported that
 */

/** A batch takes about so many milliseconds; the calls behind it come with the next. */
const BATCH_MS = 5

/** A batch has about so many characters at most: larger ones would hold up heartbeats. */
const BATCH_LENGTH_MAX = 1 << 20

/** States are kept for subscribers while their copies have at most this many items in all. */
const KEPT_SLOTS_MAX = 1 << 20

/** Captured before a test runner replaces it. */
const { now } = Date

/** @param {any} action */
const typeOf = (action) => (typeof action?.type === 'string' ? ` of type ${JSON.stringify(action.type.slice(0, 80))}` : '')

class Replica {
  /** The committed state. @type {Moment} */
  committed
  /** Its index. */
  index = 0
  /** The state on which a method runs at this moment. @type {any} */
  judged
  /** Whether there are subscribers, who need the state after each action. */
  keepsStates = false

  #options
  #check
  #hasFailed = false
  #startedAt = now()
  /** While the node opens: whether each type of action without a recorded effect has changed the state. @type {Map<string, boolean> | null} */
  #storedTypes = new Map()

  /** @param {InstanceType<typeof import('./editions').Editions>} editions @param {ReplicaOptions} options */
  constructor(editions, options) {
    this.editions = editions
    this.#options = options
    this.#check = options.checks ? new Check(options.id) : null
    this.committed = this.initial(0)
    this.#check?.invariant(editions.own, this.committed.state, 'in the initial state')
  }

  /** @param {number} edition */
  initial(edition) {
    return this.#start(edition, this.editions.all[edition].initial)
  }

  /** @param {number} edition @param {string} text */
  restore(edition, text) {
    try {
      return this.#start(edition, settled(JSON.parse(text), undefined, 'state'))
    } catch (error) {
      if (!(error instanceof Unfit || error instanceof SyntaxError)) throw error
      throw new Broken(`the state cannot be read: ${error.message}`)
    }
  }

  /**
   * Converts a state for an edition. A trial, which the leader makes first, refuses a result that could differ between nodes or is invalid.
   *
   * @param {number} edition @param {Moment} moment @param {number} earlier @param {number} version @param {boolean} isTrial
   */
  migrate(edition, { state, isBroken }, earlier, version, isTrial) {
    if (isBroken) throw new Broken('the reducer failed before')
    const [to, from] = [this.editions.all[edition], { version, initial: this.editions.all[earlier]?.initial }]
    const convert = () => this.editions.converted(state, from, to)
    try {
      const next = convert()
      if (isTrial && version !== to.container.version) {
        const found = Check.rerun(convert, next)
        if (found !== null) throw new Broken(`migrate returned a different state when it was run again (${found}): it may depend on its arguments only`)
        const violation = to.container.violation(next)
        if (violation !== '') throw new Broken(`the invariant would not hold: ${violation}`)
      }
      return this.#start(edition, next)
    } catch (error) {
      if (error instanceof Broken) warnOnce(`version ${to.container.version} cannot continue with the state of version ${version}: ${error.message}`)
      throw error
    }
  }

  /** @param {number} edition @param {any} state @returns {Moment} */
  #start(edition, state) {
    const slots = this.committed?.slots ?? 0
    return { state, shown: undefined, replica: this, edition: this.editions.all[edition], line: { hasDiverged: false }, step: null, slots, isBroken: false }
  }

  /** Returns a state in the shape that the application expects, even while the cluster runs an earlier edition. @param {Moment} moment */
  shown(moment) {
    if (moment.shown === undefined) moment.shown = this.#shown(moment.edition, moment.state)
    return moment.shown
  }

  /** @param {Edition} edition @param {any} state */
  #shown({ container, initial, missing }, state) {
    if (container === this.editions.own && missing.length === 0) return state
    try {
      return this.editions.converted(state, { version: container.version, initial })
    } catch (error) {
      if (!(error instanceof Broken)) throw error
      warnOnce(`the state is shown in the format of version ${container.version}: ${error.message}`)
      return state
    }
  }

  /**
   * Decides calls, and returns the decisions as `container.rs` reads them.
   *
   * @param {number} which the edition @param {Moment} moment @param {number} base @param {Batch} batch
   * @param {any[]} calls origin and call, one after the other
   * @param {(User | null)[]} users one for each call, or none if all calls are operators'
   */
  judge(which, moment, base, batch, calls, users) {
    const edition = this.editions.all[which]
    const { container } = edition
    const lines = []
    let length = 0
    const until = performance.now() + BATCH_MS
    for (let nth = 0, index = base + 1; 2 * nth < calls.length; nth++) {
      const [origin, call] = [calls[2 * nth], calls[2 * nth + 1]]
      const user = users[nth] ?? null
      const state = this.judged = edition.completed(moment.state)
      let { line, action, isSilent } = this.#exists(container, call[0])
        ? container.judge(state, origin, call, index, batch, nth, user)
        : this.#tooNew(container, call[0])
      try {
        if (isSilent) this.#check?.method(call[0], state, () => container.stateAfterMethod(state, origin, call, index, batch, nth, user))
        if (action !== undefined) {
          const before = moment.state
          copies.slots = 0
          const next = this.#check === null
            ? edition.next(before, action, origin, index, batch, nth)
            : this.#check.reducer(edition, before, () => edition.next(before, action, origin, index, batch, nth), `after an action${typeOf(action)}`)
          const effect = edition.isLegacy ? -1 : effectOf(before, next)
          if (effect >= 0) line += effectText(effect)
          moment = this.#after(moment, edition, { state: next, action, origin, index, batch, nth, effect, previous: moment.step })
          index += 1
        }
      } catch (error) {
        if (!(error instanceof Broken)) throw error
        line = failed(error.message).line
      }
      lines.push(line)
      length += line.length
      if (length > BATCH_LENGTH_MAX || performance.now() > until) break
    }
    this.judged = undefined
    return { moment, lines }
  }

  /**
   * Runs a view, and returns its result as `container.rs` reads it.
   *
   * @param {number} which the edition @param {Moment} moment @param {string} name @param {any[]} args @param {User} user
   */
  view(which, { state }, name, args, user) {
    const edition = this.editions.all[which]
    const run = () => edition.container.view(edition.completed(state), name, args, user)
    return this.#check === null ? run() : withoutClock(run)
  }

  /** @param {Edition['container']} container @param {string} name */
  #exists(container, name) {
    return container.has(name) || !this.editions.own.has(name)
  }

  /** @param {Edition['container']} container @param {string} name @returns {{ line: string, action?: any, isSilent?: boolean }} */
  #tooNew({ version }, name) {
    return failed(`${name} needs version ${this.editions.own.version}. The cluster runs version ${version} until all voters run the new code`)
  }

  /**
   * Applies committed actions. Throws `Broken` if the log cannot be continued.
   *
   * @param {number} which the edition @param {Moment} moment @param {Batch} batch
   * @param {any[]} actions index, position in the batch, origin, recorded effect or -1, and action, one after the other
   */
  reduce(which, moment, batch, actions) {
    const edition = this.editions.all[which]
    for (let i = 0; i < actions.length; i += 5) {
      const [index, nth, origin, effect, action] = [actions[i], actions[i + 1], actions[i + 2], actions[i + 3], actions[i + 4]]
      copies.slots = 0
      let state
      try {
        state = edition.next(moment.state, action, origin, index, batch, nth, effect)
      } catch (error) {
        if (!(error instanceof Broken)) throw error
        throw new Broken(`the reducer fails on the committed action${typeOf(action)} at index ${index} (${error.message}). ${CAUSES}`)
      }
      if (effect >= 0 && !this.#options.isChanged) this.#verify(moment, effectOf(moment.state, state), effect, action, index, batch)
      else if (edition.isLegacy && this.#storedTypes?.get(typeOf(action)) !== true) this.#storedTypes?.set(typeOf(action), state !== moment.state)
      moment = this.#after(moment, edition, { state, action, origin, index, batch, nth, effect, previous: moment.step })
    }
    return moment
  }

  /**
   * Refuses other code: it changes the effect of a stored action, or ignores a new one. Any other difference may be the leader's fault,
   * and is left to the comparison of states.
   *
   * @param {Moment} before @param {number} effect @param {number} recorded @param {any} action @param {number} index @param {Batch} batch
   */
  #verify({ line }, effect, recorded, action, index, batch) {
    if (effect === recorded) return
    const how = effect === 0 ? 'has no effect with this code, but had one' : 'has a different effect with this code than it had'
    const why = `the action${typeOf(action)} at index ${index} ${how} when it was committed. ${CAUSES}`
    const isStored = this.#storedTypes !== null || batch.time < this.#startedAt
    if (!line.hasDiverged && index > (this.#options.divergedAt ?? 0) && (isStored || effect === 0)) throw new Broken(why)
    line.hasDiverged = true
    this.#options.onDivergence?.(why, index)
  }

  /** @param {Moment} before @param {Edition} edition @param {Step} step @returns {Moment} */
  #after({ line, slots }, edition, step) {
    const { state } = step
    slots += copies.slots
    if (!this.keepsStates || Math.abs(slots - this.committed.slots) > KEPT_SLOTS_MAX) step.state = undefined
    return { state, shown: undefined, replica: this, edition, line, step, slots, isBroken: false }
  }

  /** @param {string} why */
  fail(why) {
    if (!this.#hasFailed) this.#options.onFailure(why)
    this.#hasFailed = true
  }

  /** Ends the replay of the disk. A log of the first release has no recorded effects, so it can only be checked for ignored actions. */
  opened() {
    for (const [type, hasEffect] of this.#storedTypes ?? []) {
      if (!hasEffect && type !== '') warnOnce(`no stored action${type} changes the state. If it was renamed, its effect is missing. ${WAY_FORWARD}`)
    }
    this.#storedTypes = null
  }

  /** Makes a state the committed one, and returns the events for subscribers. @param {Moment} moment @param {number} index @returns {Iterable<object>} */
  commit(moment, index) {
    const [before, known] = [this.committed, this.index]
    if (moment === before) return []
    this.committed = moment
    this.index = index
    const steps = []
    for (let { step } = moment; step !== null && step.index > known; step = step.previous) steps.push(step)
    for (const step of steps) step.previous = null
    const isWhole = moment.line === before.line && steps.length === index - known
    return this.#events(before.state, moment, index, isWhole ? steps : null)
  }

  /** @param {any} state @param {Moment} last @param {number} lastIndex @param {Step[] | null} steps the newest first */
  * #events(state, last, lastIndex, steps) {
    if (steps === null) yield { index: lastIndex, state: this.shown(last), reset: true }
    for (let step = steps?.pop(); step !== undefined; step = steps?.pop()) {
      const { action, origin, index, batch, nth, effect } = step
      if (index === lastIndex) state = last.state
      else state = step.state === undefined ? last.edition.next(state, action, origin, index, batch, nth, effect) : step.state
      yield { index, action, state: index === lastIndex ? this.shown(last) : this.#shown(last.edition, state) }
    }
  }
}

const CAUSES = `Either the reducer was changed, or it depends on more than its arguments. ${WAY_FORWARD}. If it reads the clock, for example, `
  + 'correct it and reduce the stored actions again with conflux.recover({ ...options, changed: true })'

module.exports = { Replica }
