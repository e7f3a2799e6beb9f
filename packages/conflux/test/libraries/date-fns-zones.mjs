import 'conflux/zones'
import { TZDate, tz } from '@date-fns/tz'
import { addDays, format, parseISO, startOfDay } from 'date-fns'
import { formatInTimeZone, fromZonedTime, getTimezoneOffset } from 'date-fns-tz'
import { failsInScripts } from './support/cases.mjs'
import { aroundChanges, inChanges } from './support/zoned.mjs'

export { ZONED_STATE as initialState } from './support/zoned.mjs'

/** Inside Node, the results near a change of the clocks depend on the machine's time zone. */
export const allowedWarning = /reduce depends on the time zone/

export const cases = {
  arithmetic: aroundChanges((time, zone) => [
    addDays(new TZDate(time, zone), 1),
    startOfDay(new TZDate(time, zone)),
  ]),
  formats: aroundChanges((time, zone) => format(new TZDate(time, zone), 'yyyy-MM-dd HH:mm xxx')),
  parsing: inChanges((local, zone) => parseISO(local, { in: tz(zone) })),
  'formats of date-fns-tz': aroundChanges((time, zone) => [
    formatInTimeZone(time, zone, 'yyyy-MM-dd HH:mm xxx'),
    getTimezoneOffset(zone, time),
  ]),
  'parsing of date-fns-tz': inChanges((local, zone) => fromZonedTime(local, zone)),
  "a zone's name": failsInScripts(
    { subject: '`toString` of a `TZDate`', message: /a script cannot use timeZoneName/ },
    (state) => {
      state.text = new TZDate(0, 'Europe/Berlin').toString()
    },
  ),
}
