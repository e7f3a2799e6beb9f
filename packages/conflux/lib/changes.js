'use strict'
// Differences between two frozen states, found by identity: as a JSON patch for `/follow` or for a mutation, and as a short hash
// for the log.

const { LENGTH_MAX, TEXT_FACTOR } = require('../cjs/call-rules')
const { VALUE_WEIGHT } = require('../cjs/json-rules')
const { countCopy, isObject, lengthOfText } = require('../cjs/values')

/** Scanning an object of this many keys takes long enough to remember its changes instead. */
const WIDE = 256

/** The changes of this many versions of an object are remembered at least, and of twice as many at most. */
const VERSIONS = 256

/** The limits of a patch for clients and of the search for a shift in an array, as in `json_patch.rs`. */
const OPERATIONS_MAX = 1000
const RUN_MAX = 64
const MISSES_MAX = 8

/** A value that needs more operations than this may be cheaper to describe by `keep`, or to replace. */
const FEW_OPERATIONS = 64

/** An operation has at least this many characters besides its path. */
const OPERATION_LENGTH_MIN = 24

/** A patch that is certain to be longer than this is not written out. */
const TEXT_MAX = LENGTH_MAX * TEXT_FACTOR

/** The hash of an array covers this many changed items. */
const HASHED_ITEMS = 32

/**
 * The keys in which two objects may differ. The value is `false` for a key that was changed or removed, `true` for one that was appended,
 * and the next key for one that was inserted.
 *
 * @typedef {Map<string, boolean | string>} Keys
 */

/**
 * @typedef {object} Version the history of one wide object. It refers to no state, so it keeps none alive
 * @property {number} size
 * @property {Version | null} parent
 * @property {Keys} keys the changes since the parent
 * @property {number} ancestors
 */

/** @type {WeakMap<object, Version>} */
const versions = new WeakMap()

/** @param {object} value */
const sizeOf = (value) => (Array.isArray(value) ? value : Object.keys(value)).length

/**
 * Returns how many more keys or items `after` has than `before`.
 *
 * @param {any} before
 * @param {any} after
 * @param {Keys} keys
 */
function growthOf(before, after, keys) {
  if (Array.isArray(after)) return after.length - before.length
  let growth = 0
  for (const key of keys.keys())
    growth += Number(Object.hasOwn(after, key)) - Number(Object.hasOwn(before, key))
  return growth
}

/** Records a change in place. The keys of an array are the first and the last changed index. @param {any} before @param {any} after @param {Keys} keys @param {string} path */
function noteChange(before, after, keys, path) {
  const knownSize = Array.isArray(after) ? undefined : versions.get(before)?.size
  const size = knownSize === undefined ? sizeOf(after) : knownSize + growthOf(before, after, keys)
  countCopy(size, path)
  if (size >= WIDE) remember(before, after, keys, size)
}

/** @param {object} before @param {object} after @param {Keys} keys @param {number} size */
function remember(before, after, keys, size) {
  if (keys.size > OPERATIONS_MAX) return
  const sizeBefore = size - growthOf(before, after, keys)
  const parent = versions.get(before) ?? { size: sizeBefore, parent: null, keys: new Map(), ancestors: 0 }
  const version = { size, parent, keys, ancestors: parent.ancestors + 1 }
  versions.set(before, parent).set(after, version)
  if (version.ancestors < 2 * VERSIONS) return
  let oldest = parent
  for (let i = 1; i < VERSIONS; i++) oldest = oldest.parent ?? oldest
  oldest.parent = null
  version.ancestors = VERSIONS
}

/** Returns the remembered changes between two versions in their order, or `null`. @param {any} before @param {any} after */
function rememberedChanges(before, after) {
  const first = versions.get(before)
  const steps = []
  let version = first && versions.get(after)
  for (; version && version !== first; version = version.parent ?? undefined) steps.push(version.keys)
  return version === undefined ? null : steps.toReversed().flatMap((step) => Array.from(step))
}

/** Returns the start and the end of a range outside of which two arrays have the same items. @param {any[]} before @param {any[]} after */
function changedRange(before, after) {
  const indexes =
    after.length < WIDE ? undefined : rememberedChanges(before, after)?.map(([key]) => Number(key))
  return indexes === undefined
    ? [0, Infinity]
    : [Math.min(before.length, after.length, ...indexes), Math.max(...indexes) + 1]
}

/** @param {any} before @param {any} after @returns {Keys} */
function changedKeys(before, after) {
  const changes = rememberedChanges(before, after)
  if (changes === null) return scannedKeys(before, after)
  /** @type {Keys} */
  const keys = new Map()
  for (const [key, isAppended] of changes) {
    if (isAppended) keys.delete(key)
    if (!keys.has(key)) keys.set(key, isAppended)
  }
  return keys
}

/** JavaScript sorts these in front of all other keys. @param {string} key */
const isIndex = (key) => String(Number(key) >>> 0) === key && key !== '4294967295'

/** @param {any} before @param {any} after @returns {Keys} */
function scannedKeys(before, after) {
  const oldNames = Object.keys(before)
  const names = Object.keys(after)
  /** @type {Keys} */
  const keys = new Map()
  let at = 0
  /** The position of the first new key since the last kept one. */
  let added = -1
  let hasInserted = false
  for (let i = 0; i < names.length; i++) {
    const name = names[i]
    if (oldNames[at] !== name && (keys.has(name) || !Object.hasOwn(before, name))) {
      keys.delete(name)
      keys.set(name, true)
      if (added < 0 && !isIndex(name)) added = i
      continue
    }
    for (; oldNames[at] !== name; at++) keys.set(oldNames[at], false)
    at += 1
    hasInserted ||= added >= 0
    for (let j = added; j >= 0 && j < i; j++) keys.set(names[j], names[j + 1])
    added = -1
    if (before[name] !== after[name]) keys.set(name, false)
  }
  for (; at < oldNames.length; at++) keys.set(oldNames[at], false)
  if (names.length >= WIDE && !hasInserted && !versions.has(after))
    remember(before, after, keys, names.length)
  return keys
}

/** @param {any} object @param {string} key */
const own = (object, key) => (Object.hasOwn(object, key) ? object[key] : undefined)

/** @param {any} one @param {any} other */
const areSameKind = (one, other) =>
  isObject(one) && isObject(other) && Array.isArray(one) === Array.isArray(other)

/** Returns `true` only if both have the same JSON text. @param {any} one @param {any} other @returns {boolean} */
function isSame(one, other) {
  if (one === other || !areSameKind(one, other)) return one === other
  if (Array.isArray(one)) {
    if (one.length !== other.length) return false
    // `every` is several times as slow on a frozen array.
    for (let i = 0; i < one.length; i++) if (one[i] !== other[i] && !isSame(one[i], other[i])) return false
    return true
  }
  for (const [key, isAdded] of changedKeys(one, other))
    if (isAdded !== false || !isSame(one[key], own(other, key))) return false
  return true
}

/**
 * Returns the weight of a value, or some number above `limit`.
 *
 * @param {any} value
 * @param {number} limit
 * @param {number} [ofValue] what each value weighs besides its text
 * @returns {number}
 */
function weightOf(value, limit, ofValue = VALUE_WEIGHT) {
  let weight = ofValue + lengthOfText(value)
  if (Array.isArray(value))
    for (let i = 0; i < value.length && weight <= limit; i++)
      weight += weightOf(value[i], limit - weight, ofValue)
  else if (isObject(value))
    for (const key of Object.keys(value)) {
      weight += key.length + weightOf(value[key], limit - weight, ofValue)
      if (weight > limit) break
    }
  return weight
}

/**
 * Returns a lower bound of the length of a value's JSON with a comma, or some number above `limit`.
 *
 * @param {any} value
 * @param {number} limit
 */
const leastLength = (value, limit) => weightOf(value, limit, 2)

/**
 * Returns a lower bound of the length of an operation's JSON.
 *
 * @param {import('../cjs/patch').Change} operation
 */
const lengthOfOperation = ({ path, value }) =>
  OPERATION_LENGTH_MIN - 2 + path.length + leastLength(value, TEXT_MAX)

/** Returns a `keep` with the items that `after` has from `before`, and an `add` for each other item. @param {any[]} before @param {any[]} after @param {string} path */
function keeping(before, after, path) {
  /** The positions of each item, the first one last. @type {Map<unknown, number[]>} */
  const positions = new Map()
  for (let i = before.length - 1; i >= 0; i--) {
    const known = positions.get(before[i])
    if (known === undefined) positions.set(before[i], [i])
    else known.push(i)
  }
  /** @type {number[]} */
  const runs = []
  const added = []
  let end = -1
  for (const [index, value] of after.entries()) {
    const position = positions.get(value)?.pop()
    if (position === undefined) {
      added.push({ op: 'add', path: `${path}/${index}`, value })
      continue
    }
    if (position === end) runs[runs.length - 1] += 1
    else runs.push(position, 1)
    end = position + 1
  }
  return [{ op: 'keep', path, runs }, ...added]
}

/** A JSON patch under construction. It has the form that `json_patch.rs` describes. */
class Patch {
  /** @type {import('../cjs/patch').Change[]} */
  operations = []
  /** A lower bound of the length of their JSON. */
  #length = 0
  #lengthMax

  /** @param {number} [lengthMax] the only limit of a mutation's patch, which may use `keep` and replace objects. A patch for clients has none */
  constructor(lengthMax) {
    this.#lengthMax = lengthMax
  }

  get isTooLarge() {
    return this.#lengthMax === undefined
      ? this.operations.length > OPERATIONS_MAX
      : this.#length > this.#lengthMax
  }

  /** A lower bound of the length of a mutation's patch. */
  get length() {
    return this.#length
  }

  /** @param {import('../cjs/patch').Change} operation */
  #add(operation) {
    this.operations.push(operation)
    if (this.#lengthMax !== undefined) this.#length += lengthOfOperation(operation)
  }

  /** @param {any} before @param {any} after @param {string} path */
  compare(before, after, path) {
    if (before === after || this.isTooLarge) return
    if (!areSameKind(before, after)) return this.#add({ op: 'replace', path, value: after })
    const compareParts = Array.isArray(before)
      ? () =>
          this.#shorterOf(
            () => this.#items(before, after, path),
            () => keeping(before, after, path),
          )
      : () => this.#entries(before, after, path)
    // The state itself is compared in several steps, so only its caller may replace it.
    if (path === '') compareParts()
    else this.orWhole(path, () => after, compareParts)
  }

  /**
   * Calls `compare`. A mutation's patch replaces the value at `path` instead, if that is shorter.
   *
   * @param {string} path
   * @param {() => any} whole
   * @param {() => void} compare
   */
  orWhole(path, whole, compare) {
    this.#shorterOf(compare, (lengthMax) => {
      const value = whole()
      return leastLength(value, lengthMax) <= lengthMax ? [{ op: 'replace', path, value }] : undefined
    })
  }

  /**
   * Calls `usual`. If that adds many operations, a mutation's patch gets those of `other` instead, provided that they are shorter.
   *
   * @param {() => void} usual
   * @param {(lengthMax: number) => import('../cjs/patch').Change[] | undefined} other
   */
  #shorterOf(usual, other) {
    const start = this.operations.length
    const length = this.#length
    usual()
    if (
      this.#lengthMax === undefined ||
      (this.operations.length - start <= FEW_OPERATIONS && !this.isTooLarge)
    )
      return
    const lengthMax = this.isTooLarge ? this.#lengthMax : JSON.stringify(this.operations.slice(start)).length
    const others = other(lengthMax)
    if (others === undefined) return
    let otherLength = 0
    for (const operation of others) if (otherLength < lengthMax) otherLength += lengthOfOperation(operation)
    if (otherLength >= lengthMax || JSON.stringify(others).length >= lengthMax) return
    this.operations.length = start
    this.#length = length
    for (const operation of others) this.#add(operation)
  }

  /** @param {any} before @param {any} after @param {string} parent */
  #entries(before, after, parent) {
    for (const [key, isAdded] of changedKeys(before, after)) {
      if (this.isTooLarge) return
      const path = `${parent}/${key.replaceAll('~', '~0').replaceAll('/', '~1')}`
      const old = own(before, key)
      const value = own(after, key)
      if (old !== undefined && value !== undefined && isAdded === false) {
        this.compare(old, value, path)
        continue
      }
      if (old !== undefined) this.#add({ op: 'remove', path })
      if (value !== undefined)
        this.#add({
          op: 'add',
          path,
          value,
          before: typeof isAdded === 'string' ? isAdded : undefined,
        })
    }
  }

  /**
   * Walks through both arrays, at `i` and at `j`. Where they differ, it looks for a few removed or inserted items, behind which two items
   * match again. Without those, the item has changed in place. Paths use `j`, because the earlier operations have moved the items.
   *
   * @param {any[]} before
   * @param {any[]} after
   * @param {string} path
   */
  #items(before, after, path) {
    const range = differingRange(before, after)
    let i = range.start
    let j = range.start
    let failedSearches = 0
    while ((i < range.beforeEnd || j < range.afterEnd) && !this.isTooLarge) {
      /** The number of inserted items, which is negative for removed ones. */
      let shift = 0
      if (j === range.afterEnd) shift = -1
      else if (i === range.beforeEnd) shift = 1
      else if (!isSame(before[i], after[j])) {
        if (isSearchDue(failedSearches)) shift = shiftAt(before, after, i, j, range)
        failedSearches = shift === 0 ? failedSearches + 1 : 0
      }
      if (shift === 0) {
        if (before[i] !== after[j]) this.compare(before[i], after[j], `${path}/${j}`)
        i += 1
        j += 1
      }
      for (; shift < 0; shift++, i++) this.#add({ op: 'remove', path: `${path}/${j}` })
      for (; shift > 0; shift--, j++) this.#add({ op: 'add', path: `${path}/${j}`, value: after[j] })
    }
  }
}

/** @typedef {{ start: number, beforeEnd: number, afterEnd: number }} DifferingRange */

/**
 * Returns the part of two arrays between their equal beginnings and their equal ends.
 *
 * @param {any[]} before
 * @param {any[]} after
 * @returns {DifferingRange}
 */
function differingRange(before, after) {
  const [first, stop] = changedRange(before, after)
  let start = first
  let beforeEnd = Math.min(before.length, stop)
  let afterEnd = Math.min(after.length, stop)
  const hasItems = () => start < beforeEnd && start < afterEnd
  while (hasItems() && isSame(before[start], after[start])) start += 1
  while (hasItems() && isSame(before[beforeEnd - 1], after[afterEnd - 1])) {
    beforeEnd -= 1
    afterEnd -= 1
  }
  return { start, beforeEnd, afterEnd }
}

/** A search compares many items in depth, so the distance between searches doubles while they fail. @param {number} failures */
function isSearchDue(failures) {
  const isPowerOfTwo = (failures & (failures - 1)) === 0
  return failures < MISSES_MAX || isPowerOfTwo
}

/**
 * Returns how many items were inserted at `after[j]`, or the negative number of those removed at `before[i]`. Returns 0 if it finds neither.
 *
 * @param {any[]} before @param {any[]} after @param {number} i @param {number} j @param {DifferingRange} range
 */
function shiftAt(before, after, i, j, { beforeEnd, afterEnd }) {
  const matchAt = (/** @type {number} */ old, /** @type {number} */ now) =>
    old + 1 < beforeEnd &&
    now + 1 < afterEnd &&
    isSame(before[old], after[now]) &&
    isSame(before[old + 1], after[now + 1])
  if (matchAt(i + 1, j + 1)) return 0
  for (let run = 1; run <= RUN_MAX; run++) {
    if (matchAt(i + run, j)) return -run
    if (matchAt(i, j + run)) return run
  }
  return 0
}

/** Returns the patch as JSON, or `null` if sending the whole state is cheaper. @param {any} before @param {any} after */
function patchBetween(before, after) {
  const patch = new Patch()
  patch.compare(before, after, '')
  return patch.isTooLarge ? null : JSON.stringify(patch.operations)
}

/** @param {number} hash @param {number} value */
const mixed = (hash, value) => Math.imul(((hash << 13) | (hash >>> 19)) ^ value, 0x9e3779b1)

/** @param {string} text */
function hashOfText(text) {
  let hash = text.length
  for (let i = 0; i < text.length; i++) hash = mixed(hash, text.charCodeAt(i))
  return hash
}

const NO_ITEMS = Object.freeze(/** @type {any[]} */ ([]))
const NO_KEYS = Object.freeze({})

/**
 * Hashes the difference between two values: 0 if they are equal but for the order of keys, and odd otherwise. The result depends on
 * their JSON only. Logs contain it, so it must never change.
 *
 * @param {any} before @param {any} after @returns {number}
 */
function hashOfChange(before, after) {
  if (before === after) return 0
  // Versions of Node differ in the last digit of functions such as `Math.sin`.
  if (typeof after === 'number')
    return (
      ((mixed(1, after | 0) + (Number.isInteger(after) ? 0 : mixed(2, Math.fround(after % 1) * 2 ** 16))) <<
        1) |
      1
    )
  if (!isObject(after)) return (hashOfText(typeof after === 'string' ? after : `\0${after}`) << 1) | 1
  let differs = !areSameKind(before, after)
  const old = differs ? (Array.isArray(after) ? NO_ITEMS : NO_KEYS) : before
  let hash = 0
  if (Array.isArray(after)) {
    differs ||= old.length !== after.length
    hash = after.length - old.length
    const [start, stop] = changedRange(old, after)
    for (let i = start, found = 0; i < after.length && i < stop && found < HASHED_ITEMS; i++) {
      const change = old[i] === after[i] ? 0 : hashOfChange(old[i], after[i])
      if (change === 0) continue
      hash = mixed(mixed(hash, i), change)
      differs = true
      found += 1
    }
  } else {
    for (const key of differs ? Object.keys(after) : changedKeys(old, after).keys()) {
      const change = hashOfChange(own(old, key), own(after, key))
      if (change === 0) continue
      // A sum, because the order of the keys depends on how the change was found.
      hash = (hash + mixed(hashOfText(key), change)) | 0
      differs = true
    }
  }
  return differs ? mixed(hash, 3) | 1 : 0
}

/** Returns a 16-bit hash of an action's state change; 0 if the state is unchanged. @param {any} before @param {any} after */
function changeHashOf(before, after) {
  const hash = hashOfChange(before, after)
  return hash === 0 ? 0 : mixed(hash, 4) >>> 16 || 1
}

const BYTES = Array.from({ length: 256 }, (_, byte) =>
  byte.toString(2).padStart(8, '0').replaceAll('0', ' ').replaceAll('1', '\t'),
)

/** Writes a change hash as 16 spaces and tabs. Behind an action they leave it valid JSON for every reader of the log. @param {number} changeHash */
const changeHashText = (changeHash) => BYTES[changeHash >> 8] + BYTES[changeHash & 255]

module.exports = {
  Patch,
  TEXT_MAX,
  areSameKind,
  changeHashOf,
  changeHashText,
  changedKeys,
  changedRange,
  leastLength,
  noteChange,
  patchBetween,
  weightOf,
}
