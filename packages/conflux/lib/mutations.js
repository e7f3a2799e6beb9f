'use strict'
// Mutations inside Node: runs one on a draft, turns its change into a patch, and applies patches. `runtime/batch/mutations.rs` does the same
// for scripts.

const { inspect, types } = require('node:util')
const { LENGTH_MAX, MESSAGES, MESSAGE_MAX, RESULT_BYTES_MAX, resultProblem } = require('../cjs/call-rules')
const { mutatedState } = require('../cjs/draft')
const { patched } = require('../cjs/patch')
const scheduling = require('../cjs/schedule')
const { DRAFT, TooHeavy, Unfit, isObject } = require('../cjs/values')
const { Patch, TEXT_MAX, leastLength, noteChange } = require('./changes')
const { textOf } = require('./error')
const { Rejected, unlessRejected } = require('./rejection')
const { REFUSED } = require('./script-only')
const { CALL, boundedCopy, keptCopy, namedCopy, withinGrowth } = require('./weight')

const { ATTEMPT, OUTCOME, REPEAT, RESCHEDULE, SCHEDULE, TIMER, problemOf } = scheduling

/** @typedef {import('../cjs/patch').Change} Change */
/** @typedef {import('../cjs/schedule').Request} Request */
/**
 * @typedef {object} Mutated what a mutation has left
 * @property {any} state without its schedule
 * @property {unknown} result
 * @property {Request[]} requests
 */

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
const scheduleOf = (state) =>
  isRecord(state) && Object.hasOwn(state, SCHEDULE) ? state[SCHEDULE] : undefined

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
  if (scheduleOf(state) !== undefined) throw new Misuse(MESSAGES.reservedKey())
  if (schedule === undefined) return state
  if (!isRecord(state)) throw new Misuse(MESSAGES.losesSchedule())
  const whole = Object.freeze({ ...state, [SCHEDULE]: schedule })
  visibleStates.set(whole, state)
  return whole
}

/**
 * Describes a container for `schedule.js`.
 *
 * @param {string[]} mutations
 * @param {string[]} publicMutations
 * @param {{ wake?: Function, effects?: Function }} hooks
 * @returns {import('../cjs/schedule').Kind}
 */
const schedulingKind = (mutations, publicMutations, { wake, effects }) => ({
  mutations,
  publicMutations,
  hasWake: wake !== undefined,
  hasEffects: effects !== undefined,
  show,
  copy(caller, args) {
    try {
      return keptCopy(args, `the value of the arguments for ${caller}`)
    } catch (error) {
      throw error instanceof Unfit ? new TypeError(`${caller} got ${error.message}`) : error
    }
  },
})

/**
 * Returns a copy of a mutation's result.
 *
 * @param {unknown} returned
 */
function resultOf(returned) {
  if (types.isPromise(returned)) throw new Misuse(MESSAGES.asyncMutation())
  try {
    return returned === undefined ? undefined : boundedCopy(returned, 'result')
  } catch (error) {
    if (error instanceof TooHeavy) throw new Misuse(MESSAGES.endlessResult())
    throw error instanceof Unfit ? new Misuse(`returned ${error.message}`) : error
  }
}

/**
 * Prepares an error of a mutation for its caller. Its `data` may hold parts of a draft that ends with the call.
 *
 * @param {any} error
 */
function detached(error) {
  // A native function, such as `v8.serialize`, has refused the draft.
  if (
    !(error instanceof Rejected) &&
    /^(?:#<|\[object )\w+. could not be cloned/.test(textOf(error, 'message'))
  )
    return new TypeError(`${error.message} Pass it a structuredClone of this part of the state`)
  try {
    if (error instanceof Rejected && error.data !== undefined)
      error.data = namedCopy(error.data, 'data', 'the data of the rejection')
  } catch (unfit) {
    // The container reports data that is not JSON.
    if (unfit instanceof RangeError) return unfit
  }
  return error
}

/**
 * Runs a mutation on a draft. Throws `Misuse`, `Overgrown`, or the mutation's own error.
 *
 * @param {object} call
 * @param {Function} call.mutation
 * @param {any[]} call.args
 * @param {boolean} call.isForUser
 * @param {() => void} call.onStored hears of a stored object or array
 * @param {import('../cjs/schedule').Schedule} [call.schedule] before the call
 * @param {Request} [call.request] that of the leader, if the call is for a timer or an effect
 * @param {any} state without its schedule
 * @param {import('../cjs/schedule').Kind} kind
 * @param {() => { time: number, elapsed: number, uuid: () => string }} newContext returns that of a method
 * @returns {Mutated}
 */
function mutated({ mutation, args, isForUser, onStored, schedule, request }, state, kind, newContext) {
  if (!isRecord(state)) throw new Misuse(MESSAGES.needsObject())
  /** @type {Request[]} */
  const requests = request === undefined ? [] : [request]
  /** @type {unknown} */
  let result
  const mutate = (/** @type {any} */ draft) => {
    const ofMethod = newContext()
    const { time: now, elapsed, uuid } = ofMethod
    const context = {
      ...ofMethod,
      state: draft,
      /** @param {unknown} id @param {unknown} time @param {unknown} name @param {unknown} [given] */
      schedule(id, time, name, given = []) {
        requests.push(scheduling.timerRequest(kind, now, id, time, name, given))
      },
      /** @param {unknown} id */
      cancel(id) {
        requests.push(scheduling.cancelRequest(kind, id))
      },
      pending: (/** @type {unknown} */ id) => scheduling.pendingIn(kind, schedule, requests, id),
      /** @param {unknown} name @param {unknown} [given] @param {unknown} [options] */
      run(name, given = null, options = {}) {
        const id = uuid()
        requests.push(scheduling.effectRequest(kind, { id, elapsed }, name, given, options))
        return id
      },
      each: REFUSED.each,
    }
    try {
      const returned = unlessRejected(() => mutation(context, ...args))
      if (context.state !== draft) throw new Misuse(MESSAGES.replacedState())
      result = resultOf(returned)
      const { scope, isListed } = draft[DRAFT]
      const problem = resultProblem(returned, draft, {
        hasChanged: scope.changed > 0,
        hasListed: isListed,
        isForUser,
      })
      if (problem !== undefined) throw new Misuse(problem)
    } catch (error) {
      throw detached(error)
    }
  }
  const options = { onChange: noteChange, onStored }
  try {
    const next = withinGrowth(state, CALL, () => mutatedState(state, mutate, options))
    return { state: withSchedule(next, undefined), result, requests }
  } catch (error) {
    throw error instanceof Unfit ? new Misuse(`stored ${error.message}`) : error
  }
}

/**
 * Returns the schedule after some requests, or `undefined` if no timer, effect or job is left.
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
    const before = schedule ?? Object.freeze({})
    const next = withinGrowth(before, CALL, () => mutatedState(before, update, { onChange: noteChange }))
    return isLeft ? next : undefined
  } catch (error) {
    throw error instanceof Unfit ? new Misuse(MESSAGES.deepArguments()) : error
  }
}

/** Returns a state that has only a schedule. @param {unknown} schedule */
const holding = (schedule) => (schedule === undefined ? {} : { [SCHEDULE]: schedule })

/** Returns the longest path below which more than half of a patch's text lies. @param {Change[]} patch */
function largestPath(patch) {
  /** @type {Map<string, number>} */
  const sizes = new Map()
  for (const change of patch) {
    const length = leastLength(change, TEXT_MAX)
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
  if (resultBytes > RESULT_BYTES_MAX) throw new Misuse(MESSAGES.longResult(resultBytes))
  const schedule = nextSchedule(before.schedule, requests, now)
  const patch = new Patch(LENGTH_MAX)
  const compareParts = () => {
    patch.compare(before.state, state, '')
    if (schedule !== before.schedule) patch.compare(holding(before.schedule), holding(schedule), '')
  }
  patch.orWhole('', () => withSchedule(state, schedule), compareParts)
  if (patch.operations.length === 0 && result === undefined) return undefined
  const json = patch.length > TEXT_MAX ? '' : JSON.stringify({ type: name, result, patch: patch.operations })
  if (json.length <= LENGTH_MAX && !patch.isTooLarge) return json
  const length = Math.max(json.length, patch.length, LENGTH_MAX + 1)
  throw new Misuse(MESSAGES.longPatch(length, LENGTH_MAX, largestPath(patch.operations)))
}

/** Checks one step of a change, and performs a `keep`. @type {NonNullable<Parameters<typeof patched>[2]>} */
function checkedStep(value, [key, ...rest], { op, path, runs = [] }) {
  const misfit = () => new Misfit(MESSAGES.misfit(path))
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
  (name === TIMER || name === ATTEMPT || name === OUTCOME || name === RESCHEDULE) &&
  user === null &&
  !dropsResult

/**
 * Returns the request that removes the timer or the effect of a scheduled call.
 *
 * @param {string} name
 * @param {any} id
 * @returns {{ fired: string | null } | { closed: string }}
 */
const ending = (name, id) => (name === TIMER ? { fired: id } : { closed: id })

/**
 * Resolves a scheduled call to its mutation, if it has one, and to the request that is part of its action. Returns `undefined` if its timer
 * or effect no longer exists, if it is for the earliest timer and that is not due, or if its attempt was replaced.
 *
 * @param {ReturnType<typeof scheduleOf>} schedule
 * @param {string} name
 * @param {any[]} args
 * @param {number} now
 * @returns {{ mutation?: string, args?: any[], request: Request } | undefined}
 */
function scheduledCall(schedule, name, [first, ...more], now) {
  if (name === RESCHEDULE) return { request: first }
  const id = first ?? schedule?.order[0]
  if (schedule === undefined || id === undefined) return undefined
  if (!Object.hasOwn(name === TIMER ? schedule.timers : schedule.effects, id)) return undefined
  if (name === ATTEMPT) return attemptCall(id, schedule.effects[id], more[0], more[1])
  const { repeat } = (name === TIMER ? schedule.timers : schedule.effects)[id]
  const request = { ...ending(name, id), ...(repeat && { repeat: structuredClone(repeat) }) }
  if (name === TIMER) {
    const { time, mutation, args } = schedule.timers[id]
    return first === null && time > now ? undefined : { mutation, args: structuredClone(args), request }
  }
  const { args, done } = schedule.effects[id]
  const [outcome] = more
  if (done === undefined) return { request: { closed: id, error: outcome.error } }
  return { mutation: done, args: [outcome, structuredClone(args)], request }
}

/**
 * Returns the call that a call of `REPEAT` stands for, with its mark. Returns any other call unchanged.
 *
 * @template {{ name: string | null, args: any[], user: unknown }} Call
 * @param {Call} call
 * @returns {Call & { repeat?: import('../cjs/schedule').Repeat }}
 */
function withoutWrapper(call) {
  if (call.name !== REPEAT || call.user !== null) return call
  const [repeat, name, args] = call.args
  return { ...call, name, args, repeat: scheduling.forOtherRoom(repeat) }
}

/**
 * Like `scheduledCall`, for the call that begins an attempt or records its progress.
 *
 * @param {string} id
 * @param {import('../cjs/schedule').Effect} effect
 * @param {number} attempt
 * @param {unknown[]} parts
 */
function attemptCall(id, { attempt: last, progress, args }, attempt, parts) {
  const isCurrent = last !== undefined && (parts.length === 0 ? attempt > last : attempt === last)
  if (!isCurrent) return undefined
  const request = { advanced: id, attempt }
  if (progress === undefined) return { request }
  return { mutation: progress, args: [{ attempt, parts }, structuredClone(args)], request }
}

/**
 * Returns the request of the call `RESCHEDULE` that takes the place of a scheduled call without an effect, or `undefined`.
 *
 * @param {{ name: string, args: any[] }} call
 * @param {import('./decision').Decision} decision
 * @returns {Request | undefined}
 */
function replacementOf({ name, args: [id] }, decision) {
  if ((name === TIMER || name === OUTCOME) && decision.kind === 'rejected')
    return { ...ending(name, id), rejection: decision.message.slice(0, MESSAGE_MAX).toWellFormed() }
  if (name !== TIMER || decision.kind !== 'failed') return undefined
  const { message, at } = decision
  return { postpone: id, failure: at === null ? message : `${message} at ${at}` }
}

module.exports = {
  Misfit,
  Misuse,
  actionJson,
  isScheduled,
  mutated,
  problemOf,
  replacementOf,
  scheduleOf,
  scheduledCall,
  schedulingKind,
  show,
  withPatch,
  withSchedule,
  withoutSchedule,
  withoutWrapper,
}
