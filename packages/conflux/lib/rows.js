'use strict'
// Finds the rows of tables that differ between two states, as `table_rows.rs` does. Unchanged parts are skipped by their identity.

const { stateIn } = require('./rooms')

/** @typedef {[path: string[], fields: string[]]} Table */
/** @typedef {[keys: string[], values: unknown[]]} Row */
/** @typedef {[prefix: string[], rows: Row[]]} Replacement */
/** @typedef {import('./replica').Moment} Moment */

/** @param {unknown} value @returns {value is Record<string, unknown>} */
const hasEntries = (value) => typeof value === 'object' && value !== null

/** The `length` of an array is not an entry. @param {unknown} value @param {string} key */
const entryOf = (value, key) =>
  hasEntries(value) && Object.prototype.propertyIsEnumerable.call(value, key) ? value[key] : undefined

/** @param {unknown} value */
const keysOf = (value) => (hasEntries(value) ? Object.keys(value) : [])

/** Returns the rows below a value that `keys` and the first `step` parts of the path lead to. @param {Table} table @param {number} step @param {string[]} keys @param {unknown} value @returns {Row[]} */
function rowsOf(table, step, keys, value) {
  const [path, fields] = table
  if (value === undefined || value === null) return []
  if (step === path.length) {
    const isObject = hasEntries(value) && !Array.isArray(value)
    return [
      [
        keys,
        fields.map((name) => (isObject ? entryOf(value, name) : name === 'value' ? value : null) ?? null),
      ],
    ]
  }
  if (!path[step].startsWith('$')) return rowsOf(table, step + 1, keys, entryOf(value, path[step]))
  return keysOf(value).flatMap((key) => rowsOf(table, step + 1, [...keys, key], entryOf(value, key)))
}

/** @param {Table} table @param {number} step @param {string[]} keys @param {unknown} earlier @param {unknown} value @returns {Replacement[]} */
function replacementsOf(table, step, keys, earlier, value) {
  const part = table[0][step]
  if (earlier === value) return []
  if (part === undefined || !hasEntries(earlier) || !hasEntries(value)) {
    const before = part === undefined ? rowsOf(table, step, keys, earlier) : []
    const rows = rowsOf(table, step, keys, value)
    const isUnchanged =
      before.length === 1 &&
      rows.length === 1 &&
      before[0][1].every((field, nth) => field === rows[0][1][nth])
    return isUnchanged ? [] : [[keys, rows]]
  }
  if (!part.startsWith('$'))
    return replacementsOf(table, step + 1, keys, entryOf(earlier, part), entryOf(value, part))
  const changed = [
    ...keysOf(value).filter((key) => value[key] !== entryOf(earlier, key)),
    ...keysOf(earlier).filter((key) => entryOf(value, key) === undefined),
  ]
  return changed.flatMap((key) =>
    replacementsOf(table, step + 1, [...keys, key], entryOf(earlier, key), entryOf(value, key)),
  )
}

/** Returns a room's state as its container sees it, or `undefined`. @param {Moment | undefined} moment @param {string | null} room */
function stateOf(moment, room) {
  const state = moment && stateIn(moment.state, room)
  return state === undefined ? state : moment?.edition.in(room).completed(state)
}

/** Returns the JSON of the replacements for each room and table. @param {Moment | undefined} earlier @param {Moment} moment @param {(string | null)[]} rooms @param {Table[]} tables */
function rowsJson(earlier, moment, rooms, tables) {
  return JSON.stringify(
    rooms.flatMap((room) => {
      const before = stateOf(earlier, room)
      const state = stateOf(moment, room)
      return tables.map((table) =>
        before === undefined
          ? [[[], rowsOf(table, 0, [], state)]]
          : replacementsOf(table, 0, [], before, state),
      )
    }),
  )
}

module.exports = { rowsJson }
