// Checks the arguments of the users' client. Each function throws the error `invalid`, unless it returns one.
import {
  ENVELOPE_BYTES,
  NAME_BYTES_MAX,
  bytesOf,
  fits,
  messageOf,
  roomProblem,
  socketUrlOf,
} from '../connection.js'
import { copied, isObject, isWellFormed } from '../values.js'
import { invalid, kindOf, overLimit } from './errors.js'

/** @param {{ room?: string }} options */
export const roomOf = ({ room }) => (room === undefined ? undefined : checkedRoom(room))

/** @param {{ presence?: boolean, fresh?: boolean }} options @returns {import('./view.js').Mode} */
export function modeOf({ presence = true, fresh = false }) {
  checkedSwitch('presence', presence)
  checkedSwitch('fresh', fresh)
  return { ...(!presence && { presence }), ...(fresh && { fresh }) }
}

/** @param {string} name @param {unknown} value */
export function checkedSwitch(name, value) {
  if (typeof value === 'boolean') return value
  throw invalid(`the option ${name} must be true or false, got ${kindOf(value)}`)
}

/** @param {unknown} latest */
export function checkedKey(latest) {
  if (latest === undefined) return latest
  if (typeof latest === 'string' || typeof latest === 'number') return String(latest)
  throw invalid(`the option latest must be a string or a number, got ${kindOf(latest)}`)
}

/** @param {string} room */
export function checkedRoom(room) {
  const problem = roomProblem(room)
  if (problem !== null) throw invalid(problem)
  return room
}

/** Older browsers lack `URL.canParse`. @param {string} text @param {string | undefined} base */
function parsedUrl(text, base) {
  try {
    return base === undefined ? new URL(text) : new URL(text, base)
  } catch {
    return null
  }
}

/** @param {string | URL} address */
export function socketUrl(address) {
  const text = String(address)
  // Other relative addresses are more likely a host without its scheme.
  const base = text.startsWith('/') ? globalThis.location?.href : undefined
  const url = parsedUrl(text, base)
  if (url === null || !/^(http|ws)s?:$/.test(url.protocol)) {
    throw invalid(
      `${JSON.stringify(text)} is not the address of a users' port; pass one such as http://127.0.0.1:3000`,
    )
  }
  return socketUrlOf(url)
}

/** @param {string} action @param {object} options @param {string[]} names */
export function checkOptions(action, options, names) {
  if (!isObject(options)) throw invalid(`the options of ${action} must be an object, got ${kindOf(options)}`)
  const unknown = Object.keys(options).find((name) => !names.includes(name))
  if (unknown !== undefined)
    throw invalid(`"${unknown}" is not an option of ${action}; the options are ${names.join(', ') || 'none'}`)
}

/** @param {import('./predictions.js').Predict} predict */
const isPredict = (predict) =>
  isObject(predict) && Object.values(predict).every((run) => run === undefined || typeof run === 'function')

/**
 * Returns a copy of the options `predict` and `predictIn` by room, or `null` if they are empty.
 *
 * @param {string | undefined} room that of the call
 * @param {{ predict?: import('./predictions.js').Predict, predictIn?: Record<string, import('./predictions.js').Predict> }} options
 * @returns {import('./predictions.js').Predictions | null}
 */
export function checkedPredictions(room, { predict = {}, predictIn = {} }) {
  if (!isPredict(predict))
    throw invalid(
      'the option predict must have a function for each view, as in { predict: { mine: (seats) => [...seats, 12] } }',
    )
  if (!isObject(predictIn) || Array.isArray(predictIn) || !Object.values(predictIn).every(isPredict)) {
    throw invalid(
      "the option predictIn must have the predictions for each room, as in { predictIn: { 'list/b': { items: (items) => [...items, item] } } }",
    )
  }
  // A select over all rooms may be open without a room.
  const all = new Map([room, undefined].map((key) => [key, { ...predict }]))
  for (const [other, its] of Object.entries(predictIn)) {
    if (room === undefined) throw invalid('the option predictIn needs a call in a room')
    const twice = Object.keys(its).find((view) => other === room && Object.hasOwn(predict, view))
    if (twice !== undefined)
      throw invalid(
        `the view ${twice} of the room ${JSON.stringify(room)} is in both predict and predictIn: keep one`,
      )
    all.set(checkedRoom(other), { ...all.get(other), ...its })
  }
  return [...all.values()].some((its) => Object.keys(its).length > 0) ? all : null
}

/** @param {number} timeout */
export function checkedTimeout(timeout) {
  if (typeof timeout === 'number' && timeout >= 1 && timeout < 2 ** 31) return timeout
  throw invalid(`a timeout must be a number of milliseconds from 1 to ${2 ** 31 - 1}, got ${String(timeout)}`)
}

/** @param {number} ttl */
export function checkedTtl(ttl) {
  if (typeof ttl === 'number' && ttl >= 1 && ttl <= 60_000) return Math.ceil(ttl)
  throw invalid(`the option ttl must be a number of milliseconds from 1 to 60000, got ${String(ttl)}`)
}

/**
 * Returns a copy of the arguments. Throws for those that JSON would change.
 *
 * @param {'view' | 'query' | 'perform' | 'enqueue' | 'signal' | 'signals'} action @param {string} name @param {any[]} args @returns {any[]}
 */
export function checkedArguments(action, name, args) {
  if (typeof name !== 'string')
    throw invalid(`${action} takes a name and an array of arguments, got ${kindOf(name)} as the name`)
  if (!isWellFormed(name) || !fits(name, NAME_BYTES_MAX)) {
    throw invalid(
      `a name must be well-formed text of at most ${NAME_BYTES_MAX} bytes, got ${JSON.stringify(name.slice(0, 40))}...`,
    )
  }
  if (!Array.isArray(args)) throw invalid(`the arguments of ${name} must be an array, got ${kindOf(args)}`)
  try {
    // This also limits the nesting, to less than the 128 levels of the node's parser.
    return copied(args, 'args')
  } catch (error) {
    throw invalid(`${name} cannot be called with ${messageOf(error)}`)
  }
}

/** Returns an error if a message would make the node close the socket. @param {string} name @param {string} json @param {number} messageBytes */
export function sizeError(name, json, messageBytes) {
  const max = messageBytes - ENVELOPE_BYTES
  return fits(json, max)
    ? null
    : overLimit(`the arguments of ${name} have ${bytesOf(json)} bytes as JSON; send at most ${max} at a time`)
}
