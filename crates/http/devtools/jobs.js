// Shows the jobs that mutations and operators have started with `each`.

import { update } from './app.js'
import { badge, card, code, h, link, muted, table } from './dom.js'
import { clip, count, json, plural, shortIds } from './values.js'

/**
 * @typedef {object} Job
 * @property {string} id
 * @property {string} room the starting room
 * @property {string} table
 * @property {Record<string, unknown>} conditions
 * @property {string} mutation
 * @property {string | null} cursor
 * @property {number} rooms
 * @property {number} rejected
 * @property {number} aside
 * @property {boolean} is_paused
 * @property {string | null} failure
 * @property {'open' | 'finished' | 'cancelled'} state
 */

/** @typedef {{open: number, paused: number, aside: number, listed: Job[]}} JobList */

/** @param {Job} job */
function stateBadge({ state, is_paused: isPaused }) {
  if (state === 'finished') return badge('finished', 'ok')
  if (state === 'cancelled') return badge('cancelled')
  return isPaused ? badge('paused', 'warn') : badge('open', 'info')
}

/** @param {Job} job */
function progress({ rooms, rejected, cursor, state }) {
  const counts = `${plural(rooms, 'room')} succeeded, ${count(rejected)} rejected`
  if (state !== 'open' || cursor === null) return counts
  return [counts, muted('up to ', code(shortIds(cursor)))]
}

/** @param {Job} job */
const row = (job) => [
  [h('strong', null, job.mutation), h('p', { class: 'muted effect-id' }, code(job.id))],
  link(shortIds(job.room), () => update({ room: job.room }), `job ${job.id}`),
  [code(job.table), ' ', json(job.conditions, 80)],
  progress(job),
  [
    stateBadge(job),
    ' ',
    job.aside > 0 && badge(`${plural(job.aside, 'room')} set aside`, 'bad'),
    job.failure !== null && h('p', { class: 'bad toned' }, clip(job.failure, 400)),
  ],
]

/**
 * Lists the leader's jobs, or those of one starting room. Returns `false` if there are none to show.
 *
 * @param {JobList} jobs
 * @param {string | null} room
 */
export function jobList({ open, listed }, room) {
  const shown = listed.filter((job) => room === null || job.room === room)
  const openCount = listed.filter((job) => job.state === 'open').length
  return (
    shown.length > 0 &&
    card(
      room === null ? ['Jobs', badge(`${count(open)} open`)] : 'Jobs that this room has started',
      table('Jobs', ['Mutation', 'Starting room', 'Rows', 'Progress', 'Status'], shown.map(row)),
      open > openCount &&
        muted(
          `The leader lists ${count(openCount)} of ${count(open)} open jobs, with failing ones first. `,
          code('conflux pending'),
          ' lists all.',
        ),
    )
  )
}
