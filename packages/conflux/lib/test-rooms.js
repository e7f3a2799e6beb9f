'use strict'
// The option `rooms` of `conflux/testing`: the rooms with which a test begins. `first_rooms.rs` creates them.

const { SCHEDULE, applyRequests } = require('../cjs/schedule')
const { checkNames, shown, wrong } = require('./error')
const { checkedArguments } = require('./server-context')

/** @param {string} name @param {unknown} value @returns {asserts value is Record<string, any>} */
function checkObject(name, value) {
  if (typeof value !== 'object' || value === null || Array.isArray(value))
    wrong(name, `must be an object, not ${shown(name, value)}`)
}

/** Returns the request with which a mutation would have set a timer. @param {string} name @param {string} id @param {unknown} timer */
function timerRequest(name, id, timer) {
  checkObject(name, timer)
  checkNames(name, timer, ['time', 'mutation', 'args'])
  const { time, mutation, args = [] } = timer
  const ms = new Date(time).getTime()
  if (!(ms >= 0)) wrong(`${name}.time`, `must be a date from 1970 on, not ${shown('time', time)}`)
  if (typeof mutation !== 'string')
    wrong(`${name}.mutation`, `must be the name of a mutation, not ${shown('mutation', mutation)}`)
  return { id, timer: { time: ms, mutation, args: checkedArguments(mutation, args) } }
}

/** Returns a room as a line of an export. @param {string} room @param {unknown} given @param {number} now */
function lineOf(room, given, now) {
  const name = `rooms.${room}`
  checkObject(name, given)
  checkNames(name, given, ['version', 'state', 'timers'])
  const { version, state, timers = {} } = given
  if (version !== version >>> 0)
    wrong(
      `${name}.version`,
      `is ${shown('version', version)}; it must be the version of the code that has written the state, which is 1 if that code had none`,
    )
  if (state === undefined) wrong(`${name}.state`, 'is required')
  checkObject(`${name}.timers`, timers)
  const requests = Object.entries(timers).map(([id, timer]) =>
    timerRequest(`${name}.timers.${id}`, id, timer),
  )
  if (requests.length === 0) return { room, version, state }

  checkObject(`${name}.state`, state)
  const schedule = structuredClone(state[SCHEDULE] ?? {})
  applyRequests(schedule, requests, now)
  return { room, version, state: { ...state, [SCHEDULE]: schedule } }
}

/** Checks the option, and returns its rooms as the lines of an export. @param {unknown} rooms @param {number} now @returns {unknown[]} */
function firstRoomsOf(rooms, now) {
  checkObject('rooms', rooms)
  const lines = Object.entries(rooms).map(([room, given]) => lineOf(room, given, now))
  return checkedArguments('start', lines)
}

module.exports = { firstRoomsOf }
