// Keeps the state of the page in the URL's fragment, so that a reload or a link shows the same.

import { NO_INDEXES, app, may, subscribe, update } from './app.js'
import { announce, debounce } from './dom.js'
import { parseJson } from './values.js'

/** @param {string | null} text */
const indexOf = (text) => (text !== null && /^\d{1,15}$/.test(text) ? Number(text) : null)

/** @param {string | null} text @returns {import('./app.js').Edit[]} */
function editsOf(text) {
  try {
    const edits = /** @type {any[]} */ (parseJson(text ?? '[]')).map(({ index, action = null }) => ({
      index,
      action,
    }))
    if (edits.every(({ index }) => Number.isSafeInteger(index) && index > 0))
      return edits.toSorted((a, b) => a.index - b.index)
  } catch {
    // Reported below.
  }
  announce('The link’s what-if edits are invalid, and were ignored.')
  return []
}

/**
 * Returns the value of a JSON text, or `undefined` if the text is missing or invalid.
 *
 * @param {string | null} text
 */
function jsonOf(text) {
  try {
    return text === null ? undefined : parseJson(text)
  } catch {
    return undefined
  }
}

/** @param {unknown} value */
const isText = (value) => typeof value === 'string'

/**
 * @param {unknown} value
 * @returns {value is import('./grid-sql.js').Mark}
 */
const isMark = (value) => Array.isArray(value) && value.length === 2

/** @param {string | null} text */
function pathOf(text) {
  const path = jsonOf(text)
  return Array.isArray(path) && path.every(isText) ? path : []
}

/**
 * Returns the valid parts of the grid's position.
 *
 * @param {string | null} text
 * @returns {import('./grid-sql.js').Position}
 */
function positionOf(text) {
  const { sort, descending, filters, beyond, backward } = jsonOf(text) ?? {}
  return {
    ...(isText(sort) && { sort }),
    ...(descending === true && { descending }),
    ...(filters instanceof Object && Object.values(filters).every(isText) && { filters }),
    ...(Array.isArray(beyond) && beyond.every(isMark) && { beyond }),
    ...(backward === true && { backward }),
  }
}

/** @param {import('./app.js').Tab[]} tabs */
export function syncFragment(tabs) {
  /** The history of the link's indexes, until it is compared with the node's. @type {string | null} */
  let linked = null

  function checkHistory() {
    if (linked === null || app.history === null) return
    const isOther = linked !== app.history
    linked = null
    if (!isOther) return
    update(NO_INDEXES)
    announce('The link belongs to another cluster or generation. The page shows the live state.')
  }

  /** @param {string} url */
  function read(url) {
    const given = new URLSearchParams(new URL(url).hash.slice(1))
    const node = given.get('node')
    const edits = editsOf(given.get('edits'))
    // A replacement runs the reducer on arbitrary input. The entry's state survives a reload, and no link can set it.
    const offered =
      history.state === JSON.stringify(edits) ? [] : edits.filter(({ action }) => action !== null)
    linked = given.get('history')
    update({
      tab: tabs.find((tab) => tab === given.get('tab')) ?? tabs[0],
      node:
        app.role === null || app.cluster?.nodes.some(({ name, up }) => up && name === node) ? node : app.node,
      index: indexOf(given.get('index')),
      room: given.get('room') || null,
      caller: given.get('caller') ?? '',
      failure: given.get('failure') ?? '',
      selected: indexOf(given.get('action')),
      path: pathOf(given.get('path')),
      table: given.get('table'),
      position: positionOf(given.get('position')),
      edits: edits.filter((edit) => !offered.includes(edit)),
      offered,
      drawer: given.has('perform'),
    })
    checkHistory()
  }

  function write() {
    const { tab, node, index, room, selected, drawer } = app
    const edits = [...app.edits, ...app.offered]
    const hasIndexes = index !== null || selected !== null || edits.length > 0
    const position = JSON.stringify(app.position)
    const values = {
      tab,
      node,
      room,
      caller: app.caller || null,
      failure: app.failure || null,
      index,
      action: selected,
      path: app.path.length > 0 ? JSON.stringify(app.path) : null,
      table: app.table,
      position: position === '{}' ? null : position,
      edits: edits.length > 0 ? JSON.stringify(edits) : null,
      history: hasIndexes ? (linked ?? app.history) : null,
      perform: drawer ? 'open' : null,
    }
    const pairs = Object.entries(values).flatMap(([name, value]) =>
      value === null ? [] : [[name, String(value)]],
    )
    history.replaceState(JSON.stringify(app.edits), '', `#${new URLSearchParams(pairs)}`)
  }

  read(location.href)
  addEventListener('hashchange', (event) => read(event.newURL))
  subscribe(['history'], checkHistory)
  subscribe(['role'], () => {
    if (app.role === null || may('admin')) return
    update({
      edits: app.edits.filter(({ action }) => action === null),
      offered: [...app.offered, ...app.edits.filter(({ action }) => action !== null)],
    })
  })
  // Browsers limit the rate of `replaceState`, which a drag of the slider would exceed.
  subscribe(
    [
      'tab',
      'node',
      'index',
      'room',
      'caller',
      'failure',
      'selected',
      'path',
      'table',
      'position',
      'edits',
      'offered',
      'drawer',
      'history',
    ],
    debounce(write, 150),
  )
}
