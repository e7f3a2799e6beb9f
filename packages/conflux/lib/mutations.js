'use strict'
// Mutations inside Node: runs one on a draft, turns its change into a patch, and applies patches. The rules and the messages are those of
// `runtime/batch/mutations.rs` in the crate for scripts.

const { inspect, types } = require('node:util')
const { produce } = require('immer')
const { reduced } = require('../cjs/draft')
const { patched } = require('../cjs/patch')
const scheduling = require('../cjs/schedule')
const { Unfit, copied, isObject } = require('../cjs/values')
const { Patch, noteChange } = require('./changes')
const { LENGTH_MAX, isError } = require('./error')

const { OUTCOME, RESCHEDULE, SCHEDULE, TIMER } = scheduling

/** The size limit of a result, in bytes of JSON. */
const RESULT_BYTES_MAX = 64 << 10

/** No operation is shorter than 24 characters, so a patch with more of them is too long. */
const OPERATIONS_MAX = LENGTH_MAX / 24

const DRAFT_OPTIONS = { produce, onChange: noteChange }

/** @typedef {import('../cjs/patch').Change} Change */
/** @typedef {import('../cjs/schedule').Request} Request */
/** @typedef {{ state: any, result: unknown, requests: Request[] }} Mutated what a mutation has left. The state lacks its schedule */

/** The error for a mutation that has broken a rule. Its message follows the mutation's name. */
class Misuse extends Error {}

/** The error for a patch that does not fit its state. */
class Misfit extends Error {}

/** @param {unknown} value */
const show = (value) =>
  typeof value === 'string'
    ? JSON.stringify(value.slice(0, 80))
    : inspect(value, { depth: 1, breakLength: Infinity, maxStringLength: 80, maxArrayLength: 8 })

/** @param {any} value */
const isRecord = (value) => isObject(value) && !Array.isArray(value)

/**
 * Returns the timers and effects of a room's state, or `undefined`.
 *
 * @param {any} state
 * @returns {import('../cjs/schedule').Schedule | undefined}
 */
const scheduleOf = (state) => (isRecord(state) ? state[SCHEDULE] : undefined)

/** Memoized selectors compare states by identity. @type {WeakMap<object, object>} */
const visibleStates = new WeakMap()

/** Returns a room's state as the container's functions see it. @param {any} state */
function withoutSchedule(state) {
  if (scheduleOf(state) === undefined) return state
  if (!visibleStates.has(state)) {
    const { [SCHEDULE]: _, ...visible } = state
    visibleStates.set(state, Object.freeze(visible))
  }
  return visibleStates.get(state)
}

/**
 * Gives a schedule back to the state that one of the container's functions has made. Throws `Misuse`.
 *
 * @param {any} state
 * @param {unknown} schedule
 */
function withSchedule(state, schedule) {
  if (scheduleOf(state) !== undefined)
    throw new Misuse(`set state.${SCHEDULE}, which conflux reserves for timers and effects: use another key`)
  if (schedule === undefined) return state
  if (!isRecord(state))
    throw new Misuse(
      'returned a state that is not an object, and so cannot keep the timers and effects of mutations',
    )
  const whole = Object.freeze({ ...state, [SCHEDULE]: schedule })
  visibleStates.set(whole, state)
  return whole
}

/**
 * Describes a container for `schedule.js`.
 *
 * @param {string[]} mutations
 * @param {{ wake?: Function, effects?: Function }} hooks
 * @returns {import('../cjs/schedule').Kind}
 */
const schedulingKind = (mutations, { wake, effects }) => ({
  mutations,
  hasWake: wake !== undefined,
  hasEffects: effects !== undefined,
  show,
  copy(caller, args) {
    try {
      return copied(args, 'args')
    } catch (error) {
      throw error instanceof Unfit ? new TypeError(`${caller} got ${error.message}`) : error
    }
  },
})

/**
 * Returns a copy of a mutation's result. Throws the result if it is an error, as that rejects the call.
 *
 * @param {unknown} returned
 */
function resultOf(returned) {
  if (isError(returned)) throw returned
  if (types.isPromise(returned)) {
    returned.catch(() => {})
    throw new Misuse('returned a Promise; a mutation is synchronous: start other work with run')
  }
  try {
    return returned === undefined ? undefined : copied(returned, 'result')
  } catch (error) {
    throw error instanceof Unfit ? new Misuse(`returned ${error.message}`) : error
  }
}

/** Copies the `data` of a rejection, which may hold parts of a draft that ends with the call. @param {any} error */
function withCopiedData(error) {
  try {
    if (error.data !== undefined) error.data = copied(error.data, 'data')
  } catch {
    // The container reports data that is not JSON.
  }
  return error
}

/**
 * Runs a mutation on a draft. Throws `Misuse`, or the mutation's own error.
 *
 * @param {Function} mutation @param {any} state without its schedule @param {any[]} args @param {import('../cjs/schedule').Kind} kind
 * @param {() => { elapsed: number, uuid: () => string }} newContext returns that of a method. A mutation that uses Immer runs several times
 * @returns {Mutated}
 */
function mutated(mutation, state, args, kind, newContext) {
  if (!isRecord(state)) throw new Misuse('is a mutation, which needs a state that is an object')
  /** @type {Request[]} */
  let requests = []
  let result
  const mutate = (/** @type {any} */ draft) => {
    requests = []
    const { elapsed, uuid, ...ofMethod } = newContext()
    const context = {
      ...ofMethod,
      elapsed,
      uuid,
      state: draft,
      /** @param {unknown} id @param {unknown} time @param {unknown} name @param {unknown} [given] */
      schedule(id, time, name, given = []) {
        requests.push(scheduling.timerRequest(kind, id, time, name, given))
      },
      /** @param {unknown} id */
      cancel(id) {
        requests.push(scheduling.cancelRequest(kind, id))
      },
      /** @param {unknown} name @param {unknown} [given] @param {unknown} [options] */
      run(name, given = null, options = {}) {
        const id = uuid()
        requests.push(scheduling.effectRequest(kind, { id, elapsed }, name, given, options))
        return id
      },
    }
    try {
      const returned = mutation(context, ...args)
      if (context.state !== draft)
        throw new Misuse('replaced its state: change the properties instead, as in state.list = []')
      result = resultOf(returned)
    } catch (error) {
      throw withCopiedData(error)
    }
  }
  try {
    const next = reduced(state, mutate, DRAFT_OPTIONS)
    return { state: withSchedule(next, undefined), result, requests }
  } catch (error) {
    throw error instanceof Unfit ? new Misuse(`stored ${error.message}`) : error
  }
}

/**
 * Returns the schedule after some requests, or `undefined` if no timer and no effect is left.
 *
 * @param {any} schedule
 * @param {Request[]} requests
 * @param {number} now
 */
function nextSchedule(schedule, requests, now) {
  if (requests.length === 0) return schedule
  let isLeft = false
  const update = (/** @type {any} */ draft) => {
    isLeft = scheduling.applyRequests(draft, requests, now)
  }
  try {
    const next = reduced(schedule ?? Object.freeze({}), update, DRAFT_OPTIONS)
    return isLeft ? next : undefined
  } catch (error) {
    throw error instanceof Unfit
      ? new Misuse('passed arguments to `schedule` or `run` that nest too deeply')
      : error
  }
}

/** Returns the longest path below which more than half of a patch's text lies. @param {Change[]} patch */
function largestPath(patch) {
  /** @type {Map<string, number>} */
  const sizes = new Map()
  for (const change of patch) {
    const { length } = JSON.stringify(change)
    const steps = change.path.split('/')
    for (let end = 1; end <= steps.length; end++) {
      const path = steps.slice(0, end).join('/')
      sizes.set(path, (sizes.get(path) ?? 0) + length)
    }
  }
  const total = sizes.get('') ?? 0
  return [...sizes].findLast(([, size]) => 2 * size > total)?.[0] ?? ''
}

/**
 * Returns the JSON of a mutation's action, or `undefined` if there is nothing to do. Throws `Misuse`.
 *
 * @param {string} name @param {{ state: any, schedule: any }} before @param {Mutated} after @param {number} now
 */
function actionJson(name, before, { state, result, requests }, now) {
  const resultBytes = Buffer.byteLength(JSON.stringify(result) ?? '')
  if (resultBytes > RESULT_BYTES_MAX)
    throw new Misuse(`returned ${resultBytes} bytes of JSON; at most ${RESULT_BYTES_MAX} are allowed`)
  const schedule = nextSchedule(before.schedule, requests, now)
  const patch = new Patch({ operationsMax: OPERATIONS_MAX, mayKeep: true })
  patch.compare(before.state, state, '')
  if (schedule !== before.schedule) {
    const holding = (/** @type {unknown} */ value) => (value === undefined ? {} : { [SCHEDULE]: value })
    patch.compare(holding(before.schedule), holding(schedule), '')
  }
  if (patch.operations.length === 0 && result === undefined) return undefined
  const json = JSON.stringify({ type: name, result, patch: patch.operations })
  if (json.length <= LENGTH_MAX && !patch.isTooLarge) return json
  throw new Misuse(
    `made a patch of at least ${json.length} characters of JSON; at most ${LENGTH_MAX} are allowed. Most of it changes ` +
      `state${largestPath(patch.operations)}: change fewer items in each call, or use a method and a reducer`,
  )
}

/** Checks one step of a change, and performs a `keep`. @type {NonNullable<Parameters<typeof patched>[2]>} */
function checkedStep(value, [key, ...rest], { op, path, runs = [] }) {
  const misfit = () => new Misfit(`its patch does not fit the state at ${JSON.stringify(path)}`)
  if (key !== undefined) {
    if (!isObject(value)) throw misfit()
    const exists = Object.prototype.propertyIsEnumerable.call(value, key)
    const canAdd = Array.isArray(value) ? exists || key === String(value.length) : !exists
    if (op === 'add' && rest.length === 0 ? !canAdd : !exists) throw misfit()
    return undefined
  }
  if (op !== 'keep') return undefined
  if (!Array.isArray(value)) throw misfit()
  const kept = []
  for (let i = 0; i < runs.length; i += 2) {
    const end = runs[i] + runs[i + 1]
    if (!(end <= value.length && kept.length + runs[i + 1] <= value.length)) throw misfit()
    for (let position = runs[i]; position < end; position++) kept.push(value[position])
  }
  return Object.freeze(kept)
}

/** Returns the state to which a patch leads. Throws `Misfit`. @param {any} state @param {Change[]} patch */
const withPatch = (state, patch) => patched(state, patch, checkedStep)

/**
 * Returns whether a call is one that the leader makes for a timer or an effect of a mutation. `also` can queue any name, and with audit
 * even a user's call of an unknown method reaches the leader.
 *
 * @param {{ name: string | null, user: unknown, dropsResult?: boolean }} call
 */
const isScheduled = ({ name, user, dropsResult }) =>
  (name === TIMER || name === OUTCOME || name === RESCHEDULE) && user === null && !dropsResult

/**
 * Returns the request that removes the timer or the effect of a scheduled call.
 *
 * @param {string} name
 * @param {string} id
 * @returns {Request}
 */
const ending = (name, id) => (name === TIMER ? { fired: id } : { closed: id })

/**
 * Resolves a scheduled call to its mutation, if it has one, and to the request that is part of its action. Returns `undefined` if its timer
 * or effect no longer exists.
 *
 * @param {ReturnType<typeof scheduleOf>} schedule @param {string} name @param {any[]} args
 * @returns {{ mutation?: string, args?: any[], request: Request } | undefined}
 */
function scheduledCall(schedule, name, [id, outcome]) {
  if (name === RESCHEDULE) return { request: id }
  if (schedule === undefined || !Object.hasOwn(name === TIMER ? schedule.timers : schedule.effects, id))
    return undefined
  const request = ending(name, id)
  if (name === TIMER) {
    const { mutation, args } = schedule.timers[id]
    return { mutation, args: structuredClone(args), request }
  }
  const { run, args, done } = schedule.effects[id]
  if (done === undefined && outcome.error !== undefined)
    console.error('conflux: the effect %j has ended with the error %j', run, outcome.error)
  return { mutation: done, args: [outcome, structuredClone(args)], request }
}

/**
 * Returns the arguments of the call `RESCHEDULE` that takes the place of a scheduled call without an effect, or `undefined`.
 *
 * @param {{ name: string, args: any[] }} call @param {string} line its decision @returns {[Request] | undefined}
 */
function replacementOf({ name, args: [id] }, line) {
  if ((name === TIMER || name === OUTCOME) && line.startsWith('R')) return [ending(name, id)]
  if (name !== TIMER || !line.startsWith('F')) return undefined
  const { message, at } = JSON.parse(line.slice(1))
  return [{ postpone: id, failure: at === null ? message : `${message} at ${at}` }]
}

module.exports = {
  Misfit,
  Misuse,
  actionJson,
  isScheduled,
  mutated,
  replacementOf,
  scheduleOf,
  scheduledCall,
  schedulingKind,
  show,
  withPatch,
  withSchedule,
  withoutSchedule,
}
