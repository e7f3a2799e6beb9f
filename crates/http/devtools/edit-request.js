// Sends an operator's edit of a state, and explains an edit that did not take effect.

import { button, field, fill, form, h, input, notice } from './dom.js'
import { EDIT } from './mutation.js'
import { REFUSALS, newRequestId, send } from './performs.js'

/**
 * @typedef {import('./mutation.js').Operation} Operation
 *
 * @typedef {object} SavedEdit
 * @property {number} index
 * @property {string | null} room
 * @property {string | null} method
 * @property {any} action The action in that room, or `null` if the node has not sent it.
 */

/**
 * @param {string} title
 * @param {string} message
 * @param {string} [advice]
 */
const problem = (title, message, advice) =>
  h('div', { role: 'alert' }, notice('bad', h('strong', null, `${title} `), advice, h('p', null, message)))

/**
 * @typedef {object} EditFormOptions
 * @property {string | null} room
 * @property {() => Operation[] | null} patch Returns `null` while there is nothing to send.
 * @property {string} label The text of the button that sends the edit.
 * @property {string} [reason] The reason that the form suggests.
 * @property {() => Promise<string | undefined>} [advise] Returns the next step after a rejection.
 * @property {(saved: SavedEdit) => void} onSaved
 * @property {() => void} onCancel
 */

/**
 * Returns a form that asks for a reason, and sends a patch.
 *
 * @param {EditFormOptions} options
 * @param {import('./dom.js').Child[]} fields
 */
export function editForm({ room, patch, label, reason = '', advise, onSaved, onCancel }, ...fields) {
  const reasonField = input({ required: true, pattern: '.*\\S.*', value: reason })
  const outcome = h('div')
  const submit = h('button', { class: 'primary' }, label)
  const cancel = button('Cancel', onCancel)
  const controls = h(
    'fieldset',
    { class: 'stack' },
    ...fields,
    field('Reason', reasonField, 'The log keeps it with the edit.'),
    outcome,
    h('div', { class: 'row' }, submit, cancel),
  )
  /**
   * The try whose outcome is unknown. Sending it again under its id cannot take effect twice.
   *
   * @type {object | null}
   */
  let undecided = null

  async function save() {
    const operations = patch()
    if (controls.disabled || operations === null) return
    const edit = undecided ?? {
      ...(room !== null && { room }),
      patch: operations,
      reason: reasonField.value.trim(),
      request_id: newRequestId(),
    }
    controls.disabled = true
    const { status, body } = await send('/rooms/edit', { body: edit })
    const advice = body.error?.code === 'rejected' ? await advise?.() : undefined
    controls.disabled = false
    const { error, index, action = null } = body
    if (!error)
      return onSaved({ index, room, method: EDIT, action: room === null ? action : (action?.action ?? null) })

    const isRefused = REFUSALS.has(error.code) || (status >= 400 && status < 500)
    // A refusal of a later try says nothing about the first.
    const isDecided = ['rejected', 'failed'].includes(error.code) || (isRefused && undecided === null)
    undecided = isDecided ? null : edit
    for (const control of controls.querySelectorAll('input, textarea'))
      control.toggleAttribute('readonly', !isDecided)
    submit.textContent = isDecided ? label : 'Send again'
    fill(
      outcome,
      isDecided
        ? problem('Nothing was changed.', error.message, advice)
        : problem('The outcome is unknown.', error.message, 'Send it again. It takes effect only once.'),
    )
    submit.focus()
  }

  // A refusal concerns the text that was sent.
  return form({ class: 'edit-form', oninput: () => fill(outcome) }, save, controls)
}
