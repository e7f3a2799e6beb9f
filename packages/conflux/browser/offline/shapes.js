// Checks values against the shapes of a contract. `docs/reference/contracts.md` describes them.

/** @typedef {Form[]} Shape a value has the shape if it has any of these forms */

/**
 * @typedef {'string' | 'number' | 'boolean' | 'null' | 'absent' | 'any'
 *   | { is: string | number | boolean }
 *   | { pattern: string }
 *   | { items: Shape[], rest?: Shape }
 *   | { fields: Record<string, Shape>, rest?: Shape }} Form
 */

/** @typedef {Record<string, { args: Shape, value: Shape }>} Functions by `name`, or by `kind/name` */

/** @typedef {{ format: number, calls: Functions, views: Functions, signals: Functions }} Contract */

/** The version of a contract's format. */
export const FORMAT = 1

/** The name that stands for all functions of a table whose type does not list them. */
export const ANY_NAME = '*'

/** Returns whether the type of a value, or of any part of it, is unknown. @param {Shape} shape @returns {boolean} */
export function hasAny(shape) {
  return shape.some((form) => {
    if (typeof form === 'string' || 'is' in form || 'pattern' in form) return form === 'any'
    const parts = 'items' in form ? form.items : Object.values(form.fields)
    return parts.some(hasAny) || hasAny(form.rest ?? [])
  })
}

/**
 * Returns the path of a part that code for this shape cannot read, or `null` if there is none. Further fields do not matter.
 *
 * @param {Shape} shape
 * @param {unknown} value
 * @returns {string | null}
 */
export function misfitIn(shape, value) {
  let deepest = ''
  for (const form of shape) {
    const path = misfitOfForm(form, value)
    if (path === null) return null
    if (path.length > deepest.length) deepest = path
  }
  return deepest
}

/** @param {Form} form @param {any} value @returns {string | null} */
function misfitOfForm(form, value) {
  if (typeof form === 'string') return form === 'any' || form === plainFormOf(value) ? null : ''
  if ('is' in form) return value === form.is ? null : ''
  if ('pattern' in form)
    return typeof value === 'string' && value.startsWith(form.pattern.split('${')[0]) ? null : ''
  if ('items' in form) return Array.isArray(value) ? misfitOfItems(form, value) : ''
  return plainFormOf(value) === 'object' && !Array.isArray(value) ? misfitOfFields(form, value) : ''
}

/** @param {unknown} value */
function plainFormOf(value) {
  if (value === undefined) return 'absent'
  return value === null ? 'null' : typeof value
}

/** @param {{ items: Shape[], rest?: Shape }} form @param {unknown[]} value */
function misfitOfItems({ items, rest }, value) {
  const count = rest === undefined ? items.length : Math.max(items.length, value.length)
  for (let nth = 0; nth < count; nth++) {
    const shape = items[nth] ?? rest
    // JSON writes an item that is `undefined` as `null`.
    if (value[nth] === null && shape.includes('absent')) continue
    const path = misfitIn(shape, value[nth])
    if (path !== null) return `[${nth}]${path}`
  }
  return null
}

/** @param {{ fields: Record<string, Shape>, rest?: Shape }} form @param {Record<string, unknown>} value */
function misfitOfFields({ fields, rest }, value) {
  for (const key of Object.keys(fields)) {
    const path = misfitIn(fields[key], Object.hasOwn(value, key) ? value[key] : undefined)
    if (path !== null) return `.${key}${path}`
  }
  if (rest === undefined) return null
  for (const key of Object.keys(value)) {
    const path = Object.hasOwn(fields, key) ? null : misfitIn(rest, value[key])
    if (path !== null) return `.${key}${path}`
  }
  return null
}
