'use strict'
// Runs a function as on another machine, by replacing globals until it returns.

const { MESSAGES } = require('../cjs/call-rules')
const { nowOfDate } = require('./temporal-now')

/** A time and a random number that the application does not have. */
const LATER = 1_234_567_890_123
const DRAW = 0.123456789

/** The zones furthest east and west. At any time, one of them has another date than this machine. */
const ZONES = [
  { name: 'Etc/GMT-14', ms: 14 * 3_600_000 },
  { name: 'Etc/GMT+12', ms: -12 * 3_600_000 },
]
let [zone] = ZONES
let hasUsedZone = false

/** Returns a locale that sorts and writes numbers unlike this machine's. */
const otherLocale = () => (Intl.Collator().resolvedOptions().locale.startsWith('da') ? 'en' : 'da')

const NativeDate = Date

class LaterDate extends Date {
  /** @param {any[]} parts */
  constructor(...parts) {
    super(.../** @type {[number]} */ (parts.length === 0 ? [LATER] : parts))
  }

  static now() {
    return LATER
  }
}

class DistantDate extends LaterDate {
  /** @param {any[]} parts */
  constructor(...parts) {
    super(...(parts.length < 2 ? parts : [NativeDate.UTC(.../** @type {[number]} */ (parts)) - zone.ms]))
    hasUsedZone = true
  }

  getTimezoneOffset() {
    return -zone.ms / 60_000
  }
}

/** @type {any} */
const distant = DistantDate.prototype
for (const unit of ['FullYear', 'Month', 'Date', 'Day', 'Hours', 'Minutes']) {
  /** @type {(date: Date) => any} */
  const shifted = (date) => new NativeDate(date.getTime() + zone.ms)
  distant[`get${unit}`] = /** @this {Date} */ function get() {
    return shifted(this)[`getUTC${unit}`]()
  }
  if (unit === 'Day') continue
  distant[`set${unit}`] = /** @this {Date} @param {number[]} parts */ function set(...parts) {
    return this.setTime(shifted(this)[`setUTC${unit}`](...parts) - zone.ms)
  }
}
for (const name of ['toLocaleString', 'toLocaleDateString', 'toLocaleTimeString']) {
  distant[name] = /** @this {Date} */ function write(locales = otherLocale(), options = {}) {
    return /** @type {any} */ (NativeDate.prototype)[name].call(this, locales, {
      timeZone: zone.name,
      ...options,
    })
  }
}
for (const name of ['toString', 'toDateString', 'toTimeString']) {
  distant[name] = /** @this {Date} */ function write() {
    return /** @type {any} */ (
      new NativeDate(this.getTime() + zone.ms + new NativeDate(this).getTimezoneOffset() * 60_000)
    )[name]()
  }
}

/** @typedef {[owner: any, name: string, replacement: any]} Replacement */

/** @type {Replacement[]} */
const CLOCK = [
  [globalThis, 'Date', LaterDate],
  [Math, 'random', () => DRAW],
]

/** @param {string} what @returns {never} */
function refuseInView(what) {
  throw new TypeError(`${what} ${MESSAGES.clockInView()}`)
}

/** @type {Replacement[]} */
const NO_CLOCK = [
  [
    globalThis,
    'Date',
    new Proxy(NativeDate, {
      apply: () => refuseInView('Date()'),
      construct: (target, parts, derived) =>
        parts.length === 0 ? refuseInView('new Date()') : Reflect.construct(target, parts, derived),
      get: (target, name) => (name === 'now' ? () => refuseInView('Date.now()') : Reflect.get(target, name)),
    }),
  ],
  [Math, 'random', () => refuseInView('Math.random()')],
]

const { localeCompare } = String.prototype
const { toLocaleString } = Number.prototype

/** @type {Replacement[]} */
const PLACE = [
  [globalThis, 'Date', DistantDate],
  CLOCK[1],
  [
    String.prototype,
    'localeCompare',
    /** @this {string} @param {string} other @param {any} options */ function compare(
      other,
      locales = otherLocale(),
      options,
    ) {
      return localeCompare.call(this, other, locales, options)
    },
  ],
  [
    Number.prototype,
    'toLocaleString',
    /** @this {number} @param {any} options */ function write(locales = otherLocale(), options) {
      return toLocaleString.call(this, locales, options)
    },
  ],
]

const machineZone = globalThis.Temporal?.Now.timeZoneId

/** Returns the time zone of the global `Date`, whatever replaces it. */
function zoneOfDate() {
  if (Date !== DistantDate) return machineZone()
  hasUsedZone = true
  return zone.name
}

/** Node can be built without Temporal. @type {Replacement[]} */
const TEMPORAL = globalThis.Temporal ? [[Temporal, 'Now', nowOfDate(zoneOfDate)]] : []

/**
 * Runs `work` with some globals replaced. Every caller replaces `Date`, so this also makes `Temporal.Now` follow it.
 *
 * @template R
 * @param {Replacement[]} requested
 * @param {() => R} work
 * @returns {R}
 */
function replacing(requested, work) {
  const replacements = [...requested, ...TEMPORAL]
  const originals = replacements.map(([owner, name]) => owner[name])
  for (const [owner, name, replacement] of replacements) owner[name] = replacement
  try {
    return work()
  } finally {
    replacements.forEach(([owner, name], i) => {
      owner[name] = originals[i]
    })
  }
}

/** Runs with another clock and other random numbers. @template R @param {() => R} work */
const atAnotherTime = (work) => replacing(CLOCK, work)

/** Runs with a clock that stands at `time`. @template R @param {number} time @param {() => R} work */
const atTime = (time, work) =>
  replacing(
    [
      [
        globalThis,
        'Date',
        new Proxy(NativeDate, {
          apply: () => String(new NativeDate(time)),
          construct: (target, parts, derived) =>
            Reflect.construct(target, parts.length === 0 ? [time] : parts, derived),
          get: (target, name) => (name === 'now' ? () => time : Reflect.get(target, name)),
        }),
      ],
    ],
    work,
  )

/** Runs a view, for which the clock and random numbers throw. @template R @param {() => R} work */
const withoutClock = (work) => replacing(NO_CLOCK, work)

/**
 * Like `atAnotherTime`, but also runs in another locale, and in other time zones until one gives a result other than `null`.
 *
 * @template R @param {() => R | null} work
 */
function inOtherPlaces(work) {
  for (zone of ZONES) {
    hasUsedZone = false
    const result = replacing(PLACE, work)
    if (result !== null || !hasUsedZone) return result
  }
  return null
}

module.exports = { atAnotherTime, atTime, inOtherPlaces, withoutClock }
