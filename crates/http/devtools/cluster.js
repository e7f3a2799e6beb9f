// Collects the vitals of the nodes: of all nodes in `conflux dev`, and elsewhere of the page's own node.

import { ApiError, poll } from './api.js'
import { app, subscribe } from './app.js'

/** @typedef {import('./app.js').Vitals} Vitals */
/** @typedef {{time: number, actions: number | null, commit: number | null, sync: number | null, lag: number | null}} Sample */

/**
 * @typedef {object} Peer
 * @property {string} name
 * @property {string} role A Raft role, or `down`, `silent` (no recent message) or `voter` (leader or follower is unknown).
 * @property {import('./dom.js').Tone} tone
 * @property {boolean} cut Whether a partition separates the node from the majority.
 * @property {Vitals | null} vitals The node's own report.
 * @property {import('./app.js').Member | null} member The leader's report about the node, or else that of the page's node.
 * @property {number | null} sync The mean time of its latest syncs, in milliseconds.
 */

export const SAMPLES_MS = 180_000

/** A follower answers a heartbeat every 50 ms by default. */
const SILENT_MS = 1500

/** One sample a second, oldest first. @type {Sample[]} */
export const samples = []

/** @type {Map<string, Vitals>} */
let reports = new Map()
/** The reports of the last sample. */
let sampled = reports
/** @type {Map<string, number>} */
const syncTimes = new Map()
/** @type {Set<() => void>} */
const listeners = new Set()

/** Calls `listener` now, and after each change of the nodes. @param {() => void} listener */
export function watchCluster(listener) {
  if (listeners.size === 0) start()
  listeners.add(listener)
  listener()
}

function notify() {
  for (const listener of listeners) listener()
}

function start() {
  if (!app.cluster)
    return subscribe(['vitals', 'offline'], () => accept(app.vitals && !app.offline ? [app.vitals] : []))
  const refresh = poll(
    document.body,
    async ({ get }) => {
      const asked = (app.cluster?.nodes ?? [])
        .filter((node) => node.up)
        .map(({ name }) =>
          get('/inspect/vitals', { node: name, timeout: 3000 }).catch((error) => {
            if (!(error instanceof ApiError)) throw error
          }),
        )
      accept((await Promise.all(asked)).filter(Boolean))
    },
    { every: 400 },
  )
  subscribe(['cluster'], () => {
    notify()
    refresh()
  })
}

/** @param {Vitals[]} all */
function accept(all) {
  reports = new Map(all.map((vitals) => [vitals.node, vitals]))
  const time = performance.now()
  if (time - (samples.at(-1)?.time ?? -Infinity) >= 900) {
    samples.push({ time, ...measure() })
    sampled = reports
    while (samples[0].time < time - SAMPLES_MS) samples.shift()
  }
  notify()
}

/** Computes rates and means from the growth of the counters since the last sample. */
function measure() {
  const total = { commits: 0, commit_us: 0, syncs: 0, sync_us: 0 }
  const leading = leader()
  let actions = null
  for (const [name, now] of reports) {
    const old = sampled.get(name)
    /** @param {keyof Vitals['counters']} key */
    const grown = (key) => (now.counters[key] ?? 0) - (old?.counters[key] ?? 0)
    // A restart resets the counters, and a restore changes the meaning of the index.
    if (!old || now.time_ms <= old.time_ms || old.status.generation !== now.status.generation) continue
    if (grown('actions') < 0 || grown('commits') < 0 || grown('syncs') < 0) continue
    for (const key of /** @type {(keyof typeof total)[]} */ (Object.keys(total))) total[key] += grown(key)
    if (grown('syncs') > 0) syncTimes.set(name, grown('sync_us') / grown('syncs') / 1000)
    if (name === leading || !app.cluster) actions = (1000 * grown('actions')) / (now.time_ms - old.time_ms)
  }
  const lags = peers().flatMap(({ member }) => member?.behind ?? [])
  return {
    actions,
    commit: total.commits > 0 ? total.commit_us / total.commits / 1000 : null,
    sync: total.syncs > 0 ? total.sync_us / total.syncs / 1000 : null,
    lag: lags.length > 0 ? Math.max(...lags) : null,
  }
}

/** @param {string} name */
const isDown = (name) => app.cluster?.nodes.some((node) => node.name === name && !node.up) ?? false

/** Whether no partition separates two nodes. @param {string} a @param {string} b */
export const connected = (a, b) =>
  !app.cluster?.groups || app.cluster.groups.some((group) => group.includes(a) && group.includes(b))

/** @param {string} name */
function isCut(name) {
  const nodes = app.cluster?.nodes ?? []
  return nodes.length > 1 && 2 * nodes.filter((other) => connected(name, other.name)).length <= nodes.length
}

/** Returns the leader that can commit, as far as the page knows. A deposed leader may still claim the role. */
export function leader() {
  const statuses = Array.from(reports.values(), (vitals) => vitals.status).filter((status) => status.quorum)
  if (!app.cluster) return statuses[0]?.leader ?? null
  const leaders = statuses.filter(({ id, role }) => role === 'leader' && !isDown(id) && !isCut(id))
  return leaders.toSorted((a, b) => b.term - a.term)[0]?.id ?? null
}

/** Describes all nodes, in a stable order. @returns {Peer[]} */
export function peers() {
  const leading = leader()
  const own = app.cluster ? undefined : reports.values().next().value
  const members = (reports.get(leading ?? '') ?? own)?.members ?? []
  const names =
    app.cluster?.nodes.map((node) => node.name) ??
    Array.from(new Set([...reports.keys(), ...members.map((member) => member.name)])).toSorted()
  return names.map((name) => {
    const vitals = (!isDown(name) && reports.get(name)) || null
    const member = members.find((other) => other.name === name) ?? null
    const role = isDown(name) ? 'down' : (vitals?.status.role ?? reportedRole(member))
    const cut = isCut(name)
    const troubled =
      cut ||
      ['silent', 'candidate', 'waiting'].includes(role) ||
      vitals?.status.quorum === false ||
      (role === 'leader' && name !== leading)
    const tone =
      role === 'down' || role === 'stopped'
        ? 'bad'
        : troubled
          ? 'warn'
          : role === 'leader'
            ? 'info'
            : vitals || typeof member?.silent_ms === 'number'
              ? 'ok'
              : 'plain'
    return { name, role, tone, cut, vitals, member, sync: (vitals && syncTimes.get(name)) ?? null }
  })
}

/** @param {import('./app.js').Member | null} member */
function reportedRole(member) {
  if (app.cluster || !member || isSilent(member)) return 'silent'
  // A follower has no figures of the other members, but notices that one has stopped answering.
  if (app.vitals?.unheard_voters?.includes(member.name)) return 'silent'
  return member.leads
    ? 'leader'
    : !member.votes
      ? 'learner'
      : member.silent_ms === null
        ? 'voter'
        : 'follower'
}

/** @param {import('./app.js').Member | null} member */
export const isSilent = (member) => (member?.silent_ms ?? 0) > SILENT_MS

/** Shortens a name in the middle, because the names of a cluster often differ only at the end. @param {string} name @param {number} length */
export const shortName = (name, length) =>
  name.length > length ? `${name.slice(0, length - 5)}…${name.slice(-4)}` : name

/** Returns the role in words, such as `leader, cut off`. @param {Peer} peer */
export const roleText = ({ role, cut, vitals }) =>
  role === 'down'
    ? role
    : cut
      ? `${role}, cut off`
      : role === 'leader' && vitals?.status.quorum === false
        ? 'leader, no majority'
        : role
