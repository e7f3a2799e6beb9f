// The players' output: lines of JSON for `play.rs`.
import { writeSync } from 'node:fs'
import { isDeepStrictEqual } from 'node:util'

/** @type {Record<string, number>} */
export const counts = {}

/** @param {object} line */
export const report = (line) => writeSync(1, `${JSON.stringify(line)}\n`)

/** @param {string} what */
export function count(what) {
  counts[what] = (counts[what] ?? 0) + 1
}

/** Reports a violation, and ends the run. @param {string} broken @returns {never} */
export function fail(broken) {
  report({ broken })
  process.exit(1)
}

/** @param {unknown} value */
export const shown = (value) => String(JSON.stringify(value)).slice(0, 1000)

/** @param {string} what @param {unknown} got @param {unknown} expected */
export function expectEqual(what, got, expected) {
  if (!isDeepStrictEqual(got, expected))
    fail(`${what}\n    expected: ${shown(expected)}\n    got:      ${shown(got)}`)
}
