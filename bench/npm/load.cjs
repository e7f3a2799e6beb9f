'use strict'
// Measures one package: three nodes in this process, and callers at the leader. The parent process gets the figures.

const path = require('node:path')
const { setTimeout: sleep } = require('node:timers/promises')

/**
 * @typedef {object} Load
 * @property {string} file the directory of the package
 * @property {object} channel
 * @property {number} [heartbeatInterval]
 * @property {string} [disk] a directory for the disks of the nodes
 * @property {number} callers
 * @property {number} seconds the length of one part
 * @property {number} parts
 */

/**
 * @typedef {object} Figures
 * @property {number[]} rates calls committed a second, in each part
 * @property {number} p50 milliseconds until a call is committed
 * @property {number} p99
 * @property {number} resolved the median until the promise of `perform` resolves
 * @property {number} count the actions in the log at the end
 */

const container = {
  methods: { add: () => ({ type: 'ADD' }) },
  reduce: (state = 0, /** @type {any} */ action = null) => (action?.type === 'ADD' ? state + 1 : state),
}

/** Node compiles the functions meanwhile. */
const WARM_UP_MS = 2000

/** Version 1 has no public function that names the leader. @param {any} node */
const leads = async (node) =>
  node.status === undefined ? node._gaggle.isLeader() : (await node.status()).role === 'leader'

/** @param {any[]} nodes */
async function leaderOf(nodes) {
  for (;;) {
    for (const node of nodes) if (await leads(node)) return node
    await sleep(10)
  }
}

/**
 * Gives a function that waits until the next call is committed. Version 1 resolves the promise of `perform` before that. Its leader
 * commits calls in their order, so each commit belongs to the oldest waiting call.
 *
 * @param {any} node
 * @returns {() => Promise<void> | void}
 */
function commitsOf(node) {
  if (node.status !== undefined) return () => {}
  /** @type {(() => void)[]} */
  const waiting = []
  node.subscribe(() => waiting.shift()?.())
  return () =>
    new Promise((resolve) => {
      waiting.push(resolve)
    })
}

/** @param {Float64Array} sorted @param {number} share */
const quantile = (sorted, share) => sorted[Math.floor((sorted.length - 1) * share)]

/** @param {Load} load @returns {Promise<Figures>} */
async function measured({ file, disk, callers, seconds, parts, ...options }) {
  const conflux = require(file)
  const nodes = ['a', 'b', 'c'].map((id) =>
    conflux({
      id,
      clusterSize: 3,
      ...container,
      ...options,
      ...(disk === undefined ? {} : { disk: path.join(disk, id) }),
    }),
  )
  const leader = await leaderOf(nodes)
  const nextCommit = commitsOf(leader)
  let count = 0
  /** @type {number[]} */
  const committed = []
  /** @type {number[]} */
  const resolved = []
  const counts = Array.from({ length: parts }, () => 0)

  /** @param {number} begin @param {number} end */
  async function call(begin, end) {
    for (let begun = performance.now(); begun < end;) {
      count += 1
      const commit = nextCommit()
      await leader.perform('add', [])
      const answered = performance.now()
      await commit
      const now = performance.now()
      if (begun >= begin) {
        resolved.push(answered - begun)
        committed.push(now - begun)
      }
      const part = Math.floor((now - begin) / 1000 / seconds)
      if (part >= 0 && part < parts) counts[part] += 1
      begun = now
    }
  }

  const begin = performance.now() + WARM_UP_MS
  await Promise.all(Array.from({ length: callers }, () => call(begin, begin + 1000 * seconds * parts)))
  if (leader.getState() !== count) throw new Error(`the counter is ${leader.getState()} after ${count} calls`)
  if (counts.includes(0)) throw new Error(`no call was committed for ${seconds} s`)
  const times = Float64Array.from(committed).toSorted()
  return {
    rates: counts.map((part) => part / seconds),
    p50: quantile(times, 0.5),
    p99: quantile(times, 0.99),
    resolved: quantile(Float64Array.from(resolved).toSorted(), 0.5),
    count,
  }
}

process.on('disconnect', () => process.exit())
process.once('message', async (load) => process.send?.(await measured(/** @type {Load} */ (load))))
