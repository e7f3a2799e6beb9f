// Adds time zones to a script that imports `conflux/zones`. Libraries find them through `Intl.DateTimeFormat`.

import { DateTimeFormat, localeOf, unsupported } from './zones/format.js'
import { NumberFormat } from './zones/numbers.js'

/** @param {object} object @param {string} name @param {unknown} value */
const define = (object, name, value) =>
  Object.defineProperty(object, name, { value, writable: true, configurable: true })

const intl = {}
define(globalThis, 'Intl', intl)

// The standard allows a call without `new`.
const callable = new Proxy(DateTimeFormat, { apply: (_, __, args) => new DateTimeFormat(args[0], args[1]) })
define(intl, 'DateTimeFormat', callable)
define(DateTimeFormat.prototype, 'constructor', callable)

// Libraries test for the newer parts of `Intl`, which therefore stay absent. They take these two for granted.
define(intl, 'NumberFormat', NumberFormat)
define(intl, 'Collator', function () {
  throw unsupported('Intl.Collator')
})

// Without this class and this method, Luxon would let the weeks of every locale start on Monday.
class Locale {
  /** @param {string} tag */
  constructor(tag) {
    localeOf(String(tag))
  }

  getWeekInfo() {
    return { firstDay: 7, weekend: [6, 7], minimalDays: 1 }
  }
}
for (const name of ['baseName', 'language', 'region', 'toString']) {
  Object.defineProperty(Locale.prototype, name, {
    get() {
      throw unsupported(`${name} of Intl.Locale`)
    },
  })
}
define(intl, 'Locale', Locale)

/** The fields of `toLocaleString`, with the widths that Swedish gives them. */
const SWEDISH = {
  year: 'numeric',
  month: '2-digit',
  day: '2-digit',
  hour: '2-digit',
  minute: '2-digit',
  second: '2-digit',
  hourCycle: 'h23',
}

/** The format for each zone that was used. @type {Map<string, DateTimeFormat>} */
const swedishFormats = new Map()

/**
 * Returns a text such as `2030-03-31 09:00:00`. rrule finds a zone's offset in this way.
 *
 * @param {Date} date
 * @param {string} timeZone
 */
function inSwedish(date, timeZone) {
  if (Number.isNaN(date.getTime())) return 'Invalid Date'
  const format = swedishFormats.get(timeZone) ?? new DateTimeFormat('en-US', { ...SWEDISH, timeZone })
  swedishFormats.set(timeZone, format)
  return String(format.format(date)).replace(/^(\d+)\/(\d+)\/(\d+),/, '$3-$1-$2')
}

// These methods would ignore the zone, and a library such as dayjs would then compute a wrong time.
for (const name of /** @type {const} */ (['toLocaleString', 'toLocaleDateString', 'toLocaleTimeString'])) {
  const inUtc = Date.prototype[name]
  /** @this {Date} @param {Parameters<typeof inUtc>} args */
  function refusingZones(...args) {
    const zone = args[1]?.timeZone
    const hasOnlyZone = zone !== undefined && Object.keys(args[1] ?? {}).length === 1
    if (name === 'toLocaleString' && args[0] === 'sv-SE' && hasOnlyZone) return inSwedish(this, String(zone))
    // `@js-temporal/polyfill` probes the engine in this way while it loads. Any arguments would cause a warning.
    if (zone === 'UTC' && !Object.isFrozen(globalThis)) return inUtc.call(this)
    if (zone === undefined || zone === 'UTC') return inUtc.apply(this, args)
    throw new RangeError(
      `${name} cannot show the time zone ${zone} in a script: use Intl.DateTimeFormat, or the formats of Luxon or date-fns. The zones of dayjs need this method`,
    )
  }
  define(Date.prototype, name, refusingZones)
}
