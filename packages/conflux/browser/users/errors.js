// The errors of the users' client.
import { explanationOf } from '../connection.js'
import { ConfluxError } from './conflux-error.js'

/** @param {string} message */
export const invalid = (message) => new ConfluxError(message, 'invalid')

/** @param {unknown} value */
export const kindOf = (value) => (value === null ? 'null' : typeof value)

/** @param {string} message */
export const overLimit = (message) => new ConfluxError(message, 'invalid', { reason: 'limit' })

/**
 * Returns the error of a call that an obstacle has ended.
 *
 * @param {string} method @param {import('../connection.js').Obstacle} obstacle @param {boolean} mayRun whether an earlier copy may take effect
 */
export function obstacleError(method, obstacle, mayRun) {
  const why = explanationOf(obstacle, mayRun)
  if (mayRun)
    return new ConfluxError(
      `${method} may take effect by an earlier try, but now ${why}`,
      'unknown',
      obstacle,
    )
  return new ConfluxError(`${method} has no effect, because ${why}`, 'never_proposed', obstacle)
}

/** The message for each `reason` of a failure. @type {Record<string, string | undefined>} */
const REASONS = {
  unknown_method: 'names no mutation for users, or has wrong arguments; the page may be outdated',
  unknown_view: 'does not exist; the page may be outdated',
  unknown_signal: 'does not exist in this room; the page may be outdated',
  unknown_kind: "was given a room of no known kind; a room's name starts with its kind, as in KIND/ID",
  room_required: 'needs a room; pass the option room',
  no_rooms: 'was given a room, but the application has none',
  room_full: 'was refused, because its room is full',
  too_many_rooms: 'was refused, because no more rooms can be created',
  limit: 'exceeded a limit of time, memory or size',
  behind: "is a select, and the node's tables are behind or being built",
  forgotten: 'had no effect, and the cluster no longer remembers why',
}

/**
 * Returns an integer in a value that is beyond the safe range, and that JSON writes in digits.
 *
 * @param {unknown} value
 * @returns {unknown}
 */
function unsafeIntegerIn(value) {
  if (typeof value === 'object' && value !== null)
    return Object.values(value).map(unsafeIntegerIn).find(Boolean)
  const size = typeof value === 'number' ? Math.abs(value) : 0
  return size > Number.MAX_SAFE_INTEGER && size < 1e21 ? value : undefined
}

/**
 * @param {string} subject
 * @param {string} code
 * @param {{ message?: string, data?: unknown, reason?: string, at?: string, id?: string }} details
 * @param {unknown} [args] those of the refused call
 */
export function refusalOf(subject, code, { message = '', data, reason, at, id }, args) {
  // A container in JavaScript never accepts such a number, so no earlier try has run. The node hides whether the method exists.
  const number = reason === 'unknown_method' ? unsafeIntegerIn(args) : undefined
  if (number !== undefined)
    return overLimit(
      `${subject} cannot take the number ${number}, which may have been rounded: pass it as a string`,
    )
  if (code === 'rejected') return new ConfluxError(message, code, data === undefined ? {} : { data })
  if (code === 'never_proposed')
    return new ConfluxError(`${subject} was not sent, because the user has changed`, code)
  if (code === 'failed') {
    // Only a node in development sends the message.
    const what = message
      ? `failed: ${message}${at ? ` at ${at}` : ''}`
      : (REASONS[reason ?? ''] ?? "failed; the node's log has the reason")
    const more = { ...(reason && { reason }), ...(at && { at }), ...(id && { id }) }
    return new ConfluxError(`${subject} ${what}${id ? ` (failure ${id})` : ''}`, code, more)
  }
  return new ConfluxError(`${subject} may have taken effect; the cluster no longer knows`, 'unknown')
}
