import 'conflux/zones'
import * as imported from 'rrule'
import { asJson, needsMutation } from './support/cases.mjs'

// Node loads the CommonJS build, whose exports it cannot name.
const { RRule, RRuleSet, datetime, rrulestr } = { ...imported }.default ?? imported

export const initialState = {
  weekly: 'DTSTART:20300128T090000Z\nRRULE:FREQ=WEEKLY;BYDAY=MO,TH;COUNT=5',
  zoned: 'DTSTART;TZID=Europe/Berlin:20300329T090000\nRRULE:FREQ=DAILY;COUNT=4',
  options: { freq: RRule.MONTHLY, bymonthday: [1, -1], count: 4 },
}

const SETS = '`RRuleSet` of rrule, and `rrulestr` of a text that gives a set'

export const cases = {
  'all, after and between'(state) {
    const rule = rrulestr(state.weekly)
    state.all = asJson(rule.all())
    state.next = rule.after(datetime(2030, 2, 1)).getTime()
    state.count = rule.between(datetime(2030, 2, 1), datetime(2030, 2, 10)).length
  },
  'options from the state'(state) {
    const rule = new RRule({ ...state.options, dtstart: datetime(2030, 1, 15, 9) })
    state.all = asJson(rule.all())
    state.texts = [rule.toString(), rule.toText()]
  },
  'a set with an exception': needsMutation(SETS, (state) => {
    const set = new RRuleSet()
    set.rrule(rrulestr(state.weekly))
    set.exdate(datetime(2030, 1, 31, 9))
    state.all = asJson(set.all())
  }),
  'a text with EXDATE': needsMutation(SETS, (state) => {
    state.all = asJson(rrulestr(`${state.weekly}\nEXDATE:20300131T090000Z`).all())
  }),
  'TZID across a change of the clocks'(state) {
    state.all = asJson(rrulestr(state.zoned).all())
  },
  'tzid at midnight'(state) {
    const rule = new RRule({
      freq: RRule.DAILY,
      count: 3,
      dtstart: datetime(2030, 11, 2, 4),
      tzid: 'America/New_York',
    })
    state.all = asJson(rule.all())
  },
  'no start': needsMutation('a rule of rrule without `dtstart`', (state) => {
    state.count = new RRule({ freq: RRule.DAILY, count: 3 }).all().length
  }),
}
