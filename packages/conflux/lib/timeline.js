'use strict'
// Checks the questions about a node's history, and reads their answers, for `timeline.rs`.

const { inspect } = require('node:util')
const { isRecord } = require('./container')
const { checkNames, failure, wrong } = require('./error')
const { withoutFlags } = require('./options')
const { checkedRoom } = require('./rooms')

/** @typedef {{ fits: (value: any) => boolean, expected: string }} Kind */

/** @type {Kind} */
const TEXT = { fits: (value) => typeof value === 'string' && value.isWellFormed(), expected: 'a string' }
/** @type {Kind} */
const FLAG = { fits: (value) => typeof value === 'boolean', expected: 'true or false' }
/** @type {Kind} */
const COUNT = {
  fits: (value) => Number.isSafeInteger(value) && value >= 0,
  expected: 'a whole number of at least 0',
}

/** @type {Record<string, Kind>} */
const OF_LOG = {
  method: TEXT,
  caller: TEXT,
  room: TEXT,
  rejected: FLAG,
  search: TEXT,
  after: TEXT,
  before: TEXT,
  index: COUNT,
  oldest: FLAG,
  limit: COUNT,
}

/** @param {unknown} value */
const shown = (value) => inspect(value, { depth: 0, breakLength: Infinity, maxStringLength: 80 })

/** @param {string} name @param {any} value @param {Kind} kind */
const checked = (name, value, { fits, expected }) =>
  fits(value) ? value : wrong(name, `must be ${expected}, not ${shown(value)}`)

/** @param {string} what the function @param {any} options @param {string[]} known */
function checkOptions(what, options, known) {
  if (!isRecord(options)) wrong(what, `takes an object of options, not ${shown(options)}`)
  checkNames(what, options, known)
}

/** Returns the room that a question is limited to, or `null` for the whole state. @param {boolean} hasRooms @param {unknown} [room] */
const optionalRoom = (hasRooms, room = null) => (room === null ? null : checkedRoom({ hasRooms }, room))

/** Returns a `LogQuery`. @param {boolean} hasRooms @param {any} query */
function logQuery(hasRooms, query) {
  checkOptions('log', query, Object.keys(OF_LOG))
  optionalRoom(hasRooms, query.room)
  const given = Object.entries(query).filter(([, value]) => value !== undefined && value !== null)
  return Object.fromEntries(given.map(([name, value]) => [name, checked(name, value, OF_LOG[name])]))
}

/** Returns a `Moment` for each index. @param {string} what the function @param {boolean} hasRooms @param {Record<string, unknown>} indexes by name @param {any} options */
function momentsOf(what, hasRooms, indexes, options) {
  checkOptions(what, options, ['room'])
  const room = optionalRoom(hasRooms, options.room)
  return Object.entries(indexes).map(([name, index]) => ({ index: checked(name, index, COUNT), room }))
}

/** Renames only the top-level keys, because the values may be the application's. @param {object} object */
const inCamelCase = (object) =>
  Object.fromEntries(
    Object.entries(object).map(([key, value]) => [
      key.replace(/_(.)/g, (_, letter) => letter.toUpperCase()),
      value,
    ]),
  )

/** Returns the value of an answer, or throws its error. @param {{ value?: any, error?: any }} answer */
function valueOf({ value, error }) {
  if (error !== undefined)
    throw failure(
      error.code,
      withoutFlags(error.message),
      error.history && { history: inCamelCase(error.history) },
    )
  const { changed_rooms: changedRooms, ...rest } = value
  return {
    ...rest,
    ...(changedRooms && { changedRooms }),
    ...(value.calls && { calls: value.calls.map(inCamelCase) }),
    history: inCamelCase(value.history),
  }
}

module.exports = { checkOptions, logQuery, momentsOf, valueOf }
