import dayjs from 'dayjs'
import duration from 'dayjs/plugin/duration.js'
import isoWeek from 'dayjs/plugin/isoWeek.js'
import utc from 'dayjs/plugin/utc.js'

for (const plugin of [duration, isoWeek, utc]) dayjs.extend(plugin)

export default {
  arithmetic: () => [
    dayjs('2030-01-31').add(1, 'month').endOf('week'),
    dayjs('2030-03-01').diff('2029-01-01', 'day'),
  ],
  formats: () => [
    dayjs('2030-01-31 10:30').format('dddd D MMM YYYY h:mm A Z'),
    dayjs.utc(0).utcOffset(120).format(),
    dayjs.duration(90_000).toISOString(),
  ],
}

/** The plugin reads the clock, which works only in a method. */
export const inMethods = { week: () => dayjs(0).isoWeek() }
