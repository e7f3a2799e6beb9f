'use strict'
// Copies what methods and reducers log, for the devtools, or hides it.

const { format } = require('node:util')

const LEVELS = /** @type {const} */ (['log', 'info', 'warn', 'error', 'debug'])

/** Rust keeps fewer lines of a call, and shorter ones. */
const LINES_MAX = 1000
const LENGTH_MAX = 1000

/**
 * Runs synchronous `work`, and returns its result with the lines that it logged. They still reach the console.
 *
 * @template T @param {() => T} work @param {() => number} running returns the position of the running call
 * @returns {[T, [number, string][]]}
 */
function withConsole(work, running) {
  /** @type {[number, string][]} */
  const logged = []
  const originals = LEVELS.map((level) => console[level])
  LEVELS.forEach((level, nth) => {
    console[level] = (...values) => {
      if (logged.length < LINES_MAX)
        logged.push([
          running(),
          format(...values)
            .slice(0, LENGTH_MAX)
            .toWellFormed(),
        ])
      originals[nth].apply(console, values)
    }
  })
  try {
    return [work(), logged]
  } finally {
    LEVELS.forEach((level, nth) => {
      console[level] = originals[nth]
    })
  }
}

/**
 * Runs synchronous `work` without any output of the console.
 *
 * @template T
 * @param {() => T} work
 */
function withoutConsole(work) {
  const originals = LEVELS.map((level) => console[level])
  for (const level of LEVELS) console[level] = () => {}
  try {
    return work()
  } finally {
    LEVELS.forEach((level, nth) => {
      console[level] = originals[nth]
    })
  }
}

module.exports = { withConsole, withoutConsole }
