// The limits and messages for the values of a state. Pages, nodes inside Node and scripts all load this file, so it imports nothing.
// The build of the crate for scripts turns each number into a constant of Rust.

/** Values nest at most this deep. The parser that shows them to people and programs stops at 128. */
export const DEPTH_MAX = 100

/**
 * The *weight* of a value is this much for itself and for each value inside it, plus the lengths of its strings and keys. A part that
 * it has several times counts each time. It estimates the bytes that the value takes after it has been written and read again.
 */
export const VALUE_WEIGHT = 32

/** The descriptions of the values that JSON cannot hold, by their type or class. */
export const NOT_JSON = Object.freeze({
  bigint: 'a BigInt (use a number or a string)',
  undefined: 'undefined (use null)',
  function: 'a function',
  symbol: 'a symbol',
  string: 'a string with a lone surrogate (half of a character)',
  Date: 'a Date (use its number of milliseconds)',
  Map: 'a Map (use a plain object)',
  Set: 'a Set (use an array or a plain object)',
  key: 'a key with a lone surrogate (half of a character)',
  namedItem: 'an array with a named property',
  hole: 'a hole in an array (use null)',
  getter: 'a getter (store the value)',
  nothing: 'undefined: return the state, unchanged when the action is unknown',
})

/** The messages of the errors that a draft throws. */
export const DRAFT_ERRORS = /* @__PURE__ */ Object.freeze({
  symbolKey: 'the state cannot have a property with a symbol as its key',
  namedItem: 'a list in the state cannot have a named property',
  prototype: 'an object in the state cannot have another prototype',
  getter: 'the state cannot hold a getter: store the value',
  hidden: 'the state cannot have a property that is not enumerable',
  over: 'this part of the state was lent for one action, which is over; keep a copy made by structuredClone',
  constant:
    'this value has an object that outlives the call, such as a part of a constant, and that was changed before it was stored, in this call or ' +
    'in an earlier one. It would carry data from one call to the next: change a structuredClone of the constant',
})
