'use strict'
// Bounds the work on the values that a container makes. `json-rules.js` defines their weight, and `call-rules.js` has the limits.

const rules = require('../cjs/call-rules')
const { DEPTH_MAX, VALUE_WEIGHT } = require('../cjs/json-rules')
const { TooHeavy, copied, isObject, lengthOfText, tooDeep, weigh, withinWeight } = require('../cjs/values')
const { areSameKind, changedKeys, changedRange, weightOf } = require('./changes')

const { GROWTH_MAX, LENGTH_MAX, MESSAGES } = rules

/** The greatest weight of an action is 16 times its length. Copying stops at twice that. */
const COPY_WEIGHT_MAX = LENGTH_MAX * VALUE_WEIGHT

/** The error for a change that adds too much to a state. Its message follows the name of the function that has made it. */
class Overgrown extends Error {}

/**
 * Like `copied`, for a value that is to be sent or logged. Throws `TooHeavy` if it is far too long for that.
 *
 * @param {any} value
 * @param {string} path
 * @param {boolean} [isLossy]
 */
const boundedCopy = (value, path, isLossy = false) =>
  withinWeight(COPY_WEIGHT_MAX, () => copied(value, path, 0, isLossy))

/**
 * Like `boundedCopy`, but throws a `RangeError` that names the value by `what`.
 *
 * @param {any} value
 * @param {string} path
 * @param {string} what
 */
function namedCopy(value, path, what) {
  try {
    return boundedCopy(value, path)
  } catch (error) {
    throw error instanceof TooHeavy ? new RangeError(MESSAGES.endlessValue(what, LENGTH_MAX)) : error
  }
}

/**
 * Like `namedCopy`, for arguments that a call keeps until it ends. All such copies count against its growth.
 *
 * @param {any} args
 * @param {string} what
 */
function keptCopy(args, what) {
  const copy = namedCopy(args, 'args', what)
  weigh(weightOf(copy, Infinity))
  return copy
}

/**
 * Returns an upper bound of the weight that `after` has more than `before`, or some number above `limit`. It skips the parts that both
 * share, and also checks the depth of the others, because settling visits a shared part only at its first place.
 *
 * @param {any} before
 * @param {any} after
 * @param {number} limit
 * @param {number} depth
 * @returns {number}
 */
function addedWeight(before, after, limit, depth) {
  if (before === after) return 0
  if (!isObject(after)) return VALUE_WEIGHT + lengthOfText(after)
  if (depth >= DEPTH_MAX) tooDeep('state')
  const isNew = !areSameKind(before, after)
  let added = isNew ? VALUE_WEIGHT : 0
  if (!Array.isArray(after)) {
    for (const key of isNew ? Object.keys(after) : changedKeys(before, after).keys()) {
      if (!Object.hasOwn(after, key)) continue
      const old = !isNew && Object.hasOwn(before, key) ? before[key] : undefined
      added += key.length + addedWeight(old, after[key], limit - added, depth + 1)
      if (added > limit) break
    }
    return added
  }
  const old = isNew ? [] : before
  const [start, stop] = changedRange(old, after)
  for (let i = start, j = start; j < after.length && j < stop && added <= limit; i++, j++) {
    if (old[i] === after[j]) continue
    // Following a removed or an inserted item spares all later items a comparison in depth.
    if (old[i + 1] === after[j]) i += 1
    else {
      const isInserted = old[i] === after[j + 1]
      added += addedWeight(isInserted ? undefined : old[i], after[j], limit - added, depth + 1)
      if (isInserted) i -= 1
    }
  }
  return added
}

/**
 * The weight that a change may add to a state, as `Growth` in Rust has it. `least` holds for any state, and `of` for one of a known weight.
 *
 * @typedef {{ least: number, of: (before: number) => number }} Growth
 */

/** A mutation, or a reducer in a container without rooms. @type {Growth} */
const CALL = { least: GROWTH_MAX, of: () => GROWTH_MAX }

/** @type {Growth} */
const MIGRATION = { least: GROWTH_MAX, of: (before) => GROWTH_MAX + rules.MIGRATION_FACTOR * before }

/**
 * A reducer in a room, for an action of this length.
 *
 * @param {number} length
 * @returns {Growth}
 */
function roomAction(length) {
  const least = rules.ROOM_STEP + (length * VALUE_WEIGHT) / 2
  return { least, of: (before) => Math.max(least, Math.min(GROWTH_MAX, rules.ROOM_WEIGHT - before)) }
}

/**
 * Returns the state that `change` makes of `before`. Throws `Overgrown` if that adds more than `growth` allows.
 *
 * @template T
 * @param {any} before
 * @param {Growth} growth
 * @param {() => T} change
 */
function withinGrowth(before, growth, change) {
  // Most changes are small, and do not need the weight of the whole state.
  /** @type {number | undefined} */
  let known
  const weightBefore = () => (known ??= weightOf(before, Infinity))
  const weightMax = () => weightBefore() + growth.of(weightBefore())
  const overgrown = () => new Overgrown(MESSAGES.grown(growth.of(weightBefore())))
  let after
  try {
    // A part that moves within the state is visited once to settle it, and once for its depth.
    after = withinWeight(growth.least, change, () => weightBefore() + weightMax() - growth.least)
  } catch (error) {
    throw error instanceof TooHeavy ? overgrown() : error
  }
  if (addedWeight(before, after, growth.least, 0) <= growth.least) return after
  if (weightOf(after, weightMax()) > weightMax()) throw overgrown()
  // The first pass has ended before it had checked the depth of all parts.
  addedWeight(before, after, Infinity, 0)
  return after
}

module.exports = {
  CALL,
  COPY_WEIGHT_MAX,
  MIGRATION,
  Overgrown,
  boundedCopy,
  keptCopy,
  namedCopy,
  roomAction,
  withinGrowth,
}
