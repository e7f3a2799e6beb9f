// Writes and shows the JSON patches of the editor.

import { h } from './dom.js'
import { keysOf } from './mutation.js'
import { pathText } from './tree.js'
import { clip, differences } from './values.js'

/** @typedef {import('./mutation.js').Operation} Operation */

/** The preview lists this many changes, and this much of each value. */
const CHANGES_SHOWN = 100
const TEXT_SHOWN = 100_000

/** @param {string[]} path */
export const pointerOf = (path) =>
  path.map((key) => `/${key.replaceAll('~', '~0').replaceAll('/', '~1')}`).join('')

/**
 * Parses the text of a new value. It refuses a number that a state in JavaScript would store as another one.
 *
 * @param {string} text
 * @returns {unknown}
 */
export function parseValue(text) {
  try {
    return JSON.parse(text, (_, value, /** @type {{source?: string} | undefined} */ context = undefined) => {
      if (typeof value !== 'number' || Math.abs(value) <= Number.MAX_SAFE_INTEGER) return value
      const source = context?.source ?? ''
      const keepsDigits = /[.e]/i.test(source) || source === String(value)
      if (Number.isFinite(value) && keepsDigits) return value
      throw new RangeError(`The number ${clip(source, 40)} would be rounded. Write it as a text in quotes.`)
    })
  } catch (error) {
    if (!(error instanceof SyntaxError)) throw error
    throw new SyntaxError('The value is not JSON. Write it like "a text", 12, true, null, [1] or {"a": 1}.', {
      cause: error,
    })
  }
}

/**
 * @param {unknown} value
 * @returns {value is Record<string, unknown>}
 */
const isObject = (value) => typeof value === 'object' && value !== null && !Array.isArray(value)

/**
 * Returns the operations that change a value, each after a test of the old value. `undefined` stands for no value.
 * A list changes as a whole, because the positions of its items may have shifted meanwhile.
 *
 * @param {string[]} path
 * @param {unknown} before
 * @param {unknown} after
 * @returns {Operation[]}
 */
export function operationsOf(path, before, after) {
  if (isObject(before) && isObject(after)) {
    const [old, now] = [before, after].map((object) => new Map(Object.entries(object)))
    const keys = new Set([...old.keys(), ...now.keys()])
    return [...keys].flatMap((key) => operationsOf([...path, key], old.get(key), now.get(key)))
  }
  if (JSON.stringify(before) === JSON.stringify(after)) return []
  const pointer = pointerOf(path)
  // Without the test, `add` would replace a value that exists.
  if (before === undefined)
    return [
      { op: 'test', path: pointer, absent: true },
      { op: 'add', path: pointer, value: after },
    ]
  const change = after === undefined ? { op: 'remove' } : { op: 'replace', value: after }
  return [
    { op: 'test', path: pointer, value: before },
    { ...change, path: pointer },
  ]
}

/** @param {unknown} value */
const textOf = (value) => (value === undefined ? null : clip(JSON.stringify(value), TEXT_SHOWN))

/**
 * Returns the value that the tests of a patch expect at a pointer, or `undefined`.
 *
 * @param {Operation[]} tests
 * @param {string} pointer
 */
function expectedAt(tests, pointer) {
  const test = tests.findLast(({ path }) => `${pointer}/`.startsWith(`${path}/`))
  return test && keysOf(pointer.slice(test.path.length)).reduce((value, key) => value?.[key], test.value)
}

/**
 * Shows the changes of a patch. Its tests supply the old values, and an ellipsis stands for one that they lack.
 *
 * @param {Operation[]} patch
 */
export function patchPreview(patch) {
  const tests = patch.filter(({ op }) => op === 'test')
  const steps = patch.filter(({ op }) => op !== 'test')
  // After an item has been added or removed, the positions in a list no longer match the tests.
  const shift = steps.findIndex(({ op, path }) => op !== 'replace' && /\/\d+$/.test(path))
  /** @param {string} pointer */
  const ownTests = (pointer) => tests.filter(({ path }) => path === pointer)
  const changes = steps.slice(0, CHANGES_SHOWN).map(({ op, path, value, json }, nth) => {
    const old = expectedAt(shift >= 0 && nth > shift ? ownTests(path) : tests, path)
    return {
      path: pathText(keysOf(path))
        .slice('state'.length)
        .replace(/\["-"\]$/, '[…]'),
      before: op === 'add' ? null : (textOf(old) ?? '…'),
      after: json ?? textOf(value),
    }
  })
  return h(
    'div',
    { class: 'edit-preview scroll', role: 'group', 'aria-label': 'The change', tabindex: 0 },
    differences(changes, steps.length > CHANGES_SHOWN),
  )
}
