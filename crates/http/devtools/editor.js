// The editor of the State tab. It changes, adds or removes one value of the present state.

import { canEdit } from './access.js'
import { isOfAccounts } from './accounts.js'
import { post } from './api.js'
import { MOMENT, app, hasRooms, isLive, moment, subscribe } from './app.js'
import { button, code, failure, field, fill, h, icon, input, muted, render } from './dom.js'
import { operationsOf, parseValue, patchPreview, pointerOf } from './edit-patch.js'
import { editForm } from './edit-request.js'
import { savedNotice, undoButton } from './edit-undo.js'
import { SCHEDULE } from './mutation.js'
import { PAGE, pathText } from './tree.js'
import { pretty, shortIds } from './values.js'

/**
 * @typedef {import('./tree.js').Outline} Outline
 * @typedef {import('./mutation.js').Operation} Operation
 * @typedef {{outline: Outline | null, guards: Operation[]}} Target
 * @typedef {'change' | 'add' | 'remove'} Mode
 */

/** @type {Record<Mode, string>} */
const TITLES = { change: 'Edit', add: 'Add to', remove: 'Remove' }

/**
 * Returns why the page cannot edit at a path, or `null`.
 *
 * @param {string[]} path
 */
function obstacleAt(path) {
  if (!isLive()) return 'Only the live state can be edited.'
  if (hasRooms() && app.room === null) return 'Choose a room to edit its state.'
  if (isOfAccounts(app.room)) return 'Accounts cannot be edited here.'
  if (path[0] === SCHEDULE) return 'Timers, effects and jobs cannot be edited.'
  return null
}

/**
 * @param {string[]} keys
 * @param {Outline} outline
 */
const testOf = (keys, { text }) => ({ op: 'test', path: pointerOf(keys), value: parseValue(text) })

/**
 * Loads the value at a path, with tests that identify each item of a list on the way to it. Without them, an edit
 * could hit another item that has moved to the same position.
 *
 * @param {string[]} path
 * @returns {Promise<Target>}
 */
async function loadTarget(path) {
  const at = moment()
  /** @param {string[]} keys */
  async function load(keys) {
    const answer = await post('/inspect/tree', { at, path: keys, limit: PAGE })
    at.index = answer.index
    return /** @type {import('./tree.js').Branch} */ (answer)
  }
  const { value: outline } = await load(path)
  const guards = []
  for (const [depth, key] of path.entries()) {
    if (!/^\d+$/.test(key) || (await load(path.slice(0, depth))).value?.kind !== 'array') continue
    const itemPath = path.slice(0, depth + 1)
    const { value: item, children } = await load(itemPath)
    if (item?.whole) {
      guards.push(testOf(itemPath, item))
      break
    }
    for (const child of children) if (child.whole) guards.push(testOf([...itemPath, child.key], child))
  }
  return { outline, guards }
}

/**
 * Returns the fields of a form, and a function that reads them. That function throws if they are invalid.
 *
 * @param {Mode} mode
 * @param {string[]} path
 * @param {Outline | null} outline
 * @returns {{fields: HTMLElement[], read: () => Operation[]}}
 */
function fieldsOf(mode, path, outline) {
  if (outline === null) throw new Error('The value no longer exists.')
  const text = h('textarea', { rows: 3, required: true, spellcheck: 'false', autocapitalize: 'off' })
  const valueField = field('New value', text, 'As JSON, so a text needs quotes.')
  if (mode === 'add' && outline.kind === 'array')
    return {
      fields: [valueField],
      read: () =>
        text.value === ''
          ? []
          : [{ op: 'add', path: pointerOf([...path, '-']), value: parseValue(text.value) }],
    }
  if (mode === 'add') {
    const key = input({ required: true, class: 'mono' })
    return {
      fields: [field('Key', key), valueField],
      read: () =>
        text.value === '' ? [] : operationsOf([...path, key.value], undefined, parseValue(text.value)),
    }
  }
  if (!outline.whole)
    throw new Error('The value has become too large to edit as a whole. Select a part of it.')
  const before = parseValue(outline.text)
  if (mode === 'remove') return { fields: [], read: () => operationsOf(path, before, undefined) }
  text.value = pretty(before)
  text.rows = Math.min(12, text.value.split('\n').length + 1)
  return { fields: [valueField], read: () => operationsOf(path, before, parseValue(text.value)) }
}

/**
 * Returns the editor's buttons, the place of its form, and the function that tells it the selected value.
 *
 * @param {() => void} onSaved
 */
export function createEditor(onSaved) {
  const tools = h('div', { class: 'row' })
  const element = h('div', { class: 'stack editor' })
  let isAllowed = false
  /** @type {{path: string[], outline: Outline | null}} */
  let selection = { path: [], outline: null }
  /** Counts the forms, so that a late answer opens none that has been closed. */
  let opened = 0

  function close() {
    opened += 1
    fill(element)
  }

  /** @param {Mode} mode */
  async function open(mode) {
    close()
    const own = opened
    const { path } = selection
    const { room } = app
    try {
      const target = await loadTarget(path)
      if (own === opened) showForm(mode, room, path, target)
    } catch (error) {
      if (own === opened) fill(element, failure(error))
    }
  }

  /**
   * @param {Mode} mode
   * @param {string | null} room
   * @param {string[]} path
   * @param {Target} target
   */
  function showForm(mode, room, path, target) {
    const { fields, read } = fieldsOf(mode, path, target.outline)
    const preview = h('div')
    function patch() {
      try {
        const operations = read()
        fill(preview, operations.length > 0 ? patchPreview(operations) : muted('Nothing has changed yet.'))
        return operations.length > 0 ? [...target.guards, ...operations] : null
      } catch (error) {
        fill(preview, h('p', { class: 'bad toned' }, /** @type {Error} */ (error).message))
        return null
      }
    }
    const form = editForm(
      {
        room,
        patch,
        label: 'Save',
        async advise() {
          const now = await loadTarget(path).catch(() => target)
          if (JSON.stringify(now) === JSON.stringify(target)) return undefined
          return 'The value has changed since you opened it. Cancel, and edit it again.'
        },
        onSaved(saved) {
          fill(element, savedNotice('Saved', saved), undoButton(saved))
          element.querySelector('button')?.focus()
          onSaved()
        },
        onCancel() {
          close()
          tools.querySelector('button')?.focus()
        },
      },
      h('h2', null, `${TITLES[mode]} `, code(shortIds(pathText(path))), room !== null && ` in ${room}`),
      fields,
      preview,
    )
    for (const one of fields) one.addEventListener('input', patch)
    patch()
    fill(element, form)
    const first = /** @type {HTMLElement | null} */ (form.querySelector('input, textarea'))
    first?.focus()
  }

  /**
   * @param {Mode} mode
   * @param {import('./dom.js').Child} label
   */
  const opener = (mode, label) =>
    button(label, () => open(mode), { class: mode === 'remove' ? 'danger' : null, 'data-key': mode })

  function showTools() {
    const { path, outline } = selection
    const obstacle = obstacleAt(path)
    const isReplaceable = path.length > 0 && outline?.whole
    const isCollection = outline?.kind === 'object' || outline?.kind === 'array'
    render(tools, [isAllowed, obstacle, isReplaceable, isCollection], () => {
      if (!isAllowed) return null
      if (obstacle !== null) return muted(obstacle)
      return [
        isReplaceable && opener('change', [icon('edit'), 'Edit']),
        isCollection && opener('add', 'Add entry'),
        isReplaceable && opener('remove', 'Remove'),
      ]
    })
  }

  subscribe([...MOMENT, 'epoch', 'role'], close)
  // A form names its own path, so it keeps the typed text while the user looks at other values.
  subscribe(['path'], () => element.querySelector('form') ?? close())
  subscribe(['role'], async () => {
    isAllowed = await canEdit()
    showTools()
  })

  /**
   * @param {string[]} path
   * @param {Outline | null} outline
   */
  function select(path, outline) {
    selection = { path, outline }
    showTools()
  }

  return { tools, element, select }
}
