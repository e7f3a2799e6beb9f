'use strict'
// Checks and runs the application's effect functions, in a node's process or in that of its server functions.

const { LENGTH_MAX, MESSAGES, MESSAGE_MAX } = require('../cjs/call-rules')
const { DEPTH_MAX } = require('../cjs/json-rules')
const { Unfit, classOf, copied, lengthOfText, tooDeep, weigh, withinWeight } = require('../cjs/values')
const { newContext } = require('./async-context')
const { isError, shown, textOf, thrownText, wrong } = require('./error')
const { Progress, permanent } = require('./progress')
const { describeThrown } = require('./thrown')
const { COPY_WEIGHT_MAX } = require('./weight')

/** @typedef {(args: any, context: object) => unknown} EffectFunction */

const TIMEOUT_MS_MAX = 86_400_000

/** @param {any} value */
const isTable = (value) => typeof value === 'object' && value !== null && !(Symbol.iterator in value)

/** Checks effect functions and their timeouts. @param {string} name that of the functions' option @param {any} effects @param {any} timeouts */
function checkEffects(name, effects, timeouts) {
  if (!isTable(effects))
    wrong(name, `must be an object with a function for each kind of effect, not ${shown(name, effects)}`)
  for (const [kind, run] of Object.entries(effects)) {
    if (typeof run !== 'function') wrong(`${name}.${kind}`, `must be a function, not ${shown(kind, run)}`)
    if (kind === 'room' || kind === '')
      wrong(name, `has the kind "${kind}": each kind needs a name, and "room" is built in`)
  }
  if (!isTable(timeouts)) {
    wrong(
      'effectTimeouts',
      `must be an object with milliseconds for kinds of effects, as in { mail: 120000 }, not ${shown('effectTimeouts', timeouts)}`,
    )
  }
  for (const [kind, time] of Object.entries(timeouts)) {
    if (!Object.hasOwn(effects, kind))
      wrong('effectTimeouts', `has the kind "${kind}", which has no function: name a kind of "${name}"`)
    if (!(typeof time === 'number' && time >= 1 && time <= TIMEOUT_MS_MAX)) {
      wrong(
        `effectTimeouts.${kind}`,
        `must be a number of milliseconds from 1 to ${TIMEOUT_MS_MAX}, not ${shown(kind, time)}`,
      )
    }
  }
}

/**
 * Converts a value as JSON does, as far as that loses nothing unnoticed. A `Date` becomes its text, and a row of a database a plain object.
 * Half a character is replaced. A `Map` or a `Response` remains, so that it is refused.
 *
 * Throws a `RangeError` for a value that is far too large to be sent.
 *
 * @param {any} value
 * @param {(text: string, key: string) => string} [join] gets each text first, with the name of its field
 */
const asJson = (value, join = (text) => text) =>
  withinWeight(COPY_WEIGHT_MAX, () => converted(value, 0, join))

/** @param {any} given @param {number} depth @param {(text: string, key: string) => string} join @param {string} [key] @returns {unknown} */
function converted(given, depth, join, key = '') {
  const value = typeof given?.toJSON === 'function' ? given.toJSON() : given
  weigh(key.length + lengthOfText(value))
  if (typeof value === 'string') return join(value, key).toWellFormed()
  if (typeof value !== 'object' || value === null) return value
  if (depth >= DEPTH_MAX) tooDeep('the value')
  if (Array.isArray(value)) return Array.from(value, (item) => converted(item ?? null, depth + 1, join))
  return classOf(value) === 'Object'
    ? Object.fromEntries(
        Object.entries(value).map(([name, item]) => [name, converted(item, depth + 1, join, name)]),
      )
    : value
}

/** Returns the JSON of a successful attempt. The work is done, so an unusable result ends the effect without a retry. @param {unknown} result */
function succeeded(result) {
  try {
    const text = JSON.stringify({ result: copied(asJson(result) ?? null, 'result') })
    if (text.length > LENGTH_MAX)
      throw new Unfit(`${text.length} characters of JSON; at most ${LENGTH_MAX} are allowed`)
    return text
  } catch (error) {
    return JSON.stringify({ permanent: [MESSAGES.unusableResult(messageOf(error)), null] })
  }
}

/** @param {unknown} error */
const messageOf = (error) =>
  ((isError(error) && textOf(error, 'message')) || thrownText(error)).slice(0, MESSAGE_MAX).toWellFormed()

/** Returns the JSON of a failed attempt. @param {unknown} error */
function threw(error) {
  const described = [messageOf(error), describeThrown(error)]
  if (textOf(error, 'permanent') === 'true') return JSON.stringify({ permanent: described })
  const pause = Number(textOf(error, 'retryAfter'))
  return JSON.stringify({
    retry: [...described, pause > 0 ? Math.ceil(Math.min(pause, Number.MAX_SAFE_INTEGER)) : null],
  })
}

/**
 * Returns a function that moves the first half of a character from the end of a text to the next text that has its second half, in a field
 * of the same name. Parts of other types may come in between.
 */
function characterJoiner() {
  /** @type {Map<string, string>} */
  const halves = new Map()
  return (/** @type {string} */ given, /** @type {string} */ key) => {
    let text = given
    if (/^[\udc00-\udfff]/.test(text)) {
      text = (halves.get(key) ?? '') + text
      halves.delete(key)
    }
    if (!/[\ud800-\udbff]/.test(text.slice(-1))) return text
    halves.set(key, text.slice(-1))
    return text.slice(0, -1)
  }
}

/** Returns the copy of a part that `progress` commits. @param {unknown} part @param {ReturnType<typeof characterJoiner>} join */
function checkedPart(part, join) {
  try {
    return copied(asJson(part, join), 'part')
  } catch (error) {
    throw error instanceof Unfit ? permanent(new TypeError(`progress got ${error.message}`)) : error
  }
}

/** The queue behind each function `progress`, for which a test waits. @type {WeakMap<Function, InstanceType<typeof Progress>>} */
const progressQueues = new WeakMap()

/** The attempts in progress on this thread. */
class Attempts {
  /** The functions that abort them, by the numbers that Rust gives them. @type {Map<number, () => void>} */
  #running = new Map()

  /**
   * Calls an effect function, and resolves with the JSON of an `Attempted`. It never rejects.
   *
   * @param {number} number @param {EffectFunction} run @param {any} args @param {{ room: string | null, takesParts: boolean }} described
   * @param {InstanceType<typeof import('./server-context').Operator>} operator
   */
  async run(number, run, args, { takesParts, ...context }, operator) {
    const controller = new AbortController()
    const own = newContext()
    const { signal } = controller
    const { publish, sent } = operator.publisherOf(number, context.room)

    /** The end of an attempt whose progress has failed. It takes the place of the function's own. @type {string | undefined} */
    let cutShort
    /** @type {(json: string) => void} */
    let onCutShort
    /** @type {Promise<string>} */
    const failed = new Promise((resolve) => {
      onCutShort = resolve
    })
    const parts = new Progress(
      (batch) => operator.run({ verb: 'progress', attempt: number, args: batch }),
      (error) => {
        cutShort ??= threw(error.code === 'rejected' ? permanent(error) : error)
        onCutShort(cutShort)
        this.abort(number)
      },
    )
    const join = characterJoiner()
    const progress = (/** @type {unknown} */ part) => {
      if (!takesParts)
        throw new TypeError(
          "progress needs a mutation that takes the parts: pass run the option { progress: 'NAME' }",
        )
      parts.add(checkedPart(part, join))
    }
    progressQueues.set(progress, parts)
    this.#running.set(number, () => {
      parts.abort()
      own.runInAsyncScope(() => controller.abort())
    })

    // Leave the job first: it may run in the middle of the application's call of `getProvisionalState`.
    const attempt = Promise.resolve().then(() => {
      if (!this.#running.has(number)) throw new Error('the attempt was aborted before it started')
      const whole = { ...context, signal, publish, progress, asOperator: operator.handle }
      return own.runInAsyncScope(run, undefined, args, whole)
    })
    const json = await Promise.race([attempt.then(succeeded, threw), failed])
    this.#running.delete(number)
    parts.close()
    // The node ignores the parts and the values of an attempt that has ended.
    await parts.flush()
    await sent()
    return cutShort ?? json
  }

  /** Aborts the `signal` of an attempt whose result is no longer needed. @param {number} number */
  abort(number) {
    const abort = this.#running.get(number)
    this.#running.delete(number)
    Promise.resolve().then(abort)
  }
}

module.exports = { Attempts, asJson, checkEffects, isTable, progressQueues }
