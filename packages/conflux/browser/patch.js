// Frozen JSON values that share their unchanged parts. All clients use this file, so it imports nothing.

/** @param {any} value @returns {boolean} */
const isObject = (value) => typeof value === 'object' && value !== null

/** Deeply freezes a JSON value. @param {any} value @returns {any} */
export function frozen(value) {
  if (!isObject(value) || Object.isFrozen(value)) return value
  Object.values(value).forEach(frozen)
  return Object.freeze(value)
}

/** Spreading an object of more keys than this takes three times as long as copying them one by one. */
const SPREAD_KEYS_MAX = 128

/** Returns a shallow copy of an object or an array. @param {any} value @returns {any} */
export function shallowCopy(value) {
  if (Array.isArray(value)) return [...value]
  const names = Object.keys(value)
  if (names.length <= SPREAD_KEYS_MAX) return { ...value }
  const copy = {}
  for (const name of names) setMember(copy, name, value[name])
  return copy
}

/** Returns a value equal to `next` that reuses the equal parts of `last`. Both are frozen. @param {any} last @param {any} next @returns {any} */
export function reusing(last, next) {
  if (last === next || !isObject(last) || !isObject(next) || Array.isArray(last) !== Array.isArray(next))
    return next
  return Array.isArray(next) ? reusingItems(last, next) : reusingMembers(last, next)
}

/** @param {any} last @param {any} next @returns {any} */
function reusingMembers(last, next) {
  const lastNames = Object.keys(last)
  const names = Object.keys(next)
  let isSame = names.length === lastNames.length
  let copy = null
  for (let i = 0; i < names.length; i++) {
    const name = names[i]
    const isInPlace = lastNames[i] === name
    const old = isInPlace || Object.hasOwn(last, name) ? last[name] : undefined
    const part = reusing(old, next[name])
    isSame &&= isInPlace && part === old
    if (part !== next[name]) setMember((copy ??= { ...next }), name, part)
  }
  return isSame ? last : copy === null ? next : Object.freeze(copy)
}

/** Building a set of a list's items takes as long as about this many searches. */
const SEARCHES_MAX = 16

/** An item that has only moved keeps its identity. @param {any[]} last @param {any[]} next @returns {readonly any[]} */
function reusingItems(last, next) {
  let searches = 0
  /** @type {Set<unknown> | undefined} */
  let items
  const hasMoved = (/** @type {unknown} */ item) =>
    ++searches <= SEARCHES_MAX ? last.includes(item) : (items ??= new Set(last)).has(item)
  let isSame = next.length === last.length
  let copy = null
  for (let i = 0; i < next.length; i++) {
    const old = last[i]
    const item = next[i]
    const part =
      old === item || !isObject(old) || !isObject(item) || hasMoved(item) ? item : reusing(old, item)
    isSame &&= part === old
    if (part !== item) (copy ??= [...next])[i] = part
  }
  return isSame ? last : copy === null ? next : Object.freeze(copy)
}

/** Lists up to this length are searched for an item that has moved. */
const SHORT_LIST = 32

/** Freezes `next`, which was just parsed, with the equal parts of `last` in place of its own. @param {any} last @param {any} next @returns {any} */
export function adopted(last, next) {
  if (!isObject(next)) return next
  if (!isObject(last) || Array.isArray(last) !== Array.isArray(next)) return frozen(next)
  const isSame = Array.isArray(next) ? adoptItems(last, next) : adoptMembers(last, next)
  return isSame ? last : Object.freeze(next)
}

/** Returns whether the objects are equal. @param {any} last @param {any} next */
function adoptMembers(last, next) {
  let isSame = true
  for (const name of Object.keys(next)) {
    const part = next[name]
    if (isObject(part))
      setMember(next, name, adopted(Object.hasOwn(last, name) ? last[name] : undefined, part))
    isSame &&= next[name] === last[name]
  }
  return isSame && isEqual(Object.keys(last), Object.keys(next))
}

/** Returns whether the lists are equal. @param {any[]} last @param {any[]} next */
function adoptItems(last, next) {
  let isSame = last.length === next.length
  for (let i = 0; i < next.length; i++) {
    const item = next[i]
    if (isObject(item)) {
      const candidates = last.length <= SHORT_LIST ? last : [last[i + last.length - next.length]]
      next[i] = isEqual(last[i], item)
        ? last[i]
        : (candidates.find((old) => isEqual(old, item)) ?? adopted(last[i], item))
    }
    isSame &&= next[i] === last[i]
  }
  return isSame
}

/** Compares JSON values. The order of keys counts. @param {any} one @param {any} other @returns {boolean} */
function isEqual(one, other) {
  if (!isObject(one) || !isObject(other)) return one === other
  if (Array.isArray(one) !== Array.isArray(other)) return false
  if (Array.isArray(one)) {
    if (one.length !== other.length) return false
    // `every` is seven times as slow on a frozen array.
    for (let i = 0; i < one.length; i++) if (!isEqual(one[i], other[i])) return false
    return true
  }
  const names = Object.keys(one)
  const otherNames = Object.keys(other)
  return (
    names.length === otherNames.length &&
    names.every((name, i) => name === otherNames[i] && isEqual(one[name], other[name]))
  )
}

/** The objects that a patch has copied. Each has its new members, by the key that they precede. @typedef {Map<any, Map<string, [string, any]>>} Copies */

/** @typedef {{ op: string, path: string, value?: any, before?: string, runs?: number[] }} Change */

/**
 * Applies a JSON patch to a frozen value. The result shares the unchanged parts.
 *
 * @param {any} value @param {any[]} patch
 * @param {(value: any, path: string[], change: Change) => any} [step] is called with each value on the way of each change, and with
 *   the rest of its path. At the end of the path, it may return the new value
 */
export function patched(value, patch, step) {
  /** @type {Copies} */
  const own = new Map()
  for (const change of patch) {
    const names = change.path
      .split('/')
      .slice(1)
      .map((/** @type {string} */ name) => name.replaceAll('~1', '/').replaceAll('~0', '~'))
    value = withChange(value, names, change, own, step)
  }
  for (const [object, inFront] of own) {
    if (inFront.size > 0) insertMembers(object, inFront)
    Object.freeze(object)
  }
  return value
}

/** @param {any} value @param {string[]} path @param {Change} change @param {Copies} own @param {Parameters<typeof patched>[2]} step @returns {any} */
function withChange(value, path, change, own, step) {
  const [name, ...rest] = path
  const { op, before } = change
  const computed = step?.(value, path, change)
  if (computed !== undefined) return computed
  const part = frozen(change.value)
  if (name === undefined) return reusing(value, part)
  const isList = Array.isArray(value)
  if (!own.has(value)) {
    value = shallowCopy(value)
    own.set(value, new Map())
  }
  if (rest.length > 0 || (op !== 'add' && op !== 'remove'))
    setMember(value, name, withChange(value[name], rest, change, own, step))
  else if (isList) value.splice(Number(name), op === 'remove' ? 1 : 0, ...(op === 'add' ? [part] : []))
  else if (op === 'remove') delete value[name]
  else if (before === undefined) setMember(value, name, part)
  else own.get(value)?.set(before, [name, part])
  return value
}

/** Rebuilds an object, because its keys keep the order of insertion. @param {any} object @param {Map<string, [string, any]>} inFront */
function insertMembers(object, inFront) {
  const members = Object.entries(object)
  for (const [name] of members) delete object[name]
  for (const member of members) {
    const run = [member]
    for (let next = inFront.get(member[0]); next; next = inFront.get(next[0])) run.push(next)
    for (let i = run.length - 1; i >= 0; i--) setMember(object, ...run[i])
  }
}

/** Also sets a member that is called `__proto__`. @param {any} object @param {string} name @param {any} value */
function setMember(object, name, value) {
  if (name === '__proto__')
    Object.defineProperty(object, name, { value, configurable: true, enumerable: true, writable: true })
  else object[name] = value
}
