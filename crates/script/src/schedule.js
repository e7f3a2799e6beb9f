// The timers, effects and jobs of mutations: the requests that `schedule`, `cancel`, `run` and `each` make, and how they change a schedule.
//
// Scripts evaluate this file in their prelude, and the npm package requires a copy. It imports nothing, and captures the built-ins that
// it needs, because a script may replace them while it loads.
'use strict'

const { isArray } = Array
const { isInteger } = Number
const { hasOwn, keys } = Object
const { stringify } = JSON
const { ceil, floor, max, min } = Math

/** The key of a room's state that holds its schedule, while that has timers, effects or jobs. */
const SCHEDULE = '$conflux'

/** The names of the leader's own calls, as in `mutation.rs`. */
const TIMER = '(timer)'
const ATTEMPT = '(attempt)'
const OUTCOME = '(outcome)'
const RESCHEDULE = '(reschedule)'
const REPEAT = '(repeat)'

/** The call with which an operator starts a job. */
const EACH = '(each)'

/** A timer whose mutation has failed runs again after a minute. The pause doubles with each failure, up to an hour. */
const RETRY_MINUTES_MAX = 60

/** A time before this one, in 1973, is more likely a duration, a time of `elapsed` or a number of seconds. */
const PLAUSIBLE_TIME_MIN = 1e11

/** The latest time of a timer, as for `wake`. */
const TIME_MAX = 1.8e13

/** An effect is refused if it would wait longer than this, about 20 years. */
const PATIENCE_MS_MAX = 6.3e11

/** The `until` of an effect that may have run before an import, and must only end. `mutation.rs` has the same value. */
const UNTIL_OF_REPEAT = 0.5

/** Repeated work that is later than this was held up, as by a downtime. The original work did not wait that long. */
const STEP_MS_MAX = 1000

const ID_LENGTH_MAX = 256

const ATTEMPTS_MAX = 1_000_000

/** The number of open jobs that one room may have. */
const JOBS_MAX = 256

/** The lengths of the JSON of a job's conditions, which the status shows, and of its arguments, which each step parses. */
const JOB_CONDITIONS_LENGTH_MAX = 4096
const JOB_ARGUMENTS_LENGTH_MAX = 65_536

// oxlint-disable-next-line unicorn/prefer-set-has -- a script may replace `Set`
const RUN_OPTIONS = ['done', 'until', 'attempts', 'progress']

/**
 * Marks work that an import has put back after it may have run. The work that follows from it inherits the mark.
 *
 * @typedef {object} Repeat
 * @property {number} ms how long that work may have gone on from this step, before the import
 * @property {{ prefixes?: string[], rooms?: string[] }} scope the rooms that were put back
 * @property {string[]} [unrun] the ids of the timers that this room still had before the import. They have not run
 * @property {number} [due] the time at which this step was due. The first step has none
 */

/**
 * @typedef {object} Timer
 * @property {number} time
 * @property {number} turn orders the timers of one time
 * @property {string} mutation
 * @property {unknown[]} args
 * @property {number} [minutes] the length of the last pause, if the mutation has failed
 * @property {number} [since] the time at which it was set. It is in the future if the time has been set back since then
 * @property {Repeat} [repeat]
 */

/**
 * @typedef {object} Effect
 * @property {string} run
 * @property {unknown} args
 * @property {string} method
 * @property {string} [done]
 * @property {number} [until]
 * @property {number} [attempts]
 * @property {string} [progress]
 * @property {Repeat} [repeat] only a `room` effect has it
 * @property {number} [attempt] the number of the last attempt that has begun. Only an effect with `attempts` or `progress` has it
 * @property {number} [steps] counts the calls of those attempts. Each accepted call therefore has an action, unlike a refused one
 */

/**
 * The last failure of a job's mutation in one room, or of its `done`.
 *
 * @typedef {object} Retry
 * @property {number} time when it is tried again
 * @property {number} minutes the length of the pause that ends then
 * @property {string} failure
 * @property {true} [isHeld] whether the attempt has reached a held room
 */

/**
 * This file adds and removes jobs. `runtime/jobs.rs` advances them.
 *
 * @typedef {object} Job
 * @property {string} table
 * @property {Record<string, string | number | boolean | null>} where
 * @property {string} mutation a mutation of the table's kind
 * @property {unknown[]} args
 * @property {string} [done] a mutation of the starting room's kind
 * @property {string | null} cursor the last room that has had its turn
 * @property {number} rooms counts the rooms in which the mutation has succeeded
 * @property {number} rejected counts those in which it has rejected, and those that the job has given up
 * @property {Record<string, string>} [givenUp] the first rooms that the job has given up, each with the reason
 * @property {Record<string, Retry>} aside the rooms that wait for another attempt
 * @property {number} [otherSteps] counts the steps that neither `rooms` nor `rejected` counts
 * @property {true} [isScanned] whether a step has found no room behind the cursor
 * @property {Retry} [doneRetry]
 * @property {Repeat} [repeat] such a job skips the rooms that the import has not put back
 */

/**
 * @typedef {object} Schedule
 * @property {Record<string, Timer>} timers
 * @property {string[]} order the ids of the timers, the earliest first
 * @property {Record<string, string>} failures why each timer that was postponed has failed
 * @property {Record<string, Effect>} effects
 * @property {number} effectCount counting the keys would take time with each change of a long backlog
 * @property {Record<string, Job>} [jobs] it is absent without jobs
 */

/**
 * A change to a schedule. A timer may have the id of an effect, so the leader's own calls end only one of the two. In their requests,
 * the id `null` stands for the earliest timer. `rejection` is the message with which the mutation has rejected, and `error` that of an
 * effect without `done`. `repeat` is the mark of the work that the call belongs to. `retime` corrects the timers that were set under
 * a wrong time.
 *
 * @typedef {{ id: string, timer: Omit<Timer, 'turn'> } | { id: string, effect: Effect } | { cancel: string }
 *   | { fired: string | null, rejection?: string } | { closed: string, rejection?: string, error?: unknown }
 *   | { postpone: string | null, failure: string } | { advanced: string, attempt: number }
 *   | { id: string, job: Job } | { finished: string, rejection?: string }
 *   | { retime: 'move' | 'keep', ids: string[] } | { repeat: Repeat }} Request
 */

/**
 * @typedef {object} Kind the container in which a mutation runs
 * @property {string[]} mutations their names
 * @property {string[]} publicMutations the names of those that users may call
 * @property {boolean} hasWake
 * @property {boolean} hasEffects
 * @property {(value: unknown) => string} show
 * @property {(caller: string, args: unknown) => any} copy returns a copy of JSON, and throws a `TypeError` for any other value
 */

/** @param {string} caller @param {unknown} id @param {Kind} kind @returns {string} */
function checkedId(caller, id, { show }) {
  if (id === '__proto__') throw new TypeError(`${caller} cannot take the id "__proto__"`)
  if (typeof id === 'string' && id.length <= ID_LENGTH_MAX && id.isWellFormed()) return id
  throw new TypeError(
    `${caller} takes an id, which is a string of at most ${ID_LENGTH_MAX} characters, not ${show(id)}`,
  )
}

/** @param {string} caller @param {any} name @param {Kind} kind @returns {string} */
function checkedMutation(caller, name, { mutations, show }) {
  if (mutations.includes(name)) return name
  if (typeof name === 'function')
    throw new TypeError(`${caller} takes the name of a mutation as a string, not the function`)
  throw new TypeError(
    `${caller} names the unknown mutation ${show(name)}; the mutations are ${mutations.join(', ')}`,
  )
}

/**
 * Returns the mutation to which an effect or a job reports. A user could call a public one with a made-up report.
 *
 * @param {'run' | 'each'} caller @param {'done' | 'progress'} option @param {any} name @param {Kind} kind @returns {string}
 */
function checkedReceiver(caller, option, name, kind) {
  const reporter = caller === 'run' ? 'effect' : 'job'
  if (kind.publicMutations.includes(name))
    throw new TypeError(
      `${caller} names the public mutation ${name} as \`${option}\`, so any user could forge the ${reporter}'s report: move it to "internalMutations"`,
    )
  return checkedMutation(caller, name, kind)
}

/**
 * Returns the request of `schedule`.
 *
 * @param {Kind} kind
 * @param {number} now
 * @param {unknown} id
 * @param {unknown} time
 * @param {unknown} name
 * @param {unknown} args
 * @returns {Request}
 */
function timerRequest(kind, now, id, time, name, args) {
  if (kind.hasWake)
    throw new TypeError(
      'schedule cannot be used beside the export "wake": move those timers to schedule, too',
    )
  const checked = checkedId('schedule', id, kind)
  if (typeof time === 'object' && typeof (/** @type {any} */ (time)?.getTime) === 'function')
    throw new TypeError('schedule takes a time in milliseconds since 1970, not a Date: write date.getTime()')
  if (!(typeof time === 'number' && time > -Infinity && time <= TIME_MAX))
    throw new TypeError(`schedule takes a time in milliseconds since 1970, not ${kind.show(time)}`)
  const mutation = checkedMutation('schedule', name, kind)
  if (!isArray(args)) throw new TypeError(`schedule takes an array of arguments, not ${kind.show(args)}`)
  if (time > 0 && time < PLAUSIBLE_TIME_MIN && now >= 2 * PLAUSIBLE_TIME_MIN)
    throw new TypeError(
      `schedule got ${time} as the time of the mutation ${mutation}, which is in the early 1970s. It takes milliseconds since 1970, ` +
        'and not seconds, a duration or a time of `elapsed`: write time + 60000',
    )
  return { id: checked, timer: { time: max(0, ceil(time)), mutation, args: kind.copy('schedule', args) } }
}

/** Returns the request of `cancel`. @param {Kind} kind @param {unknown} id @returns {Request} */
const cancelRequest = (kind, id) => ({ cancel: checkedId('cancel', id, kind) })

/**
 * Returns the result of `pending`.
 *
 * @param {Kind} kind
 * @param {Schedule | undefined} schedule before the call
 * @param {Request[]} requests those that the call has made so far, after that of the leader
 * @param {unknown} given
 * @returns {{ time: number } | { kind: string } | { rooms: number, rejected: number } | null}
 */
function pendingIn(kind, schedule, requests, given) {
  const id = checkedId('pending', given, kind)
  /** @type {{ time: number } | undefined} */
  let timer = schedule !== undefined && hasOwn(schedule.timers, id) ? schedule.timers[id] : undefined
  let effect = schedule !== undefined && hasOwn(schedule.effects, id) ? schedule.effects[id] : undefined
  let job = schedule?.jobs !== undefined && hasOwn(schedule.jobs, id) ? schedule.jobs[id] : undefined
  for (let i = 0; i < requests.length; i++) {
    const request = requests[i]
    if ('timer' in request && request.id === id) timer = request.timer
    else if ('effect' in request && request.id === id) effect = request.effect
    else if ('job' in request && request.id === id) job = request.job
    else if ('finished' in request && request.finished === id) job = undefined
    else if ('fired' in request && (request.fired ?? schedule?.order[0]) === id) timer = undefined
    else if ('closed' in request && request.closed === id) effect = undefined
    else if ('cancel' in request && request.cancel === id) {
      timer = undefined
      effect = undefined
      job = undefined
    }
  }
  if (timer !== undefined) return { time: timer.time }
  if (job !== undefined) return { rooms: job.rooms, rejected: job.rejected }
  return effect === undefined ? null : { kind: effect.run }
}

/** Checks the arguments of the built-in effect `room`. @param {any} call @param {Kind} kind */
function checkRoomCall(call, { show }) {
  const takes = 'the effect "room" takes { room, method, args }, with two strings and an optional array'
  if (typeof call !== 'object' || call === null) throw new TypeError(`${takes}, not ${show(call)}`)
  const { room, method, args = [], ...others } = call
  const [unknown] = keys(others)
  if (unknown !== undefined) throw new TypeError(`${takes}, not ${show(unknown)}`)
  if (typeof room !== 'string' || typeof method !== 'string' || !isArray(args))
    throw new TypeError(`${takes}, not ${show(room)}, ${show(method)} and ${show(args)}`)
}

/**
 * Returns the request of `run`.
 *
 * @param {Kind} kind
 * @param {{ id: string, elapsed: number }} call
 * @param {unknown} name
 * @param {unknown} args
 * @param {any} options
 * @returns {Request}
 */
function effectRequest(kind, { id, elapsed }, name, args, options) {
  if (kind.hasEffects)
    throw new TypeError('run cannot be used beside the export "effects": move those effects to run, too')
  if (typeof name !== 'string' || name === '' || !name.isWellFormed())
    throw new TypeError(`run takes the name of a kind of effect, not ${kind.show(name)}`)
  const takes = 'run takes the options { done, until, attempts, progress }'
  if (typeof options !== 'object' || options === null)
    throw new TypeError(`${takes}, not ${kind.show(options)}`)
  const unknown = keys(options).find((key) => !RUN_OPTIONS.includes(key))
  if (unknown !== undefined) throw new TypeError(`${takes}, not ${kind.show(unknown)}`)
  /** @type {Effect} */
  const effect = { run: name, args: kind.copy('run', args), method: OUTCOME }
  if (name === 'room') checkRoomCall(effect.args, kind)
  const { done, until, attempts, progress } = options
  if (done !== undefined) effect.done = checkedReceiver('run', 'done', done, kind)
  if (progress !== undefined) effect.progress = checkedReceiver('run', 'progress', progress, kind)
  if (attempts !== undefined) {
    if (!(isInteger(attempts) && attempts >= 1 && attempts <= ATTEMPTS_MAX))
      throw new TypeError(
        `run takes \`attempts\` as a whole number from 1 to ${ATTEMPTS_MAX}, not ${kind.show(attempts)}`,
      )
    effect.attempts = attempts
  }
  if (progress !== undefined || attempts !== undefined) effect.attempt = 0
  if (until === undefined) return { id, effect }
  if (!(typeof until === 'number' && until > -Infinity && until <= elapsed + PATIENCE_MS_MAX))
    throw new TypeError(
      `run takes \`until\` in milliseconds of \`elapsed\`, as in elapsed + 60000, not ${kind.show(until)}`,
    )
  if (until <= elapsed)
    throw new TypeError(
      `run got ${until} as \`until\` for the effect ${stringify(name.slice(0, 80))}, but \`elapsed\` is ${elapsed} already. ` +
        'It takes a later time of `elapsed`, and not a duration: write elapsed + 60000, or Math.max(deadline, elapsed + 1)',
    )
  effect.until = until
  return { id, effect }
}

/**
 * Returns the number of a room's open jobs after some requests.
 *
 * @param {Schedule | undefined} schedule @param {Request[]} requests
 */
function jobCount(schedule, requests) {
  let ids = keys(schedule?.jobs ?? {})
  for (const request of requests) {
    if ('job' in request) ids.push(request.id)
    else if ('cancel' in request) ids = ids.filter((id) => id !== request.cancel)
    else if ('finished' in request) ids = ids.filter((id) => id !== request.finished)
  }
  return ids.length
}

/** Returns a copy of a job's conditions. @param {any} conditions @param {Kind} kind @returns {Job['where']} */
function checkedConditions(conditions, { copy, show }) {
  if (typeof conditions !== 'object' || conditions === null || isArray(conditions))
    throw new TypeError(
      `each takes conditions such as { user: caller }, or {} for all rows, not ${show(conditions)}`,
    )
  // JSON would drop such a condition, and the job would reach all rooms.
  const missing = keys(conditions).find((column) => conditions[column] === undefined)
  if (missing !== undefined)
    throw new TypeError(`each got undefined as the condition for ${show(missing)}: pass a value, or null`)
  return copy('each', conditions)
}

/** @param {string} noun @param {unknown} value @param {number} lengthMax */
function checkJobPart(noun, value, lengthMax) {
  const { length } = stringify(value)
  if (length > lengthMax)
    throw new TypeError(
      `each got ${noun} with ${length} characters of JSON, and takes at most ${lengthMax}: pass an id instead of the data`,
    )
}

/**
 * Returns the request of `each`. The runtime must still check the job against the tables.
 *
 * @param {Kind} kind that of the starting room
 * @param {{ id: string, schedule: Schedule | undefined, requests: Request[] }} call as for `pendingIn`
 * @param {{ table: unknown, conditions: unknown, mutation: unknown, args: unknown, options: any }} given
 * @returns {{ id: string, job: Job }}
 */
function jobRequest(kind, { id, schedule, requests }, { table, conditions, mutation, args, options }) {
  const { show } = kind
  if (typeof table !== 'string' || !table.isWellFormed())
    throw new TypeError(`each takes the name of a table, not ${show(table)}`)
  const where = checkedConditions(conditions, kind)
  checkJobPart('conditions', where, JOB_CONDITIONS_LENGTH_MAX)
  if (typeof mutation !== 'string' || !mutation.isWellFormed())
    throw new TypeError(`each takes the name of a mutation as a string, not ${show(mutation)}`)
  if (!isArray(args)) throw new TypeError(`each takes an array of arguments, not ${show(args)}`)
  /** @type {Job} */
  const job = {
    table,
    where,
    mutation,
    args: kind.copy('each', args),
    cursor: null,
    rooms: 0,
    rejected: 0,
    aside: {},
  }
  checkJobPart('arguments', job.args, JOB_ARGUMENTS_LENGTH_MAX)

  const takes = 'each takes the options { done }'
  if (typeof options !== 'object' || options === null) throw new TypeError(`${takes}, not ${show(options)}`)
  const unknown = keys(options).find((key) => key !== 'done')
  if (unknown !== undefined) throw new TypeError(`${takes}, not ${show(unknown)}`)
  if (options.done !== undefined) job.done = checkedReceiver('each', 'done', options.done, kind)

  if (jobCount(schedule, requests) >= JOBS_MAX)
    throw new TypeError(
      `each cannot start a job, because the room has ${JOBS_MAX} open ones: wait for some to end, or cancel them`,
    )
  return { id, job }
}

/**
 * Returns the position in `order` of the first timer that is not earlier than a time and a turn.
 *
 * @param {Schedule} schedule
 * @param {number} time
 * @param {number} turn
 */
function search({ timers, order }, time, turn) {
  let low = 0
  for (let high = order.length; low < high;) {
    const middle = floor((low + high) / 2)
    const timer = timers[order[middle]]
    if (timer.time < time || (timer.time === time && timer.turn < turn)) low = middle + 1
    else high = middle
  }
  return low
}

/** @param {Schedule} schedule @param {string} id */
function removeTimer(schedule, id) {
  if (!hasOwn(schedule.timers, id)) return
  const { time, turn } = schedule.timers[id]
  schedule.order.splice(search(schedule, time, turn), 1)
  delete schedule.timers[id]
  delete schedule.failures[id]
}

/** @param {Schedule} schedule @param {string} id */
function removeEffect(schedule, id) {
  if (!hasOwn(schedule.effects, id)) return
  delete schedule.effects[id]
  schedule.effectCount -= 1
}

/** @param {Schedule} schedule @param {{ id: string, job: Job }} request @param {Repeat | undefined} repeat */
function addJob(schedule, { id, job }, repeat) {
  schedule.jobs ??= {}
  // The original work has had no time to start the job if the mark has run out.
  schedule.jobs[id] = repeat === undefined || repeat.ms < 0 ? job : { ...job, repeat }
}

/** @param {Schedule} schedule @param {string} id */
function removeJob(schedule, id) {
  if (schedule.jobs === undefined || !hasOwn(schedule.jobs, id)) return
  delete schedule.jobs[id]
  if (keys(schedule.jobs).length === 0) delete schedule.jobs
}

/** @param {Effect} effect @param {number} attempt */
function advanceEffect(effect, attempt) {
  effect.attempt = attempt
  effect.steps = (effect.steps ?? 0) + 1
}

/**
 * Adds a timer behind all others of its time.
 *
 * @param {Schedule} schedule
 * @param {string} id
 * @param {Omit<Timer, 'turn'>} timer
 */
function setTimer(schedule, id, { time, ...rest }) {
  removeTimer(schedule, id)
  const position = search(schedule, time, Infinity)
  const previous = position === 0 ? undefined : schedule.timers[schedule.order[position - 1]]
  schedule.timers[id] = { time, turn: previous?.time === time ? previous.turn + 1 : 0, ...rest }
  schedule.order.splice(position, 0, id)
}

/** @param {Schedule} schedule @param {string} id @param {string} failure @param {number} now */
function postponeTimer(schedule, id, failure, now) {
  const { mutation, args, minutes: last, repeat } = schedule.timers[id]
  const minutes = last === undefined ? 1 : min(2 * last, RETRY_MINUTES_MAX)
  setTimer(schedule, id, { time: now + minutes * 60_000, mutation, args, minutes, since: now })
  if (repeat !== undefined) schedule.timers[id].repeat = { ...repeat }
  const pause = minutes === 1 ? 'a minute' : `${minutes} minutes`
  schedule.failures[id] =
    `the timer "${id}" has failed in the mutation ${mutation}, and is tried again after ${pause}: ${failure}`
}

/**
 * Returns the timer of a request. A timer that sets itself again must advance, or else the leader would take it for stuck, and it would
 * stay in front of the room's other timers.
 *
 * @param {{ id: string, time: number } | undefined} fired @param {{ id: string, timer: Omit<Timer, 'turn'> }} request @param {number} now
 */
function laterThan(fired, { id, timer }, now) {
  if (fired?.id !== id || timer.time > fired.time) return timer
  return { time: max(now, fired.time) + 1, mutation: timer.mutation, args: timer.args }
}

/**
 * Corrects timers that were set under a time that is still in the future. A moved timer keeps its delay, which now begins again.
 *
 * @param {Schedule} schedule @param {{ retime: 'move' | 'keep', ids: string[] }} request @param {number} now
 */
function retimeTimers(schedule, { retime, ids }, now) {
  for (const id of ids) {
    if (!hasOwn(schedule.timers, id)) continue
    const { time, since = 0, turn: _, ...rest } = schedule.timers[id]
    // The timer has been set again since the operator's list.
    if (since <= now || time < since) continue
    if (retime === 'keep') schedule.timers[id].since = now
    else setTimer(schedule, id, { ...rest, time: now + (time - since), since: now })
  }
}

/** Returns whether an import has put a room back. @param {Repeat} repeat @param {string} room */
function isPutBack({ scope: { prefixes = [], rooms = [] } }, room) {
  return rooms.includes(room) || prefixes.some((prefix) => room.startsWith(prefix))
}

/** Returns a mark without the part that is about its own room. @param {Repeat} repeat @returns {Repeat} */
function forOtherRoom(repeat) {
  const { unrun: _, ...rest } = repeat
  return rest
}

/**
 * Returns the mark of a call, less the time that its step has taken. Returns `undefined` if the call is new work.
 *
 * @param {Request} first @param {number} now
 * @returns {Repeat | undefined}
 */
function repeatOf(first, now) {
  if (!('repeat' in first)) return undefined
  const { ms, due = now } = first.repeat
  const stepMs = min(max(0, now - due), STEP_MS_MAX)
  return { ...first.repeat, ms: ms - stepMs, due: now }
}

/**
 * Returns an effect that repeated work has started. It runs only if its target was put back, too.
 *
 * @param {Effect} effect @param {Repeat} repeat
 * @returns {Effect}
 */
function repeatedEffect(effect, repeat) {
  const call = /** @type {any} */ (effect.args)
  const staysInScope = effect.run === 'room' && isPutBack(repeat, call.room)
  if (!staysInScope) return { ...effect, until: UNTIL_OF_REPEAT }
  return repeat.ms < 0 ? effect : { ...effect, repeat }
}

/**
 * Sets the timer of a request.
 *
 * @param {Schedule} schedule
 * @param {{ id: string, timer: Omit<Timer, 'turn'> }} request
 * @param {{ fired?: { id: string, time: number }, repeat?: Repeat, now: number }} call
 */
function setRequestedTimer(schedule, request, { fired, repeat, now }) {
  const { id } = request
  const timer = laterThan(fired, request, now)
  // A call that sets the same timer again must still be able to change nothing.
  const isKept = hasOwn(schedule.timers, id) && schedule.timers[id].time === timer.time
  const since = isKept ? (schedule.timers[id].since ?? now) : now
  setTimer(schedule, id, { ...timer, since })

  if (repeat === undefined || repeat.unrun?.includes(id)) return
  const due = max(timer.time, now)
  const ms = repeat.ms - (due - now)
  if (ms >= 0) schedule.timers[id].repeat = { ...repeat, ms, due }
}

/**
 * Applies requests to the draft of a schedule, which is an empty object at first. Returns whether any timer, effect or job is left.
 *
 * @param {any} draft @param {Request[]} requests @param {number} now milliseconds since 1970
 */
function applyRequests(draft, requests, now) {
  if (draft.order === undefined) {
    draft.timers = {}
    draft.order = []
    draft.failures = {}
    draft.effects = {}
    draft.effectCount = 0
  }
  const first = requests[0]
  const firedId = 'fired' in first ? (first.fired ?? draft.order[0]) : undefined
  const fired = firedId === undefined ? undefined : { id: firedId, time: draft.timers[firedId]?.time }
  const repeat = repeatOf(first, now)
  for (let i = 0; i < requests.length; i++) {
    const request = requests[i]
    if ('timer' in request) setRequestedTimer(draft, request, { fired, repeat, now })
    else if ('postpone' in request)
      postponeTimer(draft, request.postpone ?? draft.order[0], request.failure, now)
    else if ('retime' in request) retimeTimers(draft, request, now)
    else if ('effect' in request) {
      const { effect } = request
      draft.effects[request.id] = repeat === undefined ? effect : repeatedEffect(effect, repeat)
      draft.effectCount += 1
    } else if ('fired' in request) removeTimer(draft, firedId)
    else if ('closed' in request) removeEffect(draft, request.closed)
    else if ('job' in request) addJob(draft, request, repeat)
    else if ('finished' in request) removeJob(draft, request.finished)
    else if ('advanced' in request) advanceEffect(draft.effects[request.advanced], request.attempt)
    else if ('cancel' in request) {
      removeTimer(draft, request.cancel)
      removeEffect(draft, request.cancel)
      removeJob(draft, request.cancel)
    }
  }
  return draft.order.length > 0 || draft.effectCount > 0 || draft.jobs !== undefined
}

/**
 * Returns the result of one of the leader's own calls, or `undefined` if it has none. The call has no caller, so the leader reports that
 * result.
 *
 * @param {Schedule} schedule before the call
 * @param {Request} request
 * @returns {{ problem: string } | undefined}
 */
function problemOf(schedule, request) {
  if ('fired' in request && request.rejection !== undefined) {
    const { timers, order } = schedule
    const id = request.fired ?? order[0]
    return {
      problem: `the timer "${id}" was removed, because its mutation ${timers[id].mutation} has rejected: ${request.rejection}`,
    }
  }
  if ('finished' in request && request.rejection !== undefined) {
    const job = schedule.jobs?.[request.finished]
    return {
      problem: `the job of ${job?.mutation} has reached all rooms, but its mutation ${job?.done} has rejected: ${request.rejection}`,
    }
  }
  if (!('closed' in request)) return undefined
  const { run, done } = schedule.effects[request.closed]
  const effect = `the effect ${stringify(run.slice(0, 80).toWellFormed())}`
  if (request.rejection !== undefined)
    return {
      problem: `${effect} was closed, because its mutation ${done} has rejected: ${request.rejection}`,
    }
  if (request.error === undefined) return undefined
  return { problem: `${effect} has ended with the error ${stringify(request.error)}` }
}

module.exports = {
  ATTEMPT,
  EACH,
  OUTCOME,
  REPEAT,
  RESCHEDULE,
  SCHEDULE,
  TIMER,
  applyRequests,
  cancelRequest,
  effectRequest,
  forOtherRoom,
  isPutBack,
  jobRequest,
  pendingIn,
  problemOf,
  timerRequest,
}
