// A field for the room that the page shows.

import { get } from './api.js'
import { app, subscribe, update } from './app.js'
import { debounce, fill, h, input } from './dom.js'

/** Returns the field and its list of suggestions. @param {string} id @param {string} placeholder */
export function roomInput(id, placeholder) {
  const list = h('datalist', { id })
  const suggest = debounce(async () => {
    const prefix = control.value
    // The field works without suggestions.
    const { rooms = [] } = await get('/rooms', { query: { prefix, limit: 50 } }).catch(() => ({}))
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
