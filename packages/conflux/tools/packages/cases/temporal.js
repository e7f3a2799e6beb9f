import 'conflux/zones'
import { Temporal as Reference } from '@js-temporal/polyfill'
import { Temporal as Small } from 'temporal-polyfill'
import { aroundChanges, inChanges } from '../zoned.js'

const arithmetic = (Temporal) =>
  aroundChanges((time, zone) => {
    const date = Temporal.Instant.fromEpochMilliseconds(time).toZonedDateTimeISO(zone)
    return [date, date.add({ days: 1 }), date.withPlainTime('09:00')]
  })

const days = (Temporal) =>
  aroundChanges((time, zone) => {
    const date = Temporal.Instant.fromEpochMilliseconds(time).toZonedDateTimeISO(zone)
    return [date.startOfDay(), date.hoursInDay]
  })

const parsing = (Temporal) =>
  inChanges((local, zone) =>
    ['earlier', 'later'].map((disambiguation) =>
      Temporal.ZonedDateTime.from(`${local}[${zone}]`, { disambiguation }),
    ),
  )

const aliases = (Temporal) => () =>
  [
    ['Asia/Calcutta', 'Asia/Kolkata'],
    ['US/Pacific', 'America/Los_Angeles'],
    ['Europe/Berlin', 'Europe/Oslo'],
  ].map(([one, other]) => Temporal.ZonedDateTime.from(`2024-01-01[${one}]`).equals(`2024-01-01[${other}]`))

export default {
  aliases: aliases(Small),
  referenceAliases: aliases(Reference),
  arithmetic: arithmetic(Small),
  parsing: parsing(Small),
  referenceArithmetic: arithmetic(Reference),
  referenceParsing: parsing(Reference),
}

/** For a day without a midnight, both packages read the clock. */
export const inMethods = { days: days(Small), referenceDays: days(Reference) }
