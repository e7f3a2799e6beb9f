// The picture of the cluster, and the plots of its last minutes.

import { app } from './app.js'
import { SAMPLES_MS, connected, isSilent, leader, roleText, samples, shortName } from './cluster.js'
import { h, muted, svg } from './dom.js'
import { count, duration } from './values.js'

/** @typedef {import('./cluster.js').Peer} Peer */

const CROWN = 'M-6 4-7-4-3-.5 0-5 3-.5 7-4 6 4z'

export const crown = () =>
  svg('svg', { class: 'crown', viewBox: '-8 -7 16 13', 'aria-hidden': true }, svg('path', { d: CROWN }))

/** Draws the nodes on an ellipse, with the leader's links and the broken ones. @param {Peer[]} peers @param {string} label */
export function topology(peers, label) {
  const size = peers.length
  const radius = size > 5 ? 19 : 27
  const places = peers.map((peer, position) => {
    const angle = 2 * Math.PI * (position / size - (size === 2 ? 0.5 : 0.25))
    const [width, height, middle] = size === 3 ? [138, 100, 168] : [140, 82, size % 2 === 1 ? 156 : 145]
    return {
      peer,
      x: 200 + (size > 1 ? width * Math.cos(angle) : 0),
      y: middle + (size > 1 ? height * Math.sin(angle) : 0),
    }
  })
  const leading = leader()
  const busy = samples.slice(-2).some((sample) => sample.actions)

  const links = places.flatMap((first, position) =>
    places.slice(position + 1).map((second) => {
      const [from, to] = second.peer.name === leading ? [second, first] : [first, second]
      const leads = from.peer.name === leading
      const { member } = to.peer
      const cut = !connected(from.peer.name, to.peer.name)
      const flows = leads && !cut && to.peer.role !== 'down' && to.peer.tone !== 'plain' && !isSilent(member)
      const text = cut
        ? (size <= 3 || leads) && 'cut'
        : flows && typeof member?.round_trip_ms === 'number' && duration(member.round_trip_ms)
      const ends = { x1: from.x, y1: from.y, x2: to.x, y2: to.y }
      return svg(
        'g',
        { class: `wire ${cut ? 'bad broken' : flows ? 'info flows' : 'plain'}` },
        svg('line', ends),
        svg('line', { ...ends, class: flows && busy ? 'packets moving' : 'packets' }),
        text &&
          svg(
            'g',
            { transform: `translate(${(from.x + to.x) / 2} ${(from.y + to.y) / 2})` },
            svg('rect', { x: -25, y: -10, width: 50, height: 20, rx: 10 }),
            svg('text', { y: 4 }, text),
          ),
      )
    }),
  )

  const nodes = places.map(({ peer, x, y }) => {
    const { name, role, tone, vitals, member } = peer
    const top = y < 140 ? -radius - 26 : radius + 20
    // A long name stands beside its circle, which then holds its first character and its number.
    const isLong = name.length > 3
    const behind = member?.behind && `${count(member.behind)} behind`
    const detail =
      tone === 'plain'
        ? 'see the leader’s page'
        : (isLong ? [roleText(peer), behind] : [vitals && `index ${count(vitals.status.index)}`, behind])
            .filter(Boolean)
            .join(' · ')
    return svg(
      'g',
      { class: `peer ${tone} is-${role}`, transform: `translate(${x} ${y})` },
      svg('circle', { class: 'halo', r: radius + 5 }),
      svg('circle', { class: 'body', r: radius }),
      svg('path', { d: CROWN, transform: `translate(0 ${11 - radius})` }),
      svg(
        'text',
        { class: 'name', y: role === 'leader' ? 10 : 5 },
        isLong ? name[0] + (/\d\d?$/.exec(name)?.[0] ?? '') : name,
      ),
      svg(
        'text',
        { class: 'role', y: detail || top > 0 ? top : top + 14 },
        isLong ? shortName(name, size > 3 ? 14 : 20) : roleText(peer),
      ),
      svg('text', { class: 'detail', y: top + 14 }, detail),
    )
  })
  return svg(
    'svg',
    { class: 'topology', viewBox: '0 0 400 290', role: 'img', 'aria-label': label },
    svg('g', null, links),
    svg('g', null, nodes),
  )
}

/**
 * @param {string} title @param {'actions' | 'commit' | 'sync' | 'lag'} key @param {(value: number) => string} format
 * @param {string} meaning @param {string} missing the reason that there may be no value
 */
function plot(title, key, format, meaning, missing) {
  const now = samples.at(-1)?.time ?? 0
  const span = Math.min(SAMPLES_MS, Math.max(1, Math.ceil((now - (samples[0]?.time ?? 0)) / 60_000)) * 60_000)
  const values = samples.flatMap((sample) => sample[key] ?? [])
  const peak = Math.max(0, ...values)

  // A missing value or a pause of the page ends a run, so that no line suggests a measurement.
  /** @type {[number, number][][]} */
  const runs = []
  samples.forEach(({ time, [key]: value }, position) => {
    if (value === null) return
    const previous = samples[position - 1]
    if (!previous || previous[key] === null || time - previous.time > 5000) runs.push([])
    runs
      .at(-1)
      ?.push([Math.round(1000 - (1000 * (now - time)) / span), Math.round(96 - (88 * value) / (peak || 1))])
  })
  /** @param {(run: [number, number][]) => string} trace */
  const d = (trace) => runs.map(trace).join('')
  const latest = values.at(-1)

  return h(
    'figure',
    { class: 'card plot' },
    h(
      'figcaption',
      null,
      h('span', null, title),
      h(
        'strong',
        null,
        latest === undefined ? '–' : `${samples.at(-1)?.[key] === null ? 'last ' : ''}${format(latest)}`,
      ),
    ),
    h(
      'div',
      { class: 'plot-area' },
      svg(
        'svg',
        { viewBox: '0 0 1000 100', preserveAspectRatio: 'none', 'aria-hidden': true },
        svg('path', { class: 'rule', d: 'M0 8H1000M0 52H1000M0 96H1000' }),
        svg('path', { class: 'area', d: d((run) => `M${run[0][0]},96L${run.join('L')}V96z`) }),
        svg('path', { class: 'line', d: d((run) => `M${run.join('L')}`) }),
        svg('path', { class: 'points', d: d((run) => (run.length === 1 ? `M${run[0]}h.01` : '')) }),
      ),
      latest === undefined && h('p', null, h('span', null, missing)),
    ),
    h(
      'p',
      { class: 'axis' },
      h('span', null, `${duration(span)} ago`),
      latest !== undefined && h('span', null, `peak ${format(peak)}`),
      h('span', null, 'now'),
    ),
    muted(meaning),
  )
}

/** @param {Peer[]} peers */
export function plots(peers) {
  const diskless = peers.every((peer) => (peer.vitals?.counters.syncs ?? null) === null)
  const silence = peers.some((peer) => peer.vitals) ? null : 'No node answers'
  const unknown =
    silence ??
    (leader() === null
      ? 'No leader with a majority'
      : app.cluster || leader() === app.vitals?.node
        ? null
        : 'Only the leader knows')
  const where = app.cluster ? '' : ' on this node'
  return [
    plot(
      'Actions per second',
      'actions',
      (value) => (value < 10 ? String(Number(value.toFixed(1))) : count(value)),
      'Committed, from all callers.',
      silence ?? 'Measuring…',
    ),
    plot(
      'Commit time',
      'commit',
      duration,
      'The leader’s mean wait for a majority.',
      unknown ?? 'No commit measured yet',
    ),
    plot(
      'Sync time',
      'sync',
      duration,
      `The mean wait for the disk${where}.`,
      silence ?? (diskless ? 'No disk: the log is in memory' : 'No sync measured yet'),
    ),
    plot('Lag', 'lag', count, 'Entries that the slowest node lacks.', unknown ?? 'No follower measured yet'),
  ]
}
