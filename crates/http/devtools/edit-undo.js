// Undoes an operator's edit with the inverse patch that its action has recorded.

import { canEdit } from './access.js'
import { showAction } from './app.js'
import { button, fill, h, link, notice } from './dom.js'
import { editForm } from './edit-request.js'
import { patchPreview } from './edit-patch.js'
import { editOf } from './mutation.js'
import { clip, count } from './values.js'

/** @typedef {import('./edit-request.js').SavedEdit} SavedEdit */

/**
 * Returns the button that undoes an edit. It is empty for another action, and for a role that may not edit.
 *
 * @param {SavedEdit} entry A call of the log fits.
 */
export function undoButton(entry) {
  const root = h('div', { class: 'undo' })
  const edit = editOf(entry)
  if (edit === null) return root
  const { index, room } = entry
  const { reason, undo } = edit
  const opener = button('Undo', ask, { 'data-key': `undo ${index}` })

  function ask() {
    const form = editForm(
      {
        room,
        patch: () => undo,
        label: 'Undo the edit',
        reason: `Undo of ${index}: ${clip(reason, 100)}`,
        onSaved: (saved) => fill(root, savedNotice('Undone', saved)),
        onCancel() {
          fill(root, opener)
          opener.focus()
        },
      },
      patchPreview(undo),
    )
    fill(root, form)
    form.querySelector('input')?.select()
  }

  void canEdit().then((isAllowed) => isAllowed && fill(root, opener))
  return root
}

/**
 * @param {string} verb
 * @param {SavedEdit} saved
 */
export const savedNotice = (verb, { index }) =>
  h(
    'div',
    { role: 'status' },
    notice(
      'ok',
      h('strong', null, verb),
      ` at index ${count(index)}. `,
      link('Show the action', () => showAction(index)),
    ),
  )
