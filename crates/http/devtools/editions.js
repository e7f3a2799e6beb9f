// The Editions tab: which code ran at which indexes.

import { poll } from './api.js'
import { app, outsideGaps, showAction, subscribe, travel } from './app.js'
import { badge, code, empty, facts, h, link, patch } from './dom.js'
import { count, dateTime } from './values.js'

/** @typedef {{code: string, version: number, index: number, time_ms: number, by: string, note: string, converted: boolean}} Edition */

/** Returns the first and last retained index from `from` to `to`, if there is one. @param {number} from @param {number} to */
function retained(from, to) {
  if (!app.reach) return null
  const low = outsideGaps(Math.max(from, app.reach.first), 1)
  const high = outsideGaps(Math.min(to, app.reach.last), -1)
  return low <= high ? [low, high] : null
}

/** @param {Edition} edition @param {number} position @param {Edition[]} all */
function entry({ code: digest, version, index, time_ms: time, by, note, converted }, position, all) {
  const end = (all[position + 1]?.index ?? Infinity) - 1
  const runs = end === Infinity
  const shown = app.index === null ? runs : index <= app.index && app.index <= end
  const range = retained(index, end)
  /** @param {string} slot @param {string} label @param {number | null} to */
  const jump = (slot, label, to) => link(label, () => travel(to), `${slot} ${index} ${to}`)

  return h(
    'li',
    { class: shown ? 'info' : 'plain', 'aria-current': shown },
    h(
      'div',
      { class: 'card' },
      h(
        'h2',
        null,
        'Edition',
        h('code', { title: digest }, digest.slice(0, 12)),
        runs && badge('runs now', 'ok'),
        shown &&
          app.index !== null &&
          badge(`ran at index ${count(app.index)}, which the page shows`, 'info'),
        converted && badge('converted the state', 'warn'),
      ),
      note !== '' && h('p', { class: 'edition-note' }, note),
      facts([
        [
          'Indexes',
          index === 0
            ? runs
              ? 'all'
              : `up to ${count(end)}`
            : runs
              ? `from ${count(index)}`
              : `${count(index)} to ${count(end)}`,
        ],
        ['Version', version],
        ['Upgraded', time > 0 && dateTime(time).slice(0, -4)],
        ['By', by || null],
      ]),
      h(
        'div',
        { class: 'row links' },
        range
          ? jump('first', `Travel to its first ${range[0] > index ? 'retained ' : ''}state`, range[0])
          : h('span', { class: 'muted' }, 'This node retains none of its states.'),
        range &&
          (runs
            ? app.index !== null && jump('live', 'Return to the live state', null)
            : jump('last', `Travel to its last ${range[1] < end ? 'retained ' : ''}state`, range[1])),
        index > (app.reach?.calls_first ?? Infinity) &&
          link('Show the upgrade', () => showAction(index), `upgrade ${index}`),
      ),
    ),
  )
}

/** @param {HTMLElement} root */
export function mount(root) {
  const errors = h('div')
  const content = h('div', { class: 'stack' })
  /** @type {{editions: Edition[], can_upgrade: boolean} | null} */
  let answer = null

  function draw() {
    if (root.closest('[hidden]')) return
    if (!answer) return patch(content)
    const hint = app.cluster
      ? [
          'Under ',
          code('--watch'),
          ', each edit is an upgrade. One that restarts the nodes starts this list again.',
        ]
      : answer.can_upgrade
        ? [code('conflux upgrade'), ' switches the cluster to other code.']
        : ['An upgrade to another version of the program appears here.']
    patch(
      content,
      answer.editions.length === 0
        ? empty('The cluster still runs its first code', ...hint)
        : [
            h(
              'p',
              { class: 'muted editions-intro' },
              'An edition is one version of the container’s code. All nodes switch to it at the same index. ',
              ...hint,
            ),
            h(
              'ol',
              { class: 'editions', reversed: true, 'aria-label': 'Editions, newest first' },
              answer.editions.map(entry).toReversed(),
            ),
          ],
    )
  }

  root.append(h('div', { class: 'stack cluster-panel' }, errors, content))
  subscribe(['epoch', 'node'], () => (answer = null))
  subscribe(['index', 'reach', 'tab', 'epoch'], draw)
  poll(
    root,
    async ({ get }) => {
      answer = await get('/editions')
      draw()
    },
    { every: 2000, errors },
  )
}
