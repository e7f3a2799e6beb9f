// Finds the offset that a time zone has at an instant. `scripts/zone-data.js` writes the data, and describes its format.

import data from '../../cjs/zone-data.json' with { type: 'json' }

const HOUR_SECONDS = 3600
const WEEK_SECONDS = 7 * 24 * HOUR_SECONDS

/** @typedef {{ time: number, offset: number }} Change from `time` on, the zone is `offset` ahead of UTC; both are in seconds */

/** @typedef {{ offset: number, earliest: number, inWeek: number }} YearlyChange */

/** @typedef {{ name: string, offsetAt: (seconds: number) => number }} Zone */

/** The canonical name and the data of each zone, by each of its names in lower case. @type {Map<string, { name: string, text: string }> | undefined} */
let index

/** The zones that were used, by their names in lower case. @type {Map<string, Zone>} */
const parsedZones = new Map()

const UTC = /^(?:etc\/)?(?:utc|uct|universal|zulu|greenwich|gmt(?:[+-]?0)?)$/
const FIXED_OFFSET = /^([+-])([01]\d|2[0-3])(?::?([0-5]\d))?$/

/** Returns the zone with a name such as `Europe/Berlin` or `+05:30`, or `undefined`. @param {string} name @returns {Zone | undefined} */
export function zoneNamed(name) {
  // `toLowerCase` would also turn the Kelvin sign into a letter.
  const key = name.replace(/[A-Z]/g, (letter) => letter.toLowerCase())
  if (UTC.test(key)) return { name: 'UTC', offsetAt: () => 0 }

  const [, sign, hours, minutes = '00'] = FIXED_OFFSET.exec(key) ?? []
  if (sign !== undefined) {
    const offset = Number(`${sign}1`) * (Number(hours) * HOUR_SECONDS + Number(minutes) * 60)
    return { name: `${offset < 0 ? '-' : '+'}${hours}:${minutes}`, offsetAt: () => offset }
  }

  if (!parsedZones.has(key)) {
    index ??= readIndex()
    const entry = index.get(key)
    if (entry === undefined) return undefined
    parsedZones.set(key, { name: entry.name, offsetAt: parse(entry.text) })
  }
  return parsedZones.get(key)
}

function readIndex() {
  const entries = new Map()
  for (const [names, text] of data.zones) {
    for (const word of names.split(' ')) {
      const [name, canonical = name] = word.split('=')
      entries.set(name.toLowerCase(), { name: canonical, text })
    }
  }
  return entries
}

/** @param {string} text */
const numberOf = (text) => Number.parseInt(text, 36)

/** @param {string} text */
const wordsOf = (text) => (text === '' ? [] : text.split(' '))

/** Returns the function `offsetAt` for the data of a zone. @param {string} text */
function parse(text) {
  const [offsetWords, changeWords, yearlyWords] = text.split('|').map(wordsOf)
  const offsets = offsetWords.map(numberOf)

  /** @type {Change[]} */
  const changes = [{ time: -Infinity, offset: offsets[0] }]
  let time = 0
  for (const word of changeWords) {
    const [hours, seconds = '0'] = word.slice(1).split('.')
    time += numberOf(hours) * HOUR_SECONDS + numberOf(seconds)
    changes.push({ time, offset: offsets[numberOf(word[0])] })
  }

  const yearly = yearlyWords.map((word) => {
    const [position, earliest, inWeek] = word.split(',').map(numberOf)
    return { offset: offsets[position], earliest, inWeek }
  })
  return (/** @type {number} */ seconds) => lastChange(changes, yearly, seconds).offset
}

/** Returns the last change that is not after an instant. @param {Change[]} changes @param {YearlyChange[]} yearly @param {number} seconds */
function lastChange(changes, yearly, seconds) {
  let low = 0
  let high = changes.length - 1
  while (low < high) {
    const middle = (low + high + 1) >> 1
    if (changes[middle].time <= seconds) low = middle
    else high = middle - 1
  }
  let last = changes[low]
  if (low < changes.length - 1) return last

  // The yearly changes continue the list.
  const thisYear = new Date(seconds * 1000).getUTCFullYear()
  for (const year of [thisYear - 1, thisYear]) {
    for (const { offset, earliest, inWeek } of yearly) {
      const start = Date.UTC(year, 2, 1) / 1000 + earliest
      const time = start + ((((inWeek - start) % WEEK_SECONDS) + WEEK_SECONDS) % WEEK_SECONDS)
      if (time > last.time && time <= seconds) last = { time, offset }
    }
  }
  return last
}
