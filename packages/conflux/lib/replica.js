'use strict'
// The states of one node: runs methods and reducers for Rust, and verifies that each action makes the change that it made on the leader.

const { performance } = require('node:perf_hooks')
const { LENGTH_MAX, MESSAGES } = require('../cjs/call-rules')
const { EACH, OUTCOME, RESCHEDULE, TIMER, forOtherRoom, isPutBack } = require('../cjs/schedule')
const { Unfit, copies } = require('../cjs/values')
const { agendaOf, hasEnded, unlessOpen } = require('./agenda')
const { changeHashOf, patchBetween } = require('./changes')
const { Check } = require('./check')
const { withConsole } = require('./console')
const { Broken, violationOf } = require('./container')
const { NOTHING, REMOVAL, failed, isChange, isRefusal, lineOf, lineOfParts, stackOf } = require('./decision')
const { Kinds } = require('./kinds')
const { isScheduled, replacementOf, scheduledCall, withoutSchedule, withoutWrapper } = require('./mutations')
const { WAY_FORWARD, warnOnce } = require('./options')
const { atTime, withoutClock } = require('./other-world')
const { positionOf } = require('./random')
const { Reach } = require('./reach')
const { RoomMap } = require('./room-map')
const {
  fromPlain,
  inRoom,
  isStandIn,
  mapStates,
  roomMismatch,
  plain,
  stateIn,
  withState,
} = require('./rooms')
const { needsScript } = require('./script-only')
const { applied, loaded, mutatedIn, partsOf, stepAt } = require('./step')
const { CALL, MIGRATION, Overgrown, roomAction, withinGrowth } = require('./weight')

/** @typedef {import('./container').Batch} Batch */
/** @typedef {import('./container').Call} Call */
/** @typedef {Omit<Call, 'reach'> & { reach: InstanceType<typeof Reach> }} ReachingCall */
/** @typedef {import('./decision').Change} Change */
/** @typedef {import('./decision').Decision} Decision */
/** @typedef {import('./step').Operation} Operation */
/** @typedef {import('./step').Step} Step */
/** @typedef {import('./container').User} User */
/** @typedef {import('./rooms').Room} Room */
/** @typedef {InstanceType<typeof import('./editions').Editions>['all'][number]} Edition */

/** @typedef {Record<number, [seed: string, nth: number]>} KeptSeeds by position: the calls whose methods draw what they drew in an earlier run */

/**
 * @typedef {object} Turn the place of one call in its batch
 * @property {InstanceType<typeof Check> | null} check
 * @property {Edition} edition
 * @property {number} index that of its action
 * @property {Batch} batch
 * @property {number} nth
 * @property {Batch} drawn the batch whose random numbers its methods draw, which is that of its first run
 * @property {number} position its position in that batch
 * @property {any} whole the state of all rooms before the call
 */

/**
 * @typedef {object} Judged what is known about the calls of a batch, apart from their decisions
 * @property {number[]} micros the time of each call
 * @property {[number, string][]} reached the other rooms that they have reached, each with the position of its call
 * @property {[number, string | null, string][]} failures the position of each call that has failed, or is scheduled and was rejected, the name of its function, and its line
 */

/**
 * @typedef {object} Moment a state that Rust knows by a number
 * @property {any} state the whole state
 * @property {any} shown the state as the application's own edition has it, once that was needed
 * @property {Replica} replica
 * @property {Edition} edition
 * @property {{ hasDiverged: boolean }} line shared by all moments that actions lead to from one initial, restored or migrated state
 * @property {Step | null} step the action that led to it
 * @property {number} slots the total size of all objects and arrays that were copied on the way to it
 * @property {boolean} isBroken the reducer failed, so there is no state
 * @property {string} [fault] for a broken copy: why the past state could not be rebuilt
 */

/**
 * @typedef {object} ReplicaOptions
 * @property {string} id
 * @property {boolean} checks whether the development check runs
 * @property {boolean} [audits] whether the lines that calls log are kept
 * @property {boolean} [hasTestClock] whether the time of calls is that of a test
 * @property {boolean} [isChanged] whether actions are meant to make other changes than they made
 * @property {(why: string) => void} onFailure the log cannot be continued
 * @property {(why: string, index: number) => void} [onDivergence] a new action made another change here than on the leader
 * @property {number} [divergedAt] the last index for which an earlier run reported that
 */

/** A batch takes about so many milliseconds; the calls behind it come with the next. */
const BATCH_MS = 5

/** A batch has about so many characters at most: larger ones would hold up heartbeats. */
const BATCH_LENGTH_MAX = 1 << 20

/** States are kept for subscribers while their copies have at most this many items in all. */
const KEPT_SLOTS_MAX = 1 << 20

/** Captured before a test runner replaces it. */
const { now } = Date

/** @param {any} action */
const typeOf = (action) =>
  typeof action?.type === 'string' ? ` of type ${JSON.stringify(action.type.slice(0, 80))}` : ''

/** @param {any} action @param {Room} room */
const describeAction = (action, room) =>
  room === null ? typeOf(action) : `${typeOf(action)} in room ${JSON.stringify(room)}`

/** Returns the change hash of one room between two whole states. @param {Edition} edition @param {Room} room @param {any} before @param {any} after */
const changeHashIn = (edition, room, before, after) =>
  changeHashOf(stateIn(before, room, edition.in(room).initial), stateIn(after, room))

/**
 * Like `withinGrowth`, for a reducer or `migrate`. Throws `Broken`.
 *
 * @template T
 * @param {string} name
 * @param {any} before
 * @param {import('./weight').Growth} growth
 * @param {() => T} change
 */
function bounded(name, before, growth, change) {
  try {
    return withinGrowth(before, growth, change)
  } catch (error) {
    if (error instanceof Unfit) throw new Broken(`${name} returned ${error.message}`)
    throw error instanceof Overgrown ? new Broken(`${name} ${error.message}`) : error
  }
}

class Replica {
  /** The committed state. @type {Moment} */
  committed
  /** Its index. */
  index = 0
  /** While a method runs: returns the whole state on which it runs. @type {(() => any) | undefined} */
  judged
  /** Whether there are subscribers, who need the state after each action. */
  keepsStates = false

  #options
  #check
  #hasFailed = false
  #startedAt = now()
  /** While the node opens: whether each type of action without a recorded change hash has changed the state. @type {Map<string, boolean> | null} */
  #storedTypes = new Map()

  /** @param {InstanceType<typeof import('./editions').Editions>} editions @param {ReplicaOptions} options */
  constructor(editions, options) {
    this.editions = editions
    this.#options = options
    this.#check = options.checks ? new Check(options.id) : null
    this.committed = this.initial(0)
    for (const { container } of editions.all[0].parts)
      this.#check?.invariant(container, container.initial, 'in the initial state')
  }

  /** @param {number} edition */
  initial(edition) {
    return this.#start(edition, this.editions.hasRooms ? new RoomMap() : this.editions.all[edition].initial)
  }

  /** @param {number} edition @param {string} text */
  restore(edition, text) {
    try {
      return this.#start(edition, fromPlain(JSON.parse(text), this.editions.hasRooms))
    } catch (error) {
      if (!(error instanceof Unfit || error instanceof SyntaxError)) throw error
      throw new Broken(`the state cannot be read: ${error.message}`)
    }
  }

  /**
   * Converts a state for an edition. A trial, which the leader makes first, refuses a result that could differ between nodes or is invalid.
   *
   * @param {number} edition @param {Moment} moment @param {number} earlier @param {number} version @param {boolean} isTrial
   */
  migrate(edition, { state: whole, isBroken }, earlier, version, isTrial) {
    if (isBroken) throw new Broken('the reducer failed before')
    const to = this.editions.all[edition]
    /** @type {Edition | undefined} */
    const before = this.editions.all[earlier]
    const migrated = (/** @type {any} */ state, /** @type {Room} */ room) => {
      const own = to.in(room)
      const old = before?.in(room)
      const from = {
        version: old?.container.version ?? (to.container instanceof Kinds ? own.container.version : version),
        initial: old?.initial,
        hasSchedule: old?.hasSchedule,
      }
      const convert = () => this.editions.converted(state, from, own)
      const next = isTrial ? bounded('migrate', state, MIGRATION, convert) : convert()
      if (isTrial && old !== undefined && typeof room === 'string' && to.container instanceof Kinds)
        this.editions.checkSkippedMigration(next, room, old, own)
      if (isTrial && from.version !== own.container.version) {
        const found = Check.rerun(convert, next)
        if (found !== null)
          throw new Broken(
            `migrate returned a different state when it was run again (${found}): it may depend on its arguments only`,
          )
        const violation = own.container.violation(own.hasSchedule ? withoutSchedule(next) : next)
        if (violation !== '') throw new Broken(`the invariant would not hold: ${violation}`)
      }
      return next
    }
    try {
      if (to.container instanceof Kinds) {
        // A kind's version can change while the application's stays the same.
        if (
          before === undefined &&
          (version !== to.container.version ||
            to.parts.some(({ container }) => container.hooks.migrate !== undefined))
        ) {
          throw new Broken('the earlier versions of its kinds are unknown: pass that code as "previous"')
        }
        const isSorting = before !== undefined && !(before.container instanceof Kinds)
        if (isSorting) whole = to.container.sorted(whole)
        to.container.checkRooms(whole.names(), isSorting)
      }
      return this.#start(edition, mapStates(whole, migrated))
    } catch (error) {
      if (error instanceof Broken)
        warnOnce(
          `version ${to.container.version} cannot continue with the state of version ${version}: ${error.message}`,
        )
      throw error
    }
  }

  /** @param {number} edition @param {any} state @returns {Moment} */
  #start(edition, state) {
    const slots = this.committed?.slots ?? 0
    return {
      state,
      shown: undefined,
      replica: this,
      edition: this.editions.all[edition],
      line: { hasDiverged: false },
      step: null,
      slots,
      isBroken: false,
    }
  }

  /** Returns a state in the shape that the application expects, even while the cluster runs an earlier edition. @param {Moment} moment */
  shown(moment) {
    if (moment.shown === undefined) moment.shown = this.#shownRooms(moment)
    return moment.shown
  }

  /** Like `shown`, for one room. A room that does not exist has the initial state. @param {Pick<Moment, 'edition' | 'state'>} moment @param {Room} room */
  shownIn({ edition, state: whole }, room) {
    const state = stateIn(whole, room)
    const current = roomMismatch(this.editions.own, room) === undefined ? this.editions.all[0] : edition
    return state === undefined ? current.in(room).initial : this.#shown(edition, state, room)
  }

  /** Like `shownIn`, for a room that sleeps. @param {string} room @param {string} text @param {number | null} earlier the edition that wrote it, if it is not the running one */
  shownAsleep(room, text, earlier) {
    return this.#shown(
      earlier === null ? this.committed.edition : this.editions.all[earlier],
      loaded(text),
      room,
    )
  }

  /** @param {Pick<Moment, 'edition' | 'state'>} moment @param {string[]} [rooms] the default is all */
  #shownRooms({ edition, state: whole }, rooms) {
    return plain(whole, (state, room) => this.#shown(edition, state, room), rooms)
  }

  /** Returns the JSON patch between two shown states, or `null`. @param {Moment} before @param {Moment} after */
  patch(before, after) {
    if (!this.editions.hasRooms || before.edition !== after.edition)
      return patchBetween(this.shown(before), this.shown(after))
    const rooms = after.state.changedSince(before.state)
    return patchBetween(this.#shownRooms(before, rooms), this.#shownRooms(after, rooms))
  }

  /** A room whose name has no kind yet is shown unchanged. @param {Edition} edition @param {any} state @param {Room} room */
  #shown(edition, state, room) {
    if (edition === this.editions.all[0] || roomMismatch(this.editions.own, room) !== undefined) return state
    const { container, initial, missing, hasSchedule } = edition.in(room)
    const own = this.editions.all[0].in(room)
    if (container === own.container && missing.length === 0) return state
    try {
      const from = { version: container.version, initial, hasSchedule }
      // No trial has accepted this migration yet.
      return bounded('migrate', state, MIGRATION, () => this.editions.converted(state, from, own))
    } catch (error) {
      if (!(error instanceof Broken)) throw error
      warnOnce(`the state is shown in the format of version ${container.version}: ${error.message}`)
      return state
    }
  }

  /**
   * Decides calls, and returns the decisions and their times as `container.rs` reads them.
   *
   * @param {number} which the edition @param {Moment} moment @param {number} base @param {Batch} batch @param {KeptSeeds} kept
   * @param {any[]} calls origin, room, name and arguments, one after the other. The name `null` removes the room
   * @param {(User | string | null)[]} requesters for each call its user, or the id of the effect that it completes; none if all are operators
   * @param {boolean} [isCopy] whether it is a dry run, of which the development check must report nothing
   */
  judge(which, moment, base, batch, kept, calls, requesters, isCopy = false) {
    /** @type {Judged} */
    const known = { micros: [], reached: [], failures: [] }
    const judge = () => this.#judge(which, moment, base, batch, kept, calls, requesters, isCopy, known)
    const [judged, logged] =
      this.#options.audits && !isCopy ? withConsole(judge, () => known.micros.length) : [judge(), []]
    return { moment: judged.moment, lines: judged.lines, ...known, logged }
  }

  /**
   * @param {number} which @param {Moment} moment @param {number} base @param {Batch} batch @param {KeptSeeds} kept @param {any[]} calls
   * @param {(User | string | null)[]} requesters @param {boolean} isCopy @param {Judged} known is filled
   */
  #judge(which, moment, base, batch, kept, calls, requesters, isCopy, { micros, reached, failures }) {
    const edition = this.editions.all[which]
    const check = isCopy ? null : this.#check
    /** @type {string[]} */
    const lines = []
    let length = 0
    let last = performance.now()
    const until = last + BATCH_MS
    const withoutRooms = new Reach(edition, null, null)
    this.judged = () => plain(moment.state, (state, room) => edition.in(room).completed(state))
    for (let nth = 0, index = base + 1; 4 * nth < calls.length; nth++) {
      const origin = calls[4 * nth]
      const room = calls[4 * nth + 1]
      const name = calls[4 * nth + 2]
      const args = calls[4 * nth + 3]
      const requester = requesters[nth] ?? null
      const reach = room === null ? withoutRooms : new Reach(edition, moment.state, room)
      const user = typeof requester === 'string' ? null : requester
      const call = withoutWrapper({ origin, room, name, args, user, reach })
      const [drawn, position] =
        kept[nth] === undefined ? [batch, nth] : [{ ...batch, seed: kept[nth][0] }, kept[nth][1]]
      const turn = { check, edition, index, batch, nth, drawn, position, whole: moment.state }
      let performed = this.#performed(turn, call, requester, moment.step)
      const { decision } = performed
      if (decision.kind === 'failed' || (decision.kind === 'rejected' && isScheduled(call)))
        failures.push([nth, this.#scheduled(turn, call)?.mutation ?? call.name, lineOf(decision)])
      // A scheduled call without an effect must not hold up the room's other timers.
      const replacement = isScheduled(call) ? replacementOf(call, decision) : undefined
      if (replacement !== undefined) {
        const replacing = {
          ...call,
          name: RESCHEDULE,
          args: [replacement],
          reach: new Reach(edition, moment.state, room),
        }
        performed = this.#performed(turn, replacing, null, moment.step)
      }
      const { line = lineOf(performed.decision), step } = performed
      if (step !== undefined) {
        moment = this.#after(moment, edition, step)
        index += 1
      }
      for (const other of reach.rooms) reached.push([nth, other])
      lines.push(line)
      length += line.length
      const begun = last
      last = performance.now()
      micros.push(Math.round((last - begun) * 1000))
      if (length > BATCH_LENGTH_MAX || last > until) break
    }
    this.judged = undefined
    return { moment, lines }
  }

  /**
   * Decides one call. If it has an action, also returns its line, and the step with the state after it.
   *
   * @param {Turn} turn
   * @param {ReachingCall} call
   * @param {User | string | null} requester
   * @param {Step | null} previous
   * @returns {{ decision: Decision, line?: string, step?: Step }}
   */
  #performed(turn, call, requester, previous) {
    const { index, batch, nth, whole } = turn
    const { origin, room, reach } = call
    try {
      const effectId = typeof requester === 'string' ? requester : undefined
      const own = this.#withoutMethod(turn, call, effectId) ?? this.#decided(turn, call, turn.position)
      const { decision, parts } =
        reach.queue.length > 0 ? this.#withQueued(turn, call, own) : { decision: own }
      reach.end()
      copies.slots = 0
      /** @type {Step} */
      const step = {
        kind: 'parts',
        room,
        action: null,
        changeHash: -1,
        origin,
        index,
        batch,
        nth,
        state: whole,
        previous,
      }
      if (parts === undefined) {
        if (!isChange(decision)) return { decision }
        Object.assign(step, this.#applyNew(turn, step, room, decision, nth))
        return { decision, line: lineOf(decision, step.changeHash), step }
      }
      step.action = parts.map(([its, part], at) => {
        const apply = () => this.#applyNew(turn, step, its, part, positionOf(nth, at))
        return its === room ? apply() : inRoom(/** @type {string} */ (its), apply)
      })
      const line = lineOfParts(
        parts.map(([its, part], at) => [its, lineOf(part, step.action[at].changeHash)]),
      )
      return { decision, line, step }
    } catch (error) {
      if (!(error instanceof Broken)) throw error
      return { decision: { ...failed(error.message), stack: stackOf(error.cause) } }
    }
  }

  /**
   * Applies an action that a method has just returned to `step.state`. Throws `Broken` if that fails.
   *
   * @param {Turn} turn
   * @param {Step} step
   * @param {Room} room
   * @param {Change} change
   * @param {number} nth
   * @returns {Operation}
   */
  #applyNew({ check, edition }, step, room, change, nth) {
    const { action } = change
    const own = edition.in(room)
    const before = stateIn(step.state, room, own.initial)
    if (change.kind === 'removal') {
      step.state = withState(step.state, room, undefined)
      return { kind: 'remove', room, action, changeHash: -1 }
    }
    if (change.kind === 'mutation') {
      own.checkPatch(before, action.patch)
      step.state = mutatedIn(edition, step.state, room, action)
      check?.mutation(own, action.type, change.left, stateIn(step.state, room, own.initial))
      return { kind: 'patch', room, action, changeHash: -1 }
    }
    const growth = room === null ? CALL : roomAction(change.json.length)
    const reduce = () =>
      bounded('reduce', before, growth, () =>
        own.next(before, action, step.origin, step.index, step.batch, nth),
      )
    const next =
      check === null
        ? reduce()
        : check.reducer(own, before, reduce, `after an action${describeAction(action, room)}`)
    step.state = withState(step.state, room, next)
    // Stored rules record no change hashes.
    const changeHash = edition.storedRules ? -1 : changeHashOf(before, next)
    return { kind: 'reduce', room, action, changeHash }
  }

  /**
   * Runs the methods that `also` has queued. Returns the call's decision and, if it changes other rooms, the decision in each room.
   *
   * @param {Turn} turn
   * @param {ReachingCall} call
   * @param {Decision} own that of the call's own method
   * @returns {{ decision: Decision, parts?: [Room, Change][] }}
   */
  #withQueued(turn, call, own) {
    if (isRefusal(own)) return { decision: own }
    /** @type {[Room, Change][]} */
    const parts = []
    const repeat = call.repeat ?? this.#scheduledRepeat(turn, call)
    // The methods can extend the queue.
    for (const [at, queued] of call.reach.queue.entries()) {
      // A room that the import has not put back has had its part of the work.
      if (repeat !== undefined && !isPutBack(repeat, queued.room)) continue
      const queuedCall = { ...call, ...queued, repeat: repeat && forOtherRoom(repeat), dropsResult: true }
      const decision =
        this.#withoutMethod(turn, queued) ??
        this.#decided(turn, queuedCall, positionOf(turn.position, at + 1))
      if (decision.kind === 'failed')
        return {
          decision: { ...decision, message: `room ${JSON.stringify(queued.room)}: ${decision.message}` },
        }
      if (decision.kind === 'rejected') return { decision }
      if (isChange(decision)) parts.push([queued.room, decision])
    }
    if (parts.length === 0) return { decision: own }
    if (isChange(own)) parts.unshift([call.room, own])
    else if (turn.edition.in(call.room).container.isMutation(call.name)) {
      // Its caller must get a result, and not the actions of the other rooms.
      const action = { type: call.name, patch: [] }
      parts.unshift([call.room, { kind: 'mutation', json: JSON.stringify(action), action }])
    }
    const length = parts.reduce((sum, [, { json }]) => sum + json.length, 0)
    if (length <= LENGTH_MAX) return { decision: own, parts }
    return { decision: failed(`the parts of ${call.name} ${MESSAGES.longActions(length, LENGTH_MAX)}`) }
  }

  /** Resolves a call that is for a timer or an effect. @param {Turn} turn @param {Call} call */
  #scheduled({ edition, whole, drawn }, call) {
    if (!isScheduled(call) || roomMismatch(edition.container, call.room) !== undefined) return undefined
    const schedule = edition.in(call.room).scheduleIn(stateIn(whole, call.room))
    return scheduledCall(schedule, call.name, call.args, drawn.time)
  }

  /** Returns the mark of the timer or the effect that a call is for, if it has one. @param {Turn} turn @param {Call} call */
  #scheduledRepeat(turn, call) {
    const request = this.#scheduled(turn, call)?.request
    return request !== undefined && 'repeat' in request ? request.repeat : undefined
  }

  /**
   * Returns the decision of a call whose method does not run, or `undefined` if it must run.
   *
   * @param {Turn} turn
   * @param {{ room: Room, name: string | null }} call a call without a name removes its room
   * @param {string} [effectId] the effect that the call completes, if any
   * @returns {Decision | undefined}
   */
  #withoutMethod({ edition, whole }, { room, name }, effectId) {
    const { container } = edition
    const { own } = this.editions
    const mismatch = roomMismatch(container, room)
    if (mismatch !== undefined) return failed(mismatch)
    if (name === EACH) return failed(needsScript('each'))
    if (name === '(edit)') return failed(needsScript('an edit'))
    const isRemoval = name === null
    if (isRemoval) return stateIn(whole, room) === undefined ? NOTHING : REMOVAL
    const part = edition.in(room)
    // This node's code has the method, but the room's kind lacks it, or the cluster still runs earlier code.
    if (!part.container.has(name) && own.has(name)) {
      if (container === own) return failed(MESSAGES.noMethod(name, part.container.names.join(', ')))
      return failed(
        `${name} needs version ${own.version}. The cluster runs version ${container.version} until all voters run the new code`,
      )
    }
    // A scheduled call looks for its effect by itself.
    if (effectId === undefined || name === OUTCOME) return undefined
    return unlessOpen(part.container, part.completed(stateIn(whole, room)), effectId)
  }

  /**
   * Runs a method, with the random numbers of `position`. Throws `Broken` if it fails the development check.
   *
   * @param {Turn} turn
   * @param {Call} given
   * @param {number} position
   * @returns {Decision}
   */
  #decided({ check, edition, whole, index, drawn: batch }, given, position) {
    const own = edition.in(given.room)
    const { container } = own
    const stored = stateIn(whole, given.room, own.initial)
    const state = own.completed(stored)
    let call = own.hasSchedule ? { ...given, schedule: own.scheduleIn(stored) } : given
    if (own.hasSchedule && isScheduled(call)) {
      const scheduled = scheduledCall(call.schedule, call.name, call.args, batch.time)
      // An earlier timer of the batch may have ended the room.
      const isFollower = call.name === TIMER && call.args[0] === null
      if (scheduled === undefined || (isFollower && hasEnded(container, state))) return NOTHING
      const { mutation, args = [], request } = scheduled
      if (mutation !== undefined && !container.isMutation(mutation))
        return failed(MESSAGES.noMutation(mutation))
      call = { ...call, name: mutation ?? call.name, args, request, dropsResult: true }
    } else if (call.repeat !== undefined && container.isMutation(call.name)) {
      call = { ...call, request: { repeat: call.repeat } }
    }
    const judge = () => container.judge(state, call, index, batch, position)
    // In production, the host's clock is that of the call.
    const decision = this.#options.hasTestClock ? atTime(batch.time, judge) : judge()
    const again = () =>
      container.stateAfterMethod(
        state,
        { ...call, reach: new Reach(edition, whole, call.room) },
        index,
        batch,
        position,
      )
    if (decision.kind === 'nothing' && decision.isSilent) check?.method(call.name, state, again)
    return decision
  }

  /**
   * Runs a view, and returns its result as `container.rs` reads it.
   *
   * @param {number} which the edition @param {Moment} moment @param {Room} room @param {string} name @param {any[]} args @param {User} user
   */
  view(which, { state }, room, name, args, user) {
    const edition = this.editions.all[which]
    const why = roomMismatch(edition.container, room)
    if (why !== undefined) return `0${lineOf(failed(why))}`
    const own = edition.in(room)
    const reach = new Reach(edition, state, room)
    const place = isStandIn(room) ? null : { state: own.completed(stateIn(state, room, own.initial)), room }
    const run = () => own.container.view(place, name, args, user, reach)
    const answer = this.#check === null ? run() : withoutClock(run)
    reach.end()
    return [answer, ...reach.rooms].join('\n')
  }

  /** Returns the agendas of rooms, as `answers.rs` reads them. @param {number} which the edition @param {Moment} moment @param {Room[]} rooms @param {boolean} isWhole */
  agendas(which, { state }, rooms, isWhole) {
    const edition = this.editions.all[which]
    return rooms
      .flatMap((room) => {
        const own = edition.in(room)
        const stored = stateIn(state, room)
        return agendaOf(own.container, own.completed(stored), own.scheduleIn(stored), isWhole)
      })
      .join('\n')
  }

  /** Returns why a state breaks the invariant, or '' if it does not. @param {number} which the edition @param {Moment} moment */
  violation(which, moment) {
    const edition = this.editions.all[which]
    for (const room of this.editions.hasRooms ? moment.state.names() : [null]) {
      const violation = edition
        .in(room)
        .container.violation(edition.in(room).completed(stateIn(moment.state, room)))
      if (violation !== '') return room === null ? violation : `room ${JSON.stringify(room)}: ${violation}`
    }
    return ''
  }

  /** Like `violation`, for the invariant of all rooms. @param {Moment} moment */
  violationOfAll(moment) {
    const { invariantOfAll } = this.editions
    if (invariantOfAll === undefined) return ''
    const visible = (/** @type {any} */ state, /** @type {Room} */ room) =>
      withoutSchedule(this.#shown(moment.edition, state, room))
    const all = this.editions.own.hasMutations ? plain(moment.state, visible) : this.shown(moment)
    const violation = violationOf(invariantOfAll, all)
    return violation && `all rooms together: ${violation}`
  }

  /**
   * Applies committed actions. Throws `Broken` if the log cannot be continued.
   *
   * @param {number} which the edition @param {Moment} moment @param {Batch} batch
   * @param {any[]} actions as `stepAt` reads them
   */
  reduce(which, moment, batch, actions) {
    const edition = this.editions.all[which]
    for (let i = 0; i < actions.length; i += 6) {
      const step = stepAt(actions, i, batch, moment.step)
      const { kind, room, action, changeHash, index } = step
      copies.slots = 0
      try {
        step.state = applied(edition, moment.state, step)
      } catch (error) {
        if (!(error instanceof Broken)) throw error
        throw new Broken(
          `the reducer fails on the committed action${describeAction(action, room)} at index ${index} (${error.message}). ${CAUSES}`,
        )
      }
      if ((changeHash >= 0 || kind === 'parts') && !this.#options.isChanged) {
        for (const part of partsOf(step))
          if (part.changeHash >= 0)
            this.#verify(moment, changeHashIn(edition, part.room, moment.state, step.state), part, step)
      } else if (edition.storedRules && this.#storedTypes?.get(typeOf(action)) !== true)
        this.#storedTypes?.set(typeOf(action), step.state !== moment.state)
      moment = this.#after(moment, edition, step)
    }
    return moment
  }

  /**
   * Applies one action to a copy of the state, without affecting the node. Throws `Broken` if the reducer fails.
   *
   * @param {number} which the edition @param {Moment} moment @param {Batch} batch @param {any[]} parts one action, as for `reduce`
   * @returns {Moment}
   */
  tried(which, moment, batch, parts) {
    if (moment.isBroken) throw new Broken(moment.fault ?? 'the reducer failed before')
    const edition = this.editions.all[which]
    const state = applied(edition, moment.state, stepAt(parts, 0, batch, null))
    return { ...moment, state, shown: undefined, edition, step: null }
  }

  /**
   * Applies committed actions again, to a copy of the state. The result is broken if one of them fails or makes another change than it made.
   *
   * @param {number} which the edition @param {Moment} moment @param {Batch} batch @param {any[]} actions as for `reduce`
   * @returns {Moment}
   */
  replay(which, moment, batch, actions) {
    const edition = this.editions.all[which]
    for (let i = 0; i < actions.length && !moment.isBroken; i += 6) {
      const parts = actions.slice(i, i + 6)
      const step = stepAt(parts, 0, batch, null)
      const { index, room, action } = step
      try {
        const before = moment.state
        moment = this.tried(which, moment, batch, parts)
        for (const { changeHash: recorded, room: its } of partsOf(step)) {
          if (recorded >= 0 && recorded !== changeHashIn(edition, its, before, moment.state))
            throw new Broken('it has a different effect than it had')
        }
      } catch (error) {
        if (!(error instanceof Broken)) throw error
        const fault = `the action${describeAction(action, room)} at index ${index} cannot be reduced again (${error.message}): reduce may depend on its arguments only`
        return { ...moment, state: null, step: null, isBroken: true, fault: fault.toWellFormed() }
      }
    }
    return moment
  }

  /**
   * Refuses other code: it changes the result of a stored action, or ignores a new one. Any other difference may be the leader's fault,
   * and is left to the comparison of states.
   *
   * @param {Moment} before
   * @param {number} changeHash
   * @param {Operation} part
   * @param {Step} step
   */
  #verify({ line }, changeHash, { changeHash: recorded, room, action }, { index, batch }) {
    if (changeHash === recorded) return
    const how =
      changeHash === 0
        ? 'has no effect with this code, but had one'
        : 'has a different effect with this code than it had'
    const why = `the action${describeAction(action, room)} at index ${index} ${how} when it was committed. ${CAUSES}`
    const isStored = this.#storedTypes !== null || batch.time < this.#startedAt
    if (!line.hasDiverged && index > (this.#options.divergedAt ?? 0) && (isStored || changeHash === 0))
      throw new Broken(why)
    line.hasDiverged = true
    this.#options.onDivergence?.(why, index)
  }

  /** @param {Moment} before @param {Edition} edition @param {Step} step @returns {Moment} */
  #after({ line, slots }, edition, step) {
    const { state } = step
    slots += copies.slots
    if (!this.keepsStates || Math.abs(slots - this.committed.slots) > KEPT_SLOTS_MAX) step.state = undefined
    return { state, shown: undefined, replica: this, edition, line, step, slots, isBroken: false }
  }

  /** @param {string} why */
  fail(why) {
    if (!this.#hasFailed) this.#options.onFailure(why)
    this.#hasFailed = true
  }

  /** Ends the replay of the disk. A log of the first release has no recorded change hashes, so it can only be checked for ignored actions. */
  opened() {
    for (const [type, changesState] of this.#storedTypes ?? []) {
      if (!changesState && type !== '')
        warnOnce(
          `no stored action${type} changes the state. If it was renamed, its effect is missing. ${WAY_FORWARD}`,
        )
    }
    this.#storedTypes = null
  }

  /** Makes a state the committed one, and returns the events for subscribers. @param {Moment} moment @param {number} index @returns {Iterable<object>} */
  commit(moment, index) {
    const before = this.committed
    const known = this.index
    if (moment === before) return []
    this.committed = moment
    this.index = index
    const steps = []
    for (let { step } = moment; step !== null && step.index > known; step = step.previous) steps.push(step)
    for (const step of steps) step.previous = null
    const isWhole = moment.line === before.line && steps.length === index - known
    return this.#events(before.state, moment, index, isWhole ? steps : null)
  }

  /** @param {any} state @param {Moment} last @param {number} lastIndex @param {Step[] | null} steps the newest first */
  *#events(state, last, lastIndex, steps) {
    if (steps === null)
      yield this.event(last, lastIndex, { kind: 'reduce', room: null, action: null, changeHash: -1 })
    for (let step = steps?.pop(); step !== undefined; step = steps?.pop()) {
      const { index } = step
      if (index === lastIndex) state = last.state
      else state = step.state === undefined ? applied(last.edition, state, step) : step.state
      yield this.event(
        index === lastIndex ? last : { ...last, state, shown: undefined, step: null },
        index,
        step,
      )
    }
  }

  /**
   * Returns the event for subscribers about the action that led to a state. With rooms, `state` is built when it is first read.
   *
   * @param {Moment} moment
   * @param {number} index
   * @param {Operation} operation without a room and an action, the state was replaced
   */
  event(moment, index, operation) {
    const { kind, room, action } = operation
    if (!this.editions.hasRooms)
      return action === null
        ? { index, state: this.shown(moment), reset: true }
        : { index, action, state: this.shown(moment) }
    const shown = () => this.shown(moment)
    // No action leads to a room that an import has put.
    if (room === null || kind === 'put')
      return {
        index,
        get state() {
          return shown()
        },
        reset: true,
      }
    if (kind === 'sleep')
      return {
        index,
        room,
        get state() {
          return shown()
        },
        asleep: true,
      }
    if (kind === 'load')
      return {
        index,
        room,
        get state() {
          return shown()
        },
        loaded: true,
        roomState: this.shownIn(moment, room),
      }
    if (kind === 'parts') {
      const parts = partsOf(operation).map(({ room: its, action: part }) => ({
        room: its,
        action: part,
        roomState: this.shownIn(moment, its),
      }))
      const own = parts.find((part) => part.room === room)?.action ?? null
      return {
        index,
        room,
        action: own,
        get state() {
          return shown()
        },
        roomState: this.shownIn(moment, room),
        parts,
      }
    }
    if (kind === 'remove')
      return {
        index,
        room,
        get state() {
          return shown()
        },
        removed: true,
      }
    return {
      index,
      room,
      action,
      get state() {
        return shown()
      },
      roomState: this.shownIn(moment, room),
    }
  }
}

const CAUSES =
  `Either the reducer was changed, or it depends on more than its arguments. ${WAY_FORWARD}. If it reads the clock, for example, ` +
  'correct it and reduce the stored actions again with conflux.recover({ ...options, changed: true })'

module.exports = { Replica }
