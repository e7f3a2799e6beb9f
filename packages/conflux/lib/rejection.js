'use strict'
// `reject`, and the rule that it is final. `world/failure.js` does the same for scripts.

const { types } = require('node:util')
const { LENGTH_MAX, boundedJson } = require('../cjs/call-rules')
const { isObject } = require('../cjs/values')
const { isError, textOf } = require('./error')

/** The error that stands for a rejection. Every other error fails the call. */
class Rejected extends Error {
  /** @param {string} message @param {unknown} data @param {boolean} isReturned whether it stands for an error that a function has returned */
  constructor(message, data, isReturned) {
    super(message)
    this.data = data
    this.isReturned = isReturned
  }
}

/** The list for the error of the running function's first call of `reject`. @type {unknown[] | null} */
let refusals = null

/** @param {unknown} message */
function rejectionText(message) {
  if (message === undefined) return 'rejected'
  if (isError(message)) return textOf(message, 'message') || `${textOf(message, 'name')} without a message`
  return isObject(message) ? boundedJson(message, 'the message of reject', LENGTH_MAX) : String(message)
}

/** @param {unknown} message @param {unknown} [data] @returns {never} */
function reject(message, data) {
  try {
    throw new Rejected(rejectionText(message), data, false)
  } catch (error) {
    if (refusals?.length === 0) refusals.push(error)
    throw error
  }
}

/**
 * Calls one of the application's functions, and returns its result. Throws `Rejected` if the function has returned an error, or has
 * called `reject`, whatever it has done afterwards.
 *
 * @param {() => any} call
 */
function unlessRejected(call) {
  const outer = refusals
  /** @type {unknown[]} */
  const own = []
  refusals = own
  let returned
  try {
    returned = call()
  } catch (error) {
    own.push(error)
  } finally {
    refusals = outer
  }
  // A promise fails the call, so its own rejection has no other listener.
  if (types.isPromise(returned)) returned.catch(() => {})
  if (own.length > 0) throw own[0]
  if (isError(returned)) throw new Rejected(rejectionText(returned), /** @type {any} */ (returned).data, true)
  return returned
}

module.exports = { Rejected, reject, unlessRejected }
