// The Rooms tab: the present users, timers and open effects at the page's moment, and the present jobs.

import { ACCOUNT_KIND, AFTER_ACCOUNTS, isOfAccounts, withAccountsLast } from './accounts.js'
import { ApiError, poll } from './api.js'
import { MOMENT, app, isLive, moment, subscribe, update } from './app.js'
import { leader, watchCluster } from './cluster.js'
import { badge, button, card, code, empty, h, icon, input, link, muted, notice, patch, table } from './dom.js'
import { jobList } from './jobs.js'
import { SCHEDULE } from './mutation.js'
import { callCode, clip, count, dateTime, duration, json, parseJson, plural, shortIds } from './values.js'

/**
 * @typedef {{id: string, kind: string, args: unknown, attempts: number | null, problem: string | null}} Effect
 * @typedef {{room: string | null, timer: {method: string, args: unknown[], due_in_ms: number} | null, effects: Effect[],
 *   effect_count: number, present: string[] | null, present_count: number, ended: boolean, asleep?: boolean, failure: string | null}} Agenda
 * @typedef {{index: number, room_count: number | null, agendas: Agenda[], more: boolean, kinds?: import('./app.js').RoomKind[]}} Agendas
 * @typedef {{kind: string, open: number, running: number, stuck: number, succeeded: number, given_up: number, problem: string | null}} Kind
 */

const PAGE_ROOMS = 50

const none = () => h('span', { class: 'muted' }, '–')

/** @param {unknown} exact may be a raw value of `parseJson` */
function due(exact) {
  const ms = Number(JSON.stringify(exact))
  return ms >= 0 ? badge(`in ${duration(ms)}`, 'info') : badge(`overdue by ${duration(-ms)}`, 'warn')
}

/**
 * The timers of a mutation have the leader's call `(timer)`, whose arguments are the first id and the number of the others.
 *
 * @param {NonNullable<Agenda['timer']>} timer
 */
function nextTimer(timer, length = 200) {
  const [id, others] = timer.args
  if (timer.method !== '(timer)') return [callCode(timer, length), ' ', due(timer.due_in_ms)]
  const more = Number(others) > 0 && h('span', { class: 'muted' }, ` and ${count(Number(others))} more`)
  return [code(clip(shortIds(String(id)), length)), ' ', due(timer.due_in_ms), more]
}

/** Reads a timer of a room's schedule. Long arguments cut its text. @param {import('./tree.js').Outline} outline */
function timerOf({ key, text, whole }) {
  const field = (/** @type {RegExp} */ pattern) => JSON.parse(pattern.exec(text)?.[1] ?? 'null')
  const { mutation, args, time } = whole
    ? parseJson(text)
    : { mutation: field(/"mutation":("[^"\\]*")/), args: null, time: field(/"time":(\d+)/) }
  return { id: key, call: { method: mutation, args }, time }
}

/** @param {{children: import('./tree.js').Outline[], count: number}} timers */
function timerList({ children, count: total }) {
  const timers = children.map(timerOf).toSorted((a, b) => a.time - b.time)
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
    total > timers.length && muted(`These are the ${count(timers.length)} that were set first.`),
  )
}

/**
 * Loads a page of rooms. Without a prefix, it leaves out those of the accounts.
 *
 * @param {(query: object) => Promise<Agendas>} ask @param {{at: {room: string | null}, prefix?: string}} query
 * @returns {Promise<Agendas & {hidesAccounts?: boolean}>}
 */
async function loadRooms(ask, query) {
  const page = await ask(query)
  const own = page.agendas.filter(({ room }) => !isOfAccounts(room))
  if (query.at.room !== null || query.prefix || own.length === page.agendas.length) return page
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

/** The leader's counters reveal a stuck effect in a room that is not on this page of the list. @param {Kind[]} kinds */
const totals = (kinds) =>
  kinds.length > 0 &&
  card(
    'Effects of all rooms, under this leader',
    table(
      'Effects by kind',
      ['Kind', 'Open', 'Running', 'Succeeded', 'Given up', 'Stuck'],
      kinds.map((kind) => [
        h('strong', null, kind.kind),
        count(kind.open),
        count(kind.running),
        count(kind.succeeded),
        count(kind.given_up),
        kind.stuck > 0 ? [badge(`${count(kind.stuck)} stuck`, 'bad'), ' ', kind.problem] : '0',
      ]),
    ),
  )

/** @param {HTMLElement} root */
export function mount(root) {
  /** The last room of each earlier page. @type {string[]} */
  let trail = []
  /** The `after` of the next page, once the current one has loaded. @type {string | null} */
  let next = null
  const errors = h('div')
  const title = h('div', { class: 'row grow' })
  const content = h('div', { class: 'stack' })
  const prefix = input({
    type: 'search',
    placeholder: 'Name starts with…',
    'aria-label': 'Room name starts with',
    oninput: () => turn([]),
  })
  const previous = button([icon('back'), 'Previous'], () => trail.length > 0 && turn(trail.slice(0, -1)))
  const following = button(['Next', icon('forward')], () => next !== null && turn([...trail, next]))
  const tools = h('div', { class: 'row', hidden: true }, prefix, previous, following)

  /** @param {string[]} pages */
  function turn(pages) {
    trail = pages
    next = null
    refresh()
  }

  /** @param {string} name */
  function showKind(name) {
    prefix.value = name
    turn([])
  }

  const query = () => ({
    at: moment(),
    limit: PAGE_ROOMS,
    ...(app.room === null && { prefix: prefix.value, after: trail.at(-1) ?? '' }),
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
        hasSchedule &&
        (await post('/inspect/tree', { at: asked.at, path: [SCHEDULE, 'timers'], limit: 100 }, { node }))
      const jobs = status && rooms !== null && (await loadJobs(status, () => get('/jobs', { node })))
      if (JSON.stringify(asked) !== JSON.stringify(query())) return
      const leads = status?.role === 'leader'
      next = more ? (agendas.at(-1)?.room ?? null) : null
      tools.hidden = !lists
      previous.hidden = following.hidden = !more && trail.length === 0
      previous.ariaDisabled = String(trail.length === 0)
      following.ariaDisabled = String(!more)

      patch(
        title,
        room !== null &&
          button([icon('back'), 'All rooms'], () => update({ room: null }), { 'data-key': 'all rooms' }),
        h(
          'h2',
          { class: 'headline' },
          room !== null ? `Room ${room}` : lists ? plural(rooms, 'room') : 'Timer, effects and presence',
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
        lists &&
          leads &&
          totals(
            status.effects.filter(
              (/** @type {Kind} */ kind) => kind.open + kind.succeeded + kind.given_up > 0,
            ),
          ),
        agendas.length === 0 && !hidesAccounts
          ? room !== null
            ? empty('This room does not exist at this index', 'Its first action creates it.')
            : empty(
                asked.prefix || asked.after ? 'No room matches' : 'No rooms at this index',
                asked.prefix
                  ? `No further name starts with “${asked.prefix}”.`
                  : 'The first action in a room creates it.',
              )
          : lists
            ? h(
                'div',
                { class: 'card room-list' },
                table('Rooms', ['Room', 'Present', 'Next timer', 'Effects'], agendas.map(row)),
              )
            : details(agendas[0]),
        timers && timerList(timers),
        hidesAccounts &&
          muted(
            'The list leaves out ',
            link('the rooms of the accounts', () => showKind(`${ACCOUNT_KIND}/`), 'accounts'),
            '.',
          ),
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
