// Updates live parts of the page in place, so that a refresh interrupts no click, focus, selection or animation.

import { h } from './dom.js'

/**
 * Makes the children of `parent` equal to `children`, and keeps each node whose position, tag and `data-key` match.
 *
 * A kept element keeps its old listeners. So its `data-key` must determine everything that they captured.
 *
 * @param {Element} parent @param {import('./dom.js').Child[]} children
 */
export function patch(parent, ...children) {
  const active = document.activeElement
  const key = active && parent.contains(active) ? active.getAttribute('data-key') : null
  merge(parent, h('div', null, ...children))
  if (key === null || active?.isConnected) return
  const next = parent.querySelector(`[data-key="${CSS.escape(key)}"]`)
  if (next instanceof HTMLElement) next.focus({ preventScroll: true })
}

/** @param {Node} parent @param {Node} model */
function merge(parent, model) {
  const wanted = Array.from(model.childNodes)
  wanted.forEach((next, position) => {
    const old = parent.childNodes[position]
    if (!old) parent.appendChild(next)
    else if (old instanceof Text && next instanceof Text) {
      if (old.data !== next.data) old.data = next.data
    } else if (old instanceof Element && next instanceof Element && old.tagName === next.tagName && old.getAttribute('data-key') === next.getAttribute('data-key')) {
      for (const name of old.getAttributeNames()) if (!next.hasAttribute(name)) old.removeAttribute(name)
      for (const { name, value } of Array.from(next.attributes)) if (old.getAttribute(name) !== value) old.setAttribute(name, value)
      merge(old, next)
    } else old.replaceWith(next)
  })
  while (parent.childNodes.length > wanted.length) parent.lastChild?.remove()
}
