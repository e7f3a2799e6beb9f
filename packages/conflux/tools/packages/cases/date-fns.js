import {
  addBusinessDays,
  addMonths,
  differenceInCalendarDays,
  eachDayOfInterval,
  format,
  formatDistance,
  parse,
  parseISO,
  startOfWeek,
} from 'date-fns'
import { de } from 'date-fns/locale/de'

const day = parseISO('2030-01-31T10:30:00Z')

export default {
  arithmetic: () => [
    addMonths(day, 1),
    addBusinessDays(day, 3),
    startOfWeek(day),
    differenceInCalendarDays(day, 0),
    eachDayOfInterval({ start: 0, end: 2e8 }),
  ],
  formats: () => [
    format(day, 'EEEE, do MMMM yyyy HH:mm xxx'),
    format(day, 'PPPP', { locale: de }),
    formatDistance(day, 0),
  ],
  parsing: () => parse('05.03.2031', 'dd.MM.yyyy', day),
}
