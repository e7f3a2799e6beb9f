// States and actions are JSON. Other values are refused, with their path. New parts of a state are frozen.
// The browser store and nodes inside Node both use this file.
import { DEPTH_MAX, NOT_JSON, VALUE_WEIGHT } from './json-rules.js'

/** A value that JSON cannot hold. */
export class Unfit extends Error {}

/** The work on a value has exceeded the limit of `withinWeight`. */
export class TooHeavy extends RangeError {}

/**
 * The weight that the running work may still visit. A value can have one part many times, so nothing else bounds that work.
 *
 * `replaced` has the copy of each value that settling had to change, such as one that holds a draft, so that it is copied only once.
 *
 * @type {{ left: number, more?: () => number, replaced?: Map<object, object> }}
 */
let budget = { left: Infinity }

/**
 * Runs `work`, in which the functions of this file throw `TooHeavy` once they have visited more than `weight`.
 *
 * @template T
 * @param {number} weight
 * @param {() => T} work
 * @param {() => number} [more] returns a further weight. It is called only once the first is used up
 */
export function withinWeight(weight, work, more) {
  const outer = budget
  budget = { left: weight, more }
  try {
    return work()
  } finally {
    budget = outer
  }
}

/** Returns whether the running work has a limit. A committed action has none, because it must not fail. */
export const isLimited = () => budget.left !== Infinity

/** Counts one value with a text of this length, such as its key. @param {number} length */
export function weigh(length) {
  budget.left -= VALUE_WEIGHT + length
  if (budget.left >= 0) return
  budget.left += budget.more?.() ?? 0
  budget.more = undefined
  if (budget.left < 0) throw new TooHeavy('the value is far too large')
}

/** @param {unknown} value */
export const lengthOfText = (value) => (typeof value === 'string' ? value.length : 0)

/** The key under which a proxy of `draft.js` returns its draft. */
export const DRAFT = Symbol('draft')

/** The total size of the objects and arrays that were settled, and the largest one. The reader resets it. */
export const copies = { slots: 0, largest: 0, path: '' }

/** @param {number} size @param {string} path */
export function countCopy(size, path) {
  copies.slots += size
  if (size > copies.largest) Object.assign(copies, { largest: size, path })
}

/**
 * Frozen objects that were looked at, with all that is in them. Small ones are looked at again: that is quicker than to note them.
 *
 * @type {WeakSet<object>}
 */
const known = new WeakSet()

/** So many parts are few. */
const FEW = 8

/** @type {Record<string, any>} */
const NOTHING = Object.freeze(Object.create(null))

/** @param {any} value @returns {boolean} */
export const isObject = (value) => typeof value === 'object' && value !== null

/** Whether a text has no lone surrogate. Older browsers lack the method. @param {string} text @returns {boolean} */
export const isWellFormed = (text) => text.isWellFormed?.() ?? !/\p{Cs}/u.test(text)

/** @param {string} path @param {string} name */
export const inside = (path, name) =>
  /^[A-Za-z_$][\w$]*$/.test(name) ? `${path}.${name}` : `${path}[${JSON.stringify(name)}]`

/** Works for values of other realms, too. @param {unknown} value */
export const classOf = (value) => Object.prototype.toString.call(value).slice(8, -1)

/** @param {any} value @param {string} path @returns {never} */
function refuse(value, path) {
  /** @type {Record<string, string | undefined>} */
  const names = { ...NOT_JSON, number: String(typeof value === 'number' && value), Promise: 'a Promise' }
  const name =
    names[typeof value] ?? names[classOf(value)] ?? `an instance of ${value.constructor?.name || 'a class'}`
  throw new Unfit(`${name} at ${path}`)
}

/**
 * A state as JSON has it, frozen: `-0` becomes 0, and properties that are undefined are left out.
 *
 * @param {any} value
 * @param {any} before what was at its place, and is settled: most of a state is as it was
 * @param {string} path how errors call the value
 * @param {number} [depth]
 * @returns {any}
 */
export function settled(value, before, path, depth = 0) {
  weigh(lengthOfText(value))
  // A reducer may run again within one budget, and change the value in between.
  if (depth === 0) budget.replaced = undefined
  if (!isObject(value)) return scalar(value, path)
  if (value === before || known.has(value)) return value
  if (depth >= DEPTH_MAX) tooDeep(path)
  if (value[DRAFT] !== undefined) return value[DRAFT].settle(path, depth)
  const parts = Array.isArray(value) ? settledItems : settledProperties
  const next = budget.replaced?.get(value) ?? parts(value, isObject(before) ? before : NOTHING, path, depth)
  if (next !== value && depth > 1 && isLimited()) (budget.replaced ??= new Map()).set(value, next)
  return next
}

/** @param {any} value @param {string} path */
function scalar(value, path) {
  switch (typeof value) {
    case 'string':
      return isWellFormed(value) ? value : refuse(value, path)
    case 'number':
      return value - value === 0 ? value + 0 : refuse(value, path)
    case 'boolean':
      return value
    default:
      return value === null ? null : refuse(value, path)
  }
}

/** Returns whether a value is known to be frozen JSON. @param {object} value */
export const isSettled = (value) => known.has(value)

/** @param {string} path @returns {never} */
export function tooDeep(path) {
  throw new Unfit(`values nested more than ${DEPTH_MAX} deep, or a cycle, at ${path.slice(0, 80)}`)
}

/** Returns the value behind a draft that was only passed on, and `undefined` for all else. @param {any} value @param {number} depth */
export const untouched = (value, depth) => (isObject(value) ? value[DRAFT]?.untouched(depth) : undefined)

/** @param {object} value @param {number} parts @param {boolean} isLeaf @param {string} path @param {number} depth */
function freeze(value, parts, isLeaf, path, depth) {
  countCopy(parts, path)
  if (depth > 0 && (!isLeaf || parts > FEW)) known.add(value)
  return Object.freeze(value)
}

/** @param {any[]} value @param {any} before @param {string} path @param {number} depth */
function settledItems(value, before, path, depth) {
  let next = value
  let isLeaf = true
  // That of a match of a regular expression has more than its items. Long ones are not looked at: that would take too long.
  if (value.length <= 64 && Object.keys(value).length > value.length)
    throw new Unfit(`${NOT_JSON.namedItem} at ${path}`)
  for (let i = 0; i < value.length; i++) {
    const item = value[i]
    if (isObject(item)) isLeaf = false
    if (item !== undefined && Object.is(item, before[i])) continue
    if (item === undefined && !(i in value)) throw new Unfit(`${NOT_JSON.hole} at ${path}[${i}]`)
    const good = untouched(item, depth + 1) ?? settled(item, before[i], `${path}[${i}]`, depth + 1)
    if (Object.is(good, item)) continue
    if (next === value) next = value.slice()
    next[i] = good
  }
  return freeze(next, next.length, isLeaf, path, depth)
}

/** @param {any} value @param {any} before @param {string} path @param {number} depth */
function settledProperties(value, before, path, depth) {
  /** @type {Record<string, any>} */
  let next = isPlain(value, path) ? value : { ...value }
  let isLeaf = true
  const names = Object.keys(value)
  for (const name of names) {
    const property = value[name]
    if (isObject(property)) isLeaf = false
    if (Object.is(property, before[name]) && typeof property !== 'function' && property !== undefined)
      continue
    weigh(name.length - VALUE_WEIGHT)
    checkName(name, path)
    let good = untouched(property, depth + 1)
    if (good === undefined) {
      if (Object.getOwnPropertyDescriptor(value, name)?.get)
        throw new Unfit(`${NOT_JSON.getter} at ${inside(path, name)}`)
      if (property !== undefined) good = settled(property, before[name], inside(path, name), depth + 1)
    }
    if (good !== undefined && Object.is(good, property)) continue
    if (next === value) next = { ...value }
    if (good === undefined) delete next[name]
    else next[name] = good
  }
  return freeze(next, names.length, isLeaf, path, depth)
}

/** Whether it has the usual prototype, and not none. @param {any} value @param {string} path */
function isPlain(value, path) {
  const prototype = Object.getPrototypeOf(value)
  if (prototype === Object.prototype) return true
  if (prototype === null) return false
  // Another realm, as that of a test runner, has another `Object`.
  return Object.getPrototypeOf(prototype) === null || refuse(value, path)
}

/** @param {string} name @param {string} path */
export function checkName(name, path) {
  if (!isWellFormed(name)) throw new Unfit(`${NOT_JSON.key} at ${path}`)
  if (name === '__proto__') throw new Unfit(`a property called __proto__ at ${path}`)
}

/** A copy is made to be written as JSON, in which one character of a text can become six. */
const COPIED_TEXT_FACTOR = 4

/**
 * A copy of what JSON text of the value would be read as. The value stays the application's, which may change it later.
 *
 * @param {any} value
 * @param {string} path how errors call the value
 * @param {number} [depth]
 * @param {boolean} [isLossy] whether a lone surrogate becomes U+FFFD, in strings and in keys
 * @returns {any}
 */
export function copied(value, path, depth = 0, isLossy = false) {
  if (!isObject(value))
    return isLossy && typeof value === 'string' ? value.toWellFormed() : scalar(value, path)
  if (depth >= DEPTH_MAX) tooDeep(path)
  if (Array.isArray(value)) {
    const items = []
    for (let i = 0; i < value.length; i++) {
      const item = value[i]
      weigh(COPIED_TEXT_FACTOR * lengthOfText(item))
      if (item === undefined && !(i in value)) throw new Unfit(`${NOT_JSON.hole} at ${path}[${i}]`)
      items.push(isSimple(item) ? item : copied(item, `${path}[${i}]`, depth + 1, isLossy))
    }
    return items
  }
  isPlain(value, path)
  /** @type {Record<string, any>} */
  const copy = {}
  for (const name of Object.keys(value)) {
    const property = value[name]
    weigh(COPIED_TEXT_FACTOR * (name.length + lengthOfText(property)))
    const key = isLossy ? name.toWellFormed() : name
    checkName(key, path)
    if (property !== undefined)
      copy[key] = isSimple(property) ? property : copied(property, inside(path, key), depth + 1, isLossy)
  }
  return copy
}

/** Most values are: their paths need not be made. @param {any} value */
const isSimple = (value) =>
  typeof value === 'number'
    ? value - value === 0 && value !== 0
    : typeof value === 'string' && isWellFormed(value)

/** Returns a UUID of version 4 from four draws, as `Random::uuid` does in Rust. @param {() => number} random */
export function uuidOf(random) {
  const digits = Array.from({ length: 4 }, () =>
    Math.floor(random() * 2 ** 32)
      .toString(16)
      .padStart(8, '0'),
  ).join('')
  const variant = '89ab'[Number.parseInt(digits[16], 16) & 3]
  return `${digits.slice(0, 8)}-${digits.slice(8, 12)}-4${digits.slice(13, 16)}-${variant}${digits.slice(17, 20)}-${digits.slice(20)}`
}
