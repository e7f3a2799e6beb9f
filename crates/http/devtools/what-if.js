// The what-if bar: the edits, and how their result differs from the real state.

import { poll } from './api.js'
import { MOMENT, app, editAction, moment, showAction, subscribe, update } from './app.js'
import { button, differences, fill, h, iconButton, notice, plural, render } from './dom.js'

/** @param {{index: number, reason: string}[]} failed */
const failures = (failed) => failed.length > 0 && notice('warn',
  h('strong', null, `${failed.length >= 100 ? 'At least ' : ''}${plural(failed.length, 'later action')} failed on the copy, and ${failed.length === 1 ? 'is' : 'are'} left out.`),
  failed.map(({ index, reason }) => h('p', null, button(`Action ${index}`, () => showAction(index), { class: 'link' }), ` ${reason}`)))

/** @param {HTMLElement} root */
export function mount(root) {
  const edits = h('div', { class: 'row grow' })
  const errors = h('div')
  const summary = h('summary')
  const result = h('div', { class: 'stack scroll', tabindex: 0, role: 'group', 'aria-label': 'Differences from the real state' })
  const details = h('details', { open: matchMedia('(min-width: 700px) and (min-height: 600px)').matches }, summary, result)

  /** The focused button disappears with its edit. @param {() => void} change */
  function remove(change) {
    change()
    ;(root.hidden ? document.getElementById(`tab-${app.tab}`) : summary)?.focus()
  }

  root.append(
    h('div', { class: 'row' }, edits, button('Clear what-if', () => remove(() => update({ edits: [] })), { class: 'small' })),
    errors, details)

  subscribe(['edits', 'index'], () => {
    root.hidden = app.edits.length === 0
    fill(edits,
      app.edits.map(({ index, action }) => h('span', { class: 'chip' },
        button(`Action ${index} ${action === null ? 'left out' : 'edited'}${app.index !== null && index > app.index ? ' (later)' : ''}`,
          () => showAction(index), { class: 'quiet small', 'data-key': index }),
        iconButton('close', `Restore action ${index}`, () => remove(() => editAction(index, undefined))))),
      h('span', { class: 'muted' }, 'Only a copy changes. Later actions are reduced again, but their methods do not run.'))
  })

  let loaded = ''
  poll(root, async (api) => {
    const at = moment({ index: app.index ?? app.reach?.last ?? null })
    const stamp = JSON.stringify([app.node, app.epoch, at])
    if (stamp === loaded) return
    loaded = ''
    details.hidden = false
    try {
      const diff = await api.post('/inspect/diff', { from: { ...at, what_if: [] }, to: at })
      const amount = diff.more ? `${diff.differences.length} or more differences` : plural(diff.differences.length, 'difference')
      fill(summary, `${amount} from the real state at index ${diff.to}`, diff.failed.length > 0 && `, ${plural(diff.failed.length, 'failed action')}`)
      render(result, [diff.differences, diff.failed], () => [failures(diff.failed), differences(diff.differences, diff.more)])
      loaded = stamp
    } finally {
      details.hidden = loaded === ''
    }
  }, { every: 500, on: MOMENT, errors })
}
