'use strict'
// Node's `Temporal.Now` reads the machine's clock directly, so code that replaces `Date` must replace it, too.

const instant = () => Temporal.Instant.fromEpochMilliseconds(Date.now())

/**
 * Returns a `Temporal.Now` with the clock of the global `Date`, whatever replaces it.
 *
 * @param {() => string} timeZoneId returns the local time zone
 * @returns {typeof Temporal.Now}
 */
function nowOfDate(timeZoneId) {
  /** @param {Temporal.TimeZoneLike} timeZone */
  const zonedDateTimeISO = (timeZone = timeZoneId()) => instant().toZonedDateTimeISO(timeZone)
  return {
    timeZoneId,
    instant,
    zonedDateTimeISO,
    plainDateTimeISO: (timeZone) => zonedDateTimeISO(timeZone).toPlainDateTime(),
    plainDateISO: (timeZone) => zonedDateTimeISO(timeZone).toPlainDate(),
    plainTimeISO: (timeZone) => zonedDateTimeISO(timeZone).toPlainTime(),
  }
}

module.exports = { nowOfDate }
