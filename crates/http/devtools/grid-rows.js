// The rows of the grid. A new page reuses the elements of the last one, because creating and styling them takes longer than
// the node's answer.

import { hasRooms, update } from './app.js'
import { button, fill, h } from './dom.js'
import { accountLink, roomLink } from './filters.js'
import { USERS, placeOf } from './grid-sources.js'
import { isNumeric } from './grid-sql.js'
import { pathText } from './tree.js'
import { clip, shortIds, spaced } from './values.js'

/**
 * @typedef {import('./grid-sql.js').Column} Column
 * @typedef {import('./grid-sql.js').Source} Source
 */

const CELL_LENGTH = 200

/** The width to which a column grows for its values, in characters. */
const COLUMN_LENGTH = 40

/**
 * Returns the columns to show, each with its position in a row. Without rooms, the column `room` is always empty.
 *
 * @param {Source} source
 */
export const shownColumns = ({ columns }) =>
  [...columns.entries()].filter(([, { name, isHidden }]) => !isHidden && (name !== 'room' || hasRooms()))

/**
 * Returns the tracks of the columns. Each fits its title and its longest value, and a longer text is cut.
 *
 * @param {Source} source
 * @param {unknown[][]} rows
 */
export function tracksOf(source, rows) {
  const tracks = shownColumns(source).map(([nth, column]) => {
    const longest = Math.max(0, ...rows.map((row) => shortIds(textOf(column, row[nth])).length))
    const width = Math.max(column.name.length + column.type.length + 5, Math.min(longest + 4, COLUMN_LENGTH))
    return `minmax(${width}ch, ${width}fr)`
  })
  return tracks.join(' ')
}

/**
 * @param {Column} column
 * @param {unknown} value
 */
function textOf({ type }, value) {
  if (type === 'boolean' && (value === 0 || value === 1)) return String(value === 1)
  if (typeof value !== 'string') return JSON.stringify(value)
  const text = clip(value, CELL_LENGTH)
  return type === 'json' ? spaced(text) : text
}

/**
 * @param {Source} source
 * @param {Column} column
 * @param {unknown} value
 */
function linkOf(source, { name }, value) {
  if (typeof value !== 'string') return null
  if (name === 'room') return roomLink(value, { isTabStop: false })
  return source === USERS && name === 'id' ? accountLink(value) : null
}

/**
 * @param {Source} source
 * @param {Column} column
 * @param {number} nth the position of its value in a row
 */
function createCell(source, column, nth) {
  const isCode = column.type === 'json' || column.type === 'boolean'
  const element = h('td', { class: isNumeric(column) ? 'number' : isCode ? 'code' : null })
  /** @type {unknown} */
  let shown

  /** @param {unknown[]} row */
  function show(row) {
    const value = row[nth]
    // An unchanged cell keeps its selection and its focus.
    if (value === shown) return
    shown = value
    const text = textOf(column, value)
    element.classList.toggle('muted', value === null)
    element.title = text.length > COLUMN_LENGTH - 4 ? text : ''
    element.replaceChildren(linkOf(source, column, value) ?? shortIds(text))
  }
  return { element, show }
}

/** @param {Source} source */
function createRow(source) {
  /** @type {ReturnType<typeof placeOf>} */
  let place = { room: null, path: [] }
  const open = () => update({ tab: 'state', ...place, index: null, edits: [] })
  const opener = button(null, open)
  const cells = shownColumns(source).map(([nth, column]) => createCell(source, column, nth))
  const element = h(
    'tr',
    // A drag that selects a cell's text ends with a click, too.
    { onclick: () => getSelection()?.isCollapsed !== false && open() },
    h('td', { class: 'opener' }, opener),
    cells.map((cell) => cell.element),
  )

  /** @param {unknown[]} row */
  function show(row) {
    place = placeOf(source, row)
    opener.ariaLabel = `Open ${pathText(place.path)}${place.room === null ? '' : ` of ${place.room}`}`
    for (const cell of cells) cell.show(row)
  }
  return { element, show }
}

export function createRows() {
  const element = h('tbody')
  /** @type {ReturnType<typeof createRow>[]} */
  let shown = []

  /** Removes all rows, as another source needs. */
  function clear() {
    shown = []
    fill(element)
  }

  /**
   * @param {Source} source
   * @param {unknown[][]} rows
   */
  function show(source, rows) {
    for (const surplus of shown.splice(rows.length)) surplus.element.remove()
    for (const [nth, row] of rows.entries()) {
      shown[nth] ??= createRow(source)
      shown[nth].show(row)
      if (shown[nth].element.parentNode === null) element.append(shown[nth].element)
    }
  }
  return { element, clear, show }
}
