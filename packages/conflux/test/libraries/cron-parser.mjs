import 'conflux/zones'
import { CronExpressionParser } from 'cron-parser'
import { needsMutation } from './support/cases.mjs'

export const initialState = {
  job: { id: 'report', cron: '30 2 * * *', tz: 'Europe/Berlin', last: Date.UTC(2030, 2, 29, 12) },
}

const parsed = ({ id, cron, tz, last }) =>
  CronExpressionParser.parse(cron, { currentDate: last, tz, hashSeed: id })

export const cases = {
  'the next times across a change of the clocks'({ job }) {
    job.next = parsed(job)
      .take(4)
      .map((date) => date.toISOString())
  },
  'the previous time, and the last Friday'({ job }) {
    job.cron = '0 9 * * 5L'
    job.around = [parsed(job).prev().getTime(), parsed(job).next().getTime()]
  },
  'a hashed minute'({ job }) {
    job.cron = parsed({ ...job, cron: 'H 9 * * MON-FRI' }).stringify()
  },
  'an invalid expression'({ job }) {
    try {
      parsed({ ...job, cron: '61 * * * *' })
    } catch (error) {
      job.error = error.message
    }
  },
  'no hashSeed': needsMutation('`parse` of cron-parser without `hashSeed`', ({ job }) => {
    job.last = CronExpressionParser.parse(job.cron, { currentDate: job.last, tz: job.tz }).next().getTime()
  }),
}
