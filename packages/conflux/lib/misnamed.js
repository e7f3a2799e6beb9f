'use strict'
// Tells a misnamed option of `conflux(...)` from a helper that the container's module exports.

const { URL } = require('node:url')
const { MISSPELT } = require('../cjs/exports')

/** The options whose value is a function. Any other function is a helper. */
const FUNCTIONS = new Set([
  'reduce',
  'wake',
  'invariant',
  'invariantOfAll',
  'migrate',
  'sortRoom',
  'effects',
  'present',
  'ended',
  'audience',
  'beforeMutation',
  'sample',
  'disguise',
])

/** A container may well export one of these. If it has meant the plural, each use of that fails. */
const SINGULARS = new Set(['method', 'mutation', 'room', 'select', 'signal', 'table', 'view'])

/** These options belong into `channel`. */
const OF_CHANNEL = new Set(['listen', 'peers', 'advertise', 'tls', 'clusterKey', 'insecure', 'channelName'])

/** The endings of the names that other programs give to a data directory. */
const PLACE =
  /(?:data|dir|directory|folder|path|location|volume|dis[ck]|storage|store|db|database|persist\w*|durable)$/

/**
 * Returns the option for which an unknown name was probably meant.
 *
 * @param {string} name @param {Record<string, unknown>} options @param {string[]} known
 * @returns {string | undefined}
 */
function meantOption(name, options, known) {
  // Constants, classes, schemas and private names do not start with a small letter.
  if (!/^[a-z]/.test(name) || SINGULARS.has(name)) return undefined
  const isFunction = typeof options[name] === 'function'
  if (OF_CHANNEL.has(name) && !isFunction) return `channel.${name}`
  const likely = MISSPELT.find(([written, meant]) => written === name && options[meant] === undefined)
  if (likely !== undefined) return likely[1]
  const spelt = normalized(name)
  const missing = known.filter(
    (option) => options[option] === undefined && FUNCTIONS.has(option) === isFunction,
  )
  return (
    known.find((option) => normalized(option) === spelt) ??
    missing.find((option) => isTypo(normalized(option), spelt))
  )
}

/** Whether an unknown option was probably meant to name the data directory. @param {string} name @param {unknown} value @returns {boolean} */
function isMeantAsDisk(name, value) {
  if (typeof value === 'string' && /^(?:\.{1,2}|~)[/\\]/.test(value)) return true
  if (!PLACE.test(normalized(name)) && !isTypo('disk', normalized(name))) return false
  if (typeof value === 'object' && value !== null && !(value instanceof URL))
    return Object.entries(value).some(([key, part]) => typeof part === 'string' && isMeantAsDisk(key, part))
  return typeof value === 'string' || value instanceof URL || value === undefined || value === true
}

/** Whether two names differ by one letter, or by the order of two neighbours, but not in their first letter. @param {string} one @param {string} other */
function isTypo(one, other) {
  const [short, long] = one.length < other.length ? [one, other] : [other, one]
  let same = 0
  while (same < short.length && short[same] === long[same]) same += 1
  if (same === 0) return false
  const rest = long.slice(same + 1)
  const swapped = long.slice(0, same) + long.charAt(same + 1) + long.charAt(same) + long.slice(same + 2)
  return rest === short.slice(same) || rest === short.slice(same + 1) || swapped === short
}

/** Returns a name in lower case, without separators. @param {string} name */
const normalized = (name) => name.replace(/[_-]/g, '').toLowerCase()

module.exports = { isMeantAsDisk, meantOption }
