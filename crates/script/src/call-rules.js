// The limits and messages of calls, for both hosts.
//
// Scripts evaluate this file in their prelude, and the npm package requires a copy. It imports nothing, and captures the built-ins that
// it needs, because a script may replace them while it loads. The build turns each number into a constant of Rust.
'use strict'

const { isArray } = Array
const { stringify } = JSON
const { hasOwn, is, keys, values } = Object

/** The length limit of the JSON of an action or a rejection, in characters. */
const LENGTH_MAX = 1 << 20

/** A value is written out only up to this many times `LENGTH_MAX`. It can have one part many times, so its text has no other bound. */
const TEXT_FACTOR = 8

/** The size limit of a mutation's result, in bytes of JSON. */
const RESULT_BYTES_MAX = 64 << 10

/** The message of a failure is shortened to this many characters. */
const MESSAGE_MAX = 4096

/** The weight that one call may add to a state. `json-rules.js` defines the weight. */
const GROWTH_MAX = 64 << 20

/**
 * The leader measures a room only a moment after it has changed, and many calls can run meanwhile. Beyond the weight `ROOM_WEIGHT`, a
 * reducer may therefore add only `ROOM_STEP` to the weight that its action can have.
 */
const ROOM_WEIGHT = 128 << 20
const ROOM_STEP = 1 << 20

/** Besides `GROWTH_MAX`, a migration may add this many times the weight of its state. */
const MIGRATION_FACTOR = 3

/** A failure with these words has the reason `limit`, as `reason.rs` reads it. */
const TOO_LONG = 'characters of JSON; at most'
const STOPPED = 'and was stopped'

/** @param {number | string} length @param {number} lengthMax */
const tooLong = (length, lengthMax) => `${length} ${TOO_LONG} ${lengthMax} are allowed`

/** Unless its name says otherwise, a message follows the name of the function that has failed. */
const MESSAGES = {
  /** @param {string} what @param {number} lengthMax */
  endlessValue: (what, lengthMax) => `${what} has ${tooLong('far too many', lengthMax)}`,
  /** @param {number} lengthMax */
  endlessReturn: (lengthMax) => `returned ${tooLong('far too many', lengthMax)}`,
  /** @param {number} growthMax */
  grown: (growthMax) =>
    `would have added more than ${Math.floor(growthMax / 2 ** 20)} MiB to the state, ${STOPPED}. ` +
    'A part counts each time that the state has it: store it once, and refer to it by an id',
  /** @param {number} length @param {number} lengthMax */
  longAction: (length, lengthMax) => `returned an action of ${tooLong(length, lengthMax)}`,
  /** @param {number} length @param {number} lengthMax */
  longActions: (length, lengthMax) => `returned actions of ${tooLong(length, lengthMax)}`,
  /** @param {number} length @param {number} lengthMax */
  longRejection: (length, lengthMax) => `rejected with ${tooLong(length, lengthMax)}`,
  /** @param {number} length @param {number} lengthMax @param {string} path */
  longPatch: (length, lengthMax, path) =>
    `made a patch of at least ${tooLong(length, lengthMax)}. Most of it changes state${path}: ` +
    'change fewer items in each call',
  /** @param {number} bytes */
  longResult: (bytes) => `returned ${bytes} bytes of JSON; at most ${RESULT_BYTES_MAX} are allowed`,
  endlessResult: () =>
    `returned a result that is far too large, ${STOPPED}; at most ${RESULT_BYTES_MAX} bytes of JSON are allowed`,
  deepArguments: () => 'passed arguments to `schedule` or `run` that nest too deeply',
  asyncMethod: () => 'returned a Promise; a method is synchronous: fetch first, then perform with the result',
  asyncMutation: () => 'returned a Promise; a mutation is synchronous: start other work with run',
  asyncView: () => 'returned a Promise; a view is synchronous',
  asyncGuard: () => 'returned a Promise; it is synchronous: call reject to refuse the call',
  /** @param {string} shown */
  guardReturned: (shown) =>
    `returned ${shown}, but must return nothing: call reject to refuse the call, as in if (isBanned) reject('...')`,
  changeInGuard: () => 'is not available in beforeMutation, which changes nothing: call it in the mutation',
  needsObject: () => 'is a mutation, which needs a state that is an object',
  replacedState: () => 'replaced its state: change the properties instead, as in state.list = []',
  revealsState: () =>
    'returned its whole state, which the user would get. Return nothing, as in => { state.list = [] }, or name the fields ' +
    'that the user may see',
  losesChange: () =>
    'returned a changed copy of its state, but a result is never stored. Change the properties instead, ' +
    'as in state.list = [], or give the fields of the result other names',
  wrongPatch: () => 'made a patch that does not lead to the state that it left; this is a bug in conflux',
  reservedKey: () => 'set state.$conflux, which conflux reserves for timers and effects: use another key',
  losesSchedule: () =>
    'returned a state that is not an object, and so cannot keep the timers and effects of mutations',
  strands: () =>
    'is exported, so the timers or effects that mutations have started earlier do not run: deploy code without that export, or cancel them',
  deletesState: () => 'returned null, which would delete everything: return the state',
  needsRoom: () => 'reads the state or the name of its room, so name one',
  /** @param {string} shown */
  wrongRoom: (shown) => `takes the name of a room, not ${shown}`,
  /** @param {string} method @param {string} args */
  wrongAlso: (method, args) =>
    `takes a room, a name to call and an array of arguments, not ${method} and ${args}`,
  /** @param {string} table @param {string} conditions */
  wrongLookup: (table, conditions) =>
    `takes the name of a table and an object of conditions, not ${table} and ${conditions}`,
  /** @param {string} path */
  undefinedInLookup: (path) =>
    `got undefined at ${path}: pass a value, or omit the property if you mean to do without it`,
  /** @param {string} column */
  boundsFromData: (column) =>
    `got an object from an argument or from stored data as the condition for ${stringify(column)}. ` +
    'Pass a string, a number, a boolean or null. For a range, write the bounds in the call, as in { gte: range.gte }',
  keptContext: () => 'it works only while its call or view runs',
  clockInView: () => 'in a view: it runs only when the state changes; let a call store the value',

  // These are whole messages.
  invariantNeedsRooms: () => '"invariantOfAll" would never run: it needs "rooms"',
  /** @param {string} kind */
  invariantInKind: (kind) => `"invariantOfAll" of the kind "${kind}" would never run: move it beside "rooms"`,
  noRoom: () => 'the request names no room',
  emptyViolation: () => 'it is an Error without a message',
  /** The log stores this beginning, and `reason.rs` rewords it for the reader. @param {string} name @param {string} names */
  noMethod: (name, names) => `there is no method ${stringify(name)}; choose one of ${names}`,
  /** @param {string} name */
  noMutation: (name) =>
    `there is no mutation ${stringify(name)}: keep it until its timers and effects are over`,
  /** @param {string} why */
  unusableResult: (why) => `the work was done, but its result is unusable: ${why}`,
  /** @param {string} path */
  misfit: (path) => `its patch does not fit the state at ${stringify(path)}`,
}

/**
 * Returns the JSON of any value, as `JSON.stringify` does. Throws a `RangeError` as soon as that is certain to be far too long.
 *
 * @param {unknown} value
 * @param {string} what names the value
 * @param {number} lengthMax
 */
function boundedJson(value, what, lengthMax) {
  let length = 0
  return stringify(value, (key, part) => {
    // A value counts for more than its shortest text, because visiting it takes time.
    length += key.length + (typeof part === 'string' ? part.length : 0) + 16
    if (length > lengthMax * TEXT_FACTOR) throw new RangeError(MESSAGES.endlessValue(what, lengthMax))
    return part
  })
}

/** @param {unknown} value */
const typeOf = (value) => (isArray(value) ? 'array' : typeof value)

/**
 * @typedef {object} MutationRun
 * @property {boolean} hasChanged whether the mutation has changed its state
 * @property {boolean} hasListed whether it or its result has listed the keys of its state, as every way to copy an object does
 * @property {boolean} isForUser whether a user gets the result
 */

/** Returns whether an object has a value for each of the state's fields. @param {any} object @param {string[]} fields */
function hasFields(object, fields) {
  if (fields.length === 0 || isArray(object)) return false
  return fields.every((name) => hasOwn(object, name) && object[name] !== undefined)
}

/** Returns whether each field of a copy has the type that it has in the state. @param {any} copy @param {any} state */
const keepsTypes = (copy, state) =>
  keys(state).every((name) => state[name] === null || typeOf(copy[name]) === typeOf(state[name]))

/** Returns whether a copy has a value that the state lacks. @param {any} copy @param {any} state */
const differs = (copy, state) =>
  keys(copy).some((name) => !is(copy[name], state[name]) && stringify(copy[name]) !== stringify(state[name]))

/**
 * Returns whether a value is or contains the state, or a copy of it.
 *
 * @param {any} value @param {any} state @param {string[]} fields those of the state
 * @returns {boolean}
 */
function holdsState(value, state, fields) {
  if (typeof value !== 'object' || value === null) return false
  if (value === state || hasFields(value, fields)) return true
  return values(value).some((part) => holdsState(part, state, fields))
}

/**
 * Returns why a mutation must not return a result, or `undefined` if it may. It may name every field of its state.
 *
 * @param {any} result a value that JSON can hold
 * @param {any} state
 * @param {MutationRun} run
 */
function resultProblem(result, state, { hasChanged, hasListed, isForUser }) {
  if (typeof result !== 'object' || result === null) return undefined
  // Most results end here, which spares a large state the listing of its keys.
  if (!hasListed && (hasChanged || !hasOwn(state, keys(result)[0] ?? ''))) return undefined

  const fields = keys(state)
  // A result whose fields are written out is a copy only if it also has their types.
  const isCopy = hasFields(result, fields) && (hasListed || keepsTypes(result, state))
  if (isCopy && differs(result, state)) return MESSAGES.losesChange()
  if (hasListed && isForUser && holdsState(result, state, fields)) return MESSAGES.revealsState()
  return undefined
}

/**
 * Describes a thrown object that is not an `Error`. Many libraries throw objects with a `message`. Other values may be secret.
 *
 * @param {any} thrown
 */
function thrownObjectText(thrown) {
  try {
    if (typeof thrown.message === 'string') return `an object with the message ${stringify(thrown.message)}`
    const names = keys(thrown).slice(0, 5)
    return names.length === 0 ? 'an object' : `an object with the keys ${names.join(', ')}`
  } catch {
    return 'an object'
  }
}

/** @param {any} cause */
function causeText(cause) {
  if (typeof cause !== 'object') return String(cause)
  const { name, message } = cause
  if (typeof name !== 'string' || typeof message !== 'string') return thrownObjectText(cause)
  return message === '' ? name : `${name}: ${message}`
}

/**
 * Returns the end of a failure's message, with up to three causes. The first error of an `AggregateError` counts as its cause.
 *
 * @param {any} error
 */
function causesText(error) {
  let text = ''
  try {
    for (let cause = error, depth = 0; depth < 3; depth++) {
      cause = cause?.cause ?? (cause?.name === 'AggregateError' ? cause.errors[0] : undefined)
      if (cause === undefined || cause === null) break
      text += `; caused by ${causeText(cause)}`
    }
  } catch {
    // A getter has thrown. The error's own message must still be reported.
  }
  return text
}

module.exports = {
  GROWTH_MAX,
  LENGTH_MAX,
  MESSAGES,
  MESSAGE_MAX,
  MIGRATION_FACTOR,
  RESULT_BYTES_MAX,
  ROOM_STEP,
  ROOM_WEIGHT,
  TEXT_FACTOR,
  boundedJson,
  causesText,
  resultProblem,
  thrownObjectText,
}
