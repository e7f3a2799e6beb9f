// The See as tab: the result of a view for any user, at the page's moment.

import { poll } from './api.js'
import { MOMENT, app, hasRooms, kindOfRoom, moment, subscribe } from './app.js'
import {
  badge,
  button,
  card,
  code,
  debounce,
  empty,
  field,
  form,
  h,
  input,
  notice,
  offer,
  render,
} from './dom.js'
import { roomInput } from './room-input.js'
import { callCode, claimsText, clip, jsonBlock, parseArguments, parseClaims, shortIds } from './values.js'

/** @param {HTMLElement} root */
export function mount(root) {
  const typed = debounce(() => refresh(), 250)
  const view = h('select', { onchange: () => refresh() })
  const caller = input({ placeholder: 'anna', oninput: typed })
  const args = input({ class: 'mono', oninput: typed })
  const claims = h('textarea', { rows: 2, placeholder: '{}', spellcheck: 'false', oninput: typed })
  const room = roomInput('see-as-rooms', 'choose a room')
  const roomField = field('Room', room.control)
  const errors = h('div')
  const recent = h('div', { class: 'row' })
  const result = h('div', { class: 'stack' })
  const none = h('div')
  const layout = h(
    'div',
    { class: 'see-as', hidden: true },
    card(
      'See as a user',
      form(
        { class: 'stack' },
        () => refresh(),
        field('View', view),
        roomField,
        room.list,
        field('Caller', caller),
        recent,
        field('Arguments', args, 'Between commas. Quotes are optional.'),
        field('Claims', claims, 'A JSON object: the payload of the user’s token.'),
        h('button', { class: 'primary' }, 'Show'),
      ),
    ),
    h('section', { class: 'card', id: 'viewed', 'aria-label': 'Result of the view' }, result),
  )
  root.append(h('div', { class: 'stack' }, errors, none, layout))
  subscribe(['vitals'], () => void (roomField.hidden = !hasRooms()))

  /** @param {import('./api.js').Api} api */
  async function suggestCallers(api) {
    /** @type {{calls: import('./app.js').Call[]}} */
    const { calls } = await api.get('/inspect/log', {
      query: { room: app.room, index: app.index, limit: 100 },
    })
    const users = new Map(calls.flatMap((call) => (call.caller === null ? [] : [[call.caller, call.claims]])))
    const listed = [...users].slice(-8).toSorted(([a], [b]) => a.localeCompare(b))
    render(
      recent,
      listed,
      () =>
        listed.length > 0 && [
          h('span', { class: 'muted' }, 'Recent:'),
          listed.map(([name, theirs]) =>
            button(
              clip(shortIds(name), 24),
              () => {
                caller.value = name
                claims.value = claimsText(theirs)
                refresh()
              },
              { class: 'small', 'data-key': name },
            ),
          ),
        ],
    )
  }

  /** @param {import('./api.js').Api} api */
  async function showView(api) {
    const at = moment()
    /** @type {{views: string[], room_count: number | null, kinds?: import('./app.js').RoomKind[]}} */
    const {
      views,
      room_count: rooms,
      kinds,
    } = await api.post('/inspect/agendas', { at: { ...at, what_if: [] }, limit: 0 })
    const kind = kindOfRoom({ kinds })
    offer(view, kind?.views ?? views)
    layout.hidden = views.length === 0
    render(
      none,
      layout.hidden,
      () =>
        layout.hidden &&
        empty(
          'This container has no views',
          'A view is the part of the state that one user may see. Export ',
          code('views'),
          ' to add one.',
        ),
    )
    if (views.length === 0) return
    if (kind?.views.length === 0)
      return render(result, kind.name, () =>
        empty(`The kind ${kind.name} has no views`, 'Its rooms admit no users.'),
      )
    await suggestCallers(api)
    const missing = rooms !== null && at.room === null ? 'a room' : caller.value === '' ? 'a caller' : null
    if (missing)
      return render(result, missing, () =>
        empty(
          `Choose ${missing}`,
          'The view runs on this node, and shows exactly what that user’s page would get.',
        ),
      )
    const query = {
      view: view.value,
      caller: caller.value,
      args: parseArguments(args.value),
      claims: parseClaims(claims.value),
    }
    const { index, outcome, value, reason } = await api.post('/inspect/view', { at, ...query })
    render(result, [query, at, index, outcome, value, reason], () => [
      h(
        'h2',
        { class: 'row' },
        h(
          'span',
          null,
          `${shortIds(query.caller)} sees `,
          callCode({ method: query.view, args: query.args }, 60),
          at.room !== null && ` in ${at.room}`,
        ),
        badge(
          `${at.what_if.length > 0 ? 'what-if at ' : ''}index ${index}`,
          at.what_if.length > 0 ? 'what-if' : at.index === null ? 'plain' : 'warn',
        ),
      ),
      outcome === 'value'
        ? jsonBlock(value)
        : notice(
            outcome === 'rejected' ? 'warn' : 'bad',
            h('strong', null, outcome === 'rejected' ? 'The view rejects this user. ' : 'The view failed. '),
            reason,
          ),
    ])
  }

  const refresh = poll(
    root,
    (api) =>
      showView(api).catch((error) => {
        // The previous result must not pass for the requested one.
        if (!app.offline) render(result, null, () => empty('No result'))
        throw error
      }),
    { on: MOMENT, errors },
  )
}
