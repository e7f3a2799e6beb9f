/** Measures conflux alone with many rooms: the cost of an action, memory, snapshots, failover, timers and webhooks. */
import { createServer } from 'node:http'
import { setTimeout as sleep } from 'node:timers/promises'
import { startCluster } from '../launcher/cluster.js'
import { cpuOf, fail, kill, listen, memoryOf, ofServers, until } from '../launcher/processes.js'

/** @typedef {import('./options.js').Job} Job */

const SOCKETS = 24

/** The number of calls that a page may have in flight. */
const WINDOW = 16

/** The number of rooms that the cost of an action is compared with. */
const FEW = 100

/** Two clusters take this many turns, because the speed of a machine can change by half within seconds. */
const TURNS = 10

/** Nodes compare their states after two idle seconds. */
const IDLE_MS = 2500

/** @param {number} nth */
export const nameOf = (nth) => `room-${nth}`

/**
 * Starts a cluster, and connects the users who call it.
 *
 * @param {Pick<Job, 'subject' | 'conflux' | 'server' | 'rooms'>} job @param {string[]} [flags] @param {string[]} [ids] @param {number} [memoryBytes]
 */
export async function prepare(job, flags = [], ids, memoryBytes) {
  const cluster = await startCluster(
    job,
    new URL('containers/limits.js', import.meta.url),
    ['--rooms-max', `${job.rooms * 2}`, ...flags],
    ids,
    memoryBytes,
  )
  const clients = await Promise.all(Array.from({ length: SOCKETS }, () => cluster.signIn()))

  /**
   * Performs calls with all windows full, as long as `hasMore` holds. Returns their number.
   *
   * @param {(nth: number) => boolean} hasMore @param {(nth: number) => [room: number, method: string, ...args: unknown[]]} callOf
   * @param {number[]} [latencies] receives the time of each call
   */
  async function perform(hasMore, callOf, latencies) {
    let count = 0
    await Promise.all(
      Array.from({ length: SOCKETS * WINDOW }, async (_, caller) => {
        while (hasMore(count)) {
          const [room, method, ...args] = callOf(count++)
          const begun = performance.now()
          await clients[caller % clients.length].perform(method, args, { room: nameOf(room) })
          latencies?.push(performance.now() - begun)
        }
      }),
    )
    return count
  }

  /** Creates rooms of 2 KB. @param {number} from @param {number} to */
  const fill = (from, to) =>
    perform(
      (nth) => from + nth < to,
      (nth) => [from + nth, 'fill', from + nth],
    )

  /** Returns the CPU time of the nodes in microseconds. */
  const cpu = () => cluster.nodes.reduce((sum, { pid }) => sum + cpuOf(pid), 0)

  /** Returns the number of committed actions. @returns {Promise<number>} */
  const index = async () => (await cluster.ask('/status')).index

  /** Checks that the counters of all rooms add up to `expected`. @param {number} expected */
  async function checkCounters(expected) {
    const { state } = await cluster.ask('/state?linearizable=true')
    const sum = Object.values(state).reduce((all, { counter }) => all + counter, 0)
    if (sum !== expected) fail(`the rooms counted ${sum} calls instead of ${expected}`)
  }

  return { ...cluster, clients, perform, fill, cpu, index, checkCounters }
}

/** @typedef {Awaited<ReturnType<typeof prepare>>} Cluster */

/** Measures those of the sections cost, size and failover that the job selects. They share one full cluster. @param {Job} job */
export async function manyRooms(job) {
  const { rooms, sections } = job
  const cluster = await prepare(job)
  /** @type {Record<string, number>} */
  const figures = {}
  await cluster.fill(0, FEW)
  await cluster.perform(
    (nth) => nth < rooms / 10,
    (nth) => [nth % FEW, 'count'],
  )
  const { leader, follower } = await cluster.roles()
  const before = [leader, follower].map(({ pid }) => memoryOf(pid))
  await cluster.fill(FEW, rooms)
  console.log(`  ${rooms} rooms exist`)
  if (sections.includes('size')) {
    const { state } = await cluster.ask(
      `/state?linearizable=true&room=${nameOf(rooms - 1)}`,
      undefined,
      follower,
    )
    const [leaderBytes, followerBytes] = [leader, follower].map(
      ({ pid }, nth) => (memoryOf(pid) - before[nth]) / (rooms - FEW) / 1000,
    )
    const { bytes, took_ms: snapshotMs } = await cluster.ask('/snapshot', {}, follower)
    Object.assign(figures, {
      jsonBytes: JSON.stringify(state).length / 1000,
      leaderBytes,
      followerBytes,
      snapshotMs,
      snapshotBytes: bytes / 1e6,
    })
  }
  if (sections.includes('cost')) Object.assign(figures, await costs(job, cluster))
  if (sections.includes('failover')) {
    for (const client of cluster.clients) client.close()
    Object.assign(figures, await failover(cluster, rooms))
  }
  return figures
}

/** Compares the CPU for an action with that in a second cluster of few rooms. @param {Job} job @param {Cluster} full */
async function costs(job, full) {
  const small = await prepare(job, [], ['s0', 's1', 's2'])
  await small.fill(0, FEW)
  await small.perform(
    (nth) => nth < job.rooms / 10,
    (nth) => [nth % FEW, 'count'],
  )

  /** Returns the figures of the small and of the full cluster. @param {number} used the number of the full cluster's rooms that get calls */
  async function inTurns(used) {
    // A snapshot of many rooms takes about as long as the measurement, so it would count several times too much or not at all.
    for (const { nodes, ask } of [small, full]) for (const node of nodes) await ask('/snapshot', {}, node)
    await until('the nodes to be idle', async () => {
      const cpu = ofServers(cpuOf)
      await sleep(IDLE_MS)
      return ofServers(cpuOf) - cpu < (IDLE_MS * 1000) / 10
    })
    const sides = [small, full].map((cluster) => ({
      cluster,
      rooms: cluster === full ? used : FEW,
      cpu: cluster.cpu(),
      count: 0,
      ms: 0,
    }))
    for (let turn = 0; turn < TURNS; turn++) {
      for (const side of sides) {
        const begun = performance.now()
        // The prime stride spreads a short run over all rooms.
        await side.cluster.perform(
          () => performance.now() < begun + (job.seconds * 500) / TURNS,
          () => [(side.count++ * 7919) % side.rooms, 'count'],
        )
        side.ms += performance.now() - begun
      }
    }
    return sides.map(({ cluster, cpu, count, ms }) => ({
      cpu: (cluster.cpu() - cpu) / count,
      rate: (count / ms) * 1000,
    }))
  }

  const [few, idle] = await inTurns(FEW)
  const [fewAgain, all] = await inTurns(job.rooms)
  for (const client of small.clients) client.close()
  for (const { pid } of small.nodes) kill(pid)
  return {
    fewCpu: few.cpu,
    idleCpu: idle.cpu,
    idleRatio: idle.cpu / few.cpu,
    allCpu: all.cpu,
    allRatio: all.cpu / fewAgain.cpu,
    allRate: all.rate,
  }
}

/** @param {Cluster} cluster @param {number} rooms */
async function failover(cluster, rooms) {
  const { leader, follower } = await cluster.roles()
  const client = await cluster.signIn(follower)
  let calls = 0
  const timedCall = async () => {
    const begun = performance.now()
    await client.perform('count', [], { room: nameOf((calls++ * 7919) % rooms) })
    return performance.now() - begun
  }
  await timedCall()
  kill(leader.pid)
  const failoverMs = await timedCall()
  // The new leader goes through the other rooms in the background, which may delay calls.
  let slowestMs = 0
  for (const end = performance.now() + 2000; performance.now() < end;)
    slowestMs = Math.max(slowestMs, await timedCall())
  return { failoverMs, slowestMs }
}

/** Measures the time from when the timers of many rooms are due until all of their actions are committed. @param {Job} job */
export async function timers(job) {
  const count = Math.floor(job.rooms / 10)
  const cluster = await prepare(job)
  const begun = Date.now()
  await cluster.perform(
    (nth) => nth < count,
    (nth) => [nth, 'count'],
  )
  // Setting the timers takes about as long as creating the rooms did.
  const due = Date.now() + 2 * (Date.now() - begun) + 1000
  await cluster.perform(
    (nth) => nth < count,
    (nth) => [nth, 'arm', due],
  )
  if (Date.now() >= due) fail('the timers were due before all of them were set; keep the machine idle')
  await sleep(due - Date.now())
  await until('the timers', async () => (await cluster.index()) >= 3 * count)
  const timersMs = Date.now() - due
  await cluster.checkCounters(2 * count)
  return { timersMs }
}

/** Measures webhooks from the calls that open them until their results are committed. @param {Job} job */
export async function webhooks(job) {
  const count = Math.floor(job.rooms / 10)
  const keys = new Set()
  let requests = 0
  const port = await listen(
    createServer((request, response) => {
      requests += 1
      keys.add(request.headers['webhook-id'])
      request.resume().on('end', () => response.writeHead(204).end())
    }),
  )
  const cluster = await prepare(job, ['--effect', `hook=http://127.0.0.1:${port}/hook`])
  const begun = performance.now()
  const cpu = ofServers(cpuOf)
  await cluster.perform(
    (nth) => nth < count,
    (nth) => [nth, 'send'],
  )
  await until('the results of the webhooks', async () => (await cluster.index()) >= 2 * count)
  const figures = {
    hookRate: (count / (performance.now() - begun)) * 1000,
    hookCpu: (ofServers(cpuOf) - cpu) / count,
    repeats: requests - count,
  }
  if (keys.size !== count) fail(`the receiver got ${keys.size} different webhooks instead of ${count}`)
  await cluster.checkCounters(count)
  return figures
}
