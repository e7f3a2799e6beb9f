// The Functions tab: the runs of each function at all members, and the reports of failures.

import { poll } from './api.js'
import { app, subscribe, update } from './app.js'
import { badge, card, code, debounce, empty, h, input, link, muted, notice, patch, table } from './dom.js'
import { createFailureList } from './failure-list.js'
import { filterChip } from './filters.js'
import { clip, count, duration } from './values.js'

/**
 * @typedef {object} FunctionRuns
 * @property {string} type
 * @property {string} function
 * @property {number} done
 * @property {number} rejected
 * @property {number} failed
 * @property {number} seconds the sum of all runs
 * @property {number | null} p50_seconds
 * @property {number | null} p99_seconds
 */

const FAILURES_SHOWN = 100

/** Finds an id also in a pasted error message. */
const FAILURE_ID = /\b[0-9a-f]{16}\b/i

/** @param {FunctionRuns} runs */
const total = ({ done, rejected, failed }) => done + rejected + failed

/** @type {Record<string, (a: FunctionRuns, b: FunctionRuns) => number>} */
const ORDERS = {
  Failures: (a, b) => b.failed - a.failed || total(b) - total(a),
  Runs: (a, b) => total(b) - total(a),
  'Total time': (a, b) => b.seconds - a.seconds,
  'Slowest runs': (a, b) => (b.p99_seconds ?? 0) - (a.p99_seconds ?? 0),
  Name: (a, b) => a.function.localeCompare(b.function),
}

const COLUMNS = ['Function', 'Runs', 'Done', 'Rejected', 'Failed', 'Median', '99 %', 'Total time']

/** @param {number | null} seconds */
const time = (seconds) => (seconds === null ? '–' : duration(1000 * seconds))

/**
 * @param {number} runs
 * @param {import('./dom.js').Tone} tone
 */
const outcome = (runs, tone) => (runs > 0 ? badge(count(runs), tone) : h('span', { class: 'muted' }, '0'))

/** @param {string[]} nodes */
const missingNotice = (nodes) =>
  nodes.length > 0 &&
  notice(
    'warn',
    h('strong', null, `No answer from ${nodes.length === 1 ? 'node' : 'nodes'} ${nodes.join(', ')}. `),
    'This tab lacks the runs and failures of a node that is down, or that runs an earlier release.',
  )

/** @param {HTMLElement} root */
export function mount(root) {
  /** The function whose failures are listed; empty for all. */
  let chosen = ''
  /** @type {FunctionRuns[] | null} */
  let functions = null

  const search = input({
    type: 'search',
    class: 'mono failure-search',
    placeholder: 'Find a failure by its id',
    'aria-label': 'Find a failure by its id',
    oninput: debounce(() => update({ failure: search.value.trim() }), 200),
  })
  const order = h(
    'select',
    { onchange: showFunctions },
    Object.keys(ORDERS).map((name) => h('option', null, name)),
  )
  const errors = h('div')
  const warnings = h('div')
  const filters = h('div', { class: 'row' })
  const runs = h('div', { class: 'stack' })
  const runsCard = card(
    [h('span', { class: 'grow' }, 'Runs'), h('label', { class: 'row muted order' }, 'Sort by', order)],
    runs,
  )
  const failures = createFailureList()
  const failuresCard = card('Failures', filters, failures.element)
  runsCard.classList.add('function-runs')
  root.append(
    h(
      'div',
      { class: 'stack cluster-panel' },
      h('div', { class: 'row' }, h('h2', { class: 'headline grow' }, 'Functions of all nodes'), search),
      errors,
      warnings,
      h('div', { class: 'functions-layout' }, failuresCard, runsCard),
    ),
  )

  /** @param {string} name */
  function choose(name) {
    chosen = name
    update({ failure: '' })
    showFilters()
    refresh()
    failuresCard.scrollIntoView({ block: 'nearest' })
  }

  /** @param {FunctionRuns} one */
  const rowOf = (one) => [
    [
      link(code(clip(one.function, 80)), () => choose(one.function), `function ${one.type} ${one.function}`),
      ' ',
      badge(one.type),
    ],
    count(total(one)),
    count(one.done),
    outcome(one.rejected, 'warn'),
    outcome(one.failed, 'bad'),
    time(one.p50_seconds),
    time(one.p99_seconds),
    time(one.seconds),
  ]

  function showFunctions() {
    if (functions === null) return
    patch(
      runs,
      functions.length === 0
        ? empty('No function has run yet', 'A function appears here after its first run.')
        : table('Runs of each function', COLUMNS, functions.toSorted(ORDERS[order.value]).map(rowOf)),
      muted('Each node counts from its start. The median and the time of 99 % of the runs are estimates.'),
    )
  }

  function showFilters() {
    // An id names one failure, so the other filters do not apply to it.
    if (app.failure !== '')
      return patch(
        filters,
        filterChip('Id', app.failure, () => update({ failure: '' })),
      )
    patch(
      filters,
      chosen !== '' && filterChip('Function', chosen, () => choose('')),
      app.room !== null && filterChip('Room', app.room, () => update({ room: null })),
      app.caller !== '' && filterChip('Caller', app.caller, () => update({ caller: '' })),
    )
  }

  /** Returns the query for the failures, or `null` if the search has no id. */
  function failureQuery() {
    if (app.failure === '') return { function: chosen, room: app.room, caller: app.caller }
    const id = FAILURE_ID.exec(app.failure)?.[0].toLowerCase()
    return id === undefined ? null : { id }
  }

  const refresh = poll(
    root,
    async ({ get }) => {
      const query = failureQuery()
      const [counted, reported] = await Promise.all([
        get('/inspect/functions'),
        query && get('/inspect/failures', { query: { ...query, limit: FAILURES_SHOWN } }),
      ])
      if (JSON.stringify(query) !== JSON.stringify(failureQuery())) return
      functions = counted.functions
      showFunctions()
      patch(warnings, missingNotice([...new Set([...counted.missing, ...(reported?.missing ?? [])])]))
      if (query === null) failures.showInvalidId()
      else failures.show(reported, query, FAILURES_SHOWN)
    },
    { every: 2000, on: ['failure', 'room', 'caller'], errors },
  )
  subscribe(['failure', 'room', 'caller'], showFilters)
  subscribe(['failure'], () => {
    if (search.value.trim() !== app.failure) search.value = app.failure
  })
}
