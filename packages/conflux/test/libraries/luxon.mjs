import 'conflux/zones'
import { DateTime, Duration, IANAZone, Interval } from 'luxon'
import { failsInScripts, needsMutation } from './support/cases.mjs'
import { aroundChanges, inChanges } from './support/zoned.mjs'

export { ZONED_STATE as initialState } from './support/zoned.mjs'

/** The machine's locale would otherwise decide the results inside Node. */
const locale = 'en-US'

const at = (time, zone) => DateTime.fromMillis(time, { zone, locale })

const WORDS = {
  subject: "Luxon's names of zones, its `toHuman`, its `toLocaleString` with words, and its other locales",
  message: /a script cannot use/,
}

export const cases = {
  arithmetic: aroundChanges((time, zone) => {
    const date = at(time, zone)
    return [
      date.plus({ days: 1 }),
      date.startOf('day'),
      date.endOf('month'),
      date.set({ hour: 9 }),
      date.isInDST,
    ]
  }),
  formats: aroundChanges((time, zone) => at(time, zone).toFormat('ccc d LLLL yyyy HH:mm ZZ')),
  'diff and intervals': inChanges((local, zone) => {
    const start = at(Date.parse(`${local}Z`), zone).minus({ days: 1 })
    const end = start.plus({ days: 2 })
    return [
      end.diff(start, ['hours', 'minutes']),
      Interval.fromDateTimes(start, end)
        .splitBy({ days: 1 })
        .map((day) => day.toISO()),
    ]
  }),
  'Duration.toFormat'(state) {
    const durations = [0, 5_400_000, -5_400_000, 90_500, 4e9].map((ms) => Duration.fromMillis(ms, { locale }))
    state.texts = durations.map((duration) => [
      duration.toFormat('hh:mm'),
      duration.toFormat('d hh:mm:ss.SSS'),
      duration.toFormat('h', { floor: false }),
      duration.toFormat('hh:mm', { signMode: 'all' }),
    ])
  },
  'isWeekend and the weeks of en-US': aroundChanges((time, zone) => {
    const date = at(time, zone)
    return [date.isWeekend, date.localWeekday, date.startOf('week', { useLocaleWeeks: true })]
  }),
  'names of zones'(state) {
    state.valid = ['europe/berlin', 'US/Eastern', 'Mars/Olympus'].map((name) => IANAZone.isValidZone(name))
  },
  'the zones PST and IST'(state) {
    state.times = ['PST', 'IST'].map((zone) => at(Date.UTC(2030, 6, 1), zone).toISO())
  },
  // Luxon guesses the offset of a repeated hour from the present time, so the case starts from noon.
  fromISO: needsMutation(
    '`fromISO`, `fromFormat` and `fromObject` of Luxon',
    inChanges((local, zone) => [
      DateTime.fromISO(`${local.slice(0, 10)}T12:00`, { zone }),
      DateTime.fromFormat('31.03.2030 02:30', 'dd.MM.yyyy HH:mm', { zone, locale }),
      DateTime.fromObject({ year: 2030, month: 7, day: 1 }, { zone }),
    ]),
  ),
  "a zone's abbreviation": failsInScripts(WORDS, (state) => {
    state.text = at(0, 'America/New_York').toFormat('ZZZZ')
  }),
  toLocaleString: failsInScripts(WORDS, (state) => {
    state.text = at(0, 'Europe/Berlin').toLocaleString(DateTime.DATE_FULL)
  }),
  toHuman: failsInScripts(WORDS, (state) => {
    state.text = Duration.fromObject({ hours: 2 }, { locale }).toHuman()
  }),
  'the weekend of another locale': failsInScripts(WORDS, (state) => {
    state.isWeekend = at(0, 'Asia/Jerusalem').setLocale('he-IL').isWeekend
  }),
}
