// Links that filter the page by a caller or a room.

import { update } from './app.js'
import { button, h, iconButton } from './dom.js'
import { clip, shortIds } from './values.js'

/**
 * @typedef {object} LinkOptions
 * @property {import('./app.js').Tab} [tab] The tab that the click shows; Actions by default.
 * @property {boolean} [isTabStop] `false` in a list whose rows take the keyboard's focus.
 */

/**
 * @param {'caller' | 'room'} filter
 * @param {string} value
 * @param {LinkOptions} options
 */
function filterLink(filter, value, { tab = 'actions', isTabStop = true }) {
  /** @param {MouseEvent} event */
  function apply(event) {
    // The row around the link has an action of its own.
    event.stopPropagation()
    update({ tab, selected: null, failure: '', [filter]: value })
  }
  return button(clip(shortIds(value), 120), apply, {
    class: 'link filter',
    title: `Show only the ${filter} ${value}`,
    tabindex: isTabStop ? null : -1,
    'data-key': `${filter} ${value}`,
  })
}

/**
 * Shows a caller. A click lists only the caller's calls.
 *
 * @param {string} id
 * @param {LinkOptions} [options]
 */
export const callerLink = (id, options = {}) => filterLink('caller', id, options)

/**
 * Shows a room. A click makes it the page's room, and lists its calls.
 *
 * @param {string} name
 * @param {LinkOptions} [options]
 */
export const roomLink = (name, options = {}) => filterLink('room', name, options)

/**
 * Shows the id of an account. A click searches the calls for it, because the caller has a prefix that the page does not know.
 *
 * @param {string} id
 */
export function accountLink(id) {
  /** @param {MouseEvent} event */
  function apply(event) {
    event.stopPropagation()
    update({ tab: 'actions', selected: null, room: null, caller: '', search: id })
  }
  return button(clip(id, 120), apply, { class: 'link filter', title: `Search the calls for ${id}` })
}

/**
 * Shows a filter that applies, with a button that removes it.
 *
 * @param {string} label
 * @param {string} value
 * @param {() => void} remove
 */
export const filterChip = (label, value, remove) =>
  h(
    'span',
    { class: 'filter-chip' },
    h('span', { class: 'muted' }, label),
    h('bdi', null, clip(shortIds(value), 80)),
    iconButton('close', `Remove the filter ${label}`, remove, { 'data-key': `remove ${label}` }),
  )
