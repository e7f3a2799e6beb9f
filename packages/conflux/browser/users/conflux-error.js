// The class of all errors of the users' client. `/users-offline.js` takes it from `/users.js`, so that `instanceof` works.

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
