'use strict'
// The errors of the package. This file needs no build, because `launcher.js` imports it.

const { types } = require('node:util')

/**
 * Why something was not done: an `Error` whose `code` is the word for programs. `rejected`, `failed`, `unknown_method`,
 * `never_proposed`, `unknown`, `not_visible`, `conflict`, `closed`, `undecided`, `forgotten`, `not_possible`, `not_held`, `history_failed` or `invalid`.
 *
 * @param {string} code
 * @param {string} message
 * @param {{ index?: number, data?: unknown, id?: string, requestId?: string, methods?: string[], history?: object }} [more]
 */
const failure = (code, message, more = {}) => Object.assign(new Error(message), { code }, more)

/** @param {string} name @param {string} what @returns {never} */
function wrong(name, what) {
  throw Object.assign(new TypeError(`conflux: "${name}" ${what}`), { code: 'invalid' })
}

/** @param {string} name @param {any} value */
const shown = (name, value) =>
  typeof value === 'function' ? 'a function' : (JSON.stringify(value) ?? String(value))

/**
 * Refuses options that a function does not have: they would be ignored.
 *
 * @param {string} what the function @param {object} given @param {string[]} known
 */
function checkNames(what, given, known) {
  for (const name of Object.keys(given)) {
    if (!known.includes(name)) wrong(name, `is not an option of ${what}; the options are ${known.join(', ')}`)
  }
}

/** @param {unknown} value @returns {value is Error} */
const isError = (value) => types.isNativeError(value) || value instanceof Error

/**
 * Like `String`, except for an array. That can have one part many times, and `String` would write out each.
 *
 * @param {unknown} value
 */
const described = (value) => (Array.isArray(value) ? 'an array' : String(value))

/** A property of something that was thrown, which can be anything. @param {any} thrown @param {string} name */
function textOf(thrown, name) {
  try {
    const text = thrown?.[name]
    return typeof text === 'string' ? text : text === undefined ? '' : described(text)
  } catch {
    return ''
  }
}

/** @param {unknown} error */
function thrownText(error) {
  if (isError(error)) return `${textOf(error, 'name') || 'Error'}: ${textOf(error, 'message')}`
  let description = typeof error
  try {
    description = /** @type {any} */ (described(error))
  } catch {
    // An object that cannot be a text.
  }
  return `threw ${description}, which is not an Error`
}

/**
 * Prints anything that was thrown, after a text. It never throws.
 *
 * @param {string} text
 * @param {unknown} error
 */
function printError(text, error) {
  try {
    console.error('%s', text, error)
  } catch {
    console.error('%s', text, 'the error cannot be printed')
  }
}

module.exports = { checkNames, failure, isError, printError, shown, textOf, thrownText, wrong }
