// The Pending tab: the present timers, open effects, jobs and holds of all rooms.

import { ApiError, poll } from './api.js'
import { app, hasRooms, subscribe, update } from './app.js'
import { leader } from './cluster.js'
import { badge, button, card, code, debounce, h, input, muted, notice, patch, table } from './dom.js'
import { filterChip, roomLink } from './filters.js'
import { dueBadge, effectTotals } from './schedule.js'
import { clip, count, dateTime, json, jsonText, plural, shortIds, spaced } from './values.js'

/**
 * @typedef {object} Item
 * @property {string | null} room
 * @property {string | null} id
 * @property {string | null} effect
 * @property {string | null} mutation
 * @property {string} args JSON, which may be cut
 * @property {number | null} time_ms
 * @property {boolean} wrong_time
 * @property {JobProgress} [job]
 */

/**
 * @typedef {object} JobProgress
 * @property {string} table
 * @property {object} conditions
 * @property {number} rooms
 * @property {number} rejected
 * @property {{room: string, failure: string}[]} aside
 */

/** @typedef {{items: Item[], problems: string[], rooms: number, next: string | null}} Part */
/** @typedef {{id: string, scope: {prefixes?: string[], rooms?: string[]}, import: string | null, since_ms: number}} Hold */

const ROWS_STEP = 100

/** A node decodes each sleeping room with a timer for this list, so only a list of this many rooms refreshes by itself. */
const REFRESHED_ROOMS_MAX = 500

/** The page asks for this many parts at a time. A part covers up to 4,096 rooms. */
const PARTS_STEP = 4

/** @param {Item} item */
const roomCell = ({ room }) => (room === null ? [] : [roomLink(room, { tab: 'pending' })])

/** @param {string} label */
const roomColumn = (label) => (hasRooms() ? [label] : [])

/**
 * @param {string | null} name
 * @param {Item} item
 */
const callCell = (name, { id, args }) => [
  code([h('strong', null, name), ' ', jsonText(clip(shortIds(spaced(args)), 60))]),
  id !== null && h('p', { class: 'muted effect-id' }, code(clip(shortIds(id), 80))),
]

/** @param {Item} timer */
const timerRow = (timer) => [
  [
    dueBadge((timer.time_ms ?? 0) - (app.vitals?.time_ms ?? Date.now())),
    timer.wrong_time && badge('set under a wrong time', 'bad'),
    muted(dateTime(timer.time_ms ?? 0)),
  ],
  ...roomCell(timer),
  callCell(timer.mutation, timer),
]

/** @param {Item} effect */
const effectRow = (effect) => [
  callCell(effect.effect, effect),
  ...roomCell(effect),
  effect.mutation === null ? '–' : code(effect.mutation),
]

/** @param {Item} item */
function jobRow(item) {
  const { table: name, conditions, rooms, rejected, aside } = /** @type {JobProgress} */ (item.job)
  return [
    callCell(item.mutation, item),
    ...roomCell(item),
    [code(name), ' ', json(conditions, 80)],
    [
      `${plural(rooms, 'room')} succeeded, ${count(rejected)} rejected `,
      aside.length > 0 && badge(`${plural(aside.length, 'room')} set aside`, 'bad'),
      aside.length > 0 && h('p', { class: 'bad toned' }, clip(aside[0].failure, 400)),
    ],
  ]
}

/** @param {Hold} hold */
function holdRow({ scope: { prefixes = [], rooms = [] }, import: digest, since_ms: since }) {
  const names = [...prefixes.map((prefix) => `${prefix}*`), ...rooms]
  return [
    [
      code(clip(names.slice(0, 5).join(', '), 400)),
      names.length > 5 && ` and ${count(names.length - 5)} more`,
    ],
    digest === null ? 'an operator' : ['the import ', code(digest)],
    dateTime(since),
  ]
}

/**
 * @param {Hold} hold
 * @param {string} room
 */
const includes = ({ scope: { prefixes = [], rooms = [] } }, room) =>
  rooms.includes(room) || prefixes.some((prefix) => room.startsWith(prefix))

/** Only the leader knows which effects are stuck. @param {import('./api.js').Api} api */
async function loadEffectKinds(api) {
  try {
    const status = await api.get('/status', { node: (app.cluster && leader()) || app.node })
    return status.role === 'leader' ? status.effects : []
  } catch (error) {
    if (error instanceof ApiError) return []
    throw error
  }
}

/** @param {HTMLElement} root */
export function mount(root) {
  /** The parts that have loaded, joined. @type {Part | null} */
  let list = null
  /** @type {Hold[]} */
  let holds = []
  /** @type {import('./schedule.js').EffectKind[]} */
  let effectKinds = []
  let loadedAt = 0
  /** Whether the user has loaded further rooms, which a refresh would drop. */
  let isContinued = false
  let rowsMax = ROWS_STEP
  /** The user's request, which the next run serves. @type {'reload' | 'continue' | null} */
  let wanted = 'reload'

  const name = input({
    type: 'search',
    placeholder: 'Mutation or effect',
    'aria-label': 'Only this mutation or kind of effect',
    oninput: debounce(() => request('reload'), 300),
  })
  const errors = h('div')
  const content = h('div', { class: 'stack' })
  root.append(
    h(
      'div',
      { class: 'stack cluster-panel pending' },
      h(
        'div',
        { class: 'row' },
        h('h2', { class: 'headline' }, 'Pending work'),
        name,
        button('Refresh', () => request('reload')),
      ),
      errors,
      content,
    ),
  )

  /** @param {'reload' | 'continue'} what */
  function request(what) {
    wanted = what
    refresh()
  }

  const refreshesItself = () => list === null || (list.rooms <= REFRESHED_ROOMS_MAX && !isContinued)

  function showMoreRows() {
    rowsMax += ROWS_STEP
    draw()
  }

  /**
   * @template T
   * @param {string} title
   * @param {T[]} items
   * @param {string[]} columns
   * @param {(item: T) => import('./dom.js').Child[]} rowOf
   */
  const section = (title, items, columns, rowOf) =>
    card(
      [title, badge(count(items.length))],
      items.length === 0
        ? muted('There are none.')
        : table(title, columns, items.slice(0, rowsMax).map(rowOf)),
      items.length > rowsMax &&
        h(
          'div',
          { class: 'row muted' },
          `These are the first ${count(rowsMax)}.`,
          button('Show more', showMoreRows, { class: 'small', 'data-key': `more ${title}` }),
        ),
    )

  function draw() {
    if (list === null) return patch(content)
    const { room } = app
    const { items, problems, rooms, next } = list
    const jobs = items.filter(({ job }) => job !== undefined)
    const effects = items.filter(({ effect }) => effect !== null)
    const timers = items
      .filter(({ time_ms: time }) => time !== null)
      .toSorted((a, b) => Number(a.time_ms) - Number(b.time_ms))
    const ownHolds = holds.filter((hold) => room === null || includes(hold, room))
    patch(
      content,
      room !== null &&
        h(
          'div',
          { class: 'row' },
          filterChip('Room', room, () => update({ room: null })),
        ),
      app.index !== null && notice('info', 'This tab always shows the present. Rooms shows the past.'),
      next !== null &&
        notice(
          'warn',
          `The lists cover only the first ${plural(rooms, 'room')} by name. Rooms can sort all by their next timer. `,
          button('Load more rooms', () => request('continue'), { class: 'small', 'data-key': 'continue' }),
        ),
      problems.slice(0, 5).map((problem) => notice('bad', clip(problem, 400))),
      problems.length > 5 && muted(`${count(problems.length - 5)} more problems are not shown.`),
      h(
        'div',
        { class: 'pending-layout' },
        h(
          'div',
          { class: 'stack' },
          hasRooms() && section('Holds', ownHolds, ['Rooms', 'Held by', 'Since'], holdRow),
          hasRooms() && section('Jobs', jobs, ['Mutation', 'Starting room', 'Rows', 'Progress'], jobRow),
          section('Open effects', effects, ['Effect', ...roomColumn('Room'), 'Then'], effectRow),
          effectTotals(effectKinds),
        ),
        section('Timers', timers, ['Due', ...roomColumn('Room'), 'Call'], timerRow),
      ),
      !refreshesItself() && muted(`The lists are from ${dateTime(loadedAt)}. Refresh loads them again.`),
    )
  }

  const query = () => ({ room: app.room, mutation: name.value.trim() || null })

  /**
   * @param {import('./api.js').Api} api
   * @param {Part | null} earlier
   */
  async function loadParts(api, earlier) {
    const asked = query()
    let joined = earlier ?? { items: [], problems: [], rooms: 0, next: null }
    for (let parts = 0; parts < PARTS_STEP; parts += 1) {
      /** @type {Part} */
      const part = await api.post('/pending', { ...asked, after: joined.next }, { isCostly: true })
      joined = {
        items: joined.items.concat(part.items),
        problems: joined.problems.concat(part.problems),
        rooms: joined.rooms + part.rooms,
        next: part.next,
      }
      if (part.next === null) break
    }
    return joined
  }

  // These run before the poll's own subscriptions, so that its next run loads the list again.
  subscribe(['node', 'role', 'epoch', 'room'], () => {
    wanted = 'reload'
    list = null
    draw()
  })
  const refresh = poll(
    root,
    async (api) => {
      // The vitals say whether the container has rooms, on which the lists and their columns depend.
      if (app.vitals === null) return
      const asked = JSON.stringify(query())
      const earlier = wanted === 'continue' && list?.next ? list : null
      const loads = wanted !== null || refreshesItself()
      wanted = null
      const [loaded, held, kinds] = await Promise.all([
        loads ? loadParts(api, earlier) : list,
        hasRooms() ? api.get('/rooms/holds') : [],
        loadEffectKinds(api),
      ])
      if (asked !== JSON.stringify(query())) return
      if (loads) isContinued = earlier !== null
      if (loads && !isContinued) loadedAt = Date.now()
      list = loaded
      holds = held
      effectKinds = kinds
      draw()
    },
    { every: 3000, on: ['room'], errors },
  )
  subscribe(['index'], draw)
  let hadVitals = false
  subscribe(['vitals'], () => {
    if (!hadVitals) refresh()
    hadVitals = app.vitals !== null
  })
}
