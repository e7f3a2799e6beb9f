'use strict'
// The application's functions: methods validate calls, and the reducer applies actions.

const { types } = require('node:util')
const { LENGTH_MAX, MESSAGES } = require('../cjs/call-rules')
const { ChangeIsLost, reduced } = require('../cjs/draft')
const { partsOf, writesOf } = require('../cjs/exports')
const { TooHeavy, Unfit, isObject, settled } = require('../cjs/values')
const { noteChange } = require('./changes')
const { withoutConsole } = require('./console')
const { NOTHING, failed, lineOf, placeOf } = require('./decision')
const { isError, textOf, thrownText } = require('./error')
const { Misuse, actionJson, mutated, problemOf, schedulingKind } = require('./mutations')
const { warnOnce } = require('./options')
const { DECIDE, REDUCE, randomOf } = require('./random')
const { Rejected, reject, unlessRejected } = require('./rejection')
const { REFUSED, refuseGuards } = require('./script-only')
const { countsInternal, firstCodeOf, reducedByImmer } = require('./stored-rules')
const { reportedMessage } = require('./thrown')
const { Overgrown, boundedCopy, namedCopy } = require('./weight')

const { find, count } = REFUSED

const DRAFT_OPTIONS = { reducedByImmer, onChange: noteChange }

/** A mutation is watched for this many calls. Each of them that stores an object runs twice, which shows a changed constant. */
const WATCHED_CALLS = 64

/**
 * @typedef {object} Batch what the calls of one batch share
 * @property {number} time milliseconds since 1970
 * @property {number} elapsed for how many milliseconds the cluster has served
 * @property {string} seed
 */

/** @typedef {(state: any, action: any, context: any) => any} Reducer */

/** @typedef {{ read: (room: unknown) => any, also: (room: unknown, name: unknown, args?: unknown) => void, queue: unknown[] }} Reach */

/** @typedef {{ caller: string, claims: Record<string, any> }} User */

/**
 * @typedef {object} Call
 * @property {string} origin the node that asks
 * @property {string | null} room
 * @property {string} name
 * @property {any[]} args
 * @property {User | null} user `null` for an operator
 * @property {Reach} reach
 * @property {any} [schedule] the timers and effects of the room
 * @property {import('../cjs/schedule').Request} [request] for a scheduled call: the change to the schedule that precedes its own
 * @property {import('../cjs/schedule').Repeat} [repeat] set if the call repeats work from before an import
 * @property {boolean} [dropsResult] whether no caller gets the result, as for a queued mutation
 */

/** @typedef {import('./decision').Decision} Decision */

/** The decision of a method that has returned nothing at all. @type {Decision} */
const SILENT = { kind: 'nothing', isSilent: true }

/** Whether an invariant has thrown for a mistake in its code, and not to report a violation. @param {unknown} error */
const isBug = (error) =>
  !isError(error) || /^(?:Type|Reference|Range|Syntax|URI|Eval)Error$/.test(textOf(error, 'name'))

/** Returns why a state breaks an invariant, or '' if it does not. @param {Function | undefined} invariant @param {any} state @returns {string} */
function violationOf(invariant, state) {
  let result
  try {
    result = invariant?.(state)
  } catch (error) {
    if (isBug(error)) return thrownText(error)
    result = error
  }
  if (result === undefined || result === null || result === true) return ''
  if (isError(result)) return textOf(result, 'message') || MESSAGES.emptyViolation()
  if (typeof result === 'string') return result
  return result === false
    ? 'it is false'
    : 'it returned a value that is not true, false, a string or an Error'
}

/** An action must stay as it is, as the reducer may run again. @param {any} value @returns {any} */
function freezeAll(value) {
  for (const key in value) if (isObject(value[key])) freezeAll(value[key])
  return Object.freeze(value)
}

/** @param {string} origin @param {number} index @param {Batch} batch @param {number} nth */
function reducerContext(origin, index, { time, elapsed, seed }, nth) {
  const { random, uuid } = randomOf(seed, nth, REDUCE)
  return { index, time, elapsed, origin, random, uuid }
}

/** Why a reducer did not lead to a state. */
class Broken extends Error {}

/** The reducer of a container that has only mutations. Rust recognizes its message. @returns {never} */
function withoutReducer() {
  throw new Broken('there is no `reduce` for this action, which a method has returned')
}

/** @param {unknown} value */
const ifFunction = (value) => (typeof value === 'function' ? value : undefined)

/** @param {any} value */
const isRecord = (value) => isObject(value) && !Array.isArray(value)

/** Describes why a function that was given a draft did not lead to a state. @param {string} name @param {unknown} error */
function broken(name, error) {
  // The limit of growth is around this function, and makes its own message.
  if (error instanceof Broken || error instanceof TooHeavy) return error
  if (error instanceof Unfit) return new Broken(`${name} returned ${error.message}`)
  if (
    error instanceof ChangeIsLost ||
    /^\[Immer\].*(?:modified its draft|error nr: 4\b)/.test(textOf(error, 'message'))
  ) {
    return new Broken(
      `${name} changed the state and returned another value: put braces around the change, as in => { state.list.push(1) }`,
    )
  }
  const place = placeOf(error)
  return new Broken(`${name}: ${thrownText(error)}${place === undefined ? '' : ` at ${place}`}`, {
    cause: error,
  })
}

/**
 * @typedef {object} Definition the options that make a container
 * @property {Record<string, Function>} [methods]
 * @property {Reducer} [reduce]
 * @property {any} [initialState]
 * @property {string} [code]
 * @property {number} [version]
 * @property {any} [wake]
 * @property {any} [invariant]
 * @property {any} [migrate]
 * @property {any} [views]
 * @property {any} [internal]
 * @property {any} [rooms]
 */

const named = (/** @type {string} */ what, /** @type {object} */ table) =>
  Object.entries(table).map(([name, read]) => /** @type {const} */ ([`${what} ${name}`.trimEnd(), read]))

class Container {
  /** A text that stands for the functions, and must be the same on all nodes. Indentation and line ends do not count. */
  code
  /** The same as the package's first release wrote it. */
  firstCode
  version
  initial
  /** The names of the views, the signals and the methods that users may not call, as `Rules` in Rust reads them. */
  rules
  /** Why the container admits no users; `undefined` if it does. */
  obstacleToUsers
  hasRooms
  hasAgenda
  hasMutations
  hooks

  /** Methods get a context before their arguments. */
  #withContext
  /** @type {Map<string, Function>} */
  #methods
  /** The views, selects, signals and audience, under keys such as `view NAME`. @type {Map<string, Function>} */
  #views
  /** @type {Reducer} */
  #reduce
  /** The names of the mutations, and what `schedule` and `run` need to know. */
  #scheduling
  /** The number of calls for which each mutation has been watched. @type {Map<string, number>} */
  #watchedCalls = new Map()

  /** @param {Definition} definition @param {(text: string) => void} refuse takes a mistake that no call would reveal */
  constructor(definition, refuse) {
    const {
      methods: ownMethods,
      reduce = withoutReducer,
      initialState,
      code,
      version = 1,
      invariant,
      migrate,
    } = definition
    refuseGuards(definition, refuse)
    const writes = /** @type {import('../cjs/exports').Writes} */ (writesOf(definition, true, warnOnce))
    const methods = { ...ownMethods, ...writes.mutations }
    const mutations = Object.keys({ ...writes.mutations, ...writes.internalMutations })
    this.hasMutations = mutations.length > 0
    this.hasRooms = definition.rooms === true
    const whyNoContext =
      initialState === undefined ? 'without "initialState", methods get no context' : undefined
    const { views, selects, declared, signals, audience, internal, obstacle, hooks } = partsOf(
      definition,
      writes,
      {
        whyNoContext,
        hasRooms: this.hasRooms,
        isMethodName: () => true,
        warn: warnOnce,
        refuse,
      },
    )
    this.#scheduling = schedulingKind(mutations, Object.keys(writes.mutations), hooks)
    this.hasAgenda = this.hasMutations || Object.values(hooks).some((hook) => hook !== undefined)
    this.#methods = new Map([...Object.entries(methods), ...Object.entries(internal)])
    this.#views = new Map([
      ...named('view', views),
      ...named('select', selects),
      ...named('signal', signals),
      ...named('audience', audience ? { '': audience } : {}),
    ])
    this.viewNames = Object.keys({ ...views, ...selects })
    this.rules = {
      views: Object.keys(views),
      declared,
      signals: Object.keys(signals),
      audience: audience !== undefined,
      internal: Object.keys(internal),
    }
    this.obstacleToUsers = obstacle
    this.#reduce = reduce
    this.#withContext = initialState !== undefined
    this.hooks = { ...hooks, invariant: ifFunction(invariant), migrate: ifFunction(migrate) }
    this.version = version
    this.initial = settled(
      initialState === undefined ? this.#askForInitial() : initialState,
      undefined,
      'initialState',
    )
    this.firstCode = firstCodeOf(code, methods, reduce)
    // Internal methods count like public ones. Views and the hooks of the agenda do not count: they do not affect what the log means.
    const hasCounted = countsInternal(this)
    const more = Object.entries((code === undefined || code === null) && hasCounted ? internal : {}).map(
      ([name, method]) => `internal ${name}: ${method}`,
    )
    // No node of an earlier release may have the same code, even if that is given as an option.
    const marks = `${this.hasMutations ? `mutations ${mutations.join(' ')}, ` : ''}${this.hasRooms ? 'rooms, ' : ''}`
    this.code = `${marks}drafts, version ${version}\n${[this.firstCode, ...more].join('\n').replace(/\s*\n\s*/g, '\n')}`
  }

  get hasWake() {
    return this.hooks.wake !== undefined || this.hasMutations
  }

  get names() {
    return [...this.#methods.keys()]
  }

  /** @param {string} name */
  has(name) {
    return this.#methods.has(name)
  }

  /** @param {string} name */
  isMutation(name) {
    return this.#scheduling.mutations.includes(name)
  }

  #askForInitial() {
    let error
    for (const action of [null, { type: '@@conflux/INIT' }]) {
      try {
        const state = this.#reduce(undefined, action, undefined)
        if (state !== undefined) return state
      } catch (thrown) {
        error = thrown
      }
    }
    if (error !== undefined) {
      throw new TypeError(
        `conflux: reduce(undefined, null) must return the initial state, but failed with ${thrownText(error)}. Fix it, or pass "initialState"`,
      )
    }
    process.emitWarning('conflux: reduce(undefined, null) returns no initial state, so it is null')
    return null
  }

  /** Runs a method. @param {any} state @param {Call} call @param {number} index @param {Batch} batch @param {number} nth @returns {Decision} */
  judge(state, call, index, batch, nth) {
    try {
      return this.#judged(state, call, index, batch, nth)
    } catch (error) {
      // Reading the result failed: a getter that throws, for example.
      return failed(`${call.name}: ${thrownText(error)}`, error)
    }
  }

  /**
   * @param {any} state
   * @param {Call} call
   * @param {number} index
   * @param {Batch} batch
   * @param {number} nth
   * @returns {Decision}
   */
  #judged(state, call, index, batch, nth) {
    const { name } = call
    if (this.isMutation(name) || call.request !== undefined)
      return this.#mutated(state, call, index, batch, nth)
    const method = this.#methods.get(name)
    if (method === undefined) return failed(`${name} is not a registered method`)
    let returned
    try {
      returned = unlessRejected(() => this.#call(method, state, call, index, batch, nth))
    } catch (error) {
      return this.#refused(name, error)
    }
    if (returned === undefined) return SILENT
    if (returned === null) return NOTHING
    if (types.isPromise(returned)) return failed(`${name} ${MESSAGES.asyncMethod()}`)
    let action
    try {
      action = boundedCopy(returned, 'action')
    } catch (error) {
      if (error instanceof Unfit) return failed(`${name} returned ${error.message}`)
      if (error instanceof TooHeavy) return failed(`${name} ${MESSAGES.endlessReturn(LENGTH_MAX)}`)
      throw error
    }
    const json = JSON.stringify(action)
    if (json.length <= LENGTH_MAX) return { kind: 'action', json, action }
    return failed(`${name} ${MESSAGES.longAction(json.length, LENGTH_MAX)}`)
  }

  /**
   * Runs a mutation. A scheduled call without one changes only the schedule.
   *
   * @param {any} state @param {Call} call @param {number} index @param {Batch} batch @param {number} nth @returns {Decision}
   */
  #mutated(state, call, index, batch, nth) {
    const { name, schedule, request, dropsResult, reach } = call
    const queued = reach.queue.length
    const newContext = () => {
      reach.queue.splice(queued)
      return this.#call((/** @type {any} */ context) => context, state, call, index, batch, nth)
    }
    try {
      const after = this.#methods.has(name)
        ? this.#watched(state, call, newContext)
        : { state, result: request && problemOf(schedule, request), requests: request ? [request] : [] }
      if (dropsResult && this.#methods.has(name)) after.result = undefined
      const json = actionJson(name, { state, schedule }, after, batch.time)
      // The leader applies the patch as its followers read it.
      return json === undefined
        ? NOTHING
        : { kind: 'mutation', json, action: JSON.parse(json), left: after.state }
    } catch (error) {
      const isMisuse = error instanceof Misuse || error instanceof Overgrown
      return isMisuse ? failed(`${name} ${error.message}`) : this.#refused(name, error)
    }
  }

  /**
   * Calls a mutation. If it has changed a constant before it stored it, only a second run can notice that, and throws.
   *
   * @param {any} state
   * @param {Call} call
   * @param {() => any} newContext
   */
  #watched(state, { name, args, user, dropsResult, schedule, request }, newContext) {
    const mutation = /** @type {Function} */ (this.#methods.get(name))
    let hasStored = false
    const onStored = () => void (hasStored = true)
    const isForUser = user !== null && !dropsResult
    const run = (/** @type {any[]} */ given) =>
      mutated(
        { mutation, args: given, isForUser, onStored, schedule, request },
        state,
        this.#scheduling,
        newContext,
      )
    const calls = this.#watchedCalls.get(name) ?? 0
    if (calls >= WATCHED_CALLS) return run(args)
    // The first run may change its arguments.
    const copy = JSON.stringify(args)
    this.#watchedCalls.set(name, calls + 1)
    try {
      const after = run(args)
      if (!hasStored) return after
    } catch (error) {
      if (!hasStored || error instanceof Overgrown) throw error
    }
    return withoutConsole(() => run(JSON.parse(copy)))
  }

  /**
   * Calls a method. The contexts are written out, because spreading an object costs more than a typical method.
   *
   * @param {Function} method @param {any} state @param {Call} call @param {number} index @param {Batch} batch @param {number} nth
   */
  #call(
    method,
    state,
    { origin, room, args, user, reach: { read, also } },
    index,
    { time, elapsed, seed },
    nth,
  ) {
    const { random, uuid } = randomOf(seed, nth, DECIDE)
    if (this.#withContext) {
      const caller = user === null ? null : user.caller
      const claims = user === null ? null : freezeAll(user.claims)
      return method(
        {
          state,
          time,
          elapsed,
          index,
          origin,
          room,
          caller,
          claims,
          random,
          uuid,
          reject,
          read,
          also,
          find,
          count,
        },
        ...args,
      )
    }
    const getState = () => state
    return method.apply(
      { getProvisionalState: getState, getState, time, elapsed, index, origin, room, random, uuid, reject },
      args,
    )
  }

  /**
   * For the development check: calls a method on a draft, and returns the state that it leaves there.
   *
   * @param {any} state @param {Call} call @param {number} index @param {Batch} batch @param {number} nth
   */
  stateAfterMethod(state, call, index, batch, nth) {
    const method = /** @type {Function} */ (this.#methods.get(call.name))
    try {
      return reduced(state, (draft) => {
        this.#call(method, draft, call, index, batch, nth)
        return draft
      })
    } catch {
      return state
    }
  }

  /**
   * Runs a function of `#views`. Returns 1 or 0 for whether it read the user, then V and the value's JSON, or a rejection or a failure.
   *
   * @param {{ state: any, room: string | null } | null} place `null` for a select whose request names no room
   * @param {string} name @param {any[]} args @param {User} user @param {Reach} reach
   */
  view(place, name, args, user, reach) {
    let wasRead = false
    const read = () => {
      wasRead = true
      return user
    }
    let wasMissingRoomRead = false
    const requirePlace = () => {
      if (place !== null) return place
      wasMissingRoomRead = true
      throw new TypeError(MESSAGES.noRoom())
    }
    const context = Object.freeze({
      get state() {
        return requirePlace().state
      },
      get room() {
        return requirePlace().room
      },
      get caller() {
        return read().caller
      },
      get claims() {
        return freezeAll(read().claims)
      },
      reject,
      read: reach.read,
    })
    const view = /** @type {Function} */ (this.#views.get(name))
    const subject = `the ${name}`
    let line
    try {
      const value = unlessRejected(() => view(context, ...freezeAll(args))) ?? null
      if (types.isPromise(value)) line = lineOf(failed(`${subject} ${MESSAGES.asyncView()}`))
      else line = `V${JSON.stringify(boundedCopy(value, 'view', true))}`
    } catch (error) {
      if (error instanceof Unfit) line = lineOf(failed(`${subject} returned ${error.message}`))
      else if (error instanceof TooHeavy)
        line = lineOf(failed(`${subject} ${MESSAGES.endlessReturn(LENGTH_MAX)}`, undefined, 'limit'))
      else line = lineOf(this.#refused(subject, error))
    }
    // The select fails even if it has caught the error.
    if (wasMissingRoomRead)
      line = lineOf(failed(`${subject} ${MESSAGES.needsRoom()}`, undefined, 'room_required'))
    return `${wasRead ? 1 : 0}${line}`
  }

  /** @param {string} name @param {unknown} error @returns {Decision} */
  #refused(name, error) {
    if (!(error instanceof Rejected)) return failed(`${name}: ${reportedMessage(error)}`, error)
    const tooLong = (/** @type {number} */ length) =>
      failed(`${name} ${MESSAGES.longRejection(length, LENGTH_MAX)}`, undefined, 'limit')
    const text = error.message
    if (text.length > LENGTH_MAX) return tooLong(text.length)
    let data = error.data
    if (data !== undefined) {
      try {
        data = namedCopy(data, 'data', 'the data of the rejection')
      } catch (unfit) {
        if (unfit instanceof RangeError) return failed(`${name}: ${unfit.message}`, undefined, 'limit')
        if (!error.isReturned) return failed(`${name} rejected with ${textOf(unfit, 'message')}`)
        data = undefined
      }
    }
    const message = text.toWellFormed()
    const json = JSON.stringify({ message, data })
    return json.length <= LENGTH_MAX ? { kind: 'rejected', json, message } : tooLong(json.length)
  }

  /**
   * Returns the state to which an action leads. Throws `Broken` if there is none.
   *
   * @param {any} state @param {any} action @param {string} origin @param {number} index @param {Batch} batch @param {number} nth
   * @param {import('./stored-rules').StoredRules} [storedRules] replace the present rules
   */
  next(state, action, origin, index, batch, nth, storedRules) {
    try {
      if (storedRules !== undefined) {
        // A second run continues the random numbers of the first.
        const context = reducerContext(origin, index, batch, nth)
        return storedRules.reduced(state, (given) => this.#reduce(given, action, context))
      }
      if (isObject(action)) freezeAll(action)
      return reduced(
        state,
        (draft) => this.#reduce(draft, action, reducerContext(origin, index, batch, nth)),
        DRAFT_OPTIONS,
      )
    } catch (error) {
      throw broken('reduce', error)
    }
  }

  /** Returns the state that `migrate` makes of one of another version. Throws `Broken` if it fails. @param {any} state @param {number} version */
  migrated(state, version) {
    const { migrate } = this.hooks
    if (migrate === undefined) return state
    try {
      let returned
      const next = reduced(state, (draft) => (returned = migrate(draft, version)), DRAFT_OPTIONS)
      if (returned === undefined && next === state) throw new Unfit('undefined: return the state')
      if (next === null && state !== null && this.initial !== null)
        throw new Broken(`migrate ${MESSAGES.deletesState()}`)
      return next
    } catch (error) {
      throw broken('migrate', error)
    }
  }

  /** Returns why a state breaks the invariant, or '' if it does not. @param {any} state @returns {string} */
  violation(state) {
    return violationOf(this.hooks.invariant, state)
  }
}

module.exports = { Broken, Container, isRecord, violationOf }
