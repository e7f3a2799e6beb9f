import 'conflux/zones'
import { Cron } from 'croner'
import { asJson, needsMutation } from './support/cases.mjs'

export const initialState = {
  job: { cron: '30 2 * * *', timezone: 'Europe/Berlin', last: Date.UTC(2030, 2, 29, 12) },
}

const cronOf = ({ cron, timezone }) => new Cron(cron, { timezone })

const RUNS = '`nextRun`, `nextRuns` and `previousRuns` of croner'

export const cases = {
  match({ job }) {
    job.matches = [0, 1].map((hour) => cronOf(job).match(new Date(Date.UTC(2030, 0, 1, hour, 30))))
  },
  previousRuns: needsMutation(RUNS, ({ job }) => {
    job.previous = asJson(cronOf(job).previousRuns(2, new Date(job.last)))
  }),
  nextRun: needsMutation(RUNS, ({ job }) => {
    job.last = cronOf(job).nextRun(new Date(job.last)).getTime()
  }),
  'nextRuns across a change of the clocks': needsMutation(RUNS, ({ job }) => {
    job.next = asJson(cronOf(job).nextRuns(4, new Date(job.last)))
  }),
}
