// Builds and updates elements. A string always becomes a text node, never markup.

/** @typedef {Node | string | number | null | undefined | false} Leaf */
/** @typedef {Leaf | (Leaf | Leaf[])[]} Child `null`, `undefined` and `false` are skipped. */

/**
 * A function under `onclick` and the like becomes a listener. `null` and `undefined` omit an attribute, and so does
 * `false` except for `aria-*`. The page's security policy forbids `style`: use `element.style` instead.
 *
 * @typedef {Record<string, string | number | boolean | null | undefined | ((event: any) => unknown)>} Attributes
 */

/** @param {Child[]} children @returns {(Node | string)[]} */
const nodes = (children) =>
  children
    .flat(2)
    .flatMap((child) =>
      child === false || child === null || child === undefined
        ? []
        : [child instanceof Node ? child : String(child)],
    )

/** @template {Element} E @param {E} element @param {Attributes | null | undefined} attributes @param {Child[]} children */
function build(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes ?? {})) {
    if (value === null || value === undefined) continue
    if (typeof value === 'function') element.addEventListener(name.slice(2), value)
    else if (name.startsWith('aria-') || typeof value !== 'boolean') element.setAttribute(name, String(value))
    else if (value) element.setAttribute(name, '')
  }
  element.append(...nodes(children))
  return element
}

/** @template {keyof HTMLElementTagNameMap} K @param {K} tag @param {Attributes | null} [attributes] @param {Child[]} children */
export const h = (tag, attributes, ...children) => build(document.createElement(tag), attributes, children)

/** @template {keyof SVGElementTagNameMap} K @param {K} tag @param {Attributes | null} [attributes] @param {Child[]} children */
export const svg = (tag, attributes, ...children) =>
  build(document.createElementNS('http://www.w3.org/2000/svg', tag), attributes, children)

/** If `change` removes the focused element, focuses the new one with its `data-key`. @param {Element} parent @param {() => void} change */
function keepingFocus(parent, change) {
  const active = document.activeElement
  const key = parent.contains(active) && active?.getAttribute('data-key')
  change()
  if (key && !active?.isConnected)
    /** @type {HTMLElement | null} */ (parent.querySelector(`[data-key="${CSS.escape(key)}"]`))?.focus({
      preventScroll: true,
    })
}

/** Replaces the children. @param {Element} parent @param {Child[]} children */
export const fill = (parent, ...children) =>
  keepingFocus(parent, () => parent.replaceChildren(...nodes(children)))

/**
 * Like {@link fill}, but keeps each node whose position, tag and `data-key` match, so that a refresh interrupts no click.
 * A kept element keeps its old listeners, so its `data-key` must determine everything that they captured.
 *
 * @param {Element} parent @param {Child[]} children
 */
export const patch = (parent, ...children) =>
  keepingFocus(parent, () => merge(parent, h('div', null, ...children)))

/** @param {Node} parent @param {Node} model */
function merge(parent, model) {
  const wanted = Array.from(model.childNodes)
  wanted.forEach((next, position) => {
    const old = parent.childNodes[position]
    if (!old) parent.appendChild(next)
    else if (old instanceof Text && next instanceof Text) {
      if (old.data !== next.data) old.data = next.data
    } else if (
      old instanceof Element &&
      next instanceof Element &&
      old.tagName === next.tagName &&
      old.getAttribute('data-key') === next.getAttribute('data-key')
    ) {
      for (const name of old.getAttributeNames()) if (!next.hasAttribute(name)) old.removeAttribute(name)
      for (const { name, value } of Array.from(next.attributes))
        if (old.getAttribute(name) !== value) old.setAttribute(name, value)
      merge(old, next)
    } else old.replaceWith(next)
  })
  while (parent.childNodes.length > wanted.length) parent.lastChild?.remove()
}

/** @type {WeakMap<Element, string>} */
const rendered = new WeakMap()

/**
 * Like {@link fill}, but only if `data` differs from that of the last call. This keeps selections and scroll positions.
 *
 * @param {Element} parent @param {unknown} data @param {() => Child} children
 */
export function render(parent, data, children) {
  const stamp = JSON.stringify([data])
  if (rendered.get(parent) === stamp) return
  rendered.set(parent, stamp)
  fill(parent, children())
}

/** Makes `elements` the children. Those that remain in order do not move, so they keep the focus. @param {Element} parent @param {Element[]} elements */
export function arrange(parent, elements) {
  const kept = new Set(elements)
  for (const child of Array.from(parent.children)) if (!kept.has(child)) child.remove()
  let next = parent.firstElementChild
  for (const element of elements) {
    if (element === next) next = element.nextElementSibling
    else parent.insertBefore(element, next)
  }
}

/** Replaces the options, and keeps the choice if it remains. @param {HTMLSelectElement} select @param {string[]} names */
export function offer(select, names) {
  const chosen = select.value
  render(select, names, () => names.map((value) => h('option', { value, selected: value === chosen }, value)))
}

/** Returns the item of a list to which a key moves, if it is such a key. @template T @param {T[]} items @param {number} at @param {string} key */
export function movedTo(items, at, key) {
  const to = {
    ArrowDown: at + 1,
    ArrowUp: at - 1,
    PageDown: at + 10,
    PageUp: at - 10,
    Home: 0,
    End: Infinity,
  }[key]
  return to === undefined ? to : items[Math.max(0, Math.min(items.length - 1, to))]
}

/** Returns a function that calls `action` once it has not been called for `ms`. @param {() => void} action @param {number} ms */
export function debounce(action, ms) {
  let timer = 0
  return () => {
    clearTimeout(timer)
    timer = window.setTimeout(action, ms)
  }
}

/** A form that stays on the page. @param {Attributes} attributes @param {() => unknown} submit @param {Child[]} children */
export const form = (attributes, submit, ...children) =>
  h('form', { ...attributes, onsubmit: (event) => (event.preventDefault(), submit()) }, ...children)

const ICONS = {
  back: 'M10 3.5 5.5 8 10 12.5',
  forward: 'M6 3.5 10.5 8 6 12.5',
  close: 'M4 4l8 8M12 4l-8 8',
  pause: 'M5.5 3.5v9M10.5 3.5v9',
  play: 'M5 3.2v9.6L12.5 8z',
  copy: 'M6 6h7.5v7.5H6zM10 3.5v-1H2.5V10h1',
  eye: 'M1.5 8C4 2.7 12 2.7 14.5 8 12 13.3 4 13.3 1.5 8zM8 6.3a1.7 1.7 0 100 3.4 1.7 1.7 0 000-3.4',
  clock: 'M8 2a6 6 0 100 12A6 6 0 008 2M8 5v3.2l2 1.3',
  edit: 'M2.5 13.5l.7-3 8-8 2.3 2.3-8 8z',
  skip: 'M8 2a6 6 0 100 12A6 6 0 008 2M4 12l8-8',
}

/** @param {keyof typeof ICONS} name */
export const icon = (name) =>
  svg('svg', { class: 'icon', viewBox: '0 0 16 16', 'aria-hidden': true }, svg('path', { d: ICONS[name] }))

/** @typedef {'ok' | 'warn' | 'bad' | 'info' | 'what-if' | 'plain'} Tone */

/** Useful classes: `primary`, `danger`, `quiet`, `small`. @param {Child} label @param {(event: MouseEvent) => unknown} onclick @param {Attributes} [attributes] */
export const button = (label, onclick, attributes) =>
  h('button', { type: 'button', onclick, ...attributes }, label)

/** @param {keyof typeof ICONS} name @param {string} label @param {(event: MouseEvent) => unknown} onclick @param {Attributes} [attributes] */
export const iconButton = (name, label, onclick, attributes) =>
  button(icon(name), onclick, { class: 'quiet square', 'aria-label': label, title: label, ...attributes })

/** @param {Child} label @param {() => unknown} onclick @param {string} [key] its `data-key` */
export const link = (label, onclick, key) => button(label, onclick, { class: 'link', 'data-key': key })

/** @param {Child} text @param {Tone} [tone] */
export const badge = (text, tone = 'plain') => h('span', { class: `badge ${tone}` }, text)

/** @param {Tone} tone @param {Child[]} children */
export const notice = (tone, ...children) => h('div', { class: `notice ${tone}` }, ...children)

/** @param {unknown} error */
export const failure = (error) =>
  h('div', { class: 'notice bad', role: 'alert' }, error instanceof Error ? error.message : String(error))

/** @param {string} title @param {Child[]} hint */
export const empty = (title, ...hint) =>
  h('div', { class: 'empty' }, h('strong', null, title), hint.length > 0 && h('p', null, ...hint))

/** @param {Child} title @param {Child[]} children */
export const card = (title, ...children) => h('section', { class: 'card' }, h('h2', null, title), ...children)

/** @param {string} label @param {HTMLElement} control @param {Child} [hint] */
export const field = (label, control, hint) =>
  h('label', { class: 'field' }, h('span', null, label), control, hint ? h('small', null, hint) : null)

/** @param {Attributes} [attributes] */
export const input = (attributes) =>
  h('input', { autocomplete: 'off', autocapitalize: 'off', spellcheck: 'false', ...attributes })

/** @param {Child} text */
export const code = (text) => h('code', null, text)

/** Shows the parts of a node's message between backticks as code. @param {string} text */
export const prose = (text) => text.split(/`([^`]+)`/).map((part, n) => (n % 2 === 1 ? code(part) : part))

/** @param {Child[]} text */
export const muted = (...text) => h('p', { class: 'muted' }, ...text)

/** Lists labelled values, without those that are `null` or `false`. @param {[string, Child][]} pairs */
export const facts = (pairs) =>
  h(
    'dl',
    { class: 'facts' },
    pairs.map(
      ([name, value]) =>
        value !== null && value !== false && h('div', null, h('dt', null, name), h('dd', null, value)),
    ),
  )

/** Each cell knows its column, so that a narrow screen can stack them. @param {string} label @param {string[]} columns @param {Child[][]} rows */
export const table = (label, columns, rows) =>
  h(
    'div',
    { class: 'scroll', role: 'group', 'aria-label': label, tabindex: 0, 'data-key': `table ${label}` },
    h(
      'table',
      null,
      h(
        'thead',
        null,
        h(
          'tr',
          null,
          columns.map((name) => h('th', { scope: 'col' }, name)),
        ),
      ),
      h(
        'tbody',
        null,
        rows.map((cells) =>
          h(
            'tr',
            null,
            cells.map((cell, at) => h('td', { 'data-column': columns[at] }, h('div', null, cell))),
          ),
        ),
      ),
    ),
  )

/** Reports a result to screen readers, and shows it briefly. @param {string} text */
export function announce(text) {
  const toast = h('div', { class: 'toast' }, text)
  document.getElementById('announcer')?.replaceChildren(toast)
  setTimeout(() => toast.remove(), 4000)
}
