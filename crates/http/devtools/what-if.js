// The what-if bar: the edits, and how their result differs from the real state.

import { poll } from './api.js'
import {
  MOMENT,
  app,
  editAction,
  hasRooms,
  may,
  moment,
  showAction,
  subscribe,
  travel,
  update,
} from './app.js'
import { button, code, fill, h, iconButton, link, notice, render } from './dom.js'
import { differences, json, plural } from './values.js'

const focusTab = () => document.getElementById(`tab-${app.tab}`)?.focus()

/** @param {{index: number, reason: string}[]} failed */
const failures = (failed) =>
  failed.length > 0 &&
  notice(
    'warn',
    h(
      'strong',
      null,
      `${failed.length >= 100 ? 'At least ' : ''}${plural(failed.length, 'action')} failed on the copy, and ${failed.length === 1 ? 'is' : 'are'} left out.`,
    ),
    failed.map(({ index, reason }) =>
      h(
        'p',
        null,
        link(`Action ${index}${app.edits.some((edit) => edit.index === index) ? ' (edited)' : ''}`, () =>
          showAction(index),
        ),
        ` ${reason}`,
      ),
    ),
  )

/** @param {import('./app.js').Edit[]} accepted */
function answer(accepted) {
  update({ offered: [] })
  for (const { index, action } of accepted) editAction(index, action)
  focusTab()
}

/** Shows the replacements of a link, and asks before they run. @param {HTMLElement} root */
export function mountOffer(root) {
  subscribe(['offered', 'role'], () =>
    fill(
      root,
      app.offered.length > 0 &&
        notice(
          'warn',
          h(
            'div',
            { class: 'row' },
            h(
              'p',
              { class: 'grow' },
              h(
                'strong',
                null,
                `The link replaces ${plural(app.offered.length, 'action')}, which the page has not applied. `,
              ),
              may('admin')
                ? 'The node would apply this input to a copy.'
                : ['That needs the role ', code('admin'), '.'],
            ),
            may('admin') && button('Apply the link’s edits', () => answer(app.offered)),
            button('Discard', () => answer([])),
          ),
          h(
            'div',
            { class: 'scroll', tabindex: 0, role: 'group', 'aria-label': 'Edits of the link' },
            app.offered.map(({ index, action }) => h('p', null, `Action ${index}: `, json(action, Infinity))),
          ),
        ),
    ),
  )
}

/** @param {HTMLElement} root */
export function mount(root) {
  const edits = h('div', { class: 'row grow' })
  const errors = h('div')
  const remedy = h('div')
  const summary = h('summary')
  const result = h('div', {
    class: 'stack scroll',
    tabindex: 0,
    role: 'group',
    'aria-label': 'Differences from the real state',
  })
  const details = h(
    'details',
    { open: matchMedia('(min-width: 700px) and (min-height: 600px)').matches },
    summary,
    result,
  )

  /** The focused button disappears with its edit. @param {() => void} change */
  function remove(change) {
    change()
    if (root.hidden) focusTab()
    else summary.focus()
  }

  root.append(
    h(
      'div',
      { class: 'row' },
      edits,
      button('Clear what-if', () => remove(() => update({ edits: [] })), { class: 'small' }),
    ),
    errors,
    remedy,
    details,
  )

  let loaded = ''
  subscribe(['edits', 'index'], () => {
    root.hidden = app.edits.length === 0
    if (root.hidden) [details.hidden, loaded] = [true, '']
    fill(
      edits,
      app.edits.map(({ index, action }) =>
        h(
          'span',
          { class: 'chip' },
          button(
            `Action ${index} ${action === null ? 'left out' : 'edited'}${app.index !== null && index > app.index ? ' (later)' : ''}`,
            () => showAction(index),
            { class: 'quiet small', 'data-key': index },
          ),
          iconButton('close', `Restore action ${index}`, () => remove(() => editAction(index, undefined))),
        ),
      ),
      h(
        'span',
        { class: 'muted' },
        'Only a copy changes. Later actions are applied again, but their calls do not run.',
      ),
    )
  })

  poll(
    root,
    async (api) => {
      const at = moment({ index: app.index ?? app.reach?.last ?? null })
      const stamp = JSON.stringify([app.node, app.epoch, at])
      if (stamp === loaded) return
      loaded = ''
      try {
        const diff = await api.post('/inspect/diff', { from: { ...at, what_if: [] }, to: at })
        const amount = diff.more
          ? `${diff.differences.length} or more differences`
          : plural(diff.differences.length, 'difference')
        const scope =
          at.room !== null ? ` of room ${at.room}` : hasRooms() ? ' of all rooms (state.ROOM…)' : ''
        fill(
          summary,
          `${amount} from the real state${scope} at index ${diff.to}`,
          diff.failed.length > 0 &&
            `, ${diff.failed.length >= 100 ? 'at least ' : ''}${plural(diff.failed.length, 'failed action')}`,
        )
        render(result, [diff.differences, diff.more, diff.failed], () => [
          failures(diff.failed),
          differences(diff.differences, diff.more),
        ])
        loaded = stamp
      } catch (error) {
        /** @type {{editions: {index: number}[]}} */
        const { editions } = await api.get('/editions').catch(() => ({ editions: [] }))
        const barriers = [
          ...editions.map(({ index }) => index),
          ...(app.reach?.gaps ?? []).map(([from]) => from),
        ]
        const last =
          Math.min(...barriers.filter((index) => index > at.what_if[0]?.index && index <= (at.index ?? 0))) -
          1
        render(
          remedy,
          last,
          () =>
            last < Infinity &&
            link(
              `Travel to index ${last}, the last before the upgrade or gap`,
              () => (travel(last), focusTab()),
            ),
        )
        throw error
      } finally {
        remedy.hidden = loaded !== ''
        details.hidden = loaded === ''
      }
    },
    { every: 500, on: MOMENT, errors },
  )
}
