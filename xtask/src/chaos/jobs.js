// A queue of mails. Each pending job is an effect, which the leader retries until it succeeds, fails for good, or runs out of time.
// It is `examples/jobs` with a reducer and the export `effects`, so it also runs on releases that have no mutations.

/** @typedef {{ to: string, subject: string, text: string }} Mail */
/** @typedef {{ pending: Record<string, { mail: Mail, until: number }>, dead: Record<string, { mail: Mail, error: string }>, sent: number }} State */
/** @typedef {import('conflux').Context<State>} Context */

/** `effects` lists all pending jobs after each change, so the queue has a limit. Dead letters count too, and are never dropped. */
const JOBS_MAX = 1000
const TEXT_LENGTH_MAX = 10_000
const HOUR_SECONDS = 3600

/** @type {State} */
export const initialState = { pending: {}, dead: {}, sent: 0 }

export const methods = {
  /** @param {Context} context @param {Mail} mail @param {number} [seconds] how long to keep trying */
  enqueue({ state, uuid, elapsed, reject }, mail, seconds = HOUR_SECONDS) {
    const { to, subject, text } = mail ?? {}
    if (typeof to !== 'string' || to.length > 254 || !/^[^\s@,;<>]+@[^\s@,;<>]+$/.test(to))
      return reject(`"to" must be one mail address, got ${JSON.stringify(to)}`)
    if (
      typeof subject !== 'string' ||
      typeof text !== 'string' ||
      subject.length + text.length > TEXT_LENGTH_MAX
    ) {
      return reject(`"subject" and "text" must be strings of at most ${TEXT_LENGTH_MAX} characters together`)
    }
    const unknown = Object.keys(mail).find((key) => !['to', 'subject', 'text'].includes(key))
    if (unknown !== undefined)
      return reject(`a mail has only "to", "subject" and "text", got ${JSON.stringify(unknown)}`)
    if (!Number.isInteger(seconds) || seconds < 1 || seconds > 168 * HOUR_SECONDS)
      return reject(`a job lasts from 1 second to a week, got ${JSON.stringify(seconds)}`)
    if (Object.keys(state.pending).length + Object.keys(state.dead).length >= JOBS_MAX)
      return reject(`the queue has ${JOBS_MAX} jobs; wait, or discard dead letters`)
    return { type: 'ENQUEUED', id: uuid(), mail, until: elapsed + seconds * 1000 }
  },

  /** The job gets a new id, so that a late outcome of the old effect cannot end it. @param {Context} context @param {string} id */
  retry: (context, id) => ({
    type: 'RETRIED',
    old: deadLetter(context, id),
    id: context.uuid(),
    until: context.elapsed + HOUR_SECONDS * 1000,
  }),

  /** @param {Context} context @param {string} id */
  discard: (context, id) => ({ type: 'DISCARDED', id: deadLetter(context, id) }),
}

export const internal = {
  /** The leader calls this with a job's outcome, only while the job is pending. @param {Context} _ @param {string} id @param {{ error?: string }} outcome */
  finished: (_, id, { error }) =>
    error === undefined ? { type: 'SENT', id } : { type: 'FAILED', id, error },
}

/** @param {State} state */
export function effects({ pending }) {
  return Object.fromEntries(
    Object.entries(pending).map(([id, { mail, until }]) => [
      id,
      { run: 'mail', args: mail, method: 'finished', until },
    ]),
  )
}

/** @param {State} state @param {any} action */
export function reduce(state, { type, id, old, mail, until, error }) {
  if (type === 'ENQUEUED') state.pending[id] = { mail, until }
  if (type === 'RETRIED') state.pending[id] = { mail: state.dead[old].mail, until }
  if (type === 'SENT') state.sent += 1
  if (type === 'FAILED') state.dead[id] = { mail: state.pending[id].mail, error }
  if (type === 'SENT' || type === 'FAILED') delete state.pending[id]
  if (type === 'RETRIED' || type === 'DISCARDED') delete state.dead[old ?? id]
}

/** @param {Context} context @param {string} id */
function deadLetter({ state, reject }, id) {
  return typeof id === 'string' && Object.hasOwn(state.dead, id)
    ? id
    : reject(`there is no dead letter ${JSON.stringify(id)}`)
}

/** Generates calls for `conflux sim`. @param {{ random: () => number }} context */
export const sample = ({ random }) => [
  'enqueue',
  { to: 'anna@example.com', subject: 'Hello', text: 'Hello' },
  1 + Math.floor(random() * 10),
]
