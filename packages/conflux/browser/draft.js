// Runs a reducer by the rules of scripts: it gets a draft of the state, and either changes it or returns a new state.
// The browser store and nodes inside Node both use this file.
//
// A state is a tree. Each path has its own draft, even if two paths lead to one frozen object.
import { DEPTH_MAX, DRAFT_ERRORS, NOT_JSON } from './json-rules.js'
import { shallowCopy } from './patch.js'
import { StoredObjects } from './stored.js'
import {
  DRAFT,
  TooHeavy,
  Unfit,
  checkName,
  classOf,
  inside,
  isObject,
  settled,
  tooDeep,
  untouched,
  weigh,
} from './values.js'

/**
 * @typedef {object} DraftOptions
 * @property {(state: any, recipe: (draft: any) => any) => any} [reducedByImmer] is tried first for a recipe, and returns `undefined` if it fails
 * @property {() => void} [onStored] is called after a run that has stored a plain object or array
 * @property {(before: object, after: object, keys: Map<string, boolean>, path: string) => void} [onChange] is called for each object that was changed
 *   in place, with the keys that may differ. The value of a key says whether it was appended. An array has its first and last changed index
 */

/** @typedef {'draft' | 'frozen' | 'recipe'} Mode how drafts appear to Immer: not at all, as frozen values, or as its own drafts */

/** Immer reads this key to test whether a value is one of its drafts. */
const IMMER = Symbol.for('immer-state')

/** Ends a run in which Immer has tested a draft. */
const USES_IMMER = new Error('the reducer uses Immer')

/** The drafts of one run of a reducer. */
class Scope {
  isOver = false
  usesImmer = false
  /** The number of drafts that were changed, and how many of those the result contains. */
  changed = 0
  kept = 0
  stored = new StoredObjects()

  /** @param {DraftOptions} options @param {Mode} mode */
  constructor({ onChange, onStored }, mode) {
    this.onChange = onChange
    this.onStored = onStored
    this.mode = mode
  }

  checkWritable() {
    if (this.mode === 'frozen') throw new TypeError('the state is read-only in a reducer that uses Immer')
  }
}

/** The handler of a proxy that shows a frozen value, and copies it on the first write. */
class Draft {
  /** @type {any} */
  copy = null
  /** @type {any} */
  result = null
  isChanged = false
  isSettling = false
  /** Whether the function has got all keys, as every way to copy an object does. */
  isListed = false
  /** Whether the copy is the proxy's target, which the reducer may have frozen. */
  isPinned = false

  /** @param {any} base @param {Scope} scope @param {number} depth @param {object} target */
  constructor(base, scope, depth, target) {
    this.base = base
    this.scope = scope
    this.depth = depth
    this.proxy = new Proxy(target, /** @type {any} */ (this))
  }

  /** Returns the value that holds the present keys. */
  source() {
    if (this.scope.isOver) {
      throw new TypeError(DRAFT_ERRORS.over)
    }
    return this.copy ?? this.base
  }

  /** Returns the copy, and makes it if there is none. */
  ownCopy() {
    const source = this.source()
    return (this.copy ??= shallowCopy(source))
  }

  markChanged() {
    this.scope.checkWritable()
    if (!this.isChanged) this.scope.changed += 1
    this.isChanged = true
  }

  /** @param {any} _ @param {string | symbol} key */
  get(_, key) {
    if (key === DRAFT) return this
    if (key !== IMMER) return this.read(/** @type {string} */ (key))
    if (this.scope.mode !== 'draft') return this.scope.mode === 'recipe' ? immerStateOf(this) : undefined
    this.scope.usesImmer = true
    throw USES_IMMER
  }

  /** @param {any} _ @param {string | symbol} key @param {any} value */
  set(_, key, value) {
    if (key === '__proto__') throw new TypeError(DRAFT_ERRORS.prototype)
    if (key === 'length' && this instanceof ArrayDraft && value === this.source().length) return true
    this.willWrite(key)
    this.scope.stored.note(value)
    return Reflect.set(this.copy, key, value)
  }

  /** @param {any} _ @param {string | symbol} key */
  deleteProperty(_, key) {
    if (!Object.hasOwn(this.source(), key)) return true
    this.willWrite(key)
    return Reflect.deleteProperty(this.copy, key)
  }

  /** @param {any} target @param {string | symbol} key @param {PropertyDescriptor} property */
  defineProperty(target, key, property) {
    if (property.get || property.set) throw new TypeError(DRAFT_ERRORS.getter)
    if (!(property.enumerable ?? Object.hasOwn(this.source(), key)) && key !== 'length') {
      throw new TypeError(DRAFT_ERRORS.hidden)
    }
    this.pin(target)
    if ('value' in property) this.willWrite(key)
    this.scope.stored.note(property.value)
    return Reflect.defineProperty(target, key, property)
  }

  /** @param {any} _ @param {string | symbol} key */
  has(_, key) {
    return key in this.source()
  }

  ownKeys() {
    this.isListed = true
    return Reflect.ownKeys(this.source())
  }

  /** @param {any} _ @param {string} key */
  getOwnPropertyDescriptor(_, key) {
    const property = Reflect.getOwnPropertyDescriptor(this.source(), key)
    if (property === undefined || this.isPinned) return property
    // An object that has no draft yet is left frozen, because `Object.keys` asks for every descriptor.
    return {
      value: this.draftOf(key) ?? property.value,
      writable: true,
      enumerable: property.enumerable,
      configurable: property.enumerable,
    }
  }

  /** @param {any} target */
  preventExtensions(target) {
    this.pin(target)
    return Reflect.preventExtensions(target)
  }

  setPrototypeOf() {
    return false
  }

  /** Moves the contents into the proxy's target. A proxy can report only those restrictions that its target has. @param {any} target */
  pin(target) {
    if (this.isPinned) return
    for (const key of Object.keys(this.source())) target[key] = this.read(key)
    if (Array.isArray(target)) target.length = this.source().length
    this.copy = target
    this.isPinned = true
  }

  /** Returns the base if nothing in it can have changed. @param {number} depth */
  untouched(depth) {
    return this.isUnread() && depth <= this.depth && !this.scope.isOver ? this.base : undefined
  }

  /** Returns the frozen value that the draft has become. @param {string} path @param {number} depth */
  settle(path, depth) {
    if (this.scope.isOver) throw new Unfit(`a part of the state of an earlier action at ${path}`)
    if (this.result === null) {
      if (this.isSettling) tooDeep(path)
      this.isSettling = true
      if (this.isChanged) this.scope.kept += 1
      this.result = this.isUnread() ? this.base : this.finish(path, depth)
    }
    if (depth > this.depth && isDeeper(this.result, DEPTH_MAX - depth)) tooDeep(path)
    return this.result
  }

  /** @abstract @param {string} _key @returns {any} */
  read(_key) {}

  /**
   * Returns the draft of a part if there is one, unless the copy holds it.
   *
   * @param {string} _key
   * @returns {any}
   */
  draftOf(_key) {}

  /** Makes the copy, and records the key. @abstract @param {string | symbol} _key */
  willWrite(_key) {}

  /** @returns {boolean} */
  isUnread() {
    return this.copy === null
  }

  /** @abstract @param {string} _path @param {number} _depth @returns {any} */
  finish(_path, _depth) {}
}

/** @param {any} value @param {number} levels @returns {boolean} */
function isDeeper(value, levels) {
  weigh(0)
  return isObject(value) && (levels === 0 || Object.values(value).some((part) => isDeeper(part, levels - 1)))
}

/** Immer needs a scope to read its settings, and leaves the drafts of other scopes alone. */
const IMMER_SCOPE = { immer_: { useStrictShallowCopy_: false, shouldUseStrictIteration: () => false } }

/**
 * Returns the private fields that Immer's `current`, `original` and `produce` read from a draft.
 *
 * @param {Draft} draft
 */
function immerStateOf(draft) {
  const type = Array.isArray(draft.base) ? 1 : 0
  const isModified = !draft.isUnread()
  // `current` returns the base of a draft that was not read.
  draft.isListed = true
  const fields = {
    type_: type,
    modified_: isModified,
    base_: draft.base,
    copy_: draft.proxy,
    scope_: IMMER_SCOPE,
  }
  // The production builds of Immer 7 to 9 have short names.
  return { ...fields, i: type, P: isModified, t: draft.base, o: draft.proxy }
}

/** @param {any} base @param {Scope} scope @param {number} depth @returns {any} */
const proxyOf = (base, scope, depth) =>
  (Array.isArray(base) ? new ArrayDraft(base, scope, depth, []) : new ObjectDraft(base, scope, depth, {}))
    .proxy

class ObjectDraft extends Draft {
  /** Proxies of the values that were read and not overwritten. @type {Map<string, any> | null} */
  parts = null
  /** The keys that were written or deleted, each with whether it was appended. @type {Map<string, boolean> | null} */
  written = null

  /** @param {string} key */
  read(key) {
    const source = this.source()
    const value = source[key]
    if (typeof value === 'function' || key === '__proto__') {
      if (!Object.hasOwn(source, key)) this.scope.stored.noteInherited(value)
    }
    if (!isObject(value)) return value
    if (this.written?.has(key) || !Object.hasOwn(this.base, key)) {
      this.scope.stored.noteRead(value)
      return value
    }
    let part = (this.parts ??= new Map()).get(key)
    if (part === undefined) this.parts.set(key, (part = proxyOf(value, this.scope, this.depth + 1)))
    return part
  }

  /** @param {string} key */
  draftOf(key) {
    return this.written?.has(key) ? undefined : this.parts?.get(key)
  }

  /** @param {string | symbol} key */
  willWrite(key) {
    if (typeof key === 'symbol') throw new TypeError(DRAFT_ERRORS.symbolKey)
    const isNew = !Object.hasOwn(this.ownCopy(), key)
    this.written ??= new Map()
    // Appended keys keep their order in the map.
    if (isNew) this.written.delete(key)
    if (!this.written.has(key)) this.written.set(key, isNew)
    this.markChanged()
  }

  isUnread() {
    return this.parts === null && this.written === null
  }

  /** @param {string} path @param {number} depth */
  finish(path, depth) {
    const { base, parts, written } = this
    /** @type {Map<string, boolean>} */
    const keys = new Map()
    /** @type {[string, any][]} */
    const values = []
    for (const [key, part] of parts ?? []) {
      const value = written?.has(key)
        ? base[key]
        : (untouched(part, depth + 1) ?? settled(part, undefined, inside(path, key), depth + 1))
      if (value === base[key]) continue
      keys.set(key, false)
      values.push([key, value])
    }
    for (const [key, isAppended] of written ?? []) {
      checkName(key, path)
      const [old, given] = [base, this.copy].map((object) =>
        Object.hasOwn(object, key) ? object[key] : undefined,
      )
      const value =
        given === undefined
          ? undefined
          : settled(this.scope.stored.copyOf(given), old, inside(path, key), depth + 1)
      values.push([key, value])
      if (value !== old || (isAppended && value !== undefined)) keys.set(key, isAppended)
    }
    if (keys.size === 0) return base
    const next = this.isPinned ? { ...this.copy } : this.ownCopy()
    if (this.isPinned) for (const key of parts?.keys() ?? []) if (!written?.has(key)) next[key] = base[key]
    for (const [key, value] of values) {
      if (value === undefined) delete next[key]
      else next[key] = value
    }
    this.scope.onChange?.(base, next, keys, path)
    return Object.freeze(next)
  }
}

/** Array methods that change the array. */
const MUTATORS = ['copyWithin', 'fill', 'pop', 'push', 'reverse', 'shift', 'sort', 'splice', 'unshift']

/**
 * Whether a call of a mutator has written to an array. As in scripts, writing the same value counts.
 *
 * @param {unknown} name @param {number} length before the call @param {any[] | null} unsorted @param {any[]} items
 */
function hasWritten(name, length, unsorted, items) {
  if (unsorted !== null) return unsorted.some((item, i) => item !== items[i])
  if (name === 'push' || name === 'pop' || name === 'shift') return items.length !== length
  return name === 'splice' || name === 'unshift' || length > (name === 'reverse' ? 1 : 0)
}

/** Array methods that often need few items, so drafting all items first would cost more than it saves. */
const PARTIAL = new Set([
  'at',
  'every',
  'find',
  'findIndex',
  'findLast',
  'findLastIndex',
  'pop',
  'push',
  'slice',
  'some',
])

/** Array methods that run on a draft's copy, which is many times faster than through its proxy. @type {Map<unknown, Function>} */
const ON_COPY = new Map()
for (const name of [
  ...MUTATORS,
  ...PARTIAL,
  'concat',
  'filter',
  'flatMap',
  'forEach',
  'includes',
  'indexOf',
  'join',
  'map',
  'reduce',
  'toSorted',
  'toSpliced',
  'with',
  Symbol.iterator,
]) {
  const native = /** @type {any} */ (Array.prototype)[name]
  const mutates = MUTATORS.includes(/** @type {string} */ (name))
  ON_COPY.set(
    name,
    native &&
      /** @this {any} @param {any[]} args */ function onCopy(...args) {
        const draft = this?.[DRAFT]
        if (!(draft instanceof ArrayDraft)) return native.apply(this, args)
        if (mutates) draft.scope.checkWritable()
        if (mutates) for (const item of args) draft.scope.stored.note(item)
        const items = draft.allItems()
        const length = items.length
        const unsorted = name === 'sort' ? [...items] : null
        const result = native.apply(items, args)
        if (mutates && hasWritten(name, length, unsorted, items)) draft.markChanged()
        return result === items ? this : result
      },
  )
}

class ArrayDraft extends Draft {
  /** The indexes that were written, until all items are drafted. @type {Set<string> | null} */
  written = null
  /** The indexes that were drafted one by one. @type {number[]} */
  drafted = []
  /** Whether each object of the base that is left in the copy has been replaced by its proxy. */
  isDrafted = false
  /** The least length that the copy had before a write. */
  shortest = Infinity

  /** @param {string} key */
  read(key) {
    const value = this.source()[key]
    if (key === 'constructor' || key === '__proto__') this.scope.stored.noteInherited(value)
    if (typeof value === 'function') {
      const isLazy = PARTIAL.has(key) && !this.isDrafted && this.base.some(isObject)
      return (!isLazy && ON_COPY.get(key)) || value
    }
    if (!isObject(value) || key === '__proto__') return value
    if (this.isDrafted || value !== this.base[key] || this.written?.has(key)) {
      this.scope.stored.noteRead(value)
      return value
    }
    this.drafted.push(Number(key))
    return (this.ownCopy()[key] = proxyOf(value, this.scope, this.depth + 1))
  }

  /** Returns the copy, with a proxy for each object of the base. */
  allItems() {
    const { base, written } = this
    const items = this.ownCopy()
    for (let i = 0; !this.isDrafted && i < items.length; i++) {
      const item = items[i]
      if (isObject(item) && item === base[i] && !written?.has(String(i)))
        items[i] = proxyOf(item, this.scope, this.depth + 1)
    }
    this.isDrafted = true
    return items
  }

  /** @param {string | symbol} key */
  willWrite(key) {
    if (typeof key === 'symbol' || (key !== 'length' && String(Number(key) >>> 0) !== key)) {
      throw new TypeError(DRAFT_ERRORS.namedItem)
    }
    this.shortest = Math.min(this.shortest, this.ownCopy().length)
    if (!this.isDrafted) (this.written ??= new Set()).add(key)
    this.markChanged()
  }

  /** @param {string} path @param {number} depth */
  finish(path, depth) {
    const { base, copy } = this
    const next = this.isPinned ? copy.slice() : copy
    /** The first and the last index whose item differs. */
    let [first, last] =
      next.length === base.length
        ? [Infinity, -1]
        : [Math.min(next.length, base.length), Math.max(next.length, base.length) - 1]
    const settleItem = (/** @type {number} */ i) => {
      const item = next[i]
      if (item !== undefined && Object.is(item, base[i])) return
      if (!(i in next)) throw new Unfit(`${NOT_JSON.hole} at ${path}[${i}]`)
      next[i] =
        untouched(item, depth + 1) ??
        settled(this.scope.stored.copyOf(item), base[i], `${path}[${i}]`, depth + 1)
      if (next[i] !== base[i]) [first, last] = [Math.min(first, i), Math.max(last, i)]
    }
    // In front of this index, only the items that were drafted or written can differ.
    const known = this.isDrafted || this.isPinned ? 0 : Math.min(this.shortest, next.length)
    for (const i of new Set([...this.drafted, ...Array.from(this.written ?? [], Number)]))
      if (i < known) settleItem(i)
    for (let i = known; i < next.length; i++) settleItem(i)
    if (last < 0) return base
    this.scope.onChange?.(
      base,
      next,
      new Map([
        [String(first), false],
        [String(last), false],
      ]),
      path,
    )
    return Object.freeze(next)
  }
}

/** Replaces the proxies in a value by plain copies. @param {any} value @param {Map<object, any>} seen @returns {any} */
function undrafted(value, seen) {
  if (!isObject(value) || seen.has(value)) return seen.get(value) ?? value
  const kind = classOf(value)
  if (kind === 'Map') return new Map(undrafted([...value], seen))
  if (kind === 'Set') return new Set(undrafted([...value], seen))
  if (kind !== 'Array' && kind !== 'Object') return value
  /** @type {any} */
  const copy = kind === 'Array' ? [] : {}
  seen.set(value, copy)
  for (const key of Object.keys(value)) copy[key] = undrafted(value[key], seen)
  return copy
}

/** @param {(state: any) => any} reduce @param {any} proxy @param {Scope} scope */
function calledOn(reduce, proxy, scope) {
  try {
    const returned = reduce(proxy)
    scope.stored.check()
    return returned
  } catch (error) {
    scope.stored.noteLaterParts()
    throw error
  } finally {
    scope.stored.restoreBuiltIns()
  }
}

/** @param {any} state @param {(state: any) => any} reduce @param {Scope} scope */
function onDraft(state, reduce, scope) {
  const proxy = proxyOf(state, scope, 0)
  const clone = globalThis.structuredClone
  const { freeze, isFrozen } = Object
  // The native function refuses proxies.
  if (clone)
    Reflect.set(globalThis, 'structuredClone', (/** @type {any} */ value) =>
      clone(undrafted(value, new Map())),
    )
  // Immer freezes its result down to the parts that are frozen already.
  if (scope.mode === 'frozen') {
    Reflect.set(
      Object,
      'isFrozen',
      (/** @type {any} */ value) => value?.[DRAFT] !== undefined || isFrozen(value),
    )
    Reflect.set(Object, 'freeze', (/** @type {any} */ value) =>
      value?.[DRAFT] === undefined ? freeze(value) : value,
    )
  }
  try {
    const returned = calledOn(reduce, proxy, scope)
    if (scope.usesImmer) throw USES_IMMER
    if (returned === undefined && scope.mode === 'frozen') return undefined
    if (returned === undefined || returned === proxy) return settled(proxy, undefined, 'state')
    const next = returnedState(returned, state)
    if (scope.kept < scope.changed || (scope.changed > 0 && returned?.[DRAFT] !== undefined))
      throw new ChangeIsLost()
    return next
  } finally {
    scope.isOver = true
    scope.stored.undo()
    if (!scope.stored.isEmpty) scope.onStored?.()
    if (clone) Reflect.set(globalThis, 'structuredClone', clone)
    if (scope.mode === 'frozen') Object.assign(Object, { freeze, isFrozen })
  }
}

/** A reducer changed its draft, and returned a value that lacks the change or is only a part of the state. */
export class ChangeIsLost extends Error {}

/** Checks and freezes the value that a reducer returned. @param {any} returned @param {any} state */
export function returnedState(returned, state) {
  if (returned === undefined) throw new Unfit(NOT_JSON.nothing)
  if (isObject(returned) && typeof returned.then === 'function')
    throw new Unfit('a Promise; a reducer is synchronous')
  return settled(returned, state, 'state')
}

/**
 * Returns the frozen state to which a reducer leads from a frozen state. Throws `Unfit`, `ChangeIsLost`, or the reducer's own error.
 *
 * A reducer that uses Immer sees a frozen state, as in Redux. If it then throws or returns nothing, it runs again as an Immer recipe.
 * Scripts do the same.
 *
 * @param {any} state
 * @param {(state: any) => any} reduce may be called up to four times, and must start with the same random numbers each time
 * @param {DraftOptions} [options]
 */
export function reduced(state, reduce, options = {}) {
  if (!isObject(state)) return returnedState(reduce(state), state)
  const scope = new Scope(options, 'draft')
  try {
    return onDraft(state, reduce, scope)
  } catch (error) {
    // A native function, such as `v8.serialize`, has refused a proxy.
    if (/could not be cloned/.test(/** @type {any} */ (error)?.message))
      return returnedState(reduce(state), state)
    if (!scope.usesImmer) throw error
  }
  try {
    // Not the state itself: two paths to one object would be equal only until the state is read from a snapshot.
    const next = onDraft(state, reduce, new Scope(options, 'frozen'))
    if (next !== undefined) return next
  } catch (error) {
    // The next run throws again if the frozen state was not the cause.
    if (error instanceof Unfit || error instanceof TooHeavy) throw error
  }
  const next = options.reducedByImmer?.(state, reduce)
  return next === undefined ? mutatedState(state, reduce, options) : next
}

/**
 * Like `reduced`, for a function that changes its argument. Immer takes the draft for one of its own, so Redux Toolkit changes it in place.
 *
 * @param {any} state
 * @param {(state: any) => any} mutate
 * @param {DraftOptions} [options]
 */
export function mutatedState(state, mutate, options = {}) {
  return onDraft(state, mutate, new Scope(options, 'recipe'))
}
