'use strict'
// The outcome of running a method, and the lines in which `answers.rs` reads it.

const { MESSAGE_MAX } = require('../cjs/call-rules')
const { changeHashText } = require('./changes')
const { frameLines } = require('./thrown')

/** @typedef {{ kind: 'failed', message: string, at: string | null, stack?: string, reason?: 'limit' | 'room_required' }} Failure */

/**
 * `json` is that of the action or the rejection. `left` is the state that a mutation has left. `isSilent` marks a method that has returned
 * nothing at all.
 *
 * @typedef {Failure
 *   | { kind: 'rejected', json: string, message: string }
 *   | { kind: 'nothing', isSilent?: boolean }
 *   | Change} Decision
 */

/**
 * @typedef {{ kind: 'action', json: string, action: any }
 *   | { kind: 'mutation', json: string, action: any, left?: any }
 *   | { kind: 'removal', json: '', action: null }} Change a decision with an action
 */

/** @type {Decision} */
const NOTHING = { kind: 'nothing' }

/** @type {Change} */
const REMOVAL = { kind: 'removal', json: '', action: null }

/** @param {Decision} decision @returns {decision is Change} */
const isChange = (decision) => 'action' in decision

/** @param {Decision} decision */
const isRefusal = ({ kind }) => kind === 'rejected' || kind === 'failed'

/** The stack frames of code that throws on behalf of the container: Immer, drafts, the functions of a context, and built-ins. */
const FOREIGN_FRAMES = [
  /[\\/]node_modules[\\/]immer[\\/]/,
  /[\\/]cjs[\\/](?:call-rules|draft|schedule|stored|values)\.js/,
  /[\\/]conflux[\\/]lib[\\/](?:reach|rejection|mutations|script-only|weight)\.js/,
  /<anonymous>\)$/,
]

/** Returns the lines of an error's stack, without those of code that throws on behalf of the container. @param {unknown} error */
const framesOf = (error) =>
  frameLines(error).filter((line) => !FOREIGN_FRAMES.some((pattern) => pattern.test(line)))

/** @param {string} frame */
const placeIn = (frame) => /\(?((?:file:\/\/)?[^()\s]+:\d+):\d+\)?$/.exec(frame)?.[1]

/** Returns the file and the line in the container's own code that threw. @param {unknown} error */
const placeOf = (error) => placeIn(framesOf(error)[0] ?? '')

/** Returns the application's frames for a report, each on a line such as `append (words.js:3)`. @param {unknown} error */
function stackOf(error) {
  const frames = framesOf(error).flatMap((frame) => {
    const place = placeIn(frame)
    if (place === undefined || place.startsWith('node:') || frame.includes(__dirname)) return []
    const name = /^\s+at (.+?) \(/.exec(frame)?.[1] ?? '<anonymous>'
    return [`${name} (${place})`]
  })
  return frames.length === 0 ? undefined : frames.join('\n').toWellFormed()
}

/** @param {string} message @param {unknown} [error] @param {Failure['reason']} [reason] @returns {Failure} */
function failed(message, error, reason) {
  const text = message.length > MESSAGE_MAX ? `${message.slice(0, MESSAGE_MAX)}…` : message
  const at = placeOf(error)?.toWellFormed() ?? null
  return { kind: 'failed', message: text.toWellFormed(), at, stack: stackOf(error), reason }
}

/**
 * Returns the line of a decision. That of an action ends with its change hash, if it has one.
 *
 * @param {Decision} decision
 * @param {number} [changeHash]
 */
function lineOf(decision, changeHash = -1) {
  switch (decision.kind) {
    case 'nothing':
      return 'N'
    case 'removal':
      return 'X'
    case 'action':
      return `A${decision.json}${changeHash >= 0 ? changeHashText(changeHash) : ''}`
    case 'mutation':
      return `M${decision.json}`
    case 'rejected':
      return `R${decision.json}`
    case 'failed':
      return `F${JSON.stringify({ message: decision.message, at: decision.at, stack: decision.stack, reason: decision.reason })}`
  }
}

/**
 * Returns the line of a call that changes several rooms.
 *
 * @param {[room: string | null, line: string][]} parts
 */
const lineOfParts = (parts) => `P${JSON.stringify(parts)}`

module.exports = { NOTHING, REMOVAL, failed, isChange, isRefusal, lineOf, lineOfParts, placeOf, stackOf }
