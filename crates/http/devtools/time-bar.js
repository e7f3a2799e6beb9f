// The time-travel bar, which chooses the index and the room for the whole page.

import { get, poll } from './api.js'
import { app, gapAt, hasRooms, outsideGaps, subscribe, travel, update } from './app.js'
import { announce, button, code, form, h, iconButton, input, render } from './dom.js'
import { advances } from './log-entry.js'
import { roomInput } from './room-input.js'
import { dateTime, duration, plural } from './values.js'

/** Travels to the nearest retained index, and skips a gap in `direction`. @param {number} index @param {number} direction */
function seek(index, direction) {
  if (!app.reach) return
  const { first, last } = app.reach
  const held = Math.max(first, outsideGaps(index, direction))
  travel(held >= last ? null : held)
}

const shownIndex = () => app.index ?? app.reach?.last ?? 0

/** Returns the indexes of the first `wanted` actions that a search of the log finds. @param {import('./api.js').Options['query']} query @param {number} wanted */
async function actionIndexes(query, wanted) {
  /** @type {number[]} */
  const found = []
  for (let rest = query; ;) {
    /** @type {{calls: import('./app.js').Call[], more: boolean, next: string}} */
    const { calls, more, next } = await get('/inspect/log', { query: { ...rest, limit: 20 } })
    found.push(...(query?.oldest ? calls : calls.toReversed()).filter(advances).map((call) => call.index))
    if (!more || found.length >= wanted) return found.slice(0, wanted)
    rest = { ...query, [query?.oldest ? 'after' : 'before']: next }
  }
}

/** Returns the index that is one action of `room` away from `index`. @param {string} room @param {number} index @param {number} direction */
async function neighbour(room, index, direction) {
  if (direction < 0) {
    const [latest, earlier] = await actionIndexes({ room, index }, 2)
    return earlier ?? (latest ?? 0) - 1
  }
  const { calls } = await get('/inspect/log', { query: { index, limit: 1 } })
  const [next] = await actionIndexes({ room, oldest: true, after: calls[0]?.id }, 1)
  return next ?? Infinity
}

/** Quick clicks take their steps one after the other. */
let stepping = Promise.resolve()

/** Travels by one action of the chosen room, or of all rooms. @param {number} direction */
function step(direction) {
  stepping = stepping
    .then(async () => {
      const { room, index, epoch } = app
      // The polled reach may lack actions that the page already shows.
      /** @type {import('./app.js').Reach} */
      const reach = await get('/inspect/history')
      const from = Math.min(index ?? reach.last, reach.last)
      const to = room === null ? from + direction : await neighbour(room, from, direction)
      // Drop the step if the user has moved on, or if the indexes now belong to another history. `epoch` counts the changes
      // of history that the page has noticed. The fresh `generation` reveals one that the page has not polled yet.
      if (
        room === app.room &&
        index === app.index &&
        epoch === app.epoch &&
        reach.generation === app.reach?.generation
      ) {
        update({ reach })
        seek(to, direction)
      }
    })
    .catch((error) => announce(`Cannot find the next action: ${error.message}`))
}

/** @param {number} index */
const isHeld = (index) => !!app.reach && index >= app.reach.first && index <= app.reach.last && !gapAt(index)

/** @param {import('./app.js').Reach} reach */
function describe({ first, last, gaps, first_time_ms: since, calls_first: callsFirst, on_disk: onDisk }) {
  const age =
    since !== null && callsFirst === first && app.vitals
      ? ` (${duration(Math.max(1000, Math.round((app.vitals.time_ms - since) / 1000) * 1000))})`
      : ''
  const extent = last === first ? `Only index ${last} is retained` : `Reaches back to index ${first}${age}`
  return `${extent}${gaps.length > 0 ? `, with ${plural(gaps.length, 'gap')}` : ''}, ${onDisk ? 'on disk' : 'in memory'}. `
}

/** @param {HTMLElement} root */
export function mount(root) {
  /** @type {number[]} */
  let upgrades = []
  /** The time of the action at an index. @type {{index: number, ms: number} | null} */
  let time = null
  let isDragging = false

  const mode = h('span', { class: 'mode' })
  const back = iconButton('back', 'One action back', () => step(-1))
  const forward = iconButton('forward', 'One action forward', () => step(1))
  const toLive = button('Back to live', () => travel(null))
  /** @type {HTMLInputElement} */
  const slider = h('input', {
    type: 'range',
    'aria-label': 'Index in the history',
    oninput: () =>
      seek(
        slider.value === slider.max ? Infinity : slider.valueAsNumber,
        slider.valueAsNumber - shownIndex(),
      ),
    onpointerdown: () => (isDragging = true),
  })
  for (const name of ['pointerup', 'pointercancel']) addEventListener(name, () => (isDragging = false))
  const marks = h('div', { class: 'marks', 'aria-hidden': true })
  const jump = input({
    class: 'mono',
    inputmode: 'numeric',
    onfocus: () => jump.select(),
    onblur: () => show(),
  })
  const room = roomInput('bar-rooms', 'all rooms')
  const roomLabel = h('label', { class: 'row muted room' }, 'Room', room.control)
  const extent = h('span')
  const position = h('span')
  const hint = h('span', { class: 'hint' })

  function jumpTo() {
    const text = jump.value.trim()
    if (/^\d+$/.test(text) && isHeld(Number(text))) return travel(Number(text))
    announce(
      `“${text}” is not a retained index. Enter one from ${app.reach?.first} to ${app.reach?.last}${app.reach?.gaps.length ? ', outside the gaps' : ''}.`,
    )
  }

  /** @param {string} kind @param {number} from @param {number} to @param {string} title */
  function mark(kind, from, to, title) {
    const min = Number(slider.min)
    const span = Math.max(1, Number(slider.max) - Number(slider.min))
    const element = h('i', { class: kind, title })
    element.style.left = `${(100 * (from - min)) / span}%`
    element.style.width = `${(100 * (to - from)) / span}%`
    return element
  }

  function show() {
    const { reach, index, edits } = app
    const [tone, name] =
      edits.length > 0
        ? ['what-if', 'What if']
        : index !== null
          ? ['warn', 'Past']
          : app.offline
            ? ['plain', 'Offline']
            : ['ok', 'Live']
    root.className = tone
    render(mode, name, () => [h('span', { class: 'dot' }), name])
    toLive.ariaDisabled = forward.ariaDisabled = String(index === null)
    back.ariaDisabled = String(!reach || shownIndex() <= reach.first)
    roomLabel.hidden = !hasRooms() && app.room === null
    if (!reach) return
    // The scale stays fixed during a drag, or the thumb would slip under the pointer.
    if (!isDragging) Object.assign(slider, { min: reach.first, max: reach.last, value: shownIndex() })
    const min = Number(slider.min)
    const max = Number(slider.max)
    slider.style.setProperty('--at', String(max > min ? (slider.valueAsNumber - min) / (max - min) : 0))
    slider.ariaValueText = index === null ? 'live' : `index ${index}`
    if (document.activeElement !== jump) jump.value = String(shownIndex())
    const visible = (/** @type {number} */ at) => at > min && at <= max
    const edited = edits.map((edit) => edit.index)
    render(marks, [min, max, reach.gaps, upgrades, edited], () => [
      reach.gaps.map(([from, to]) => mark('gap', from - 0.5, to + 0.5, `Not retained: ${from} to ${to}`)),
      upgrades.filter(visible).map((at) => mark('upgrade', at, at, `Upgrade at ${at}`)),
      edited.filter(visible).map((at) => mark('edit', at, at, `Edit at ${at}`)),
    ])
    const reachText = describe(reach)
    render(extent, reachText, () => reachText)
    render(hint, reach.on_disk, () => [
      code('--history'),
      reach.on_disk ? ' sets the limit.' : ' keeps more, on disk.',
    ])
    const where =
      index === null
        ? ''
        : !isHeld(index)
          ? `Index ${index} is not retained on this node`
          : `${plural(reach.last - index, 'action')} ago${app.room === null ? '' : ', in all rooms'}${time?.index === index ? ` · ${dateTime(time.ms)}` : ''}`
    render(position, where, () => h('strong', { class: 'toned' }, where))
  }

  root.append(
    mode,
    h('div', { class: 'steps' }, back, forward),
    h(
      'div',
      { class: 'track' },
      h('div', { class: 'slider' }, slider, marks),
      h('div', { class: 'caption' }, h('span', null, extent, hint), position),
    ),
    form({ class: 'jump' }, jumpTo, h('label', { class: 'row muted' }, 'Index', jump)),
    toLive,
    roomLabel,
    room.list,
  )
  subscribe(['reach', 'vitals', 'index', 'edits', 'room', 'offline'], show)

  poll(
    root,
    async (api) => {
      const { editions } = await api.get('/editions')
      upgrades = editions.map((/** @type {{index: number}} */ edition) => edition.index)
    },
    { every: 5000 },
  )
  poll(
    root,
    async (api) => {
      const { index } = app
      if (index === null || !isHeld(index)) return
      /** @type {{calls: import('./app.js').Call[]}} */
      const { calls } = await api.get('/inspect/log', { query: { index, limit: 10 } })
      const call = calls.find((one) => one.index === index && advances(one))
      time = call ? { index, ms: call.time_ms } : null
      show()
    },
    { every: Infinity, on: ['index', 'history'] },
  )
}
