// The Activity tab: the current signals, and what the server functions have done. Neither is in the log, so neither has a past.

import { poll } from './api.js'
import { app, hasRooms, may, reachableNodes, subscribe } from './app.js'
import { badge, button, card, code, empty, h, muted, notice, patch, table } from './dom.js'
import { clip, clock, duration, json, plural, shortIds } from './values.js'

/**
 * @typedef {{node: string, id: string, room: string | null, name: string, caller: string | null, value: unknown}} Signal
 * @typedef {{node: string, number: number, time_ms: number, kind: string, text: string, duration_us: number | null, failed: boolean}} ServerEvent
 */

const EVENTS_SHOWN = 200
const LINES_MS = 20

/** @type {Record<string, (event: ServerEvent) => boolean>} */
const FILTERS = {
  All: () => true,
  Requests: ({ kind }) => kind === 'request',
  Effects: ({ kind }) => kind === 'effect',
  Output: ({ kind }) => kind === 'output',
  Errors: ({ failed }) => failed,
}

/** @param {Signal[]} signals @param {boolean} hasMore */
function signalCard(signals, hasMore) {
  const columns = [...(hasRooms() ? ['Room'] : []), 'Signal', 'Sender', 'Value', 'Node']
  const rows = signals.map(({ room, name, caller, value, node }) => [
    ...(hasRooms() ? [room] : []),
    code(name),
    caller === null ? badge('the application') : clip(shortIds(caller), 60),
    json(value),
    node,
  ])
  return card(
    'Signals',
    rows.length > 0 ? table('Signals', columns, rows) : muted('No signal has a value now.'),
    hasMore && muted('A node lists only its first 200 signals.'),
  )
}

/** Joins the lines that one node has printed together, such as those of a stack trace. @param {ServerEvent[]} events oldest first */
function joinLines(events) {
  /** @type {ServerEvent[]} */
  const joined = []
  for (const event of events) {
    const last = joined.findLast(({ kind }) => kind === 'output')
    if (event.kind === 'output' && last?.failed === event.failed && event.time_ms - last.time_ms <= LINES_MS)
      last.text += `\n${event.text}`
    else joined.push(event)
  }
  return joined
}

/** @param {ServerEvent} event */
const rowOf = ({ time_ms: time, node, kind, text, duration_us: took, failed }) => [
  clock(time),
  badge(failed ? `${kind}: error` : kind, failed ? 'bad' : 'plain'),
  code(text),
  took !== null && duration(took / 1000),
  node,
]

/** @param {HTMLElement} root */
export function mount(root) {
  const errors = h('div')
  const content = h('div', { class: 'stack activity' })
  /** @type {{signals: Signal[], hasMore: boolean, events: ServerEvent[]} | null} */
  let known = null
  let filter = 'All'

  /** @param {ServerEvent[]} events */
  function serverCard(events) {
    const { id, server } = app.vitals?.status ?? { id: '', server: null }
    const shown = events.filter(FILTERS[filter]).slice(0, EVENTS_SHOWN)
    if (!server && events.length === 0)
      return card(
        'Server functions',
        muted('There are none. ', code('--server server.ts'), ' adds routes and effects.'),
      )
    return card(
      [
        'Server functions',
        server && [
          code(server.file),
          badge(`${server.running ? 'runs' : 'is down'} at node ${id}`, server.running ? 'ok' : 'bad'),
          server.failures > 0 && badge(plural(server.failures, 'restart'), 'warn'),
        ],
      ],
      h(
        'div',
        { class: 'row', role: 'group', 'aria-label': 'Events to show' },
        Object.keys(FILTERS).map((name) =>
          button(
            name,
            () => {
              filter = name
              draw()
            },
            { class: 'small', 'aria-pressed': name === filter, 'data-key': `filter ${name}` },
          ),
        ),
      ),
      shown.length > 0
        ? table('Events, newest first', ['Time', 'Kind', 'Event', 'Duration', 'Node'], shown.map(rowOf))
        : muted('There is no such event.'),
    )
  }

  function draw() {
    if (root.closest('[hidden]')) return
    if (!may('admin'))
      return patch(
        content,
        empty('This needs the role admin', 'Signals and the server’s output can contain anything.'),
      )
    patch(
      content,
      known && [
        app.index !== null &&
          notice('info', 'Activity is not in the log, so this tab always shows the present.'),
        !app.cluster &&
          muted(
            'This is the activity of one node. Signals appear at their sender’s node, and effects at the leader.',
          ),
        signalCard(
          known.signals.filter(({ room }) => app.room === null || room === app.room),
          known.hasMore,
        ),
        serverCard(known.events),
      ],
    )
  }

  root.append(h('div', { class: 'stack cluster-panel' }, errors, content))
  subscribe(['index', 'room', 'role', 'tab'], draw)
  poll(
    root,
    async ({ get }) => {
      if (!may('admin')) return
      const answers = await Promise.all(
        reachableNodes().map(async (node) =>
          Object.assign(await get('/inspect/activity', { node }), { node: node ?? app.vitals?.node }),
        ),
      )
      for (const answer of answers) answer.events = joinLines(answer.events)
      const all = (/** @type {string} */ list) =>
        answers.flatMap((answer) =>
          answer[list].map((/** @type {object} */ item) => ({ ...item, node: answer.node })),
        )
      const events = all('events').toSorted((a, b) => b.time_ms - a.time_ms || b.number - a.number)
      known = { signals: all('signals'), hasMore: answers.some((answer) => answer.more_signals), events }
      draw()
    },
    { every: 500, errors },
  )
}
