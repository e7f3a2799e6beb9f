// The instants and the local times at which the cases for time zones look. They lie around changes of the clocks.
import { asJson } from './cases.mjs'

/** The zones have an ordinary change, a change of half an hour, a change at midnight, a lost day, and an offset with minutes. */
const CHANGES = [
  { zone: 'Europe/Berlin', instant: '2030-03-31T01:00:00Z', local: '2030-03-31T02:30:00' },
  { zone: 'America/New_York', instant: '2030-11-03T06:00:00Z', local: '2030-11-03T01:30:00' },
  { zone: 'Australia/Lord_Howe', instant: '2030-10-05T15:30:00Z', local: '2030-10-06T02:15:00' },
  { zone: 'America/Sao_Paulo', instant: '2018-11-04T03:00:00Z', local: '2018-11-04T00:30:00' },
  { zone: 'Pacific/Apia', instant: '2011-12-30T10:00:00Z', local: '2011-12-30T12:00:00' },
  { zone: 'Asia/Kathmandu', instant: '1985-12-31T18:30:00Z', local: '1986-01-01T00:05:00' },
]

export const ZONED_STATE = { changes: CHANGES }

/** Returns a case that stores the results of `compute` for each zone a day before its change, just before it, and at it. */
export const aroundChanges = (compute) => (state) => {
  for (const change of state.changes) {
    const times = [-86_400_000, -1, 0].map((ms) => Date.parse(change.instant) + ms)
    change.results = asJson(times.map((time) => compute(time, change.zone)))
  }
}

/** Returns a case that stores the result of `compute` for each zone and a local time that the zone skips or repeats. */
export const inChanges = (compute) => (state) => {
  for (const change of state.changes) change.result = asJson(compute(change.local, change.zone))
}
