/** The sizes of a run, its targets, and the rows of its tables. */
import { median, shown, spread } from '../launcher/figures.js'

/** @typedef {{ calls: number[], starts: number[], failures: number }} Turn the quiet room's latencies of calls and of effects, in milliseconds */

/** @typedef {{ quiet: Turn, busy: Turn, rate: number }} Round `rate` is the busy room's work in a second */

/** @typedef {Record<'count' | 'fillMs' | 'leaderBytes' | 'drainMs' | 'openAtKill' | 'failoverMs' | 'pauseMs' | 'repeats', number> & { halves: Round[] }} Backlog */

const TARGET_MS = { median: 25, p99: 100, effect: 1000 }

/** An effect that has not started after this long is no longer waited for. */
export const EFFECT_WAIT_MS = 10_000

/** @param {number} count @param {number} scale */
export const scaled = (count, scale) => Math.ceil(count * scale)

/** @param {number} scale */
export const turnMs = (scale) => Math.max(1000, 5000 * scale)

export const LEGEND = `
Three synced nodes run a script. The times are those of another room, whose pages call 100 times a second. A delay is the difference from the
quiet cluster in the same round. Figures are medians over the rounds, with their range; the effect is the slowest of its round.
`

export const LOAD_HEAD = [
  'the busy room',
  'quiet median',
  'quiet p99',
  `delay at the median (target ${TARGET_MS.median} ms)`,
  `delay at p99 (target ${TARGET_MS.p99} ms)`,
  `a new effect starts (target ${shown(TARGET_MS.effect)} ms)`,
  "the busy room's work a second",
  'targets',
]

export const BACKLOG_HEAD = ['backlog, measured once', '']

/** @param {Turn} turn @param {number} share */
export const percentile = ({ calls }, share) =>
  calls.toSorted((one, other) => one - other)[Math.floor(calls.length * share)]

/** @param {string} title @param {string} unit @param {Round[]} rounds */
export function loadRow(title, unit, rounds) {
  /** @param {number} share */
  const delays = (share) =>
    rounds.map(({ quiet, busy }) => percentile(busy, share) - percentile(quiet, share))
  const figures = {
    median: delays(0.5),
    p99: delays(0.99),
    effect: rounds.map(({ busy }) => Math.max(...busy.starts)),
  }
  const missed = /** @type {const} */ (['median', 'p99', 'effect']).filter(
    (name) => median(figures[name]) > TARGET_MS[name],
  )
  const failures = rounds.reduce((sum, { quiet, busy }) => sum + quiet.failures + busy.failures, 0)
  const problems = [...missed, ...(failures > 0 ? [`${failures} failed calls`] : [])]
  const late = figures.effect.filter((ms) => ms === Infinity).length
  return [
    title,
    ...[0.5, 0.99].map((share) =>
      spread(
        rounds.map(({ quiet }) => percentile(quiet, share)),
        'ms',
      ),
    ),
    spread(figures.median, 'ms'),
    spread(figures.p99, 'ms'),
    late > 0
      ? `not within ${EFFECT_WAIT_MS / 1000} s in ${late} of ${rounds.length} rounds`
      : spread(figures.effect, 'ms'),
    spread(
      rounds.map(({ rate }) => rate),
      unit,
    ),
    problems.length > 0 ? `missed: ${problems.join(', ')}` : 'met',
  ]
}

/** Returns the rows of both tables. @param {Backlog} backlog */
export const backlogRows = ({
  count,
  fillMs,
  leaderBytes,
  drainMs,
  openAtKill,
  failoverMs,
  pauseMs,
  repeats,
  halves,
}) => ({
  loads: halves.map((half, nth) =>
    loadRow(
      `backlog: ${shown(count)} effects drain, ${['before', 'after'][nth]} the leader is killed`,
      'outcomes',
      [half],
    ),
  ),
  backlog: [
    [`open ${shown(count)} effects while the receiver is down`, `${shown(fillMs / 1000)} s`],
    ["the leader's memory then", `${shown(leaderBytes / 1e6)} MB`],
    ['send and record all, including the election', `${shown(drainMs / 1000)} s`],
    ['effects a second', shown((count / drainMs) * 1000)],
    ['open when the leader is killed', shown(openAtKill)],
    ["from the kill to another room's first answer", `${shown(failoverMs)} ms`],
    ['the longest pause between two webhooks', `${shown(pauseMs)} ms`],
    ['repeated deliveries', shown(repeats)],
  ],
})
