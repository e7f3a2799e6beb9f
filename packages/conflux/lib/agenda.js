'use strict'
// The agenda of a state: its timer, open effects, present users and end. Each part is one line, as `answers.rs` reads it.

const { performance } = require('node:perf_hooks')
const { inspect, types } = require('node:util')
const { Unfit, copied } = require('../cjs/values')
const { failed, isRecord, thrownText } = require('./container')

/** @typedef {InstanceType<typeof import('./container').Container>} Container */

/** The latest time that `wake` or `until` can name, in milliseconds, as in scripts. */
const ELAPSED_MAX = 1.8e13

/** @param {unknown} value */
const shown = (value) => inspect(value, { depth: 1, breakLength: Infinity, maxStringLength: 80, maxArrayLength: 8 })

/** @param {unknown} value @returns {value is string} */
const isText = (value) => typeof value === 'string' && value !== '' && value.isWellFormed()

/** @param {any} value */
const isTime = (value) => Number.isFinite(value) && value <= ELAPSED_MAX

/** @param {string} hook @param {unknown} error */
const failedHook = (hook, error) => failed(error instanceof Unfit ? `${hook} returned ${error.message}` : `${hook}: ${thrownText(error)}`, error)

/** Calls a hook. Returns `null` in place of `undefined`. @param {Function} hook @param {any} state */
function resultOf(hook, state) {
  const result = hook(state) ?? null
  if (!types.isPromise(result)) return result
  result.catch(() => {})
  throw new Unfit('a Promise; it must be synchronous')
}

/** A Set or a Map has no keys, so it would hide its effects. Another realm has another `Object.prototype`. @param {object} value */
const isPlain = (value) => Object.getPrototypeOf(Object.getPrototypeOf(value) ?? value) === null

/** @param {any} effects the result of the hook @returns {Record<string, any>} */
function effectsById(effects) {
  if (effects === null) return {}
  if (isRecord(effects) && isPlain(effects)) return effects
  throw new Unfit(`${shown(effects)}; it must return an object { [uuid]: { run, args, method, until } }`)
}

/** Returns an effect as `EffectReader::read_list` reads it. Rust checks its fields. @param {[string, any]} entry */
function listed([id, found]) {
  const effect = isRecord(found) ? { run: found.run, args: found.args, method: found.method, until: found.until } : found
  try {
    return [id.toWellFormed(), JSON.stringify(copied(effect, 'effect')), true]
  } catch (error) {
    if (!(error instanceof Unfit)) throw error
    return [id.toWellFormed(), error.message.toWellFormed(), false]
  }
}

/** Converts the result of each hook to its line; '' asks for nothing. @satisfies {Record<string, (result: any, container: Container) => string>} */
const LINES = {
  wake(wake, container) {
    if (wake === null) return ''
    const { at, time, method, args = [] } = Object(wake)
    const due = at === undefined ? time : at
    if (!(isTime(due) && typeof method === 'string' && Array.isArray(args))) {
      const expected = 'it must return null, or { at, method, args }: milliseconds of `elapsed`, a name and an array. `time` in place of `at` is in milliseconds since 1970'
      return failed(`wake returned ${JSON.stringify(wake) ?? String(wake)}; ${expected}`).line
    }
    if (!container.has(method)) return failed(`wake names the unknown method "${method}"; the methods are ${container.names.join(', ')}`).line
    return `${at === undefined ? 'T' : 'W'}${Math.ceil(Math.max(0, due))} ${JSON.stringify([method, ...copied(args, 'args')])}`
  },

  effects(effects) {
    const open = Object.entries(effectsById(effects)).map(listed)
    return open.length === 0 ? '' : `E${JSON.stringify(open)}`
  },

  present(users) {
    if (Array.isArray(users) && Array.from(users).every((user) => user === '' || isText(user))) return `P${JSON.stringify(users)}`
    throw new Unfit(`${shown(users)}; it must return an array of users' ids`)
  },

  ended(hasEnded) {
    if (hasEnded === null || typeof hasEnded === 'boolean') return hasEnded ? 'Y' : ''
    throw new Unfit(`${shown(hasEnded)}; it must return true or false`)
  },
}

const PARTS = /** @type {(keyof typeof LINES)[]} */ (Object.keys(LINES))

/** Returns the four lines of a state's agenda, and one with their times. @param {Container} container @param {any} state @param {boolean} isWhole whether more than the timer is needed */
function agendaOf(container, state, isWhole) {
  const times = [performance.now()]
  const lines = PARTS.map((name) => {
    const hook = container.hooks[name]
    try {
      return hook === undefined || state === undefined || !(isWhole || name === 'wake') ? '' : LINES[name](resultOf(hook, state), container)
    } catch (error) {
      return failedHook(name, error).line
    } finally {
      times.push(performance.now())
    }
  })
  return [...lines, PARTS.map((_, nth) => Math.round((times[nth + 1] - times[nth]) * 1000)).join(' ')]
}

/**
 * Returns the decision for the outcome of an effect that is not open, or `undefined` if it is open.
 *
 * @param {Container} container @param {any} state `undefined` if the room does not exist @param {string} id
 */
function unlessOpen({ hooks: { effects } }, state, id) {
  try {
    return effects !== undefined && state !== undefined && Object.hasOwn(effectsById(resultOf(effects, state)), id) ? undefined : { line: 'N' }
  } catch (error) {
    return failedHook('effects', error)
  }
}

module.exports = { agendaOf, unlessOpen }
