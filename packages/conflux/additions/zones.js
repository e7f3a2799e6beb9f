// Adds time zones to a script that imports `conflux/zones`. Libraries find them through `Intl.DateTimeFormat`.

import { DateTimeFormat, unsupported } from './zones/format.js'

/** @param {object} object @param {string} name @param {unknown} value */
const define = (object, name, value) =>
  Object.defineProperty(object, name, { value, writable: true, configurable: true })

const intl = {}
define(globalThis, 'Intl', intl)

// The standard allows a call without `new`.
const callable = new Proxy(DateTimeFormat, { apply: (_, __, args) => new DateTimeFormat(args[0], args[1]) })
define(intl, 'DateTimeFormat', callable)
define(DateTimeFormat.prototype, 'constructor', callable)

/** @param {string} name */
const refusing = (name) =>
  function () {
    throw unsupported(`Intl.${name}`)
  }

// Libraries test for the newer parts of `Intl`, which therefore stay absent. They take these two for granted.
for (const name of ['Collator', 'NumberFormat']) define(intl, name, refusing(name))

// Without this class and this method, Luxon would let the weeks of every locale start on Monday.
const Locale = refusing('Locale')
define(Locale.prototype, 'getWeekInfo', Locale)
define(intl, 'Locale', Locale)

// These methods would ignore the zone, and a library such as dayjs would then compute a wrong time.
for (const name of /** @type {const} */ (['toLocaleString', 'toLocaleDateString', 'toLocaleTimeString'])) {
  const inUtc = Date.prototype[name]
  /** @this {Date} @param {Parameters<typeof inUtc>} args */
  function refusingZones(...args) {
    const zone = args[1]?.timeZone
    // `@js-temporal/polyfill` probes the engine in this way while it loads. Any arguments would cause a warning.
    if (zone === 'UTC' && !Object.isFrozen(globalThis)) return inUtc.call(this)
    if (zone === undefined || zone === 'UTC') return inUtc.apply(this, args)
    throw new RangeError(
      `${name} cannot show the time zone ${zone} in a script: use Intl.DateTimeFormat, or the formats of Luxon or date-fns. The zones of dayjs need this method`,
    )
  }
  define(Date.prototype, name, refusingZones)
}
