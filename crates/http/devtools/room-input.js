// A field for the room that the page shows.

import { AFTER_ACCOUNTS, isOfAccounts } from './accounts.js'
import { get } from './api.js'
import { app, subscribe, update } from './app.js'
import { debounce, fill, h, input } from './dom.js'

/** Returns some rooms whose names start with `prefix`, those of the accounts last. @param {string} prefix */
async function roomsWith(prefix) {
  /** @param {string} [after] @returns {Promise<string[]>} */
  const list = async (after) => (await get('/rooms', { query: { prefix, after, limit: 50 } })).rooms
  const first = await list()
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
    onchange: () => update({ room: control.value || null }),
    oninput: (event) =>
      control.value === '' || !event.inputType || event.inputType === 'insertReplacementText'
        ? update({ room: control.value || null })
        : suggest(),
  })
  subscribe(['room'], () => void (control.value = app.room ?? ''))
  return { control, list }
}
