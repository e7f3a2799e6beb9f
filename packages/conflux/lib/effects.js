'use strict'
// Runs the application's effect functions for `effects.rs`.

const { Unfit, copied } = require('../cjs/values')
const { LENGTH_MAX, isError, textOf, thrownText } = require('./container')

/** @typedef {(args: any, context: object) => unknown} EffectFunction */

/** The functions that have returned an unusable result. @type {WeakSet<EffectFunction>} */
const warned = new WeakSet()

/** Returns the JSON of a successful attempt. The effect has happened, so an unusable result becomes null. @param {EffectFunction} run @param {unknown} result */
function succeeded(run, result) {
  try {
    const text = JSON.stringify({ result: copied(result ?? null, 'result') })
    if (text.length > LENGTH_MAX) throw new Unfit(`${text.length} characters of JSON; at most ${LENGTH_MAX} are allowed`)
    return text
  } catch (error) {
    if (!warned.has(run)) process.emitWarning(`conflux: the result of the effect function ${run.name || '(anonymous)'} is recorded as null: ${messageOf(error)}`)
    warned.add(run)
    return JSON.stringify({ result: null })
  }
}

/** @param {unknown} error */
const messageOf = (error) => ((isError(error) && textOf(error, 'message')) || thrownText(error)).toWellFormed()

/** Returns the JSON of a failed attempt. @param {unknown} error */
function threw(error) {
  if (textOf(error, 'permanent') === 'true') return JSON.stringify({ permanent: messageOf(error) })
  const pause = Number(textOf(error, 'retryAfter'))
  return JSON.stringify({ retry: [messageOf(error), pause > 0 ? Math.ceil(Math.min(pause, Number.MAX_SAFE_INTEGER)) : null] })
}

/** The attempts in progress on this thread. */
class Attempts {
  /** By the numbers that Rust gives them. @type {Map<number, AbortController>} */
  #running = new Map()

  /**
   * Calls an effect function, and resolves with the JSON of an `Attempted`. It never rejects.
   *
   * @param {number} number @param {EffectFunction} run @param {any} args @param {object} context
   */
  run(number, run, args, context) {
    const controller = new AbortController()
    const { signal } = controller
    this.#running.set(number, controller)
    // Leave the job first: it may run in the middle of the application's call of `getProvisionalState`.
    const attempt = Promise.resolve().then(() => {
      if (!this.#running.has(number)) throw new Error('the attempt was aborted before it started')
      return run(args, { ...context, signal })
    })
    return attempt.then((result) => succeeded(run, result), threw).finally(() => this.#running.delete(number))
  }

  /** Aborts the `signal` of an attempt whose result is no longer needed. @param {number} number */
  abort(number) {
    const controller = this.#running.get(number)
    this.#running.delete(number)
    Promise.resolve().then(() => controller?.abort())
  }
}

module.exports = { Attempts }
