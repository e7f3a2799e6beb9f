// The Actions tab: one page of the log, newest first, beside the details of one call.

import { mountDetails } from './action-details.js'
import { poll } from './api.js'
import { app, hasRooms, subscribe, update } from './app.js'
import { arrange, button, code, debounce, empty, fill, h, icon, input, movedTo, render } from './dom.js'
import { callerLink, roomLink } from './filters.js'
import { advances, callerOf, ownAction, result, signature } from './log-entry.js'
import { needsDifferences } from './mutation.js'
import { clock, count, dateTime, plural, shortIds } from './values.js'

/** @typedef {import('./app.js').Call} Call */

const PAGE = 100

/** In the past, the list also has this many later actions, dimmed. */
const LOOKAHEAD = 8

/** One refresh loads the old values of at most this many rows. */
const COMPARED_MAX = 10

/** The unit `ch` would differ between the header and the rows. */
const ROOM_CHARACTER_PX = 8

const COLUMNS = ['Index', 'Time', 'Room', 'Call', 'Result', 'Caller', 'Node']

/** @param {string} role @param {import('./dom.js').Child[]} contents */
const cells = (role, contents) =>
  contents.map((content, column) => h('div', { role, class: `c-${COLUMNS[column].toLowerCase()}` }, content))

/** @param {Call} call */
const rowOf = (call) =>
  h(
    'div',
    { role: 'row', class: `call ${call.outcome}`, tabindex: -1 },
    cells('gridcell', [
      advances(call) ? call.index : h('span', { title: `Ran on the state at index ${call.index}` }, '–'),
      h('span', { title: dateTime(call.time_ms) }, clock(call.time_ms)),
      call.room !== null && roomLink(call.room, { isTabStop: false }),
      signature(call),
      result(call),
      call.caller === null
        ? h('span', { class: 'muted' }, callerOf(call))
        : callerLink(call.caller, { isTabStop: false }),
      call.node,
    ]),
  )

/** The action that leads out of a gap is missing too. @param {[number, number]} gap @returns {HTMLElement} */
const gapRow = ([from, to]) =>
  h(
    'div',
    { role: 'row', class: 'gap' },
    h('div', { role: 'gridcell' }, `Gap: calls from index ${from} to ${to + 1} are missing`),
  )

/** @param {HTMLElement} root */
export function mount(root) {
  /** The page, newest first. @type {Call[]} */
  let calls = []
  /** @type {Map<string, HTMLElement>} */
  let rows = new Map()
  /** The `before` of each page that the user has turned to. @type {string[]} */
  let turned = []
  /** The id after which new calls follow; `null` if the page must be loaded. @type {string | null} */
  let end = null
  /** The id before which the next page lies, if there is one. @type {string | null} */
  let older = null
  /** The highest index of the list; `null` if it follows the log. @type {number | null} */
  let ceiling = null
  /** @type {string | null} */
  let chosen = null
  let version = 0
  let unrecorded = 0
  let rate = 0
  /** Positive for a few refreshes after one that skipped calls, so that the note does not flicker. */
  let sampling = 0
  let isPaused = false
  let isTyping = false
  let isLoaded = false
  let missed = false
  let counted = { index: 0, ms: 0 }

  const typed = debounce(reload, 200)
  const search = input({
    type: 'search',
    class: 'grow',
    placeholder: 'Search calls',
    'aria-label': 'Search calls',
    oninput: typed,
  })
  const method = input({
    type: 'search',
    placeholder: 'Name',
    'aria-label': 'Only calls of this name',
    oninput: typed,
  })
  const caller = input({
    type: 'search',
    placeholder: 'Caller',
    'aria-label': 'Only this caller',
    oninput: () => {
      isTyping = true
      update({ caller: '' })
      isTyping = false
      typed()
    },
  })
  const rejected = h('input', { type: 'checkbox', onchange: reload })
  const pause = button(null, () => setPaused(!isPaused), { class: 'pause' })
  const body = h('div', {
    role: 'rowgroup',
    onclick: (event) => choose(callAt(event.target)),
    onkeydown,
    onfocusin: (event) => setTabStop(event.target.closest('[role=row]')),
  })
  const grid = h(
    'div',
    { role: 'grid', class: 'calls', 'aria-label': 'Calls, newest first' },
    h('div', { role: 'rowgroup', class: 'head' }, h('div', { role: 'row' }, cells('columnheader', COLUMNS))),
    body,
  )
  const errors = h('div', { class: 'errors' })
  const nothing = h('div')
  const status = h('div', { class: 'grow' })
  const scroller = h('div', { class: 'scroll grow' }, grid, nothing)
  const pager = [
    button('Newest', () => turn([]), { class: 'small' }),
    button('Newer', () => turn(turned.slice(0, -1)), { class: 'small' }),
    button('Older', () => older !== null && turn([...turned, older]), { class: 'small' }),
  ]
  const pane = h('section', {
    class: 'pane',
    id: 'details',
    'aria-label': 'Details of the call',
    hidden: true,
  })

  root.classList.add('split')
  root.append(
    h(
      'div',
      { class: 'primary-pane' },
      h(
        'div',
        { class: 'row toolbar' },
        search,
        method,
        caller,
        h('label', { class: 'row' }, rejected, 'Rejected or failed'),
        pause,
      ),
      errors,
      scroller,
      h('div', { class: 'row footer' }, status, pager),
    ),
    pane,
  )

  const showDetails = mountDetails(pane, () => {
    const row = rows.get(chosen ?? '') ?? rows.values().next().value ?? search
    chosen = null
    update({ selected: null })
    showDetails(null)
    show()
    row.focus()
  })

  /** @param {Node} target */
  const callAt = (target) => calls.find(({ id }) => rows.get(id)?.contains(target))
  const isSampling = () => !isPaused && turned.length === 0 && sampling > 0

  /** @param {Element | undefined} row */
  function setTabStop(row) {
    for (const one of rows.values()) one.tabIndex = one === row ? 0 : -1
  }

  /** @param {Call | undefined} call */
  function choose(call) {
    if (!call) return
    // Under load the row would vanish at the next refresh.
    if (isSampling()) setPaused(true)
    chosen = call.id
    update({ selected: advances(call) ? call.index : null })
    showDetails(call)
    show()
    // On a narrow screen the details replace the list.
    if (grid.offsetParent === null) pane.querySelector('button')?.focus()
  }

  /** @param {KeyboardEvent & {target: Node}} event */
  function onkeydown(event) {
    const call = callAt(event.target)
    if (!call || event.altKey || event.target instanceof HTMLButtonElement) return
    const opens = event.key === 'Enter' || event.key === ' '
    const next = opens ? call : movedTo(calls, calls.indexOf(call), event.key)
    if (!next) return
    event.preventDefault()
    rows.get(next.id)?.focus()
    if (opens || !pane.hidden) choose(next)
  }

  /** @param {boolean} paused */
  function setPaused(paused) {
    isPaused = paused
    fill(pause, icon(paused ? 'play' : 'pause'), paused ? 'Resume' : 'Pause')
    if (!paused && isLoaded) refresh()
    show()
  }

  /** @param {string[]} pages */
  function turn(pages) {
    turned = pages
    end = older = null
    version += 1
    scroller.scrollTop = 0
    refresh()
  }

  function reload() {
    ceiling = app.index === null ? null : app.index + LOOKAHEAD
    turn([])
  }

  const filters = () => ({
    search: search.value.trim(),
    method: method.value.trim(),
    // A click names one caller. A typed text is the beginning of an id, because the list shortens long ones.
    caller: app.caller,
    caller_prefix: app.caller === '' && caller.value.trim().replace(/(…|\.{3})$/, ''),
    rejected: rejected.checked,
    room: app.room,
  })
  const isFiltered = () => Object.values(filters()).some(Boolean)

  function lostCalls() {
    const where = [
      missed && 'in a gap',
      isLoaded && older === null && app.reach?.calls_first && `up to index ${app.reach.calls_first}`,
    ]
      .filter(Boolean)
      .join(' and ')
    return where
      ? `Calls ${where} are not retained${isFiltered() ? ', and were not searched' : ''}. Another node may have them.`
      : null
  }

  /** @param {import('./api.js').Api} api */
  async function load(api) {
    if (end !== null && (isPaused || turned.length > 0)) return
    const started = version
    const after = end
    const query = { ...filters(), index: ceiling, after, before: turned.at(-1), limit: PAGE }
    let page = await api.get('/inspect/log', { query })
    const newEnd = page.end
    const found = page.calls.toReversed()
    let skipped = page.unrecorded
    let hasHole = page.missed
    // A search ends early at the node's time limit. The user has just asked for it, so continue a few times.
    for (let rounds = after === null ? 8 : 0; rounds > 0 && page.more && found.length < PAGE; rounds -= 1) {
      if (started !== version) return
      page = await api.get('/inspect/log', {
        query: { ...query, before: page.next, limit: PAGE - found.length },
      })
      found.push(...page.calls.toReversed())
      skipped += page.unrecorded
      hasHole ||= page.missed
    }
    if (started !== version || (after !== null && isPaused)) return
    // The list never has an unmarked hole: if calls lie between the new ones and the old ones, it starts again.
    if (after !== null && page.missed && !page.more) return void (end = null)
    const replaces = after === null || page.more
    if (replaces) [older, missed] = [page.more ? page.next : null, hasHole]
    sampling = after === null ? 0 : replaces ? 3 : sampling - 1
    unrecorded = skipped + (replaces ? 0 : unrecorded)
    calls = [...found, ...(replaces ? [] : calls)]
    if (calls.length > PAGE) older = calls[PAGE - 1].id
    calls = calls.slice(0, PAGE)
    end = newEnd
    isLoaded = true
    show()
    follow()
  }

  /** Reloads the list if it lacks the index that the page shows. */
  function follow() {
    const { index } = app
    const isListed =
      index === null
        ? ceiling === null
        : ceiling === index + LOOKAHEAD ||
          ((ceiling ?? Infinity) >= index && (older === null || (calls.at(-1)?.index ?? Infinity) <= index))
    if (!isListed && turned.length === 0) reload()
  }

  function show() {
    const hadFocus = body.contains(document.activeElement)
    rows = new Map(calls.map((call) => [call.id, rows.get(call.id) ?? rowOf(call)]))
    const gaps = (missed && app.reach?.gaps.toReversed()) || []
    arrange(
      body,
      [...rows.values()].flatMap((row, n) =>
        gaps
          .filter(([from, to]) => calls[n].index < from && to < (calls[n - 1]?.index ?? ceiling ?? Infinity))
          .map(gapRow)
          .concat(row),
      ),
    )
    for (const call of calls) {
      const row = /** @type {HTMLElement} */ (rows.get(call.id))
      const edit = advances(call) ? app.edits.find(({ index }) => index === call.index) : undefined
      row.ariaSelected = String(advances(call) ? call.index === app.selected : call.id === chosen)
      row.ariaCurrent = advances(call) && call.index === app.index ? 'step' : null
      row.classList.toggle('later', app.index !== null && call.index >= app.index + Number(advances(call)))
      row.classList.toggle('left-out', edit?.action === null)
      row.classList.toggle('edited', edit !== undefined)
    }
    const first = rows.values().next().value
    if (!body.querySelector('[tabindex="0"]')) setTabStop(first)
    if (hadFocus && !body.contains(document.activeElement)) first?.focus({ preventScroll: true })
    grid.hidden = calls.length === 0
    const longestRoom = Math.max(4, ...calls.map(({ room }) => shortIds(room ?? '').length))
    grid.style.setProperty('--room-width', `${longestRoom * ROOM_CHARACTER_PX}px`)
    for (const [position, control] of pager.entries())
      control.ariaDisabled = String(position < 2 ? turned.length === 0 : older === null)
    render(
      nothing,
      [isLoaded && calls.length === 0, isFiltered(), older !== null, turned.length, lostCalls()],
      () =>
        isLoaded &&
        calls.length === 0 &&
        (older !== null
          ? empty('No match so far', 'The search has not reached the oldest call. Continue it with Older.')
          : turned.length > 0
            ? empty('No older calls')
            : isFiltered()
              ? empty('No call matches', lostCalls() ?? 'Change the search, the filters or the room.')
              : lostCalls()
                ? empty('No retained calls', lostCalls())
                : empty(
                    'No calls yet',
                    'Calls appear here as the cluster decides them. Make one with Perform, or with ',
                    code('conflux perform'),
                    '.',
                  )),
    )
    showStatus()
  }

  function showStatus() {
    const speed = rate >= 2 ? `${count(rate)} actions/s` : null
    const amount =
      turned.length > 0
        ? `Page ${turned.length + 1}`
        : older === null
          ? plural(calls.length, 'call')
          : `The newest ${plural(calls.length, 'call')}`
    const summary = isSampling()
      ? `Sampling: only the newest ${PAGE} calls of each refresh`
      : `${isPaused ? 'Paused · ' : ''}${amount}${ceiling !== null && ceiling < (app.reach?.last ?? 0) ? ` up to index ${ceiling}` : ''}`
    const audit =
      unrecorded > 0
        ? `The filter skipped ${plural(unrecorded, 'call')} recorded without `
        : app.reach?.audit === false ||
            calls.some((call) => call.method === null && call.outcome !== 'upgrade')
          ? 'Arguments, and the names and callers of successful calls, are recorded only with '
          : null
    const lost = lostCalls()
    render(status, [summary, speed, lost, audit], () => [
      h('span', { class: isSampling() ? 'warn toned' : null }, summary, speed && ` · ${speed}`),
      lost && h('span', { class: missed ? 'warn toned' : null }, ` · ${lost}`),
      audit && h('span', { class: unrecorded > 0 ? 'warn toned' : null }, ' · ', audit, code('--audit')),
    ])
  }

  /** The rows whose old values were asked for. @type {WeakSet<HTMLElement>} */
  const compared = new WeakSet()

  /** A patch has only the new values, so this adds the old ones to the rows on the screen. @param {import('./api.js').Api} api */
  async function addOldValues(api) {
    // Under load, a row is gone before anyone reads it.
    if (isSampling()) return
    const { top, bottom } = scroller.getBoundingClientRect()
    const waiting = calls.flatMap((call) => {
      const row = rows.get(call.id)
      if (row === undefined || compared.has(row) || !needsDifferences(ownAction(call))) return []
      const box = row.getBoundingClientRect()
      return box.bottom > top && box.top < bottom ? [{ call, row }] : []
    })
    // The node rebuilds a later state fastest from an earlier one.
    for (const { call, row } of waiting.slice(0, COMPARED_MAX).toReversed()) {
      compared.add(row)
      const [from, to] = [call.index - 1, call.index].map((index) => ({ index, room: call.room }))
      if (from.index < (app.reach?.first ?? 0)) continue
      const { differences } = await api.post('/inspect/diff', { from, to })
      fill(/** @type {HTMLElement} */ (row.querySelector('.c-result')), result(call, differences))
    }
  }

  function clear() {
    calls = []
    isLoaded = missed = false
    show()
  }

  const refresh = poll(
    root,
    (api) =>
      load(api).catch((error) => {
        // The previous list must not pass for the requested one.
        if (end === null && !app.offline) clear()
        throw error
      }),
    { every: 400, errors },
  )
  poll(root, addOldValues, { every: 200 })
  setPaused(false)
  subscribe(['search'], () => {
    if (app.search === '') return
    search.value = app.search
    update({ search: '' })
    reload()
  })
  subscribe(['caller'], () => {
    if (isTyping) return
    caller.value = app.caller
    reload()
  })
  subscribe(['node', 'epoch', 'room', 'role'], () => {
    counted = { index: 0, ms: 0 }
    reload()
    clear()
  })
  // A call that one role has loaded may contain arguments that the next may not see.
  subscribe(['epoch', 'role'], () => showDetails(app.selected))
  subscribe(['edits', 'reach'], show)
  subscribe(['index'], () => {
    if (turned.length > 0 && !calls.some(({ index }) => index === app.index)) reload()
    follow()
    show()
    body.querySelector('[aria-current]')?.scrollIntoView({ block: 'nearest' })
  })
  subscribe(['selected'], () => {
    const call = calls.find((one) => advances(one) && one.index === app.selected)
    if (app.selected !== null) chosen = call?.id ?? null
    if (app.selected !== null || !calls.some((one) => one.id === chosen && !advances(one)))
      showDetails(call ?? app.selected)
    show()
  })
  subscribe(['vitals'], () => {
    const now = { index: app.vitals?.counters.actions ?? 0, ms: app.vitals?.time_ms ?? 0 }
    if (now.ms - counted.ms >= 1000) {
      rate = counted.ms === 0 ? 0 : (1000 * (now.index - counted.index)) / (now.ms - counted.ms)
      counted = now
    }
    grid.classList.toggle('with-rooms', hasRooms())
    showStatus()
  })
}
