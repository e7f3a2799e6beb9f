/** Compares conflux with itself: many open selects with few, and many rooms with few. Each returns rows for the table of results. */
import { setTimeout as sleep } from 'node:timers/promises'
import { startCluster } from '../launcher/cluster.js'
import { comparison, median, percentiles } from '../launcher/figures.js'
import { cpuOf, fail, kill } from '../launcher/processes.js'
import { LISTS } from './lists.js'
import { EditStream, inGroups } from './stream.js'

/** @typedef {import('../launcher/options.js').Run} Run */

const ROOMS = 50
const FEW_PAGES = 50
const EDITS = { count: 1000, perSecond: 200 }
/** A prime, so that a stream edits no task twice. */
const STRIDE = 7919

const roomOf = (/** @type {number} */ user) => `r${user % ROOMS}`
const textOf = (/** @type {number} */ id) => (id === 7 ? 'about a zebra' : `note ${id}`)

let nodes = 0

/** @param {string} conflux */
const startNode = (conflux) =>
  startCluster(
    { subject: 'script', conflux, server: '' },
    new URL('lists.js', import.meta.url),
    ['--rooms-awake', '100000'],
    [`lists${(nodes += 1)}`],
  )

/**
 * Starts a node with the tasks of `users` users, of whom the first `pages` keep their lists open. Returns a function that
 * measures one round.
 *
 * @param {string} conflux @param {string} select @param {number} users @param {number} pages
 */
async function openLists(conflux, select, users, pages) {
  const cluster = await startNode(conflux)
  const stream = new EditStream()
  const editors = await Promise.all(Array.from({ length: 20 }, () => cluster.signIn()))
  const clients = [...editors]
  await inGroups(users, async (user) => {
    const client = await cluster.signIn()
    const room = client.room(roomOf(user))
    await room.perform('join', [`team${user}`])
    if (user >= pages) return client.close()
    clients.push(client)
    const views = Array.from({ length: LISTS }, (_, list) => client.view(select, [list, `team${user}`]))
    for (const view of views) view.subscribe(() => stream.see(view.get() ?? []))
    await Promise.all(views.map((view) => view.ready()))
  })

  const [{ pid }] = cluster.nodes
  async function measure() {
    const before = cpuOf(pid)
    const latencies = await stream.run(EDITS, (nth, title) => {
      const task = (nth * STRIDE) % (pages * LISTS)
      const user = Math.floor(task / LISTS)
      return editors[nth % editors.length]
        .room(roomOf(user))
        .perform('rename', [`team${user}/${task % LISTS}`, title])
    })
    return { cpu: (cpuOf(pid) - before) / EDITS.count, ...percentiles(latencies) }
  }
  function stop() {
    for (const client of clients) client.close()
    kill(pid)
  }
  return { measure, stop }
}

/** Edits tasks among 100,000 open selects, and among 1,000. Both nodes have the same rows. @param {Run} run */
export async function selects({ conflux, rounds, scale }) {
  const users = Math.max(FEW_PAGES, Math.round(5000 * scale))
  const rows = []
  for (const [select, key] of [
    ['ofCaller', 'caller'],
    ['ofTeam', 'team'],
  ]) {
    const few = await openLists(conflux, select, users, FEW_PAGES)
    const many = await openLists(conflux, select, users, users)
    const results = []
    // The first round warms both up.
    for (let round = 0; round <= rounds; round++) results.push([await many.measure(), await few.measure()])
    for (const [figure, name, unit] of /** @type {const} */ ([
      ['cpu', 'processor time', 'us'],
      ['p50', 'median delay', 'ms'],
      ['p99', 'delay at p99', 'ms'],
    ])) {
      const pairs = results.slice(1).map((pair) => pair.map((result) => result[figure]))
      rows.push(comparison(`an edit among 100,000 and 1,000 selects by ${key}: ${name}`, unit, pairs))
    }
    for (const subject of [many, few]) subject.stop()
  }
  return rows
}

/** Searches a user's 15,000 documents for a word that one has, with a room for each and in ten rooms. @param {Run} run */
export async function rooms({ conflux, rounds, scale }) {
  const documents = Math.round(15_000 * scale)
  const subjects = []
  for (const roomCount of [documents, 10]) {
    const cluster = await startNode(conflux)
    const client = await cluster.signIn()
    await inGroups(documents, (id) => client.room(`r${id % roomCount}`).perform('write', [id, textOf(id)]))
    subjects.push({ client, pid: cluster.nodes[0].pid })
  }

  const pairs = []
  let searches = 0
  for (let round = 0; round < rounds; round++) {
    const latencies = subjects.map(() => /** @type {number[]} */ ([]))
    for (let nth = 0; nth < 100; nth++) {
      // The pause keeps the user within their share of the time.
      await sleep(50)
      // A node would reuse the result of an equal text.
      const text = `${' '.repeat((searches += 1))}zebra`
      const begun = performance.now()
      const found = await subjects[nth % 2].client.query('search', [text])
      latencies[nth % 2].push(performance.now() - begun)
      if (found.length !== 1) fail('the search has not found its document')
    }
    pairs.push(latencies.map(median))
  }
  for (const { client, pid } of subjects) {
    client.close()
    kill(pid)
  }
  return [comparison('a rare word in 15,000 rooms and in ten: median', 'ms', pairs)]
}
