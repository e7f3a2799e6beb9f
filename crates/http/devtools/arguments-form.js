// Builds the fields for a call's arguments from a contract or from schemas. A part without a simple shape is entered as JSON.

import { field, h, input, muted } from './dom.js'
import { shapeOfArgument } from './schema-shapes.js'
import { parseLiteral } from './values.js'

/** @typedef {import('./schema-shapes.js').Shape} Shape */
/** @typedef {{items: Shape[], names: (string | null)[]}} Signature */

/**
 * @typedef {object} Signatures
 * @property {{calls?: Record<string, {args: Shape}>} | null} contract
 * @property {Record<string, import('./schema-shapes.js').DescribedArgument[]>} schemas
 * @property {Record<string, (string | null)[]>} parameters
 */

/**
 * @typedef {object} Control
 * @property {HTMLElement} element
 * @property {() => boolean} isBlank
 * @property {() => unknown} read returns `undefined` for an omitted value, and throws an error whose `cause` is the field at fault
 */

/** Deeper or wider objects would not fit the drawer. */
const DEPTH_MAX = 3
const FIELDS_MAX = 40

/**
 * Returns the shape of each argument, if a contract lists them one by one.
 *
 * @param {Shape} args
 * @returns {Shape[] | undefined}
 */
function listedIn([list, alternative]) {
  const isList = alternative === undefined && Array.isArray(list?.items) && list.rest === undefined
  return isList ? list.items : undefined
}

/**
 * Returns the arguments of a call, or `null` if neither the contract nor schemas describe them.
 *
 * @param {Signatures | null} signatures
 * @param {string} method
 * @param {string} room
 * @returns {Signature | null}
 */
export function signatureOf(signatures, method, room) {
  const calls = signatures?.contract?.calls ?? {}
  const schemas = signatures?.schemas ?? {}
  const named = Object.keys({ ...calls, ...schemas }).filter(
    (key) => key === method || key.endsWith(`/${method}`),
  )
  // A name that only one kind has needs no room.
  const key =
    named.length === 1 ? named[0] : named.find((one) => one === `${room.split('/', 1)[0]}/${method}`)
  if (key === undefined) return null
  const items = listedIn(calls[key]?.args ?? []) ?? schemas[key]?.map(shapeOfArgument)
  if (items === undefined) return null
  const names = signatures?.parameters[`mutation ${key}`] ?? signatures?.parameters[`method ${key}`] ?? []
  return { items, names }
}

/** Returns the values that a form stands for, or `null` if they are too many to list. @param {any} form */
function choicesOf(form) {
  if (form === 'boolean') return [false, true]
  if (form === 'null') return [null]
  return form.is === undefined ? null : [form.is]
}

/** @param {any} form */
function nameOf(form) {
  if (typeof form === 'string') return form === 'any' ? 'any value' : form
  if (form.is !== undefined) return JSON.stringify(form.is)
  return form.pattern ?? (form.items ? 'array' : 'object')
}

/**
 * @param {string} label
 * @param {unknown[]} values with `undefined` for an omitted one
 * @returns {Control}
 */
function choice(label, values) {
  const options = values.map((value) => h('option', null, value === undefined ? '(omitted)' : String(value)))
  const select = h('select', null, options)
  return {
    element: field(label, select),
    isBlank: () => select.selectedIndex === 0,
    read: () => values[select.selectedIndex],
  }
}

/**
 * @param {string} label
 * @param {Shape} forms without `absent` and `null`
 * @returns {Control}
 */
function typed(label, forms, blankHint = '') {
  const isText = forms.length > 0 && forms.every((form) => form === 'string' || form.pattern !== undefined)
  const isNumber = forms.length === 1 && forms[0] === 'number'
  const kinds = [...new Set(forms.map(nameOf))].join(' or ')
  const control = input({
    class: isText ? null : 'mono',
    placeholder: `${kinds}${isText || isNumber ? '' : ', as JSON'}${blankHint}`,
  })
  function read() {
    if (isText) return control.value
    const value = parseLiteral(control.value)
    const fits = isNumber ? /^-?\d/.test(JSON.stringify(value) ?? '') : value !== undefined
    if (fits) return value
    const wanted = isNumber ? 'a number' : 'JSON, with quotes around a text'
    throw new Error(`${label}: enter ${wanted}.`, { cause: control })
  }
  return { element: field(label, control), isBlank: () => control.value === '', read }
}

/**
 * @param {string} label
 * @param {Record<string, Shape>} fields
 * @param {number} depth
 * @returns {Control}
 */
function group(label, fields, depth) {
  const parts = Object.entries(fields).map(([name, shape]) => ({
    name,
    control: controlOf(name, shape, depth + 1),
  }))
  const elements = parts.map(({ control }) => control.element)
  return {
    element: h('fieldset', { class: 'stack' }, h('legend', null, label), elements),
    isBlank: () => parts.every(({ control }) => control.isBlank()),
    read: () =>
      Object.fromEntries(
        parts.map(({ name, control }) => [name, control.read()]).filter(([, value]) => value !== undefined),
      ),
  }
}

/**
 * @param {string} label
 * @param {Shape} shape
 * @param {number} depth
 * @returns {Control}
 */
function controlOf(label, shape, depth) {
  const isOptional = shape.includes('absent') || shape.includes('any')
  const present = shape.filter((form) => form !== 'absent')
  if (present.every(choicesOf))
    return choice(label, [...(isOptional ? [undefined] : []), ...present.flatMap(choicesOf)])

  const forms = present.filter((form) => form !== 'null')
  const isNullable = forms.length < present.length
  const [{ fields, rest }] = forms
  const isGroup =
    forms.length === 1 && fields && !rest && depth < DEPTH_MAX && Object.keys(fields).length <= FIELDS_MAX
  const blankHint = isOptional ? ' (optional)' : isNullable ? ' (null if empty)' : ''
  const control = isGroup ? group(label + blankHint, fields, depth) : typed(label, forms, blankHint)
  if (!isOptional && !isNullable) return control
  const blank = isOptional ? undefined : null
  return { ...control, read: () => (control.isBlank() ? blank : control.read()) }
}

/**
 * Returns the fields of a call, and a function that reads its arguments from them.
 *
 * @param {Signature} signature
 */
export function argumentFields({ items, names }) {
  const controls = items.map((shape, nth) => controlOf(names[nth] ?? `Argument ${nth + 1}`, shape, 0))
  function read() {
    const values = controls.map((control) => control.read())
    // JSON can omit only the last arguments.
    return values
      .slice(0, values.findLastIndex((value) => value !== undefined) + 1)
      .map((value) => value ?? null)
  }
  const elements =
    controls.length > 0 ? controls.map(({ element }) => element) : [muted('It takes no arguments.')]
  return { elements, read }
}
