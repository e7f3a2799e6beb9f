'use strict'
// Rooms. A whole state is a `RoomMap`, or the only state of a container without rooms, whose room is `null`.

const { inspect } = require('node:util')
const { settled } = require('../cjs/values')
const { Broken } = require('./container')
const { failure } = require('./error')
const { RoomMap } = require('./room-map')

/** @typedef {string | null} Room */

const NAME_BYTES_MAX = 128

/** @typedef {{ hasRooms: boolean, kinds?: Map<string, unknown> }} Application */

/** Returns the part of a room's name that selects its kind. @param {string} room */
const kindOf = (room) => room.split('/', 1)[0]

/** Checks a name as `RoomName::new` does. @param {unknown} room @returns {room is string} */
const isRoomName = (room) =>
  typeof room === 'string' &&
  /^(?!\$serde_json::)[^\p{Cc}\p{Cs}]+$/u.test(room) &&
  Buffer.byteLength(room) <= NAME_BYTES_MAX

/** Returns whether a name stands in for the room that a request has left out, as `RoomName::is_stand_in` does. @param {Room} room */
const isStandIn = (room) => room !== null && room.endsWith('\x1f')

/** Returns why a call or view in `room` does not fit a container, or `undefined` if it fits. @param {Application} container @param {unknown} room */
function roomMismatch({ hasRooms, kinds }, room) {
  if (hasRooms !== (room !== null))
    return hasRooms
      ? 'the container has rooms, so name one'
      : 'the container has no rooms, so leave the room out'
  if (kinds === undefined || typeof room !== 'string' || kinds.has(kindOf(room))) return undefined
  const names = [...kinds.keys()]
  return `there is no kind of room ${JSON.stringify(kindOf(room))}; the kinds are ${names.join(', ')}, and a room has a name such as "${names[0]}/1"`
}

/** Returns the room that the application named. @param {Application} container @param {unknown} [room] @returns {Room} */
function checkedRoom(container, room = null) {
  if (container.hasRooms && room !== null && !isRoomName(room)) {
    const shown = inspect(room, { depth: 0, breakLength: Infinity, maxStringLength: 80 })
    throw failure(
      'invalid',
      `the room is ${shown}; its name must be a string of 1 to ${NAME_BYTES_MAX} bytes without control characters or a reserved prefix`,
    )
  }
  const why = roomMismatch(container, room)
  if (why === undefined) return /** @type {Room} */ (room)
  if (!container.hasRooms) throw failure('invalid', `${why}, or pass rooms: true to conflux()`)
  throw failure('invalid', room === null ? `${why}: pass { room }, or use node.room(name)` : why)
}

/** Returns the state of one room, or `initial` if the room does not exist. @param {any} whole @param {Room} room @param {any} [initial] */
function stateIn(whole, room, initial) {
  const state = room === null ? whole : whole.get(room)
  return state === undefined ? initial : state
}

/** Returns the whole state after one room has changed. `undefined` removes the room. @param {any} whole @param {Room} room @param {any} state */
const withState = (whole, room, state) => (room === null ? state : whole.with(room, state))

/** Runs `work`, and adds the name of the room to a `Broken` that it throws. @template R @param {string} room @param {() => R} work */
function inRoom(room, work) {
  try {
    return work()
  } catch (error) {
    if (!(error instanceof Broken)) throw error
    throw new Broken(`room ${JSON.stringify(room)}: ${error.message}`, { cause: error.cause })
  }
}

/** Converts the state of each room. @param {any} whole @param {(state: any, room: Room) => any} convert */
const mapStates = (whole, convert) =>
  whole instanceof RoomMap
    ? whole.map((state, room) => inRoom(room, () => convert(state, room)))
    : convert(whole, null)

/**
 * Returns a whole state as a JSON value. The order of its keys depends only on the names, so equal states have equal digests.
 *
 * @param {any} whole @param {(state: any, room: Room) => any} [convert] is applied to the state of each room @param {string[]} [rooms] the rooms to include
 */
function plain(whole, convert = (state) => state, rooms = undefined) {
  if (!(whole instanceof RoomMap)) return convert(whole, null)
  // Unlike an assignment, `fromEntries` treats `__proto__` like any other key.
  return Object.freeze(
    Object.fromEntries(
      (rooms ?? whole.names()).flatMap((room) => {
        const state = whole.get(room)
        return state === undefined ? [] : [[room, convert(state, room)]]
      }),
    ),
  )
}

/** The inverse of `plain`. Throws `Unfit` for an invalid state. @param {any} value @param {boolean} hasRooms */
function fromPlain(value, hasRooms) {
  if (!hasRooms) return settled(value, undefined, 'state')
  return Object.entries(value).reduce(
    (rooms, [room, state]) => rooms.with(room, settled(state, undefined, `state[${JSON.stringify(room)}]`)),
    new RoomMap(),
  )
}

module.exports = {
  checkedRoom,
  isStandIn,
  fromPlain,
  inRoom,
  isRoomName,
  kindOf,
  mapStates,
  roomMismatch,
  plain,
  stateIn,
  withState,
}
