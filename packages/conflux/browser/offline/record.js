// The stored form of a user's outbox, and the rules for changing it. All tabs change it, each time in one atomic update.
import { CALLS_MAX, bytesOf, randomHex } from '../connection.js'

/** @typedef {{ outcome: string, message?: string, data?: unknown, reason?: string, at?: string, id?: string }} Outcome as in a node's answer */

/**
 * @typedef {object} StoredCall
 * @property {number} number
 * @property {string} tag a random text that identifies the call before it has a number
 * @property {string} body the fields `room`, `method` and `args`, as a JSON object
 * @property {boolean | undefined} [isHeld] whether its tab was still checking the token's user when it was made
 * @property {string} [since] the cluster's time before any tab first sent the call
 * @property {Outcome} [answer] absent while the call waits
 */

/**
 * @typedef {object} OutboxRecord
 * @property {1} layout
 * @property {string} id identifies the outbox in the cluster
 * @property {string | null} caller the user whom a node has first welcomed with it
 * @property {number} next the number of the next call
 * @property {StoredCall[]} calls in the order of their numbers
 */

/** The limit for the calls that wait or have failed. Each change rewrites the whole record. */
export const OUTBOX_BYTES_MAX = 1 << 20

/** A stored value that is older than a done call needs that call's prediction. These limits hold for such calls. */
const DONE_MAX = 200
const DONE_LENGTH_MAX = 1 << 18

/** The approximate size of a call's other fields. */
const CALL_BYTES = 100

/** @type {Outcome} */
export const UNKNOWN = { outcome: 'unknown' }

/** @returns {OutboxRecord} */
export const newRecord = () => ({ layout: 1, id: randomHex(16), caller: null, next: 1, calls: [] })

/** Returns `null` if the record is missing or damaged. @param {string | undefined} text @returns {OutboxRecord | null} */
export function parseRecord(text) {
  const record = parsed(text)
  if (record?.layout > 1)
    throw new Error('a newer release of conflux has written the outbox; reload the page')
  const isWhole = record?.layout === 1 && typeof record.id === 'string' && Number.isInteger(record.next)
  return isWhole && Array.isArray(record.calls) ? { ...record, calls: record.calls.filter(isCall) } : null
}

/** @param {any} call */
const isCall = (call) => Number.isInteger(call?.number) && typeof call.body === 'string'

/** Returns the fields of a call, or `null` if its text is damaged. @param {string} body @returns {{ room?: string, method: string, args: any[] } | null} */
export function fieldsOf(body) {
  const fields = parsed(body)
  return typeof fields?.method === 'string' && Array.isArray(fields.args) ? fields : null
}

/** Returns `null` for a text that is missing or is not JSON. @param {string | undefined} text @returns {any} */
export function parsed(text) {
  try {
    return JSON.parse(text ?? 'null')
  } catch {
    return null
  }
}

/** @param {{ answer?: Outcome }} call */
export const isWaiting = (call) => call.answer === undefined

/** Whether a call waits, and no tab can have sent it. @param {StoredCall} call */
export const isUnsent = (call) => isWaiting(call) && call.since === undefined

/** @param {{ answer?: Outcome }} call */
export const isDone = (call) => call.answer?.outcome === 'done'

/** @param {{ answer?: Outcome }} call */
export const hasFailed = (call) => !isWaiting(call) && !isDone(call)

/** Returns the highest number among some calls, or 0. @param {OutboxRecord | null} record @param {(call: StoredCall) => boolean} isCounted */
export const highest = (record, isCounted) =>
  (record?.calls ?? []).reduce((last, call) => (isCounted(call) ? call.number : last), 0)

/** Returns the size of the calls that count towards the limit. @param {OutboxRecord} record */
export const bytesIn = ({ calls }) =>
  calls.reduce((sum, call) => (isDone(call) ? sum : sum + bytesOfCall(call.body)), 0)

/** @param {string} body */
export const bytesOfCall = (body) => bytesOf(body) + CALL_BYTES

/** Appends a call, and returns its number. @param {OutboxRecord} record @param {StoredCall} call */
export function add(record, { tag, body, isHeld }) {
  const number = record.next
  record.next += 1
  record.calls.push({ number, tag, body, isHeld })
  return number
}

/** Returns the waiting calls that a node accepts now, from the oldest on. @param {OutboxRecord} record */
export function windowOf(record) {
  const waiting = record.calls.filter(isWaiting)
  return waiting.filter((call) => call.number < waiting[0].number + CALLS_MAX)
}

/** Stores a call's outcome, unless another tab has stored one. @param {OutboxRecord} record @param {number} number @param {Outcome} answer */
export function settle(record, number, answer) {
  const call = record.calls.find((other) => other.number === number)
  if (call === undefined || !isWaiting(call)) return
  call.answer = answer

  const done = record.calls.filter(isDone)
  let length = done.reduce((sum, { body }) => sum + body.length, 0)
  // The last one stays, because its number is a lower bound for every live value.
  while (done.length > DONE_MAX || (done.length > 1 && length > DONE_LENGTH_MAX)) {
    const [oldest] = done.splice(0, 1)
    length -= oldest.body.length
    record.calls.splice(record.calls.indexOf(oldest), 1)
  }
}

/**
 * Repairs a record that is an old copy, as on a phone that was restored. The cluster has then decided numbers that the record has
 * not sent, and would answer a new call with the outcome of an old one.
 *
 * @param {OutboxRecord} record as read after the node has reported `last`
 * @param {number} last the number of the outbox's last decided call
 */
export function catchUp(record, last) {
  record.next = Math.max(record.next, last + 1)
  for (const call of record.calls)
    if (call.number <= last && call.since === undefined) call.answer ??= UNKNOWN
}
