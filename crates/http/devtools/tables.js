// The Tables tab: a prompt for SQL, the declared tables, and the cost and the plans of each select.

import { poll, post } from './api.js'
import { app, isLive, subscribe, update } from './app.js'
import {
  badge,
  card,
  code,
  empty,
  failure,
  field,
  fill,
  form,
  h,
  link,
  muted,
  notice,
  patch,
  table,
} from './dom.js'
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

/** @param {Table[]} tables @param {(name: string) => void} choose */
function tableCard(tables, choose) {
  const hasKinds = tables.some(({ kind }) => kind)
  const rows = tables.map(({ name, kind, from, columns, search, building }) => [
    link(name, () => choose(name), `choose ${name}`),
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
      h('div', { class: 'row' }, h('button', { class: 'primary' }, 'Run')),
    ),
    result,
  )
  /** @type {AbortController | undefined} */
  let running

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
    try {
      const answer = await post('/sql', { sql: statement.value }, { signal })
      fill(result, resultOf(answer, performance.now() - start))
    } catch (error) {
      if (!signal.aborted) fill(result, failure(error))
    }
  }

  /** The quotes admit a table whose name is a keyword. @param {string} name */
  function choose(name) {
    statement.value = `select * from "${name}" limit 100`
    statement.focus()
    void run()
  }

  prompt.hidden = true
  root.append(h('div', { class: 'stack cluster-panel' }, errors, past, prompt, content))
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
              tableCard(description.tables, choose),
              selectCard(description.selects),
              description.selects.length > 0 && planCard(description.selects),
            ],
      )
    },
    { errors },
  )
}
