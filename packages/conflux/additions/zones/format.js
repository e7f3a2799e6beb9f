// The numeric subset of `Intl.DateTimeFormat`, in American English. Every other locale or option throws.

import { zoneNamed } from './offsets.js'

/** @typedef {{ type: string, value: string }} Part */
/** @typedef {Record<string, any>} Options */

const DIGITS = ['numeric', '2-digit']

/** The standard's options that select the fields, in the order of `resolvedOptions`, each with its supported values. */
const FIELDS = {
  weekday: [],
  era: ['short'],
  year: DIGITS,
  month: DIGITS,
  day: DIGITS,
  dayPeriod: [],
  hour: DIGITS,
  minute: DIGITS,
  second: DIGITS,
  fractionalSecondDigits: [],
  timeZoneName: ['shortOffset', 'longOffset'],
  dateStyle: [],
  timeStyle: [],
}

/** The other options that have a fixed set of values. */
const SETTINGS = {
  calendar: ['gregory', 'iso8601'],
  numberingSystem: ['latn'],
  hourCycle: ['h11', 'h12', 'h23', 'h24'],
}

const LOCALE = /^en(-us)?(?:-u-hc-(h11|h12|h23|h24))?$/i

/** The Gregorian calendar repeats after 400 years. */
const CYCLE_YEARS = 400
const CYCLE_MS = 146_097 * 86_400_000

/** Returns the error for something that `conflux/zones` lacks. @param {string} subject */
export const unsupported = (subject) =>
  new RangeError(
    `a script cannot use ${subject}: conflux/zones has only numeric dates and times in en-US. Store the plain value, and format it in the page`,
  )

export class DateTimeFormat {
  #zone
  /** @type {Options} */
  #resolved

  /** @param {string | string[]} [locales] @param {Options} [options] */
  constructor(locales, options = {}) {
    const { locale, hourCycle: cycleOfLocale } = localeOf(locales)
    const { calendar = 'gregory', hourCycle } = chosen(options, SETTINGS)
    const { timeZone = 'UTC', hour12 } = options
    const zone = zoneNamed(String(timeZone))
    if (zone === undefined) throw new RangeError(`Invalid time zone specified: ${timeZone}`)

    const cycle = hour12 === undefined ? (hourCycle ?? cycleOfLocale ?? 'h12') : hour12 ? 'h12' : 'h23'
    const isHalfDay = cycle === 'h11' || cycle === 'h12'
    const fields = fieldsOf(options, isHalfDay)
    const clock = fields.hour === undefined ? {} : { hourCycle: cycle, hour12: isHalfDay }
    this.#zone = zone
    this.#resolved = { locale, calendar, numberingSystem: 'latn', timeZone: zone.name, ...clock, ...fields }
  }

  /** @param {string | string[]} [locales] */
  static supportedLocalesOf(locales = []) {
    return [locales].flat().filter((locale) => LOCALE.test(locale))
  }

  resolvedOptions() {
    return { ...this.#resolved }
  }

  /** The standard binds this function to its object. */
  get format() {
    return (/** @type {Date | number | undefined} */ date) => {
      if (date === undefined) {
        try {
          date = Date.now()
        } catch (error) {
          return failingText(error)
        }
      }
      return this.formatToParts(date)
        .map((part) => part.value)
        .join('')
    }
  }

  /** @param {Date | number} [date] @returns {Part[]} */
  formatToParts(date = Date.now()) {
    const ms = new Date(Number(date)).getTime()
    if (Number.isNaN(ms)) throw new RangeError('Invalid time value')
    const offset = this.#zone.offsetAt(Math.floor(ms / 1000))
    // At either end of the range of `Date`, the local time may lie outside of it.
    const cycles = Math.trunc(ms / CYCLE_MS)
    const local = new Date(ms - cycles * CYCLE_MS + offset * 1000)
    const year = local.getUTCFullYear() + cycles * CYCLE_YEARS

    const options = this.#resolved
    const time = timeParts(local, options)
    const dateAndTime = joined([dateParts(local, year, options), time], ', ')
    return joined([dateAndTime, offsetParts(offset, options)], time.length > 0 ? ' ' : ', ')
  }
}

/**
 * Returns a value that throws an error when it is used as a text.
 *
 * Luxon tests a zone's name with `format()`, discards the text, and remembers any error as "no such zone". In a reducer, which has no
 * clock, that would make a valid zone invalid for all later calls.
 *
 * @param {unknown} error
 */
function failingText(error) {
  const fail = () => {
    throw error
  }
  return new Proxy({}, { get: fail, ownKeys: fail })
}

/** @param {string | string[] | undefined} locales */
export function localeOf(locales = []) {
  const [first = 'en-US'] = [locales].flat()
  const match = LOCALE.exec(first)
  if (match === null) throw unsupported(`the locale ${JSON.stringify(first)}`)
  const hourCycle = match[2]?.toLowerCase()
  return { locale: `en${match[1] ? '-US' : ''}${hourCycle ? `-u-hc-${hourCycle}` : ''}`, hourCycle }
}

/**
 * Returns the options of a table that are given, and refuses other values.
 *
 * @param {Options} options
 * @param {Record<string, any[]>} table
 */
export function chosen(options, table, className = 'DateTimeFormat') {
  /** @type {Options} */
  const given = {}
  for (const [name, values] of Object.entries(table)) {
    const value = options[name]
    if (value === undefined) continue
    if (!values.includes(value)) throw unsupported(`${name}: ${JSON.stringify(value)} in Intl.${className}`)
    given[name] = value
  }
  return given
}

/** Returns the fields to show, with the widths that American English gives them. @param {Options} options @param {boolean} isHalfDay */
function fieldsOf(options, isHalfDay) {
  const fields = chosen(options, FIELDS)
  const { era, year, month, day, hour, minute, second, timeZoneName } = fields
  if (!(year || month || day || hour || minute || second))
    return chosen({ ...fields, year: 'numeric', month: 'numeric', day: 'numeric' }, FIELDS)

  // The other combinations need words, or patterns of their own.
  const hasGap =
    (year && day && !month) || (era && !(year && day)) || (minute && !hour) || (second && !minute)
  const needsUnit = hour && !minute && !isHalfDay && timeZoneName
  if (hasGap || needsUnit)
    throw unsupported(`only the fields ${Object.keys(fields).join(', ')} in Intl.DateTimeFormat`)
  if (hour && !isHalfDay) fields.hour = '2-digit'
  if (minute) fields.minute = '2-digit'
  if (second) fields.second = '2-digit'
  return fields
}

/** Joins the lists that are not empty. @param {Part[][]} lists @param {string} separator @returns {Part[]} */
const joined = (lists, separator) =>
  lists
    .filter((list) => list.length > 0)
    .flatMap((list, nth) => (nth === 0 ? list : [{ type: 'literal', value: separator }].concat(list)))

/** @param {number} number */
const twoDigits = (number) => String(number % 100).padStart(2, '0')

/** Returns the part for a field, or none if the options do not show it. @param {string} type @param {number} number @param {Options} options */
function field(type, number, options) {
  if (options[type] === undefined) return []
  return [{ type, value: options[type] === '2-digit' ? twoDigits(number) : String(number) }]
}

/** @param {Date} local @param {number} year @param {Options} options */
function dateParts(local, year, options) {
  const numbers = [
    field('month', local.getUTCMonth() + 1, options),
    field('day', local.getUTCDate(), options),
    field('year', year > 0 ? year : 1 - year, options),
  ]
  const era = options.era ? [{ type: 'era', value: year > 0 ? 'AD' : 'BC' }] : []
  return joined([joined(numbers, '/'), era], ' ')
}

/** @param {Date} local @param {Options} options */
function timeParts(local, options) {
  const hoursOnDial = options.hour12 ? 12 : 24
  const startsAtZero = options.hourCycle === 'h11' || options.hourCycle === 'h23'
  const hour = local.getUTCHours() % hoursOnDial
  const numbers = [
    field('hour', hour === 0 && !startsAtZero ? hoursOnDial : hour, options),
    field('minute', local.getUTCMinutes(), options),
    field('second', local.getUTCSeconds(), options),
  ]
  const period = options.hour12 ? [{ type: 'dayPeriod', value: local.getUTCHours() < 12 ? 'AM' : 'PM' }] : []
  return joined([joined(numbers, ':'), period], ' ')
}

/** @param {number} offset in seconds @param {Options} options @returns {Part[]} */
function offsetParts(offset, { timeZoneName }) {
  if (timeZoneName === undefined) return []
  const isLong = timeZoneName === 'longOffset'
  const size = Math.abs(offset)
  const hours = Math.floor(size / 3600)
  const numbers = [isLong ? twoDigits(hours) : String(hours)]
  if (isLong || size % 3600 !== 0) numbers.push(twoDigits(Math.floor(size / 60) % 60))
  if (size % 60 !== 0) numbers.push(twoDigits(size % 60))
  return [{ type: 'timeZoneName', value: `GMT${offset < 0 ? '-' : '+'}${numbers.join(':')}` }]
}
