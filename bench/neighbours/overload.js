/** Offers a cluster more calls than it can run, and measures how they end. */
import { setTimeout as sleep } from 'node:timers/promises'
import { median, shown, spread } from '../launcher/figures.js'
import { fail } from '../launcher/processes.js'
import { METHOD_MS, calibrate, repeating } from './loads.js'
import { percentile, turnMs } from './report.js'
import { startRooms } from './rooms.js'

/** @typedef {{ outcome: string, sentAt: number, endedAt: number }} Answer `outcome` is `done`, an error's code, or `no answer` */

/** @typedef {(nth: number) => Promise<Answer>} Call */

/** @typedef {Awaited<ReturnType<typeof measureRound>>} Round */

const MUTATION_MS = 30
const ROOMS = 50

/** These callers keep the leader busy, and their calls stay far from the deadline. */
const CAPACITY_CALLERS = 9

/** The overload offers this multiple of the capacity. */
const FACTOR = 2.5

/** The overload lasts three times as long as a call's deadline. */
const OVERLOAD_MS = 30_000

/** A neighbour makes this many quick calls a second over HTTP, where it sees each refusal. A page's client may retry instead. */
const NEIGHBOUR_RATE = 10

const TARGET_PERCENT = { done: 80, unknown: 1 }

export const OVERLOAD_HEAD = [`HTTP callers offer ${FACTOR} times the capacity`, '']

/** Returns the rows of the table. @param {import('../launcher/options.js').Run} run */
export async function measureOverload(run) {
  const rounds = []
  while (rounds.length < run.rounds) rounds.push(await measureRound(run))
  return rowsOf(rounds)
}

/** Starts a new cluster, because the `unknown` calls of an earlier round may still run. @param {import('../launcher/options.js').Run} run */
async function measureRound({ conflux, scale }) {
  const rooms = await startRooms(conflux)
  try {
    const stepsPerMs = (await calibrate(rooms)) / METHOD_MS
    const args = [Math.ceil(stepsPerMs * MUTATION_MS)]
    const slowCall = callsTo(rooms.nodes, (nth) => ({ room: `busy-${nth % ROOMS}`, method: 'work', args }))
    const quickCall = callsTo(rooms.nodes, () => ({ room: 'neighbour', method: 'count', args: [] }))
    const measurePages = await rooms.openQuietRoom()

    /** @param {number} ms */
    async function measureNeighbours(ms) {
      const [http, pages] = await Promise.all([offer(quickCall, NEIGHBOUR_RATE, ms), measurePages(sleep(ms))])
      return { http, pages }
    }

    const quiet = await measureNeighbours(turnMs(scale))

    // The neighbours also call while the capacity is measured, so that their cost does not count as a loss under overload.
    const capacityMs = 2 * turnMs(scale)
    const [capacity] = await Promise.all([
      measureCapacity(slowCall, capacityMs),
      measureNeighbours(capacityMs),
    ])

    const ms = Math.max(1000, OVERLOAD_MS * scale)
    const begun = performance.now()
    const [answers, busy] = await Promise.all([offer(slowCall, FACTOR * capacity, ms), measureNeighbours(ms)])
    const doneRate = rateOfDone(answers, begun, begun + ms)
    const lateDoneRate = rateOfDone(answers, begun + (2 / 3) * ms, begun + ms)
    return { capacity, doneRate, lateDoneRate, answers, quiet, busy }
  } finally {
    rooms.stop()
  }
}

/** Spreads calls evenly over the nodes, and never retries one. @param {{ http: string }[]} nodes @param {(nth: number) => object} callOf @returns {Call} */
const callsTo = (nodes, callOf) => async (nth) => {
  const node = nodes[nth % nodes.length]
  const sentAt = performance.now()
  const outcome = await outcomeOf(node, callOf(nth)).catch(() => 'no answer')
  return { outcome, sentAt, endedAt: performance.now() }
}

/** @param {{ http: string }} node @param {object} call @returns {Promise<string>} */
async function outcomeOf(node, call) {
  const response = await fetch(`http://${node.http}/perform`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify(call),
  })
  const { error } = await response.json()
  return error?.code ?? 'done'
}

/** Returns the calls that are done in a second, when each caller waits for its answer. @param {Call} call @param {number} ms */
async function measureCapacity(call, ms) {
  /** @type {Answer[]} */
  const answers = []
  let sent = 0
  const caller = async () => answers.push(await call(sent++))
  const start = repeating(Array.from({ length: CAPACITY_CALLERS }, () => caller))
  const stop = await start()
  const begun = performance.now()
  await sleep(ms)
  await stop()
  const failed = answers.find(({ outcome }) => outcome !== 'done')
  if (failed) fail(`a call ended as "${failed.outcome}" before the overload, so the capacity is not known`)
  // The first calls create the rooms and the connections, so they do not count.
  const rate = rateOfDone(answers, begun + ms / 5, begun + ms)
  if (rate === 0) fail(`no call was done in ${ms} ms; raise --scale`)
  return rate
}

/** Sends `rate` calls a second, whether or not the earlier ones are answered. @param {Call} call @param {number} rate @param {number} ms */
async function offer(call, rate, ms) {
  const begun = performance.now()
  const answers = []
  // Each call has a fixed time, so a late timer does not lower the rate.
  for (let dueMs = 0; dueMs < ms; dueMs += 1000 / rate) {
    const waitMs = begun + dueMs - performance.now()
    if (waitMs > 0) await sleep(waitMs)
    answers.push(call(answers.length))
  }
  return Promise.all(answers)
}

/** Counts by the time of the answer. Otherwise a long queue would add its calls to the rate. @param {Answer[]} answers @param {number} from @param {number} to */
function rateOfDone(answers, from, to) {
  const done = answers.filter(({ outcome, endedAt }) => outcome === 'done' && endedAt >= from && endedAt < to)
  return (done.length / (to - from)) * 1000
}

/** @param {Answer[]} answers @param {string} code */
const endedAs = (answers, code) => answers.filter(({ outcome }) => outcome === code)

/** @param {Answer[]} answers */
const medianMs = (answers) => median(answers.map(({ sentAt, endedAt }) => endedAt - sentAt))

/** @param {Round[]} rounds */
function rowsOf(rounds) {
  /** @param {(round: Round) => number} figureOf @param {string} unit */
  const cell = (figureOf, unit) => spread(rounds.map(figureOf), unit)
  /** @param {(round: Round) => number} countOf */
  const total = (countOf) => shown(rounds.reduce((sum, round) => sum + countOf(round), 0))
  /** @param {string} code */
  const percentsOf = (code) =>
    rounds.map(({ answers }) => (100 * endedAs(answers, code).length) / answers.length)

  const done = rounds.map(({ doneRate, capacity }) => (100 * doneRate) / capacity)
  const unknown = percentsOf('unknown')
  const missed = []
  if (median(done) < TARGET_PERCENT.done) missed.push('done')
  if (median(unknown) >= TARGET_PERCENT.unknown) missed.push('unknown')

  const refusalMs = rounds
    .map(({ answers }) => endedAs(answers, 'never_proposed'))
    .filter((refused) => refused.length > 0)
    .map(medianMs)
  const otherOutcomes = new Set(rounds.flatMap(({ answers }) => answers.map(({ outcome }) => outcome)))
  for (const outcome of ['done', 'never_proposed', 'unknown']) otherOutcomes.delete(outcome)
  const httpCalls = total(({ busy }) => busy.http.length)
  const httpRefusals = total(({ busy }) => endedAs(busy.http, 'never_proposed').length)
  const httpUnknowns = total(({ busy }) => endedAs(busy.http, 'unknown').length)
  const pageCalls = total(({ busy }) => busy.pages.calls.length)
  const pageFailures = total(({ busy }) => busy.pages.failures)

  return [
    ['the capacity', cell(({ capacity }) => capacity, 'calls a second')],
    [`done, as a share of the capacity (target ${TARGET_PERCENT.done} %)`, spread(done, '%')],
    [
      'the same in the last third',
      cell(({ lateDoneRate, capacity }) => (100 * lateDoneRate) / capacity, '%'),
    ],
    ['calls that end as `never_proposed`', spread(percentsOf('never_proposed'), '%')],
    [`calls that end as \`unknown\` (target below ${TARGET_PERCENT.unknown} %)`, spread(unknown, '%')],
    ...[...otherOutcomes].map((code) => [`calls that end as \`${code}\``, spread(percentsOf(code), '%')]),
    ['the median time until a refusal', spread(refusalMs, 'ms')],
    [
      'a quiet caller over HTTP: delay at the median',
      cell(({ quiet, busy }) => medianMs(busy.http) - medianMs(quiet.http), 'ms'),
    ],
    ['its calls that are refused, in all rounds', `${httpRefusals} of ${httpCalls}`],
    ['its calls that end as `unknown`, in all rounds', `${httpUnknowns} of ${httpCalls}`],
    [
      'quiet pages: delay at the median',
      cell(({ quiet, busy }) => percentile(busy.pages, 0.5) - percentile(quiet.pages, 0.5), 'ms'),
    ],
    ['their calls that fail, in all rounds', `${pageFailures} of ${pageCalls}`],
    ['targets', missed.length > 0 ? `missed: ${missed.join(', ')}` : 'met'],
  ]
}
