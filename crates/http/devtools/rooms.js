// The Rooms tab: the present users, timers and open effects at the page's moment, and the present jobs.

import { ACCOUNT_KIND, AFTER_ACCOUNTS, isOfAccounts, withAccountsLast } from './accounts.js'
import { ApiError, poll } from './api.js'
import { MOMENT, app, isLive, moment, subscribe, update } from './app.js'
import { leader, watchCluster } from './cluster.js'
import {
  badge,
  button,
  card,
  code,
  debounce,
  empty,
  h,
  icon,
  input,
  link,
  muted,
  notice,
  patch,
  table,
} from './dom.js'
import { filterChip } from './filters.js'
import { jobList } from './jobs.js'
import { SCHEDULE } from './mutation.js'
import { searchRooms } from './room-input.js'
import { dueBadge, effectTotals } from './schedule.js'
import { callCode, clip, count, dateTime, json, parseJson, plural, shortIds } from './values.js'

/**
 * @typedef {{id: string, kind: string, args: unknown, attempts: number | null, problem: string | null}} Effect
 * @typedef {{room: string | null, timer: {method: string, args: unknown[], due_in_ms: number} | null, effects: Effect[],
 *   effect_count: number, present: string[] | null, present_count: number, ended: boolean, asleep?: boolean, failure: string | null}} Agenda
 * @typedef {{index: number, room_count: number | null, agendas: Agenda[], more: boolean, next?: string, kinds?: import('./app.js').RoomKind[]}} Agendas
 */

const PAGE_ROOMS = 50
const TIMERS_SHOWN = 100

/** The most children that a node outlines at a time. */
const OUTLINED_MAX = 1000

const none = () => h('span', { class: 'muted' }, '–')

/**
 * The timers of a mutation have the leader's call `(timer)`, whose arguments are the first id and the number of the others.
 *
 * @param {NonNullable<Agenda['timer']>} timer
 */
function nextTimer(timer, length = 200) {
  const [id, others] = timer.args
  if (timer.method !== '(timer)') return [callCode(timer, length), ' ', dueBadge(timer.due_in_ms)]
  const more = Number(others) > 0 && h('span', { class: 'muted' }, ` and ${count(Number(others))} more`)
  return [code(clip(shortIds(String(id)), length)), ' ', dueBadge(timer.due_in_ms), more]
}

/** Reads a timer of a room's schedule. Long arguments cut its text. @param {import('./tree.js').Outline} outline */
function timerOf({ key, text, whole }) {
  const field = (/** @type {RegExp} */ pattern) => JSON.parse(pattern.exec(text)?.[1] ?? 'null')
  const { mutation, args, time } = whole
    ? parseJson(text)
    : { mutation: field(/"mutation":("[^"\\]*")/), args: null, time: field(/"time":(\d+)/) }
  return { id: key, call: { method: mutation, args }, time }
}

/**
 * Loads all timers of a room. The state has them in the order in which they were set, so any may be the next.
 *
 * @param {(query: object) => Promise<{index: number, children: import('./tree.js').Outline[], count: number}>} ask
 * @param {import('./app.js').Moment} at
 */
async function loadTimers(ask, at) {
  const query = { path: [SCHEDULE, 'timers'], limit: OUTLINED_MAX }
  const { index, children, count: total } = await ask({ ...query, at })
  for (let offset = OUTLINED_MAX; offset < total; offset += OUTLINED_MAX)
    children.push(...(await ask({ ...query, at: { ...at, index }, offset })).children)
  return children.map(timerOf)
}

/** @param {ReturnType<typeof timerOf>[]} all */
function timerList(all) {
  const total = all.length
  const timers = all.toSorted((a, b) => a.time - b.time).slice(0, TIMERS_SHOWN)
  return card(
    ['Timers', badge(count(total))],
    table(
      'Timers',
      ['Id', 'Mutation', 'Time'],
      timers.map(({ id, call, time }) => [
        code(shortIds(id)),
        callCode(call),
        time === null ? none() : dateTime(time),
      ]),
    ),
    total > timers.length && muted(`These are the ${count(timers.length)} that are due first.`),
  )
}

/**
 * Loads a page of rooms. Without a filter, a list by name leaves out those of the accounts.
 *
 * @param {(query: object) => Promise<Agendas>} ask @param {{at: {room: string | null}, prefix?: string, search?: string, by_timer?: boolean}} query
 * @returns {Promise<Agendas & {hidesAccounts?: boolean}>}
 */
async function loadRooms(ask, query) {
  if (query.search) return searchRooms(ask, query)
  const page = await ask(query)
  const own = page.agendas.filter(({ room }) => !isOfAccounts(room))
  if (query.at.room !== null || query.prefix || query.by_timer || own.length === page.agendas.length)
    return page
  if (!page.more || !isOfAccounts(page.agendas.at(-1)?.room ?? null))
    return { ...page, agendas: own, hidesAccounts: true }
  const rest = await ask({ ...query, after: AFTER_ACCOUNTS })
  return { ...rest, agendas: [...own, ...rest.agendas], hidesAccounts: true }
}

/**
 * Returns the leader's jobs, or `null` if there are none or it does not answer. The rest of the tab does not need them.
 *
 * @param {import('./app.js').Status} status
 * @param {() => Promise<import('./jobs.js').JobList>} ask
 * @returns {Promise<import('./jobs.js').JobList | null>}
 */
async function loadJobs(status, ask) {
  if (status.role === 'leader' || status.leader === null) return status.jobs ?? null
  try {
    return await ask()
  } catch (error) {
    if (error instanceof ApiError) return null
    throw error
  }
}

/** @param {string[]} names @param {number} all */
const users = (names, all) =>
  h(
    'div',
    { class: 'row users' },
    names.map((name) => badge(clip(shortIds(name), 60), 'ok')),
    all > names.length && `and ${count(all - names.length)} more`,
  )

/** @param {Agenda} agenda */
function row({
  room,
  timer,
  effects,
  effect_count: open,
  present,
  present_count: here,
  ended,
  asleep,
  failure,
}) {
  const stuck = effects.filter((effect) => effect.problem !== null)
  return [
    [
      link(room, () => update({ room }), `room ${room}`),
      ' ',
      ended && badge('ended'),
      asleep && badge('asleep'),
      failure !== null && h('p', { class: 'bad toned' }, clip(failure, 160)),
    ],
    present?.length ? users(present.slice(0, 3), here) : none(),
    timer ? nextTimer(timer, 40) : none(),
    open === 0
      ? none()
      : [
          `${count(open)} open `,
          stuck.length > 0 &&
            badge(
              `${count(stuck.length)}${stuck.length === effects.length && open > stuck.length ? ' or more' : ''} stuck`,
              'bad',
            ),
          stuck.length > 0 && muted(clip(stuck[0].problem ?? '', 160)),
        ],
  ]
}

/** @param {Agenda} agenda */
const details = ({
  timer,
  effects,
  effect_count: open,
  present,
  present_count: here,
  ended,
  asleep,
  failure,
}) => [
  failure !== null && notice('bad', h('strong', null, 'The container’s code fails. '), failure),
  asleep && notice('plain', 'This room sleeps on disk. A call, a timer or an arriving user loads it.'),
  ended && notice('plain', 'This room has ended. The leader removes it once it has no open effects.'),
  h(
    'div',
    { class: 'grid' },
    card(
      'Next timer',
      timer
        ? h('p', null, nextTimer(timer))
        : muted('No timer is set. A mutation sets one with ', code('schedule'), '.'),
    ),
    card(
      ['Present', present && badge(count(here))],
      present?.length
        ? users(present, here)
        : present
          ? muted('No user is present.')
          : muted(
              'The state does not track presence. A container does so by exporting ',
              code('present'),
              '.',
            ),
    ),
  ),
  card(
    ['Open effects', badge(count(open))],
    open === 0
      ? muted('No effect is open. A mutation starts work such as mail with ', code('run'), '.')
      : table(
          'Open effects',
          ['Kind', 'Arguments', 'Attempts', 'Status'],
          effects.map(({ id, kind, args, attempts, problem }) => [
            [h('strong', null, kind), h('p', { class: 'muted effect-id' }, code(id))],
            json(args),
            attempts === null ? '–' : count(attempts),
            problem === null ? badge('open', 'info') : [badge('stuck', 'bad'), ' ', problem],
          ]),
        ),
    open > effects.length && muted(`These are the first ${count(effects.length)}, with stuck ones first.`),
  ),
]

/** @typedef {{prefix?: string, search?: string, by_timer?: boolean, after?: string}} RoomFilters */

/**
 * @param {RoomFilters} asked
 * @param {Agendas} answer
 */
function listTitle({ search, by_timer: byTimer, after }, { room_count: rooms, agendas, more }) {
  if (byTimer) return 'The next timers'
  if (!search) return plural(rooms ?? 0, 'room')
  return more || after ? 'Matching rooms' : plural(agendas.length, 'room')
}

/**
 * @param {RoomFilters} asked
 * @param {Agendas} answer
 */
function noRooms({ prefix, search, by_timer: byTimer, after }, { more }) {
  if (more)
    return empty(
      'No match so far',
      byTimer ? 'No matching room has one of the next timers.' : 'Continue the search with Next.',
    )
  if (prefix || search || after)
    return empty('No room matches', byTimer && 'Only rooms with a timer are listed.')
  if (byTimer) return empty('No room has a timer')
  return empty('No rooms at this index', 'The first action in a room creates it.')
}

/** @param {HTMLElement} root */
export function mount(root) {
  /** The last room of each earlier page. @type {string[]} */
  let trail = []
  /** The `after` of the next page, once the current one has loaded. @type {string | null} */
  let next = null
  const errors = h('div')
  const title = h('div', { class: 'row rooms-title' })
  const content = h('div', { class: 'stack' })
  /** The beginning of the names of the chosen kind's rooms. */
  let prefix = ''
  const search = input({
    type: 'search',
    placeholder: 'Search rooms',
    'aria-label': 'Search rooms',
    oninput: debounce(() => turn([]), 200),
  })
  const order = h(
    'select',
    { 'aria-label': 'Order of the rooms', onchange: () => turn([]) },
    h('option', { value: 'name' }, 'By name'),
    h('option', { value: 'timer' }, 'By next timer'),
  )
  const previous = button([icon('back'), 'Previous'], () => trail.length > 0 && turn(trail.slice(0, -1)))
  const following = button(['Next', icon('forward')], () => next !== null && turn([...trail, next]))
  const tools = h('div', { class: 'row', hidden: true }, search, order, previous, following)

  /** @param {string[]} pages */
  function turn(pages) {
    trail = pages
    next = null
    refresh()
  }

  /** @param {string} name */
  function showKind(name) {
    prefix = name
    turn([])
    root.scrollTop = 0
  }

  const query = () => ({
    at: moment(),
    limit: PAGE_ROOMS,
    ...(app.room === null && {
      prefix,
      search: search.value.trim(),
      by_timer: order.value === 'timer',
      after: trail.at(-1) ?? '',
    }),
  })

  const refresh = poll(
    root,
    async ({ get, post }) => {
      const asked = query()
      const live = isLive()
      const node = (live && app.cluster && leader()) || app.node
      /** @type {[Agendas & {hidesAccounts?: boolean}, import('./app.js').Status | null]} */
      const [answer, status] = await Promise.all([
        loadRooms((one) => post('/inspect/agendas', one, { node }), asked).catch((error) => {
          patch(content)
          patch(title)
          throw error
        }),
        live ? get('/status', { node }) : null,
      ])
      const { index, room_count: rooms, agendas, more, kinds = [], hidesAccounts } = answer
      const { room } = asked.at
      const lists = rooms !== null && room === null
      const hasSchedule = !lists && agendas[0]?.timer?.method === '(timer)'
      const timers =
        hasSchedule && (await loadTimers((one) => post('/inspect/tree', one, { node }), asked.at))
      const jobs = status && rooms !== null && (await loadJobs(status, () => get('/jobs', { node })))
      if (JSON.stringify(asked) !== JSON.stringify(query())) return
      const leads = status?.role === 'leader'
      next = answer.next ?? null
      tools.hidden = !lists
      previous.hidden = following.hidden = next === null && trail.length === 0
      previous.ariaDisabled = String(trail.length === 0)
      following.ariaDisabled = String(next === null)

      patch(
        title,
        room !== null &&
          button([icon('back'), 'All rooms'], () => update({ room: null }), { 'data-key': 'all rooms' }),
        h(
          'h2',
          { class: 'headline' },
          room !== null ? `Room ${room}` : lists ? listTitle(asked, answer) : 'Timer, effects and presence',
        ),
        h(
          'span',
          { class: 'muted' },
          lists && !previous.hidden && `page ${count(trail.length + 1)}, `,
          `at index ${count(index)}`,
          asked.at.what_if.length > 0 && ' of the what-if',
          node !== app.node && ` on the leader, node ${node}`,
          rooms === null && '. This container has no rooms.',
        ),
      )
      patch(
        content,
        lists &&
          prefix !== '' &&
          h(
            'div',
            { class: 'row' },
            filterChip('Kind', prefix, () => showKind('')),
          ),
        agendas.length === 0 && !hidesAccounts
          ? room !== null
            ? empty('This room does not exist at this index', 'Its first action creates it.')
            : noRooms(asked, answer)
          : lists
            ? h(
                'div',
                { class: 'card room-list' },
                table('Rooms', ['Room', 'Present', 'Next timer', 'Effects'], agendas.map(row)),
              )
            : details(agendas[0]),
        timers && timerList(timers),
        asked.by_timer && more && agendas.length > 0 && muted('The timers of further rooms are due later.'),
        hidesAccounts &&
          muted(
            'The list leaves out ',
            link('the rooms of the accounts', () => showKind(`${ACCOUNT_KIND}/`), 'accounts'),
            '.',
          ),
        jobs && jobList(jobs, room),
        lists &&
          kinds.length > 0 &&
          card(
            'Kinds of room',
            table(
              'Kinds of room',
              ['Kind', 'Version', 'Calls', 'Views'],
              withAccountsLast(kinds).map((kind) => [
                link(kind.name, () => showKind(kind.name), `kind ${kind.name}`),
                String(kind.version),
                kind.methods.join(', '),
                kind.views.join(', ') || none(),
              ]),
            ),
          ),
        lists && leads && effectTotals(status.effects),
        !leads &&
          agendas.some((agenda) => agenda.effect_count > 0) &&
          muted(
            live
              ? `Only the leader knows which effects are stuck${status?.leader && !app.cluster ? `: open the page of node ${status.leader}` : ''}.`
              : 'Attempts and failures of effects are not part of the state, so only the live page shows them.',
          ),
        asked.at.index !== null &&
          agendas.some((agenda) => agenda.timer) &&
          muted('Timers count from the time of this state.'),
      )
      // The button that changed the room is gone.
      if (moved && document.activeElement === document.body) root.querySelector('button')?.focus()
      moved = false
    },
    { on: MOMENT, errors },
  )

  let moved = false
  subscribe(['room'], () => (moved = root.contains(document.activeElement)))
  subscribe(['epoch'], () => turn([]))
  let leading = leader()
  watchCluster(() => {
    if (leading !== leader() && app.cluster) refresh()
    leading = leader()
  })
  root.append(
    h('div', { class: 'stack cluster-panel' }, h('div', { class: 'row' }, title, tools), errors, content),
  )
}
