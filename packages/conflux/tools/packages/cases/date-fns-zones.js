import 'conflux/zones'
import { TZDate, tz } from '@date-fns/tz'
import { addDays, format, parseISO, startOfDay } from 'date-fns'
import { formatInTimeZone, fromZonedTime, getTimezoneOffset } from 'date-fns-tz'
import { aroundChanges, inChanges } from '../zoned.js'

export default {
  arithmetic: aroundChanges((time, zone) => [
    addDays(new TZDate(time, zone), 1),
    startOfDay(new TZDate(time, zone)),
  ]),
  formats: aroundChanges((time, zone) => format(new TZDate(time, zone), 'yyyy-MM-dd HH:mm xxx')),
  parsing: inChanges((local, zone) => parseISO(local, { in: tz(zone) })),
  olderFormats: aroundChanges((time, zone) => [
    formatInTimeZone(time, zone, 'yyyy-MM-dd HH:mm xxx'),
    getTimezoneOffset(zone, time),
  ]),
  olderParsing: inChanges((local, zone) => fromZonedTime(local, zone)),
}
