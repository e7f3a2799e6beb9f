import 'conflux/zones'
import dayjs from 'dayjs'
import duration from 'dayjs/plugin/duration.js'
import isoWeek from 'dayjs/plugin/isoWeek.js'
import timezone from 'dayjs/plugin/timezone.js'
import utc from 'dayjs/plugin/utc.js'
import { failsInScripts } from './support/cases.mjs'

for (const plugin of [duration, isoWeek, timezone, utc]) dayjs.extend(plugin)

export const initialState = { due: '2030-01-31 10:30' }

/** Inside Node, the library computes in the machine's time zone. */
export const allowedWarning = /reduce depends on the time zone/

export const cases = {
  arithmetic(state) {
    state.days = dayjs(state.due).diff('2029-01-01', 'day')
    state.due = dayjs(state.due).add(1, 'month').endOf('week').toISOString()
  },
  formats(state) {
    state.texts = [
      dayjs(state.due).format('dddd D MMM YYYY h:mm A Z'),
      dayjs.utc(0).utcOffset(120).format(),
      dayjs.duration(90_000).toISOString(),
    ]
  },
  isoWeek(state) {
    state.week = dayjs(state.due).isoWeek()
  },
  tz: failsInScripts({ subject: '`tz` of dayjs', message: /a script cannot use timeZoneName/ }, (state) => {
    state.due = dayjs(state.due).tz('Europe/Berlin').format()
  }),
}
