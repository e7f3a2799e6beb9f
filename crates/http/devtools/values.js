// Formats numbers and times, and parses and shows JSON.

import { code, h, muted } from './dom.js'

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
export const bytes = (value) =>
  scaled(value, [
    [1, 'B'],
    [1e3, 'kB'],
    [1e6, 'MB'],
    [1e9, 'GB'],
  ])

/** @param {number} ms */
export const duration = (ms) =>
  ms === 0
    ? '0 ms'
    : scaled(ms, [
        [0.001, 'µs'],
        [1, 'ms'],
        [1e3, 's'],
        [6e4, 'min'],
        [36e5, 'h'],
        [864e5, 'd'],
      ])

const CLOCK = new Intl.DateTimeFormat('en-GB', {
  hour: '2-digit',
  minute: '2-digit',
  second: '2-digit',
  fractionalSecondDigits: 3,
})

/** Formats the local time of day. @param {number} ms since 1970 */
export const clock = (ms) => CLOCK.format(ms)

/** Formats the local date and time. @param {number} ms since 1970 */
export const dateTime = (ms) => `${new Date(ms).toLocaleDateString('sv-SE')} ${clock(ms)}`

/** @param {string} text @param {number} length */
export const clip = (text, length) => (text.length > length ? `${text.slice(0, length)}…` : text)

/** Shortens the ids of guests, which have 70 characters. Blocks of JSON only clip them, so that they can be copied. @param {string} text */
export const shortIds = (text) => text.replace(/\b(guest:[0-9a-f]{8})[0-9a-f]{8,56}/g, '$1…')

/**
 * Parses JSON. An integer above 2^53 becomes a raw value, which `JSON.stringify` and {@link json} write exactly.
 *
 * @param {string} text @returns {any}
 */
export function parseJson(text) {
  if (!/\d{16}/.test(text)) return JSON.parse(text)
  return JSON.parse(text, (_, value, /** @type {{source?: string} | undefined} */ context = undefined) => {
    if (!Number.isInteger(value) || Number.isSafeInteger(value)) return value
    if (!context?.source)
      throw new Error(`This browser rounds integers such as ${value}. Use a current browser.`)
    return /** @type {any} */ (JSON).rawJSON(context.source)
  })
}

/** Matches a string in either kind of quotes, a key without quotes, or a trailing comma. */
const LOOSE = /"(?:[^"\\]|\\.)*"|'((?:[^'\\]|\\.)*)'|([A-Za-z_$][\w$]*)(?=\s*:)|,(?=\s*(?:[\]}]|$))/g

/** Rewrites a JavaScript literal as JSON. @param {string} text */
const strict = (text) =>
  text.replace(LOOSE, (token, single, key) =>
    single !== undefined
      ? `"${single.replace(/\\.|"/g, (/** @type {string} */ part) => (part === "\\'" ? "'" : part === '"' ? '\\"' : part))}"`
      : key
        ? `"${key}"`
        : token === ','
          ? ''
          : token,
  )

/** Returns `undefined` for invalid JSON. @param {string} text */
function tryJson(text) {
  try {
    return parseJson(text)
  } catch (error) {
    if (!(error instanceof SyntaxError)) throw error
  }
}

/** @param {string} label @param {string} text @param {string} kind @param {string} example @returns {never} */
function refuse(label, text, kind, example) {
  throw new Error(
    `${label}: ${clip(text.trim(), 60) || 'an empty text'} is not ${kind}. Write it like ${example}.`,
  )
}

/** Returns the value of JSON or of a JavaScript literal, or `undefined` for any other text. @param {string} text */
export const parseLiteral = (text) => tryJson(strict(text))

/** Parses JSON or a JavaScript literal. @param {string} text */
export const parseAction = (text) =>
  parseLiteral(text) ?? refuse('Action', text, 'JSON other than null', '{"type": "add"}')

/** Like {@link parseAction}, for an object that may be omitted. @param {string} text @returns {object} */
export const parseClaims = (text) =>
  (/^\s*(\{|$)/.test(text) && tryJson(strict(text.trim()) || '{}')) ||
  refuse('Claims', text, 'a JSON object', '{"role": "admin"}')

/** Accepts literals or plain words between commas. @param {string} text @returns {unknown[]} */
export function parseArguments(text) {
  const list = tryJson(`[${strict(text)}]`)
  if (list) return list
  if (/["[\]{}]|(^|,)\s*'/.test(text)) refuse('Arguments', text, 'a list of values', '"text", 1')
  return text.split(',').map((word) => (tryJson(word) === undefined ? word.trim() : tryJson(word)))
}

/** Writes claims for a form. @param {unknown} claims */
export const claimsText = (claims) => (Object.keys(claims ?? {}).length > 0 ? oneLine(claims) : '')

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
    element.append(
      text.slice(end, match.index),
      h(
        'span',
        { class: `j-${kind}` },
        /^"guest:[0-9a-f]{64}"$/.test(token)
          ? ['"', h('span', { class: 'j-guest', title: token }, token.slice(1, -1)), '"']
          : token,
      ),
    )
    end = match.index + token.length
  }
  element.append(text.slice(end))
  return element
}

/** Writes a value on one line, with a space after each separator. @param {unknown} value */
export const oneLine = (value) => spaced(JSON.stringify(value) ?? '')

/** Adds a space after each separator of compact JSON text. @param {string} text */
export const spaced = (text) =>
  text.replace(/"(?:[^"\\]|\\.)*"?|[,:]/g, (token) => (token[0] === '"' ? token : `${token} `))

/** Shows a value on one line, cut at `length`. @param {unknown} value */
export const json = (value, length = 200) => jsonText(clip(shortIds(oneLine(value)), length))

/** Shows a call as in source code. @param {{method: string | null, args: unknown[] | null}} call */
export const callCode = ({ method, args }, length = 200) =>
  code([
    h('strong', null, method),
    '(',
    args ? jsonText(clip(shortIds(oneLine(args)).slice(1, -1), length)) : '…',
    ')',
  ])

/** Indents a value, and keeps short parts on one line. @param {any} value @returns {string} */
export function pretty(value, indent = '') {
  const line = JSON.stringify(value) ?? ''
  const isFlat =
    Array.isArray(value) && value.every((item) => typeof item !== 'object' && String(item).length < 12)
  if (isFlat || line.length + indent.length <= 48 || !'[{'.includes(line[0])) return spaced(line)
  const inner = `${indent}  `
  const parts = Object.entries(value).map(
    ([key, part]) => inner + (line[0] === '{' ? `${JSON.stringify(key)}: ` : '') + pretty(part, inner),
  )
  return `${line[0]}\n${parts.join(',\n')}\n${indent}${line.at(-1)}`
}

/** Shows a value on several lines, cut at 200,000 characters. @param {unknown} value */
export const jsonBlock = (value) => h('pre', { class: 'block' }, jsonText(clip(pretty(value), 200_000)))

/** @typedef {{path: string, before: string | null, after: string | null}} PathChange */

/** Replaces the long start and end that two texts share with an ellipsis. @param {string} a @param {string} b */
function abridged(a, b) {
  const shortest = Math.min(a.length, b.length)
  let head = 0
  let tail = 0
  while (head < shortest && a[head] === b[head]) head += 1
  while (head + tail < shortest && a.at(-1 - tail) === b.at(-1 - tail)) tail += 1
  if (a === b) return [a, b]
  return [a, b].map(
    (text) =>
      `${head > 40 ? '…' : ''}${text.slice(head > 40 ? head - 24 : 0, tail > 40 ? 16 - tail : undefined)}${tail > 40 ? '…' : ''}`,
  )
}

/** A text whose start the node has cut may begin inside a string, so it gets no spaces. @param {string} text */
const changedText = (text) => shortIds(text.startsWith('…') ? text : spaced(text))

/** Shows the old and the new value of one change. @param {{before: string | null, after: string | null}} change */
export function beforeAfter({ before, after }) {
  const [old, now] = abridged(changedText(before ?? ''), changedText(after ?? ''))
  return h(
    'div',
    { class: 'values' },
    before !== null && h('div', { class: 'removed' }, h('span', { class: 'sr-only' }, 'before: '), code(old)),
    after !== null && h('div', { class: 'added' }, h('span', { class: 'sr-only' }, 'after: '), code(now)),
  )
}

/** @param {PathChange[]} changes @param {boolean} [more] whether the list is incomplete */
export const differences = (changes, more = false) =>
  changes.length === 0
    ? muted(more ? 'The comparison ended early, before it found a difference.' : 'No difference.')
    : h(
        'ul',
        { class: 'diff' },
        changes.map((change) =>
          h(
            'li',
            null,
            h('code', { class: 'path', title: `state${change.path}` }, `state${shortIds(change.path)}`),
            beforeAfter(change),
          ),
        ),
        more && h('li', { class: 'muted' }, 'There may be more differences.'),
      )
