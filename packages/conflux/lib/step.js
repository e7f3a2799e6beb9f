'use strict'
// What an action does to the state of a node.

const { Unfit, settled } = require('../cjs/values')
const { Broken } = require('./container')
const { Misfit, withPatch } = require('./mutations')
const { positionOf } = require('./random')
const { stateIn, withState } = require('./rooms')

/** @typedef {import('./container').Batch} Batch */
/** @typedef {import('./rooms').Room} Room */
/** @typedef {InstanceType<typeof import('./editions').Editions>['all'][number]} Edition */

/**
 * @typedef {object} Operation an action in one room
 * @property {'reduce' | 'patch' | 'remove' | 'sleep' | 'load' | 'put' | 'parts'} kind
 * @property {Room} room
 * @property {any} action `null` for a removal or a sleep, the text of the room's state for a load or a put, and the operations for `parts`
 * @property {number} changeHash the hash of a reducer's change on the leader, or -1
 */

/**
 * @typedef {object} Place the place of an action in the history
 * @property {string} origin
 * @property {number} index
 * @property {Batch} batch
 * @property {number} nth
 */

/**
 * An action of which subscribers may still have to be notified. `state` is the whole state after it, or `undefined` if it is applied again
 * for them.
 *
 * @typedef {Operation & Place & { state: any, previous: Step | null }} Step
 */

/** The numbers that `kind_number` in `container.rs` sends in place of a change hash. @type {Record<number, Operation['kind'] | undefined>} */
const KINDS = { '-2': 'sleep', '-3': 'load', '-4': 'parts', '-5': 'patch', '-6': 'put' }

/**
 * Reads an action as Rust sends it.
 *
 * @param {number} number its change hash, or its kind
 * @param {Room} room
 * @param {any} action
 * @returns {Operation}
 */
function operationOf(number, room, action) {
  const kind =
    (number < -1 ? KINDS[number] : undefined) ?? (room !== null && action === null ? 'remove' : 'reduce')
  const changeHash = Math.max(number, -1)
  if (kind !== 'parts') return { kind, room, action, changeHash }
  const parts = action.map((/** @type {[number, Room, any]} */ part) => operationOf(...part))
  return { kind, room, action: parts, changeHash }
}

/**
 * Reads the action at `start` of a list from Rust, which has the index, the position in the batch, the origin, the change hash or kind, the
 * room and the action of each.
 *
 * @param {any[]} actions
 * @param {number} start
 * @param {Batch} batch
 * @param {Step | null} previous
 * @returns {Step}
 */
function stepAt(actions, start, batch, previous) {
  const { kind, room, action, changeHash } = operationOf(
    actions[start + 3],
    actions[start + 4],
    actions[start + 5],
  )
  const index = actions[start]
  const nth = actions[start + 1]
  const origin = actions[start + 2]
  return { kind, room, action, changeHash, origin, index, batch, nth, state: undefined, previous }
}

/**
 * Returns what an action does in each of its rooms.
 *
 * @param {Operation} operation
 * @returns {Operation[]}
 */
const partsOf = (operation) => (operation.kind === 'parts' ? operation.action : [operation])

/** Parses the state of a room that has slept. @param {string} text */
function loaded(text) {
  try {
    return settled(JSON.parse(text), undefined, 'state')
  } catch (error) {
    throw error instanceof Unfit || error instanceof SyntaxError
      ? new Broken(`the state cannot be read: ${error.message}`)
      : error
  }
}

/**
 * Returns the whole state after the action of a mutation. An empty patch creates no room.
 *
 * @param {Edition} edition
 * @param {any} whole
 * @param {Room} room
 * @param {any} action
 */
function mutatedIn(edition, whole, room, { type, patch }) {
  if (patch.length === 0) return whole
  try {
    return withState(whole, room, withPatch(stateIn(whole, room, edition.in(room).initial), patch))
  } catch (error) {
    throw error instanceof Misfit
      ? new Broken(`the mutation ${JSON.stringify(type)} cannot be applied: ${error.message}`)
      : error
  }
}

/**
 * Returns the whole state after a committed action. Throws `Broken` if there is none.
 *
 * @param {Edition} edition
 * @param {any} whole
 * @param {Operation & Place} step
 * @returns {any}
 */
function applied(edition, whole, step) {
  const { kind, room, action, origin, index, batch, nth, changeHash } = step
  if (kind === 'parts')
    return partsOf(step).reduce(
      (state, part, at) =>
        applied(edition, state, { ...part, origin, index, batch, nth: positionOf(nth, at) }),
      whole,
    )
  if (edition.container.hasRooms !== (room !== null))
    throw new Broken('only one of the action and the container has rooms')
  if (kind === 'remove' || kind === 'sleep') return withState(whole, room, undefined)
  if (kind === 'load' || kind === 'put') return withState(whole, room, loaded(action))
  if (kind === 'patch') return mutatedIn(edition, whole, room, action)
  const own = edition.in(room)
  return withState(
    whole,
    room,
    own.next(stateIn(whole, room, own.initial), action, origin, index, batch, nth, changeHash),
  )
}

module.exports = { applied, loaded, mutatedIn, operationOf, partsOf, stepAt }
