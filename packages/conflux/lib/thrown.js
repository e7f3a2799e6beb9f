'use strict'
// Converts between errors and the texts of reports. A report's stack has one frame on each line, as in `append (src/app.ts:3)`.

const path = require('node:path')
const { fileURLToPath } = require('node:url')
const { causesText, thrownObjectText } = require('../cjs/call-rules')
const { isError, textOf, thrownText } = require('./error')

/** The node shortens both texts further. */
const TEXT_LENGTH_MAX = 4000

/** Matches the name of the error in a report's message. In a container's message, the function's name comes first. */
const ERROR_NAME = /^(?:room "(?:[^"\\]|\\.)*": )?(?:[^:\n]+: )??(\w*Error): /

/** Matches a name such as `PaymentDeclined`. It is tried second, because a function may have such a name, too. */
const OTHER_NAME = /^(?:room "(?:[^"\\]|\\.)*": )?(?:[^:\n]+: )??([A-Z]\w*): /

/** Matches a frame with a location. The groups are its function, its file, its line and its column. */
const FRAME = /^(?:(.*?) \()?(.+?):(\d+)(?::(\d+))?\)?$/

/** Longer lines are not frames, and would make that pattern slow. */
const FRAME_LENGTH_MAX = 1000

/** The folders whose frames are between the node and the application's function. */
const OWN_FOLDERS = new Set([__dirname, path.join(__dirname, '..', 'bin')])

/**
 * @param {string} text a line of a stack, with or without `at`
 */
function parsedFrame(text) {
  if (text.length > FRAME_LENGTH_MAX) return undefined
  const match = FRAME.exec(text.trim().replace(/^at (?:async )?/, ''))
  if (match === null) return undefined
  const [, name = '<anonymous>', file, line, column = '1'] = match
  return { name, file, line, column }
}

/**
 * Returns the frame for a report, or `undefined` if it is not the application's. Its path is relative, because each deploy has a new folder.
 *
 * @param {string} text
 */
function reportedFrame(text) {
  const frame = parsedFrame(text)
  if (frame === undefined) return undefined
  const file = frame.file.startsWith('file:') ? fileURLToPath(frame.file) : frame.file
  if (!path.isAbsolute(file) || OWN_FOLDERS.has(path.dirname(file))) return undefined
  const relative = path.relative(process.cwd(), file).replaceAll(path.sep, '/')
  return `${frame.name} (${relative}:${frame.line}:${frame.column})`
}

/**
 * Returns the lines of an error's stack that are frames.
 *
 * @param {unknown} error
 */
function frameLines(error) {
  const stack = textOf(error, 'stack')
  const message = textOf(error, 'message')
  // The message may have a user's text, whose lines must not become frames.
  const start = message.includes('\n') ? stack.indexOf(message) : -1
  const rest = start === -1 ? stack : stack.slice(start + message.length)
  return rest.split('\n').filter((line) => line.startsWith('    at '))
}

/**
 * @param {unknown} error
 */
const stackOf = (error) =>
  frameLines(error)
    .flatMap((line) => reportedFrame(line) ?? [])
    .join('\n')

/**
 * Returns the message for the report of anything that was thrown, with its causes.
 *
 * @param {unknown} error
 */
function reportedMessage(error) {
  const isObject = typeof error === 'object' && error !== null && !Array.isArray(error)
  if (isObject && !isError(error)) return `threw ${thrownObjectText(error)}, which is not an Error`
  return thrownText(error) + causesText(error)
}

/**
 * @param {string} text
 */
const bounded = (text) => text.slice(0, TEXT_LENGTH_MAX).toWellFormed()

/**
 * Describes anything that was thrown, as `thrown.rs` reads it. It never throws.
 *
 * @param {unknown} error
 * @returns {{ message: string, stack: string | null }}
 */
function describeThrown(error) {
  try {
    return { message: bounded(reportedMessage(error)), stack: bounded(stackOf(error)) || null }
  } catch {
    return { message: 'threw a value that cannot be read', stack: null }
  }
}

/**
 * Returns a line as V8 writes it. Sentry needs a column, and takes only a path that starts with a dot or a root for the application's.
 *
 * @param {string} text
 */
function engineFrame(text) {
  const frame = parsedFrame(text)
  if (frame === undefined) return undefined
  const { name, file, line, column } = frame
  const prefix = path.isAbsolute(file) || /^\.\.?\//.test(file) ? '' : './'
  return `    at ${name} (${prefix}${file}:${line}:${column})`
}

/**
 * Returns an `Error` with the name, the message and the stack of a report.
 *
 * @param {{ message: string, stack: string | null }} report
 */
function errorOfReport({ message, stack }) {
  const [prefix = '', name = 'Error'] = ERROR_NAME.exec(message) ?? OTHER_NAME.exec(message) ?? []
  const error = new Error(message.slice(prefix.length))
  Object.defineProperty(error, 'name', { value: name, writable: true, configurable: true })
  // A parser would take further lines of the message for frames.
  const head = `${name}: ${error.message.replaceAll(/[\n\r\u2028\u2029]/g, ' ')}`
  const frames = (stack ?? '').split('\n').flatMap((line) => engineFrame(line) ?? [])
  error.stack = [head, ...frames].join('\n')
  return error
}

module.exports = { describeThrown, errorOfReport, frameLines, reportedMessage }
