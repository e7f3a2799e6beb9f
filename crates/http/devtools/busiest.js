// The rooms, methods and views that take the most time, as bars.

import { hasRooms, update } from './app.js'
import { leader } from './cluster.js'
import { card, h, link, muted, svg } from './dom.js'
import { clip } from './values.js'

/** @typedef {import('./cluster.js').Peer} Peer */
/** @typedef {import('./app.js').Busy & {node: string}} Bar */

const BARS_MAX = 5

/** Returns each name once, with the node that spends the most time on it. @param {Peer[]} peers @param {'rooms' | 'methods' | 'views'} list @returns {Bar[]} */
function barsOf(peers, list) {
  const all = peers.flatMap(({ name: node, vitals }) =>
    (vitals?.status.busiest[list] ?? []).map(({ name, share, runs }) => ({ name, share, runs, node })),
  )
  return all
    .toSorted((a, b) => b.share - a.share)
    .filter((one, at, sorted) => sorted.findIndex(({ name }) => name === one.name) === at)
    .slice(0, list === 'views' ? Infinity : BARS_MAX)
}

/** @param {number} share */
const percent = (share) => (share < 0.001 ? '< 0.1 %' : `${(100 * share).toFixed(share < 0.1 ? 1 : 0)} %`)

/** @param {NonNullable<Bar['runs']>} runs */
function describeRuns({ count, skipped, mean_ms: mean }) {
  const time =
    count === 0 ? '' : ` (mean ${mean < 1 ? `${Math.ceil(1000 * mean)} µs` : `${mean.toFixed(1)} ms`})`
  return `${count.toLocaleString('en')} ${count === 1 ? 'run' : 'runs'}${time}, ${skipped.toLocaleString('en')} skipped`
}

/** @param {Peer[]} peers */
export function busiest(peers) {
  const reporting = peers.filter((peer) => peer.vitals)
  if (reporting.length === 0) return []

  /** @param {'rooms' | 'methods' | 'views'} list @param {string} missing the reason that there may be no bar */
  function chart(list, missing) {
    const bars = barsOf(reporting, list).map(({ name, share, runs, node }) => {
      const label = h('bdi', { title: name }, clip(name, 60))
      return h(
        'li',
        { class: share >= 0.5 ? 'warn' : 'info' },
        list === 'rooms' ? link(label, () => update({ room: name, tab: 'rooms' }), `busy ${name}`) : label,
        h(
          'span',
          { class: 'share' },
          h('strong', null, percent(share)),
          reporting.length > 1 && ` on ${clip(node, 12)}`,
        ),
        svg(
          'svg',
          { 'aria-hidden': true },
          svg('rect', { width: '100%' }),
          svg('rect', { class: 'used', width: `${Math.min(100, 100 * share)}%` }),
        ),
        runs && h('span', { class: 'runs' }, describeRuns(runs)),
      )
    })
    return card(`Busiest ${list}`, bars.length > 0 ? h('ol', { class: 'bars' }, bars) : muted(missing))
  }

  return [
    h(
      'div',
      { class: 'busiest' },
      hasRooms() && chart('rooms', 'No room was used.'),
      chart(
        'methods',
        reporting.some((peer) => peer.name === leader()) ? 'No call ran.' : 'Only the leader runs calls.',
      ),
      chart('views', 'No view ran on this node.'),
    ),
    h(
      'p',
      { class: 'muted footnote' },
      'The bars cover the last five to ten seconds. A full bar is one processor. A view is skipped if nothing that it read has changed.',
    ),
  ]
}
