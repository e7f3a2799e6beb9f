import 'conflux/zones'
import { Temporal as Reference } from '@js-temporal/polyfill'
import { Temporal as Small } from 'temporal-polyfill'
import { needsMutation } from './support/cases.mjs'
import { aroundChanges, inChanges } from './support/zoned.mjs'

export { ZONED_STATE as initialState } from './support/zoned.mjs'

const ALIASES = [
  ['Asia/Calcutta', 'Asia/Kolkata'],
  ['US/Pacific', 'America/Los_Angeles'],
  ['Europe/Berlin', 'Europe/Oslo'],
]

const casesOf = (name, Temporal) => ({
  [`arithmetic of ${name}`]: aroundChanges((time, zone) => {
    const date = Temporal.Instant.fromEpochMilliseconds(time).toZonedDateTimeISO(zone)
    return [date, date.add({ days: 1 }), date.withPlainTime('09:00')]
  }),
  [`parsing of ${name}`]: inChanges((local, zone) =>
    ['earlier', 'later'].map((disambiguation) =>
      Temporal.ZonedDateTime.from(`${local}[${zone}]`, { disambiguation }),
    ),
  ),
  [`aliases of ${name}`](state) {
    state.equal = ALIASES.map(([one, other]) =>
      Temporal.ZonedDateTime.from(`2024-01-01[${one}]`).equals(`2024-01-01[${other}]`),
    )
  },
  [`days of ${name}`]: needsMutation(
    '`startOfDay` and `hoursInDay` of Temporal, for a day without a midnight',
    aroundChanges((time, zone) => {
      const date = Temporal.Instant.fromEpochMilliseconds(time).toZonedDateTimeISO(zone)
      return [date.startOfDay(), date.hoursInDay]
    }),
  ),
})

export const cases = {
  ...casesOf('temporal-polyfill', Small),
  ...casesOf('@js-temporal/polyfill', Reference),
}
