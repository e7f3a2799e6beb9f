// Keeps the objects that outlive a call from carrying data to the next one. `draft/stored.rs` applies the same rules to scripts.
//
// After `state.cart = { ...EMPTY }`, the call's `state.cart.items` is the constant's own array, as in plain JavaScript. The contents of
// each stored object are therefore noted, and put back when the call ends. The state gets a copy.
//
// A change *before* the assignment cannot be undone. The noted contents are therefore kept for as long as their object lives, and storing
// it with other contents throws.
import { DEPTH_MAX, DRAFT_ERRORS } from './json-rules.js'
import { DRAFT, isLimited, isObject, isSettled } from './values.js'

// A call may have replaced these by the time at which its changes are undone.
const { defineProperty, deleteProperty, getOwnPropertyDescriptor, getPrototypeOf, ownKeys } = Reflect
const { is, isFrozen, keys } = Object
const { isArray } = Array
const getterOf = /** @type {any} */ (Object.prototype).__lookupGetter__

/** One call notes at most this many properties. */
const PROPERTIES_MAX = 1 << 16

/** One call looks at this many properties again, when it reads the objects that it has stored. */
const REREAD_MAX = 1 << 10

/** @typedef {Record<string, any>} Contents a shallow copy of an object or an array */

/** The contents with which each object was first stored, or `null` if it has been stored with others. @type {WeakMap<object, Contents | null>} */
const firstContents = new WeakMap()

/**
 * Returns a shallow copy of a plain object or array, or `undefined` for a value that no state can hold.
 *
 * @param {any} value
 * @returns {Contents | undefined}
 */
function contentsOf(value) {
  if (isArray(value))
    return value.length <= 64 && keys(value).length > value.length ? undefined : value.slice()
  const prototype = getPrototypeOf(value)
  if (prototype !== null && getPrototypeOf(prototype) !== null) return undefined
  return keys(value).some((key) => getterOf.call(value, key)) ? undefined : { ...value }
}

/**
 * Returns the present values in a stored object, unless it is too large to note.
 *
 * @param {any} object
 * @returns {any[]}
 */
const partsOf = (object) =>
  isArray(object) && object.length > PROPERTIES_MAX ? [] : Object.values(contentsOf(object) ?? {})

/** @param {Contents} one @param {Contents} other */
function areEqual(one, other) {
  if (isArray(one)) return one.length === other.length && one.every((item, i) => is(item, other[i]))
  const names = keys(one)
  const otherNames = keys(other)
  return (
    names.length === otherNames.length &&
    names.every((name, i) => name === otherNames[i] && is(one[name], other[name]))
  )
}

/** @param {any[]} items */
function hasHole(items) {
  for (let i = 0; i < items.length; i++) if (!(i in items)) return true
  return false
}

/** @param {any} value */
const isNotDraft = (value) => isObject(value) && value[DRAFT] === undefined

/** @param {object} object @returns {[string | symbol, PropertyDescriptor][]} */
const propertiesOf = (object) =>
  ownKeys(object).map((key) => [
    key,
    /** @type {PropertyDescriptor} */ (getOwnPropertyDescriptor(object, key)),
  ])

/** The objects that one call has stored in its draft, or has inherited through it. */
export class StoredObjects {
  /** @type {Map<any, Contents>} */
  #notes = new Map()
  #properties = 0
  #rereadProperties = 0
  #hasRefused = false
  /** @type {Map<object, any> | null} */
  #copies = null
  /** The built-in objects that the call has reached, each with its properties. @type {Map<object, ReturnType<typeof propertiesOf>> | null} */
  #builtIns = null

  get isEmpty() {
    return this.#notes.size === 0
  }

  /** Throws if the call has stored a changed constant. Only the leader refuses that, so a reducer must not be able to catch it. */
  check() {
    if (this.#hasRefused) throw new TypeError(DRAFT_ERRORS.constant)
  }

  /**
   * Notes the contents of a value that is being stored, and of all plain objects inside it.
   *
   * @param {any} value
   */
  note(value) {
    this.#noteAll(value)
    this.check()
  }

  /**
   * Notes the objects that the call has put into a stored value, which it now reads from its draft. After `state.carts = {}`, the draft
   * does not see the assignment `state.carts[user] = { ...EMPTY }`.
   *
   * @param {object} value
   */
  noteRead(value) {
    if (this.#rereadProperties >= REREAD_MAX || !this.#notes.has(value)) return
    const waiting = [value]
    while (this.#rereadProperties < REREAD_MAX && waiting.length > 0) {
      const parts = partsOf(waiting.pop())
      this.#rereadProperties += parts.length + 1
      for (const part of parts) {
        if (this.#notes.has(part)) waiting.push(part)
        else this.note(part)
      }
    }
  }

  /** Notes the objects that a failed call has put into those that it had stored. After a success, `copyOf` has done that. */
  noteLaterParts() {
    for (const object of Array.from(this.#notes.keys()))
      for (const part of partsOf(object)) this.#noteAll(part)
  }

  /** @param {any} value */
  #noteAll(value) {
    if (!isNotDraft(value)) return
    const waiting = [value]
    for (const object of waiting) {
      if (this.#properties >= PROPERTIES_MAX) return
      if (this.#notes.has(object) || isSettled(object) || (isArray(object) && object.length > PROPERTIES_MAX))
        continue
      const contents = contentsOf(object)
      if (contents === undefined) continue
      const first = firstContents.get(object)
      if (first === undefined) firstContents.set(object, contents)
      else if (first === null || !areEqual(first, contents)) {
        firstContents.set(object, null)
        this.#hasRefused ||= isLimited()
      }
      this.#notes.set(object, contents)
      const parts = Object.values(contents)
      this.#properties += parts.length + 1
      for (const part of parts) if (isNotDraft(part)) waiting.push(part)
    }
  }

  /**
   * Returns a copy of a stored value for the state, which may freeze it. Drafts, frozen parts and values that are not JSON remain.
   *
   * @param {any} value
   * @param {number} [depth]
   * @returns {any}
   */
  copyOf(value, depth = 0) {
    if (!isNotDraft(value) || isSettled(value) || depth > DEPTH_MAX) return value
    const known = (this.#copies ??= new Map()).get(value)
    if (known !== undefined) return known
    // The call may have put a constant into a plain object that it had stored before.
    if (!this.#notes.has(value)) this.note(value)
    // Copying a sparse array takes time in proportion to its length, and settling refuses it.
    if (isArray(value) && value.length > PROPERTIES_MAX && hasHole(value)) return value
    const copy = contentsOf(value)
    if (copy === undefined) return value
    this.#copies.set(value, copy)
    let isNeeded = !isFrozen(value)
    const copyPart = (/** @type {any} */ part, /** @type {any} */ key) => {
      const partCopy = this.copyOf(part, depth + 1)
      if (is(partCopy, part)) return
      defineProperty(copy, key, { value: partCopy })
      isNeeded = true
    }
    if (isArray(copy)) copy.forEach(copyPart)
    else for (const key of keys(copy)) copyPart(copy[key], key)
    if (!isNeeded) this.#copies.set(value, value)
    return isNeeded ? copy : value
  }

  /**
   * Notes a value that a draft has inherited. With `state.scores[player][game] = 1`, the player `constructor` or `__proto__` would
   * otherwise change the whole process.
   *
   * @param {any} builtIn
   */
  noteInherited(builtIn) {
    if (builtIn === undefined || (this.#builtIns ??= new Map()).has(builtIn)) return
    if (typeof builtIn !== 'function' && !isObject(builtIn)) return
    this.#builtIns.set(builtIn, propertiesOf(builtIn))
    this.noteInherited(builtIn.prototype)
  }

  /** Undoes the changes to built-in objects. Throws if there were any, as a script does, unless the action is committed. */
  restoreBuiltIns() {
    /** @type {string | symbol | undefined} */
    let changed
    for (const [builtIn, properties] of this.#builtIns ?? []) {
      const unknown = new Set(ownKeys(builtIn))
      for (const [key, property] of properties) {
        unknown.delete(key)
        const present = getOwnPropertyDescriptor(builtIn, key)
        if (present !== undefined && is(present.value, property.value) && present.get === property.get)
          continue
        defineProperty(builtIn, key, property)
        changed = key
      }
      for (const key of unknown) {
        deleteProperty(builtIn, key)
        changed = key
      }
    }
    this.#builtIns = null
    if (changed !== undefined && isLimited())
      throw new TypeError(
        `the property ${String(changed)} of a built-in object is read-only: a key such as __proto__ or constructor has led there`,
      )
  }

  /** Gives the stored objects the contents that they had when they were stored. */
  undo() {
    for (const [object, contents] of this.#notes) {
      if (areEqual(contents, object)) continue
      if (isArray(object)) Reflect.set(object, 'length', 0)
      for (const key of keys(object)) deleteProperty(object, key)
      for (const key of keys(contents))
        defineProperty(object, key, {
          value: contents[key],
          writable: true,
          enumerable: true,
          configurable: true,
        })
    }
  }
}
