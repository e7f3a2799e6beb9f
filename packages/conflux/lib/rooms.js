'use strict'
// Rooms. A whole state is a `RoomMap`, or the only state of a container without rooms, whose room is `null`.

const { inspect } = require('node:util')
const { settled } = require('../cjs/values')
const { Broken } = require('./container')
const { failure } = require('./error')
const { RoomMap } = require('./room-map')

/** @typedef {string | null} Room */

const NAME_BYTES_MAX = 128

/** Returns why a call or view in `room` does not fit a container, or `undefined` if it fits. @param {boolean} hasRooms @param {unknown} room */
function roomMismatch(hasRooms, room) {
  if (hasRooms === (room !== null)) return undefined
  return hasRooms ? 'the container has rooms, so name one' : 'the container has no rooms, so leave the room out'
}

/** Returns the room that the application named, checked as in `RoomName::new`. @param {boolean} hasRooms @param {unknown} [room] @returns {Room} */
function checkedRoom(hasRooms, room = null) {
  const why = roomMismatch(hasRooms, room)
  if (why !== undefined) throw failure('invalid', hasRooms ? `${why}: pass { room }, or use node.room(name)` : `${why}, or pass rooms: true to conflux()`)
  if (room === null) return null
  if (typeof room === 'string' && /^(?!\$serde_json::)[^\p{Cc}\p{Cs}]+$/u.test(room) && Buffer.byteLength(room) <= NAME_BYTES_MAX) return room
  const shown = inspect(room, { depth: 0, breakLength: Infinity, maxStringLength: 80 })
  throw failure('invalid', `the room is ${shown}; its name must be a string of 1 to ${NAME_BYTES_MAX} bytes without control characters or a reserved prefix`)
}

/** Returns the state of one room, or `initial` if the room does not exist. @param {any} whole @param {Room} room @param {any} [initial] */
function stateIn(whole, room, initial) {
  const state = room === null ? whole : whole.get(room)
  return state === undefined ? initial : state
}

/** Returns the whole state after one room has changed. `undefined` removes the room. @param {any} whole @param {Room} room @param {any} state */
const withState = (whole, room, state) => (room === null ? state : whole.with(room, state))

/** Converts the state of each room. A `Broken` gets the name of its room. @param {any} whole @param {(state: any) => any} convert */
function mapStates(whole, convert) {
  if (!(whole instanceof RoomMap)) return convert(whole)
  return whole.map((state, room) => {
    try {
      return convert(state)
    } catch (error) {
      throw error instanceof Broken ? new Broken(`room ${JSON.stringify(room)}: ${error.message}`) : error
    }
  })
}

/**
 * Returns a whole state as a JSON value. The order of its keys depends only on the names, so equal states have equal digests.
 *
 * @param {any} whole @param {(state: any) => any} [convert] is applied to the state of each room @param {string[]} [rooms] the rooms to include
 */
function plain(whole, convert = (state) => state, rooms = undefined) {
  if (!(whole instanceof RoomMap)) return convert(whole)
  // Unlike an assignment, `fromEntries` treats `__proto__` like any other key.
  return Object.freeze(Object.fromEntries((rooms ?? whole.names()).flatMap((room) => {
    const state = whole.get(room)
    return state === undefined ? [] : [[room, convert(state)]]
  })))
}

/** The inverse of `plain`. Throws `Unfit` for an invalid state. @param {any} value @param {boolean} hasRooms */
function fromPlain(value, hasRooms) {
  if (!hasRooms) return settled(value, undefined, 'state')
  return Object.entries(value).reduce((rooms, [room, state]) => rooms.with(room, settled(state, undefined, `state[${JSON.stringify(room)}]`)), new RoomMap())
}

module.exports = { checkedRoom, fromPlain, mapStates, roomMismatch, plain, stateIn, withState }
