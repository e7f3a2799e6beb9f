// The Nodes tab, with the faults of `conflux dev`, and its summary in the header.

import { control } from './api.js'
import { app, subscribe, update } from './app.js'
import { busiest } from './busiest.js'
import { isSilent, leader, peers, roleText, shortName, watchCluster } from './cluster.js'
import {
  announce,
  badge,
  button,
  facts,
  failure,
  fill,
  h,
  input,
  muted,
  notice,
  patch,
  prose,
} from './dom.js'
import { crown, plots, topology } from './drawings.js'
import { count, duration, plural } from './values.js'

/** @typedef {import('./cluster.js').Peer} Peer */

/** @param {number | null | undefined} value @param {(value: number) => string} format */
const known = (value, format) => (typeof value === 'number' ? format(value) : '–')

/** States the health of the cluster. @param {Peer[]} all @returns {{tone: import('./dom.js').Tone, title: string, text: string}} */
function summary(all) {
  const leading = leader()
  const statuses = all.flatMap((peer) => peer.vitals?.status ?? [])
  if (statuses.length === 0) return { tone: 'bad', title: 'No node answers', text: 'The page keeps trying.' }
  if (leading === null) {
    return {
      tone: 'bad',
      title: app.cluster ? 'No leader with a majority' : 'This node reaches no leader with a majority',
      text: 'A call commits only once most voters are connected and have elected a leader.',
    }
  }
  const { term, voters } = statuses.find((status) => status.id === leading) ?? statuses[0]
  const troubled = all.filter((peer) => peer.tone === 'warn' || peer.tone === 'bad')
  const rule = `A commit needs ${Math.floor(voters.length / 2) + 1} of ${plural(voters.length, 'voter')}.`
  const troubles = troubled.map(
    (peer) =>
      `Node ${peer.name} is ${peer.role === 'down' ? 'down' : peer.cut ? 'cut off' : peer.vitals ? 'not ready' : 'silent'}. `,
  )
  return {
    tone: troubled.length > 0 ? 'warn' : 'ok',
    title: `Node ${leading} leads in term ${term}`,
    text: troubles.join('') + rule,
  }
}

/** @param {HTMLElement} root */
export function mountStrip(root) {
  const strip = button(null, () => update({ tab: 'nodes' }), { class: 'quiet node-strip' })
  root.append(strip)
  watchCluster(() => {
    const all = peers()
    strip.hidden = all.length === 0
    strip.title = summary(all).title
    patch(
      strip,
      h('span', { class: 'sr-only' }, 'Show the nodes: '),
      all.map((peer) =>
        h(
          'span',
          { class: `node-chip ${peer.tone} is-${peer.role}` },
          peer.role === 'leader' ? crown() : h('span', { class: 'dot' }),
          h('span', { class: all.length > 5 ? 'sr-only' : 'node-name' }, shortName(peer.name, 12)),
          h('span', { class: 'sr-only' }, ` ${roleText(peer)}. `),
        ),
      ),
    )
  })
}

/** @param {HTMLElement} root */
export function mount(root) {
  const past = h('div')
  const problem = h('div')
  const picture = h('div', { class: 'picture' })
  const headline = h('div', { role: 'status' })
  const list = h('ul', { class: 'node-list', 'aria-label': 'Nodes' })
  const limits = h('div')
  const usage = h('div', { class: 'stack' })
  const charts = h('div', { class: 'plots' })
  /** The node whose wipe awaits a second click. */
  let wiping = ''

  /** @param {Parameters<typeof control>[0]} command @param {string} done */
  async function apply(command, done) {
    wiping = ''
    fill(problem)
    try {
      await control(command)
      announce(done)
    } catch (error) {
      fill(problem, failure(error))
    }
    showDelay(app.cluster?.delay_ms ?? 0)
    draw()
  }

  const delayText = h('span', { class: 'delay-value', 'aria-hidden': true })
  const delay = input({
    type: 'range',
    min: 0,
    max: 100,
    step: 5,
    oninput: () => showDelay(delay.valueAsNumber),
    onchange: () =>
      apply({ op: 'delay', ms: delay.valueAsNumber }, `Each message between nodes takes ${delay.value} ms.`),
  })
  /** @param {number} ms */
  function showDelay(ms) {
    delay.value = String(ms)
    delay.ariaValueText = delayText.textContent = `${ms} ms`
  }
  const heal = button(
    'Heal',
    () => app.cluster?.groups && apply({ op: 'heal' }, 'All nodes are connected again.'),
  )
  const network = h(
    'div',
    { class: 'row network' },
    h('label', { class: 'row grow' }, 'Network delay', delay, delayText),
    heal,
  )

  /** @param {Peer} peer */
  function faults({ name, role, cut }) {
    /** @param {string} slot @param {string} label @param {() => unknown} run @param {import('./dom.js').Attributes} [more] */
    const fault = (slot, label, run, more) =>
      button(label, run, {
        class: 'small',
        'aria-label': `${label} node ${name}`,
        'data-key': `${slot} ${name}`,
        ...more,
      })
    const now = () => peers().find((peer) => peer.name === name)
    const down = role === 'down'
    /** @param {string} node */
    const ask = (node) => {
      wiping = node
      draw()
    }
    return h(
      'div',
      { class: 'row faults' },
      fault(
        'cut',
        'Cut off',
        () =>
          now()?.cut ||
          now()?.role === 'down' ||
          apply({ op: 'cut', node: name }, `Node ${name} is cut off.`),
        { 'aria-disabled': down || cut },
      ),
      fault(
        'kill',
        'Kill',
        () => now()?.role === 'down' || apply({ op: 'kill', node: name }, `Node ${name} is down.`),
        { 'aria-disabled': down },
      ),
      fault(
        'restart',
        'Restart',
        () => apply({ op: 'restart', node: name }, `Node ${name} restarted.`),
        down ? { class: 'small primary' } : {},
      ),
      fault(
        'wipe',
        wiping === name ? 'Really wipe' : 'Wipe',
        () =>
          wiping === name
            ? apply({ op: 'wipe', node: name }, `Node ${name} restarted without its data.`)
            : ask(name),
        {
          class: 'small danger',
          title: 'Deletes the data of this node, and restarts it',
          onblur: () => wiping === name && setTimeout(ask, 0, ''),
        },
      ),
    )
  }

  /** @param {Peer} peer */
  function entry(peer) {
    const { name, tone, role, vitals, member, sync } = peer
    const status = vitals?.status
    const follows = role !== 'leader' && !isSilent(member) && role !== 'down' && !peer.cut
    const uncommitted = vitals ? vitals.log.last - vitals.log.committed : 0
    const notices = [
      status?.stopped && `Stopped: ${status.stopped}`,
      status?.mending && 'Its state diverged from that of the majority, and is being replaced.',
      role === 'leader' &&
        vitals &&
        name !== leader() &&
        'It still decides calls, but soon stops appending them to its log. Uncommitted counts only the log.',
      ...(status?.notice?.split('; also ') ?? []),
    ]
    return h(
      'li',
      { class: `card node ${tone}`, 'data-key': `node ${name}` },
      h(
        'div',
        { class: 'row' },
        h(
          'h2',
          { class: 'row grow' },
          `Node ${name}`,
          badge(roleText(peer), tone),
          !app.cluster && vitals && badge('this node'),
          status?.wake_failing && badge('timers fail', 'bad'),
          status?.presence_failing && badge('presence fails', 'bad'),
        ),
        app.cluster && faults(peer),
      ),
      app.cluster || vitals || typeof member?.silent_ms === 'number'
        ? facts([
            ['Term', known(status?.term, count)],
            ['Index', known(status?.index, count)],
            ['Uncommitted', vitals ? count(uncommitted) : '–'],
            ['Behind', known(member?.leads ? null : member?.behind, count)],
            isSilent(member)
              ? ['Silent for', known(member?.silent_ms, duration)]
              : ['Round trip', known(follows ? member?.round_trip_ms : null, duration)],
            ['Sync', known(sync, duration)],
            ['Open calls', known(vitals?.calls_in_flight, count)],
          ])
        : muted(
            role === 'leader'
              ? 'The leader’s own page has its figures.'
              : 'Only the leader hears from every node, so this page cannot show its health.',
          ),
      notices.map((text) => (text ? notice(status?.stopped ? 'bad' : 'warn', prose(text)) : null)),
    )
  }

  function draw() {
    if (root.closest('[hidden]')) return
    const all = peers()
    const { tone, title, text } = summary(all)
    const leading = leader()
    patch(
      past,
      (app.index !== null || app.edits.length > 0) &&
        notice(
          'info',
          h('strong', null, 'This tab is always live. '),
          'The past and the what-if apply only to the other tabs.',
        ),
    )
    patch(headline, h('h2', { class: `headline ${tone}` }, h('span', { class: 'dot' }), title), muted(text))
    patch(
      picture,
      all.length > 0 && topology(all, all.map((peer) => `Node ${peer.name}: ${roleText(peer)}.`).join(' ')),
    )
    patch(list, all.map(entry))
    patch(
      limits,
      h(
        'p',
        { class: 'muted footnote' },
        'Index counts actions. Uncommitted and Behind count log entries, each of which can hold many calls. ',
        !app.cluster &&
          (leading !== null && leading === app.vitals?.node
            ? 'Each follower reports its own term, index and syncs on its own page.'
            : `Only the leader knows how far the other nodes are behind, and their round trips${leading === null ? '' : `: open the page of node ${leading}`}.`),
      ),
    )
    patch(charts, plots(all))
    patch(usage, busiest(all))
    network.hidden = !app.cluster
    heal.ariaDisabled = String(!app.cluster?.groups)
    heal.className = app.cluster?.groups ? 'primary' : ''
  }

  root.append(
    h(
      'div',
      { class: 'stack cluster-panel' },
      past,
      problem,
      h(
        'div',
        { class: 'nodes-layout' },
        h('section', { class: 'card' }, headline, picture, network),
        h('div', { class: 'stack' }, list, limits),
      ),
      charts,
      usage,
    ),
  )
  let shownDelay = -1
  subscribe(
    ['cluster'],
    () => shownDelay === app.cluster?.delay_ms || showDelay((shownDelay = app.cluster?.delay_ms ?? 0)),
  )
  subscribe(['index', 'edits', 'tab'], draw)
  watchCluster(draw)
}
