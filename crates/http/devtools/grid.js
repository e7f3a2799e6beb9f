// A grid of the rows of one table, with sorting, filters and pages. `app.table` and `app.position` say what it shows.

import { poll, post } from './api.js'
import { app, subscribe, update } from './app.js'
import { button, debounce, empty, failure, fill, h, icon, input, link, patch } from './dom.js'
import { createRows, shownColumns, tracksOf } from './grid-rows.js'
import { PAGE_ROWS, countStatement, isNumeric, marksOf, pageStatement } from './grid-sql.js'
import { count, plural } from './values.js'

/**
 * @typedef {import('./grid-sql.js').Column} Column
 * @typedef {import('./grid-sql.js').Position} Position
 * @typedef {import('./grid-sql.js').Source} Source
 */

/** The grid follows changes, but rests this many times as long as its last statements took. */
const REST_FACTOR = 40

/**
 * Changes the order or the filters, and returns to the first page.
 *
 * @param {Position} changes
 */
const rearrange = (changes) =>
  update({ position: { ...app.position, beyond: undefined, backward: undefined, ...changes } })

/** @param {Column} column */
function sortHeader(column) {
  const { name, type } = column
  const { sort, descending } = app.position
  const order = descending ? 'descending' : 'ascending'
  function sortNext() {
    if (app.position.sort !== name) rearrange({ sort: name, descending: undefined })
    else if (app.position.descending) rearrange({ sort: undefined, descending: undefined })
    else rearrange({ descending: true })
  }
  return h(
    'th',
    { scope: 'col', class: isNumeric(column) ? 'number' : null, 'aria-sort': sort === name ? order : null },
    button([name, ' ', h('small', null, type), icon('forward')], sortNext, {
      class: 'quiet',
      title: `Sort by ${name}`,
      'data-key': `sort ${name}`,
    }),
  )
}

/** @param {Column} column */
const placeholderOf = (column) => {
  if (column.type === 'boolean') return 'true, false'
  return isNumeric(column) ? '5, >5, <=5' : 'contains'
}

/**
 * @param {string} label
 * @param {boolean} isPossible
 * @param {() => Position} to
 */
const turner = (label, isPossible, to) =>
  button(label, () => isPossible && rearrange(to()), {
    class: 'small',
    'aria-disabled': !isPossible,
    'data-key': label,
  })

/** Returns the grid, and the function that gives it its source. */
export function createGrid() {
  const titles = h('tr')
  const filters = h('tr', { class: 'filters' })
  const body = createRows()
  const scroller = h(
    'div',
    { class: 'scroll', role: 'group', 'aria-label': 'Rows', tabindex: 0 },
    h('table', null, h('thead', null, titles, filters), body.element),
  )
  const message = h('div')
  const summary = h('span', { class: 'muted grow', role: 'status' })
  const pager = h('div', { class: 'row pager' })
  const element = h(
    'div',
    { class: 'data-grid' },
    scroller,
    message,
    h('div', { class: 'row' }, summary, pager),
  )

  /** @type {Source | null} */
  let source = null
  /** @type {Map<string, HTMLInputElement>} */
  let fields = new Map()
  /** @type {AbortController | null} */
  let running = null
  /** The index of the rows on the screen, and the earliest time of their next refresh. */
  let loaded = { index: -1, restsUntil: 0 }
  /** The last count, with the statement that it answers. */
  let total = { statement: '', rows: 0 }

  const applyFilters = debounce(() => {
    const typed = [...fields]
      .filter(([, { value }]) => value !== '')
      .map(([name, { value }]) => [name, value])
    rearrange({ filters: typed.length > 0 ? Object.fromEntries(typed) : undefined })
  }, 200)

  /** @param {Source} shown */
  function showHead(shown) {
    const columns = shownColumns(shown).map(([, column]) => column)
    patch(
      titles,
      h('th', { class: 'opener' }, h('span', { class: 'sr-only' }, 'Entry')),
      columns.map(sortHeader),
    )
    if (fields.size === 0) {
      scroller.style.setProperty('--columns', tracksOf(shown, []))
      for (const column of columns) {
        const attributes = { placeholder: placeholderOf(column), 'aria-label': `Filter ${column.name}` }
        fields.set(column.name, input({ type: 'search', size: 1, oninput: applyFilters, ...attributes }))
      }
      fill(
        filters,
        h('td', { class: 'opener' }),
        Array.from(fields.values(), (field) => h('td', null, field)),
      )
    }
    const given = new Map(Object.entries(app.position.filters ?? {}))
    for (const [name, field] of fields) field.value = given.get(name) ?? ''
  }

  /**
   * @param {Source} shown
   * @param {Position} position
   * @param {unknown[][]} rows
   * @param {boolean} hasMore whether further rows follow in the direction of reading
   */
  function showRows(shown, position, rows, hasMore) {
    const { beyond, backward } = position
    const hasEarlier = backward ? hasMore : beyond !== undefined
    const hasLater = backward ? beyond !== undefined : hasMore
    if (rows.length > 0) scroller.style.setProperty('--columns', tracksOf(shown, rows))
    body.show(shown, rows)
    const clear = link('Clear the filters', () => rearrange({ filters: undefined }), 'clear')
    fill(message, rows.length === 0 && (position.filters ? empty('No row matches', clear) : empty('No rows')))
    fill(
      pager,
      turner('First', hasEarlier, () => ({})),
      turner('Previous', hasEarlier, () => ({ backward: true, beyond: marksOf(shown, position, rows[0]) })),
      turner('Next', hasLater, () => ({ beyond: marksOf(shown, position, rows[rows.length - 1]) })),
      turner('Last', hasLater, () => ({ backward: true })),
    )
    return hasEarlier || hasLater
  }

  /**
   * @param {Source} shown
   * @param {AbortSignal} signal
   */
  async function loadPage(shown, signal) {
    const { position } = app
    const { index, rows: found } = await post('/sql', pageStatement(shown, position), { signal })
    const hasMore = found.length > PAGE_ROWS
    const rows = found.slice(0, PAGE_ROWS)
    // The first page is always full, and a page whose rows have gone gives way to the last one.
    if (position.backward && !hasMore) return rearrange({})
    if (position.beyond && rows.length === 0) return rearrange({ backward: true })
    loaded.index = index
    const hasOtherPages = showRows(shown, position, position.backward ? rows.toReversed() : rows, hasMore)
    if (!hasOtherPages) return fill(summary, plural(rows.length, 'row'))

    const counting = countStatement(shown, position)
    const statement = JSON.stringify(counting)
    const showTotal = () => fill(summary, `${count(rows.length)} of ${plural(total.rows, 'row')}`)
    if (total.statement === statement) showTotal()
    else fill(summary, plural(rows.length, 'row'), ' of more')
    element.ariaBusy = null
    total = { statement, rows: (await post('/sql', counting, { signal })).rows[0][0] }
    showTotal()
  }

  /** Ends the running statement, and loads the page of `app.position`. */
  async function load() {
    running?.abort()
    if (source === null) return
    const own = (running = new AbortController())
    const begun = performance.now()
    try {
      await loadPage(source, own.signal)
    } catch (error) {
      if (own.signal.aborted) return
      body.clear()
      for (const part of [pager, summary]) fill(part)
      fill(message, failure(error))
      loaded.index = -1
    }
    if (running !== own) return
    running = null
    element.ariaBusy = null
    loaded.restsUntil = performance.now() + REST_FACTOR * (performance.now() - begun)
  }

  function showPosition() {
    if (source === null) return
    showHead(source)
    scroller.scrollTop = 0
    element.ariaBusy = 'true'
    void load()
  }

  /** @param {Source} chosen */
  function show(chosen) {
    if (JSON.stringify(chosen) === JSON.stringify(source)) return
    source = chosen
    fields = new Map()
    body.clear()
    for (const part of [titles, pager, summary, message]) fill(part)
    showPosition()
  }

  subscribe(['position', 'node', 'epoch'], showPosition)
  // A return from the editor must show its change at once.
  subscribe(['tab'], () => (loaded.restsUntil = 0))
  poll(element, async () => {
    const isStale = loaded.index !== app.reach?.last
    if (isStale && running === null && performance.now() >= loaded.restsUntil) await load()
  })
  return { element, show }
}
