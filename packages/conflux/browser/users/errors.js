// The errors of the users' client.

/** An error with a machine-readable `code`. */
export class ConfluxError extends Error {
  /** @param {string} message @param {string} code @param {object} [more] */
  constructor(message, code, more) {
    super(message)
    this.name = 'ConfluxError'
    this.code = code
    Object.assign(this, more)
  }
}

/** @param {string} message */
export const invalid = (message) => new ConfluxError(message, 'invalid')

/** @param {unknown} value */
export const kindOf = (value) => (value === null ? 'null' : typeof value)

/** @param {string} subject @param {string} code @param {{ message?: string, data?: unknown }} details */
export function refusalOf(subject, code, { message = '', data }) {
  if (code === 'rejected') return new ConfluxError(message, code, data === undefined ? {} : { data })
  if (code === 'failed') return new ConfluxError(`${subject} failed or does not exist; the node's log has the reason`, code)
  return new ConfluxError(`${subject} may have taken effect; the cluster no longer knows`, 'unknown')
}
