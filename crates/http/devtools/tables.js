// The Tables tab: a grid of rows, a prompt for SQL, the declared tables, and the cost and the plans of each select.

import { poll, post } from './api.js'
import { app, isLive, subscribe, update } from './app.js'
import {
  badge,
  button,
  card,
  code,
  empty,
  failure,
  field,
  fill,
  form,
  h,
  muted,
  notice,
  patch,
  table,
} from './dom.js'
import { USERS, sourceOf } from './grid-sources.js'
import { createGrid } from './grid.js'
import { clip, count, duration, json, plural } from './values.js'

/**
 * @typedef {{name: string, kind: string | null, from: string, columns: {name: string, type: string}[], search: string[], building: boolean}} Table
 * @typedef {{name: string, plan: string[], has_overrun: boolean}} Statement
 * @typedef {{name: string, kind: string | null, all_rooms: boolean, runs: number, micros: number, scans: string | null, statements: Statement[]}} Select
 * @typedef {{tables: Table[], selects: Select[]}} Description
 * @typedef {{index: number, columns: string[], rows: unknown[][]}} Result
 */

const ROWS_SHOWN = 200
const CELL_LENGTH = 300

/** @param {Description} description */
const isEmpty = ({ tables, selects }) => tables.length + selects.length === 0

/** Sets `app.hasTables`. An upgrade can add tables, so it asks until there are some. */
export function detect() {
  subscribe(['epoch'], () => update({ hasTables: false }))
  poll(
    document.body,
    async ({ get }) => {
      if (!app.hasTables && !app.offline && app.vitals) update({ hasTables: !isEmpty(await get('/tables')) })
    },
    { every: 5000, on: ['history', 'offline'] },
  )
}

/** @param {unknown} value */
const cell = (value) =>
  typeof value === 'string' ? h('bdi', null, clip(value, CELL_LENGTH)) : json(value, CELL_LENGTH)

/** @param {Result} result @param {number} ms */
const resultOf = ({ index, columns, rows }, ms) => [
  muted(
    `${plural(rows.length, 'row')} at index ${count(index)}, in ${duration(ms)}.`,
    rows.length > ROWS_SHOWN && ` Only the first ${ROWS_SHOWN} are shown.`,
  ),
  rows.length > 0 &&
    table(
      'Result',
      columns,
      rows.slice(0, ROWS_SHOWN).map((row) => row.map(cell)),
    ),
]

/** @param {import('./grid-sql.js').Source} source */
const choose = ({ name }) => update({ table: name, position: {} })

/**
 * @param {import('./grid-sql.js').Source} source
 * @param {boolean} isChosen
 */
const choiceOf = (source, isChosen) =>
  button(source === USERS ? 'Users' : source.name, () => choose(source), {
    class: 'small',
    'aria-pressed': isChosen,
    'data-key': `choose ${source.name}`,
  })

/** @param {Table[]} tables */
function tableCard(tables) {
  const hasKinds = tables.some(({ kind }) => kind)
  const rows = tables.map(({ name, kind, from, columns, search, building }) => [
    code(name),
    ...(hasKinds ? [kind] : []),
    from === '' ? 'the whole state' : code(from),
    [
      code('room'),
      ...columns.flatMap((column) => [
        ', ',
        code(column.name),
        h('span', { class: 'muted' }, ` ${column.type}${search.includes(column.name) ? ' (searched)' : ''}`),
      ]),
    ],
    building ? badge('being built', 'warn') : badge('ready', 'ok'),
  ])
  return card(
    'Tables',
    table('Declared tables', ['Table', ...(hasKinds ? ['Kind'] : []), 'From', 'Columns', 'State'], rows),
  )
}

/** @param {Select[]} selects */
function selectCard(selects) {
  if (selects.length === 0)
    return card('Selects', muted('There are none. A select lets a page read the tables.'))
  const hasKinds = selects.some(({ kind }) => kind)
  const rows = selects.map(({ name, kind, all_rooms: seesAll, runs, micros, scans }) => [
    code(name),
    ...(hasKinds ? [kind] : []),
    seesAll ? 'all' : 'its own',
    count(runs),
    runs > 0 ? duration(micros / runs / 1000) : '–',
    scans === null ? 'no' : badge(`all of ${scans}`, 'warn'),
  ])
  return card(
    'Selects',
    table('Selects', ['Select', ...(hasKinds ? ['Kind'] : []), 'Rooms', 'Runs', 'Mean time', 'Scans'], rows),
    muted('The runs are those of this node.'),
  )
}

/** @param {Select[]} selects */
function planCard(selects) {
  const hasKinds = selects.some(({ kind }) => kind)
  const rows = selects.flatMap(({ name, kind, statements }) =>
    statements.map((statement) => [
      [
        code(name),
        statement.name !== '' && h('div', { class: 'muted' }, statement.name),
        statement.has_overrun && h('div', null, badge('ran too long', 'bad')),
      ],
      ...(hasKinds ? [kind] : []),
      h('pre', { class: 'plan' }, statement.plan.join('\n')),
    ]),
  )
  return card(
    'Plans',
    table('Plans', ['Statement', ...(hasKinds ? ['Kind'] : []), 'Plan'], rows),
    muted('A join repeats each step for every row of the step above it. Every node uses the same plans.'),
  )
}

/** @param {HTMLElement} root */
export function mount(root) {
  const errors = h('div')
  const past = h('div')
  const result = h('div', { id: 'sql-result', class: 'stack' })
  const content = h('div', { class: 'stack' })
  const statement = h('textarea', { rows: 3, required: true, spellcheck: 'false', onkeydown })
  const cancel = button('Cancel', cancelRun, { hidden: true })
  const choices = h('div', { class: 'row table-choice', role: 'group', 'aria-label': 'Table' })
  const grid = createGrid()
  const rows = card('Rows', choices, grid.element)
  const prompt = card(
    'SQL',
    form(
      { class: 'stack' },
      run,
      field(
        'Statement',
        statement,
        'One statement that only reads. It sees the rows of all rooms. Ctrl+Enter runs it.',
      ),
      h('div', { class: 'row' }, h('button', { class: 'primary' }, 'Run'), cancel),
    ),
    result,
  )
  /** @type {AbortController | undefined} */
  let running
  /** @type {import('./grid-sql.js').Source[]} */
  let sources = []

  /** @param {KeyboardEvent} event */
  function onkeydown(event) {
    if (event.key !== 'Enter' || !(event.ctrlKey || event.metaKey)) return
    event.preventDefault()
    statement.form?.requestSubmit()
  }

  async function run() {
    running?.abort()
    const { signal } = (running = new AbortController())
    const start = performance.now()
    fill(result, muted('Running…'))
    cancel.hidden = false
    try {
      const answer = await post('/sql', { sql: statement.value }, { signal })
      fill(result, resultOf(answer, performance.now() - start))
    } catch (error) {
      if (!signal.aborted) fill(result, failure(error))
    }
    if (running.signal === signal) cancel.hidden = true
  }

  /** The node interrupts the statement when its request ends. */
  function cancelRun() {
    running?.abort()
    fill(result, muted('The statement was cancelled.'))
    statement.focus()
  }

  function showChosen() {
    const chosen = sources.find(({ name }) => name === app.table) ?? sources.at(0)
    rows.hidden = chosen === undefined
    // The vitals say whether the container has rooms, on which the columns depend.
    if (chosen === undefined || app.vitals === null) return
    // A position belongs to its table, so the address must name that table.
    if (app.table !== chosen.name) return choose(chosen)
    patch(
      choices,
      sources.map((source) => choiceOf(source, source === chosen)),
    )
    grid.show(chosen)
  }

  prompt.hidden = true
  subscribe(['table', 'vitals'], showChosen)
  root.append(h('div', { class: 'stack cluster-panel' }, errors, past, rows, prompt, content))
  subscribe(['index', 'edits'], () =>
    fill(past, !isLive() && notice('info', 'Tables have no past, so this tab always shows the present.')),
  )
  subscribe(['epoch'], () => {
    running?.abort()
    fill(result)
  })
  poll(
    root,
    async ({ get }) => {
      /** @type {Description} */
      const description = await get('/tables')
      prompt.hidden = isEmpty(description)
      sources = description.tables.map(sourceOf).toSorted((a, b) => Number(a === USERS) - Number(b === USERS))
      showChosen()
      patch(
        content,
        prompt.hidden
          ? empty(
              'This container has no tables',
              'A table copies a part of each room for SQL. Export ',
              code('tables'),
              ' to add one.',
            )
          : [
              tableCard(description.tables),
              selectCard(description.selects),
              description.selects.length > 0 && planCard(description.selects),
            ],
      )
    },
    { errors },
  )
}
