'use strict'

/**
 * Why something was not done: an `Error` whose `code` is the word for programs. `rejected`, `failed`, `unknown_method`,
 * `never_proposed`, `unknown`, `not_visible`, `conflict`, `closed`, `undecided`, `forgotten`, `not_possible`, `not_held`, `history_failed` or `invalid`.
 *
 * @param {string} code
 * @param {string} message
 * @param {{ index?: number, data?: unknown, requestId?: string, methods?: string[], history?: object }} [more]
 */
const failure = (code, message, more = {}) => Object.assign(new Error(message), { code }, more)

module.exports = { failure }
