// Plays the job queue. It has no view, so an operator enqueues. Half of the mails bounce, and their dead letters are retried or discarded.
import { forEach, operate, range } from './cluster.mjs'
import { Outcomes } from './outcomes.mjs'
import { receive } from './receiver.mjs'
import { expectEqual } from './report.mjs'

let jobs = new Outcomes()
let number = 0
/** The state before the receiver answered. @type {any} */
let peak = null

/** A retried job has a new id, and is accepted. */
const receiver = await receive(({ subject }, id) =>
  id in peak.pending && Number(subject) % 2 === 0 ? 422 : 204,
)
receiver.hold()

/** @param {string} subject */
const isDiscarded = (subject) => Number(subject) % 4 === 0

export const sizeMax = 1000
export const method = 'enqueue'

/** @param {any} state */
export const sizeOf = ({ pending, dead }) => Object.keys(pending).length + Object.keys(dead).length

/** @param {number} count */
export const grow = (count) =>
  forEach(range(count), () => {
    const subject = String((number += 1))
    return jobs.add(subject, operate('enqueue', [{ to: 'anna@example.com', subject, text: 'Hello' }]))
  })

/** @param {any} state */
export function check(state) {
  jobs.check(Object.values(state.pending).map(({ mail }) => mail.subject))
  peak = state
}

/** Lets all dead letters pile up before it removes them. @param {any} state */
export async function drain({ pending, dead }) {
  receiver.release()
  if (Object.keys(pending).length > 0) return
  await forEach(Object.entries(dead), ([id, { mail }]) => {
    expectEqual(`the receiver's answer for the dead letter ${id}`, receiver.effects.get(id)?.status, 422)
    return operate(isDiscarded(mail.subject) ? 'discard' : 'retry', [id])
  })
}

/** @param {any} state */
export function drained({ sent }) {
  const subjects = Object.values(peak.pending)
    .map(({ mail }) => mail.subject)
    .filter((subject) => !isDiscarded(subject))
  const accepted = new Set(
    [...receiver.effects.values()].filter(({ status }) => status === 204).map(({ data }) => data.subject),
  )
  expectEqual(
    'the mails that were never delivered',
    subjects.filter((subject) => !accepted.has(subject)),
    [],
  )
  expectEqual('the number of mails that are recorded as sent', sent - peak.sent, subjects.length)
  jobs = new Outcomes()
  receiver.hold()
}
