// Builds elements and formats values. A string always becomes a text node, never markup.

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
  children.flat(2).flatMap((child) => (child === false || child === null || child === undefined ? [] : [child instanceof Node ? child : String(child)]))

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
export const svg = (tag, attributes, ...children) => build(document.createElementNS('http://www.w3.org/2000/svg', tag), attributes, children)

/**
 * Replaces the children. If the focus was in an element with `data-key`, it moves to the new one with that key.
 *
 * @param {Element} parent @param {Child[]} children
 */
export function fill(parent, ...children) {
  const active = document.activeElement
  const key = active && parent.contains(active) ? active.getAttribute('data-key') : null
  parent.replaceChildren(...nodes(children))
  const next = key === null ? null : parent.querySelector(`[data-key="${CSS.escape(key)}"]`)
  if (next instanceof HTMLElement || next instanceof SVGElement) next.focus({ preventScroll: true })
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

/** Returns a function that calls `action` once it has not been called for `ms`. @param {() => void} action @param {number} ms */
export function debounce(action, ms) {
  let timer = 0
  return () => {
    clearTimeout(timer)
    timer = window.setTimeout(action, ms)
  }
}

/** A form that stays on the page. @param {Attributes} attributes @param {() => unknown} submit @param {Child[]} children */
export const form = (attributes, submit, ...children) => h('form', { ...attributes, onsubmit: (event) => (event.preventDefault(), submit()) }, ...children)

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
export const icon = (name) => svg('svg', { class: 'icon', viewBox: '0 0 16 16', 'aria-hidden': true }, svg('path', { d: ICONS[name] }))

/** @typedef {'ok' | 'warn' | 'bad' | 'info' | 'what-if' | 'plain'} Tone */

/** Useful classes: `primary`, `danger`, `quiet`, `small`. @param {Child} label @param {(event: MouseEvent) => unknown} onclick @param {Attributes} [attributes] */
export const button = (label, onclick, attributes) => h('button', { type: 'button', onclick, ...attributes }, label)

/** @param {keyof typeof ICONS} name @param {string} label @param {(event: MouseEvent) => unknown} onclick @param {Attributes} [attributes] */
export const iconButton = (name, label, onclick, attributes) => button(icon(name), onclick, { class: 'quiet square', 'aria-label': label, title: label, ...attributes })

/** @param {Child} text @param {Tone} [tone] */
export const badge = (text, tone = 'plain') => h('span', { class: `badge ${tone}` }, text)

/** @param {Tone} tone @param {Child[]} children */
export const notice = (tone, ...children) => h('div', { class: `notice ${tone}` }, ...children)

/** @param {unknown} error */
export const failure = (error) => h('div', { class: 'notice bad', role: 'alert' }, error instanceof Error ? error.message : String(error))

/** @param {string} title @param {Child[]} hint */
export const empty = (title, ...hint) => h('div', { class: 'empty' }, h('strong', null, title), hint.length > 0 && h('p', null, ...hint))

/** @param {Child} title @param {Child[]} children */
export const card = (title, ...children) => h('section', { class: 'card' }, h('h2', null, title), ...children)

/** @param {string} label @param {HTMLElement} control @param {Child} [hint] */
export const field = (label, control, hint) => h('label', { class: 'field' }, h('span', null, label), control, hint ? h('small', null, hint) : null)

/** @param {Attributes} [attributes] */
export const input = (attributes) => h('input', { autocomplete: 'off', autocapitalize: 'off', spellcheck: 'false', ...attributes })

/** @param {Child} text */
export const code = (text) => h('code', null, text)

/** Lists labelled values, without those that are `null` or `false`. @param {[string, Child][]} pairs */
export const facts = (pairs) =>
  h('dl', { class: 'facts' }, pairs.map(([name, value]) => value !== null && value !== false && h('div', null, h('dt', null, name), h('dd', null, value))))

/** Returns a table that scrolls sideways on a narrow screen. @param {string} label @param {string[]} columns @param {Child[][]} rows */
export const table = (label, columns, rows) =>
  h('div', { class: 'scroll', role: 'group', 'aria-label': label, tabindex: 0, 'data-key': `table ${label}` },
    h('table', null,
      h('thead', null, h('tr', null, columns.map((name) => h('th', { scope: 'col' }, name)))),
      h('tbody', null, rows.map((cells) => h('tr', null, cells.map((cell) => h('td', null, cell)))))))

/** Reports a result to screen readers, and shows it briefly. @param {string} text */
export function announce(text) {
  const toast = h('div', { class: 'toast' }, text)
  document.getElementById('announcer')?.replaceChildren(toast)
  setTimeout(() => toast.remove(), 4000)
}

/** @param {number} value */
export const count = (value) => value.toLocaleString('en-US', { maximumFractionDigits: 0 })

/** @param {number} value @param {string} noun */
export const plural = (value, noun) => `${count(value)} ${noun}${value === 1 ? '' : 's'}`

/** @param {number} value @param {[number, string][]} units */
function scaled(value, units) {
  const [size, unit] = units.findLast(([least]) => Math.abs(value) >= least) ?? units[0]
  return `${Number((value / size).toFixed(Math.abs(value / size) < 10 ? 1 : 0))} ${unit}`
}

/** @param {number} value */
export const bytes = (value) => scaled(value, [[1, 'B'], [1e3, 'kB'], [1e6, 'MB'], [1e9, 'GB']])

/** @param {number} ms */
export const duration = (ms) => (ms === 0 ? '0 ms' : scaled(ms, [[0.001, 'µs'], [1, 'ms'], [1e3, 's'], [6e4, 'min'], [36e5, 'h'], [864e5, 'd']]))

const CLOCK = new Intl.DateTimeFormat('en-GB', { hour: '2-digit', minute: '2-digit', second: '2-digit', fractionalSecondDigits: 3 })

/** Formats the local time of day. @param {number} ms since 1970 */
export const clock = (ms) => CLOCK.format(ms)

/** Formats the local date and time. @param {number} ms since 1970 */
export const dateTime = (ms) => `${new Date(ms).toLocaleDateString('sv-SE')} ${clock(ms)}`

/** @param {string} text @param {number} length */
export const clip = (text, length) => (text.length > length ? `${text.slice(0, length)}…` : text)

/**
 * Parses JSON. An integer above 2^53 becomes a raw value, which `JSON.stringify` and {@link json} write exactly.
 *
 * @param {string} text @returns {any}
 */
export function parseJson(text) {
  if (!/\d{16}/.test(text)) return JSON.parse(text)
  return JSON.parse(text, (_, value, /** @type {{source?: string} | undefined} */ context = undefined) => {
    if (!Number.isInteger(value) || Number.isSafeInteger(value)) return value
    if (!context?.source) throw new Error(`This browser rounds integers such as ${value}. Use a current browser.`)
    return /** @type {any} */ (JSON).rawJSON(context.source)
  })
}

/**
 * Parses a form field. An empty list or object is the default, and `array` also accepts `1, "a"` for `[1, "a"]`.
 *
 * @param {string} label @param {string} text @param {'array' | 'object' | 'any'} kind
 * @throws an error that names the field
 */
export function parseField(label, text, kind) {
  let source = text.trim()
  if (kind === 'array' && !source.startsWith('[')) source = `[${source}]`
  if (kind === 'object') source ||= '{}'
  const example = { array: '["text", 1]', object: '{"role": "admin"}', any: '{"type": "add"}' }[kind]
  try {
    if (kind !== 'object' || source.startsWith('{')) return parseJson(source)
  } catch {
    // The parser's positions refer to `source`, which may differ from the user's text.
  }
  throw new Error(`${label}: ${clip(text.trim(), 60) || 'an empty text'} is not ${kind === 'any' ? 'JSON' : `a JSON ${kind}`}. Write it like ${example}.`)
}

const TOKEN = /("(?:[^"\\]|\\.)*"?)(\s*:)?|(-?\d[\d.eE+-]*)|true|false|null/g

/** Text beyond this length is not coloured, which bounds the number of elements. */
const COLOURED_MAX = 20_000

/** Colours JSON text, which may be cut. @param {string} text */
export function jsonText(text) {
  const element = h('code', { class: 'json' })
  let end = 0
  for (const match of text.slice(0, COLOURED_MAX).matchAll(TOKEN)) {
    const kind = match[2] ? 'key' : match[1] ? 'string' : match[3] ? 'number' : 'word'
    const token = match[1] ?? match[0]
    element.append(text.slice(end, match.index), h('span', { class: `j-${kind}` }, token))
    end = match.index + token.length
  }
  element.append(text.slice(end))
  return element
}

/** Writes a value on one line, with a space after each separator. @param {unknown} value */
export const oneLine = (value) => spaced(JSON.stringify(value) ?? '')

/** Adds a space after each separator of compact JSON text. @param {string} text */
export const spaced = (text) => text.replace(/"(?:[^"\\]|\\.)*"?|[,:]/g, (token) => (token[0] === '"' ? token : `${token} `))

/** Shows a value on one line, cut at `length`. @param {unknown} value */
export const json = (value, length = 200) => jsonText(clip(oneLine(value), length))

/** Indents a value, and keeps short parts on one line. @param {any} value @returns {string} */
export function pretty(value, indent = '') {
  const line = JSON.stringify(value) ?? ''
  const isFlat = Array.isArray(value) && value.every((item) => typeof item !== 'object' && String(item).length < 12)
  if (isFlat || line.length + indent.length <= 48 || !'[{'.includes(line[0])) return spaced(line)
  const inner = `${indent}  `
  const parts = Object.entries(value).map(([key, part]) => inner + (line[0] === '{' ? `${JSON.stringify(key)}: ` : '') + pretty(part, inner))
  return `${line[0]}\n${parts.join(',\n')}\n${indent}${line.at(-1)}`
}

/** Shows a value on several lines, cut at 200,000 characters. @param {unknown} value */
export const jsonBlock = (value) => h('pre', { class: 'block' }, jsonText(clip(pretty(value), 200_000)))

/** @typedef {{path: string, before: string | null, after: string | null}} PathChange */

/** Replaces the long start and end that two texts share with an ellipsis. @param {string} a @param {string} b */
function abridged(a, b) {
  const shortest = Math.min(a.length, b.length)
  let [head, tail] = [0, 0]
  while (head < shortest && a[head] === b[head]) head += 1
  while (head + tail < shortest && a.at(-1 - tail) === b.at(-1 - tail)) tail += 1
  if (a === b) return [a, b]
  return [a, b].map((text) => `${head > 40 ? '…' : ''}${text.slice(head > 40 ? head - 24 : 0, tail > 40 ? 16 - tail : undefined)}${tail > 40 ? '…' : ''}`)
}

/** Shows the old and the new value of one change. @param {{before: string | null, after: string | null}} change */
export function beforeAfter({ before, after }) {
  const [old, now] = abridged(spaced(before ?? ''), spaced(after ?? ''))
  return h('div', { class: 'values' },
    before !== null && h('div', { class: 'removed' }, h('span', { class: 'sr-only' }, 'before: '), code(old)),
    after !== null && h('div', { class: 'added' }, h('span', { class: 'sr-only' }, 'after: '), code(now)))
}

/** @param {PathChange[]} changes @param {boolean} [more] whether the list is incomplete */
export const differences = (changes, more = false) =>
  changes.length === 0
    ? h('p', { class: 'muted' }, more ? 'The comparison ended early, before it found a difference.' : 'No difference.')
    : h('ul', { class: 'diff' },
        changes.map((change) => h('li', null, h('code', { class: 'path' }, `state${change.path}`), beforeAfter(change))),
        more && h('li', { class: 'muted' }, 'There may be more differences.'))
