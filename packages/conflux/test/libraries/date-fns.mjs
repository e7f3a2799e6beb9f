import {
  addBusinessDays,
  addMonths,
  differenceInCalendarDays,
  eachDayOfInterval,
  format,
  formatDistance,
  isPast,
  parse,
  parseISO,
  startOfWeek,
} from 'date-fns'
import { de } from 'date-fns/locale/de'
import { asJson, needsMutation } from './support/cases.mjs'

export const initialState = { due: '2030-01-31T10:30:00Z' }

/** Inside Node, the library computes in the machine's time zone. */
export const allowedWarning = /reduce depends on the time zone/

export const cases = {
  arithmetic(state) {
    const due = parseISO(state.due)
    state.dates = asJson([addMonths(due, 1), addBusinessDays(due, 3), startOfWeek(due)])
    state.days = asJson(eachDayOfInterval({ start: 0, end: 2e8 }))
    state.age = differenceInCalendarDays(due, 0)
  },
  formats(state) {
    const due = parseISO(state.due)
    state.texts = [
      format(due, 'EEEE, do MMMM yyyy HH:mm xxx'),
      format(due, 'PPPP', { locale: de }),
      formatDistance(due, 0),
    ]
  },
  parsing(state) {
    state.due = parse('05.03.2031', 'dd.MM.yyyy', parseISO(state.due)).toISOString()
  },
  isPast: needsMutation('`isPast` of date-fns', (state) => {
    state.isPast = isPast(0)
  }),
}
