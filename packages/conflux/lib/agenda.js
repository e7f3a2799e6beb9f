'use strict'
// The agenda of a state: its timer, open effects, present users and end. Each part is one line, as `answers.rs` reads it.

const { performance } = require('node:perf_hooks')
const { types } = require('node:util')
const { MESSAGES } = require('../cjs/call-rules')
const { HOOKS, InvalidResult, fieldsOfEffect } = require('../cjs/exports')
const { OUTCOME, TIMER } = require('../cjs/schedule')
const { Unfit } = require('../cjs/values')
const { NOTHING, failed, lineOf } = require('./decision')
const { thrownText } = require('./error')
const { show } = require('./mutations')
const { needsScript } = require('./script-only')
const { namedCopy } = require('./weight')

/** @typedef {InstanceType<typeof import('./container').Container>} Container */

/** @typedef {import('../cjs/schedule').Schedule} Schedule */

/** @param {string} hook @param {unknown} error */
function failedHook(hook, error) {
  if (error instanceof InvalidResult) return failed(`${hook} ${error.message}`)
  return failed(
    error instanceof Unfit ? `${hook} returned ${error.message}` : `${hook}: ${thrownText(error)}`,
    error,
  )
}

/** Calls a hook, and returns its checked result, or `null` if it asks for nothing. @param {Container} container @param {keyof typeof HOOKS} name @param {any} state @returns {any} */
function resultOf(container, name, state) {
  const hook = container.hooks[name]
  if (hook === undefined || state === undefined) return null
  const result = hook(state) ?? null
  if (!types.isPromise(result))
    return HOOKS[name](result, {
      get names() {
        return container.names
      },
      show,
    })
  result.catch(() => {})
  throw new Unfit('a Promise; it must be synchronous')
}

/** Returns an effect as `EffectReader::read_list` reads it. Rust checks its fields. @param {[string, any]} entry */
function listed([id, found]) {
  try {
    const effect = fieldsOfEffect(found)
    // An effect of `run` also has the count of its attempts.
    const fields = effect?.method === OUTCOME ? found : effect
    return [id.toWellFormed(), JSON.stringify(namedCopy(fields, 'effect', 'an effect')), true]
  } catch (error) {
    if (!(error instanceof Unfit)) throw error
    return [id.toWellFormed(), error.message.toWellFormed(), false]
  }
}

/** Converts the checked result of each hook to its line. @type {Record<keyof typeof HOOKS, (result: any) => string>} */
const LINES = {
  wake: ({ at, isWall, method, args }) =>
    `${isWall ? 'T' : 'W'}${Math.ceil(at)} ${JSON.stringify([method, ...namedCopy(args, 'args', 'its result')])}`,
  effects: (effects) => `E${JSON.stringify(Object.entries(effects).map(listed))}`,
  present: (users) => `P${JSON.stringify(users)}`,
  ended: () => 'Y',
}

const PARTS = /** @type {(keyof typeof HOOKS)[]} */ (Object.keys(HOOKS))

/** Returns whether a room has ended. A failure of `ended` is reported in its own line. @param {Container} container @param {any} state */
function hasEnded(container, state) {
  try {
    return resultOf(container, 'ended', state) !== null
  } catch {
    return false
  }
}

/** Returns what a hook would return for the timers and effects of mutations. @param {keyof typeof HOOKS} name @param {Schedule | undefined} schedule */
function scheduledResult(name, schedule) {
  if (name === 'effects') return schedule?.effects ?? null
  if (name !== 'wake' || !schedule?.order.length) return null
  const [id] = schedule.order
  return { at: schedule.timers[id].time, isWall: true, method: TIMER, args: [id, schedule.order.length - 1] }
}

/**
 * Returns why a timer, an effect or a job of a mutation does not run, or `undefined`.
 *
 * @param {Container} container
 * @param {Schedule} schedule
 */
function failureOf({ hooks }, { order, effectCount, failures, jobs }) {
  // An import has brought the jobs of a script.
  if (jobs !== undefined) return needsScript(`the open job ${JSON.stringify(Object.keys(jobs)[0])}`)
  // An upgrade has added the export.
  if (hooks.wake !== undefined && order.length > 0) return `wake ${MESSAGES.strands()}`
  if (hooks.effects !== undefined && effectCount > 0) return `effects ${MESSAGES.strands()}`
  return Object.values(failures)[0]
}

/**
 * Returns the four lines of a state's agenda, one with the failure of a timer that was postponed, and one with the times of the four.
 *
 * @param {Container} container @param {any} state @param {Schedule | undefined} schedule @param {boolean} isWhole whether more than the timer is needed
 */
function agendaOf(container, state, schedule, isWhole) {
  // An ended room runs no scheduled calls, but finishes its effects.
  const isEnded = schedule !== undefined && hasEnded(container, state)
  const asked = (/** @type {keyof typeof HOOKS} */ name) => {
    // The leader does not know the jobs, and would remove them with their room.
    if (name === 'ended' && schedule?.jobs !== undefined) return null
    if (container.hooks[name] !== undefined) return resultOf(container, name, state)
    return name === 'wake' && isEnded ? null : scheduledResult(name, schedule)
  }
  const times = [performance.now()]
  const lines = PARTS.map((name) => {
    try {
      const result = isWhole || name === 'wake' ? asked(name) : null
      return result === null ? '' : LINES[name](result)
    } catch (error) {
      return lineOf(failedHook(name, error))
    } finally {
      times.push(performance.now())
    }
  })
  const hasWork = schedule !== undefined && (!isEnded || schedule.jobs !== undefined)
  const failure = isWhole && hasWork ? failureOf(container, schedule) : undefined
  const micros = PARTS.map((_, nth) => Math.round((times[nth + 1] - times[nth]) * 1000))
  return [...lines, failure === undefined ? '' : lineOf(failed(failure)), micros.join(' ')]
}

/**
 * Returns the decision for the outcome of an effect that is not open, or `undefined` if it is open.
 *
 * @param {Container} container @param {any} state `undefined` if the room does not exist @param {string} id
 */
function unlessOpen(container, state, id) {
  try {
    return Object.hasOwn(resultOf(container, 'effects', state) ?? {}, id) ? undefined : NOTHING
  } catch (error) {
    return failedHook('effects', error)
  }
}

module.exports = { agendaOf, hasEnded, unlessOpen }
