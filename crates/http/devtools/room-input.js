// A field for the room that the page shows.

import { AFTER_ACCOUNTS, isOfAccounts } from './accounts.js'
import { get, post } from './api.js'
import { app, subscribe, update } from './app.js'
import { debounce, fill, h, input, link, notice } from './dom.js'
import { clip, shortIds } from './values.js'

/** A node examines a limited number of names for one request. A search makes at most this many requests. */
const SEARCH_ROUNDS_MAX = 10

const SUGGESTED_MAX = 8

/**
 * Continues a search for rooms until it has found any.
 *
 * @template {{agendas: unknown[], next?: string}} Answer
 * @param {(query: object) => Promise<Answer>} ask sends a query to `/inspect/agendas`
 * @param {object} query
 */
export async function searchRooms(ask, query) {
  let answer = await ask(query)
  for (let round = 1; round < SEARCH_ROUNDS_MAX && answer.agendas.length === 0 && answer.next; round += 1)
    answer = await ask({ ...query, after: answer.next })
  return answer
}

/**
 * Returns some rooms whose names contain a text, which may be a shortened id.
 *
 * @param {string} text
 * @returns {Promise<string[]>}
 */
async function roomsContaining(text) {
  const query = { search: text.split('…', 1)[0], limit: SUGGESTED_MAX }
  const { agendas } = await searchRooms((one) => post('/inspect/agendas', one), query)
  return agendas.map((/** @type {{room: string}} */ { room }) => room)
}

const hint = () => /** @type {HTMLElement} */ (document.getElementById('room-hint'))

/** Counts the choices of a room, so that a slow search cannot replace a later one. */
let choices = 0

/** @param {string | null} room */
function choose(room) {
  choices += 1
  fill(hint())
  update({ room })
}

/** Chooses the room with this name, or else the only one whose name contains it. If several do, offers them. @param {string} text */
async function chooseByPart(text) {
  const own = ++choices
  const findSimilar = async () => {
    const { rooms } = await get('/rooms', { query: { prefix: text, limit: 1 } })
    return rooms[0] === text ? [] : roomsContaining(text)
  }
  // A whole name needs no search.
  const similar = await findSimilar().catch(() => [])
  if (own !== choices) return
  if (similar.length <= 1) return choose(similar[0] ?? text)
  fill(
    hint(),
    notice(
      'info',
      `Several rooms contain “${clip(text, 60)}”: `,
      similar.map((name) => link(clip(shortIds(name), 80), () => choose(name))),
      link('Use the name as it is', () => choose(text)),
    ),
  )
}

/** Returns some rooms whose names start with `prefix`, those of the accounts last, or else some that contain it. @param {string} prefix */
async function roomsWith(prefix) {
  /** @param {string} [after] @returns {Promise<string[]>} */
  const list = async (after) => (await get('/rooms', { query: { prefix, after, limit: 50 } })).rooms
  const first = await list()
  if (first.length === 0 && prefix !== '') return roomsContaining(prefix)
  const later = prefix === '' && isOfAccounts(first.at(-1) ?? null) ? await list(AFTER_ACCOUNTS) : []
  return [...first.filter((room) => !isOfAccounts(room)), ...later, ...first.filter(isOfAccounts)]
}

/** Returns the field and its list of suggestions. @param {string} id @param {string} placeholder */
export function roomInput(id, placeholder) {
  const list = h('datalist', { id })
  const suggest = debounce(async () => {
    const prefix = control.value
    // The field works without suggestions.
    const rooms = await roomsWith(prefix).catch(() => [])
    if (prefix === control.value)
      fill(
        list,
        rooms.map((/** @type {string} */ value) => h('option', { value })),
      )
  }, 150)
  const control = input({
    type: 'search',
    list: id,
    placeholder,
    onfocus: suggest,
    onchange: () => (control.value === '' ? choose(null) : chooseByPart(control.value)),
    oninput: (event) =>
      control.value === '' || !event.inputType || event.inputType === 'insertReplacementText'
        ? choose(control.value || null)
        : suggest(),
  })
  subscribe(['room'], () => {
    control.value = app.room ?? ''
    fill(hint())
  })
  return { control, list }
}
