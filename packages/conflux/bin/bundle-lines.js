'use strict'
// Finds the source line of each line of a bundle.
//
// esbuild prints most expressions on one line, even if the source has several. The engine's columns cannot tell those apart, because a node
// rewrites spreads before it loads a script. The bundle therefore gets the line breaks of its sources back.

const { around } = require('./names')

/** @typedef {import('node:module').SourceMap} SourceMap */
/** @typedef {{ file: string, line: number } | null} Place */

/** A line break after one of these words would change the meaning of the code. */
const BINDS_NEXT = /^(?:return|throw|yield|break|continue|async|await|using|accessor|get|set|static)$/

/** The kinds of tokens, besides keywords, that may start a line. */
const MAY_START = new Set(['name', 'privateId', 'num', 'string', 'regexp', '(', '[', '{', '...'])

/**
 * Returns a path without the directories in front of its last `node_modules`.
 *
 * @param {string} file
 */
const portable = (file) => file.replace(/^.*[/:]node_modules\//, 'node_modules/')

/**
 * @param {any} entry an entry of a source map
 * @returns {Place}
 */
const placeOf = (entry) => ({
  file: portable(decodeURIComponent(entry.originalSource)),
  line: entry.originalLine + 1,
})

/**
 * Returns the place at which each line of esbuild's output begins.
 *
 * @param {string[]} lines
 * @param {SourceMap} map
 * @returns {Place[]}
 */
function placesOf(lines, map) {
  return lines.map((line, i) => {
    // An entry of an earlier line is found if this one has none up to the column.
    const entries = [line.search(/\S|$/), line.length].map(
      (column) => /** @type {import('node:module').SourceMapping} */ (map.findEntry(i, column)),
    )
    const entry = entries.find(({ generatedLine }) => generatedLine === i)
    return entry === undefined ? null : placeOf(entry)
  })
}

/**
 * @param {any} token
 */
const staysWithNext = ({ type, value }) =>
  type.label === '.' || type.label === '?.' || (type.label !== 'string' && BINDS_NEXT.test(value))

/**
 * Returns the position of the token in front of which a line can be broken, so that the `nth` token is on the new line.
 *
 * @param {any[]} tokens
 * @param {number} nth
 */
function breakableBefore(tokens, nth) {
  // A word after a dot is only the name of a property.
  const isProperty = (/** @type {number} */ at) => /^\??\.$/.test(tokens[at - 1]?.type.label)
  let first = nth
  while (first > 0 && staysWithNext(tokens[first - 1]) && !isProperty(first - 1)) first -= 1
  return first
}

/**
 * Returns the line breaks that give each line of the project's own code a single source line, and the places of the resulting lines.
 * Packages stay as they are, because they make up most of a bundle, whose size is limited.
 *
 * @param {any[]} tokens the tokens of esbuild's output
 * @param {Place[]} places the places of its lines
 * @param {SourceMap} map
 */
function restoredLines(tokens, places, map) {
  const parts = places.map((place) => [place])
  /** @type {import('./names').Insertion[]} */
  const breaks = []
  for (const [nth, { type, loc }] of tokens.entries()) {
    const { line, column } = loc.start
    const current = parts[line - 1]?.at(-1)
    if (!current || current.file.startsWith('node_modules/')) continue
    if (type.keyword === undefined && !MAY_START.has(type.label)) continue
    const entry = /** @type {import('node:module').SourceMapping} */ (map.findEntry(line - 1, column))
    const isMapped = entry.generatedLine === line - 1 && entry.generatedColumn === column
    if (!isMapped || entry.originalLine + 1 === current.line) continue
    const place = placeOf(entry)
    // A constant of another file has been inlined.
    if (place?.file !== current.file) continue
    const first = breakableBefore(tokens, nth)
    const { start } = tokens[first]
    const startsLine = first === 0 || tokens[first - 1].loc.end.line < line || breaks.at(-1)?.start === start
    if (startsLine) parts[line - 1].pop()
    else breaks.push(around({ start, end: start }, '\n'))
    parts[line - 1].push(place)
  }
  return { breaks, places: parts.flat() }
}

module.exports = { placesOf, portable, restoredLines }
