/** The arrangements of nodes, and one measurement of each. */
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { openTables } from '../cards/play.js'
import { joinAs } from '../cards/subjects.js'
import { limitCpu } from '../launcher/cgroups.js'
import { startCluster } from '../launcher/cluster.js'
import { percentiles } from '../launcher/figures.js'
import { cpuOf, directory, fail, freePorts, kill, responds, start, until } from '../launcher/processes.js'

export const CORES = 0.15
export const P99_MS = 500

/** The numbers of tables, or of callers, that are active at once. */
const LOADS = { cards: [32, 64, 128, 256], calls: [128, 384, 1152] }
const CALLS_IN_FLIGHT = 16

/**
 * @typedef {object} Layout
 * @property {string} title
 * @property {number} logs the number of unconnected clusters, among which the rooms are divided
 * @property {number} nodes the size of each
 * @property {'any' | 'learner' | 'forwarded'} entry whether a user connects to any node of the room's cluster, to one of its learners,
 *   or to any node at all, which forwards the socket if the room is elsewhere
 * @property {string[]} workloads
 */

/** @type {Layout[]} */
export const LAYOUTS = [
  { title: '3 voters', logs: 1, nodes: 3, entry: 'any', workloads: ['cards', 'calls'] },
  { title: '3 voters and 3 learners', logs: 1, nodes: 6, entry: 'any', workloads: ['cards'] },
  { title: '3 voters and 6 learners', logs: 1, nodes: 9, entry: 'any', workloads: ['cards'] },
  {
    title: '3 voters, and 6 learners that have all users',
    logs: 1,
    nodes: 9,
    entry: 'learner',
    workloads: ['cards', 'calls'],
  },
  {
    title: '3 logs of 3 nodes, forwarded',
    logs: 3,
    nodes: 3,
    entry: 'forwarded',
    workloads: ['cards', 'calls'],
  },
  {
    title: '3 logs of 3 nodes, with a perfect router',
    logs: 3,
    nodes: 3,
    entry: 'any',
    workloads: ['cards', 'calls'],
  },
]

let started = 0

/** Starts nginx, which forwards sockets to each of `targets`. Returns its addresses for them. @param {string} id @param {string[]} targets */
async function startForwarder(id, targets) {
  const ports = await freePorts(targets.length)
  const prefix = join(directory, `${id}-nginx`)
  const headers =
    'proxy_http_version 1.1; proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection upgrade; proxy_set_header Host $http_host;'
  const servers = targets.map(
    (target, nth) =>
      `server { listen 127.0.0.1:${ports[nth]}; location / { proxy_pass http://${target}; ${headers} } }`,
  )
  const temporary = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi']
    .map((name) => `${name}_temp_path ${name};`)
    .join(' ')
  mkdirSync(prefix)
  writeFileSync(
    join(prefix, 'nginx.conf'),
    `daemon off; master_process off; pid pid; events { worker_connections 4096; } http { access_log off; ${temporary} ${servers.join(' ')} }`,
  )
  const pid = await start('nginx', ['-p', prefix, '-c', 'nginx.conf', '-e', 'stderr'])
  await until('nginx', () => responds(`http://127.0.0.1:${ports[0]}/`))
  return { pid, addresses: ports.map((port) => `127.0.0.1:${port}`) }
}

/** @param {import('../launcher/options.js').Run} run @param {Layout} layout @param {'cards' | 'calls'} workload */
export async function measure({ conflux, scale }, { logs, nodes: size, entry }, workload) {
  const idsOf = () => Array.from({ length: size }, () => `n${started++}`)
  const script = workload === 'cards' ? 'table-mutations.js' : 'limits.js'
  /** @type {Awaited<ReturnType<typeof startCluster>>[]} */
  const clusters = []
  while (clusters.length < logs)
    clusters.push(
      await startCluster(
        { subject: 'script', conflux, server: '' },
        new URL(`../cards/containers/${script}`, import.meta.url),
        ['--address-sockets', '10000'],
        idsOf(),
      ),
    )

  /** Each is a node and its forwarder. @type {{ id: string, own: number, pids: number[], addresses: (string | undefined)[], takesUsers: boolean }[]} */
  const machines = []
  for (const [own, { nodes }] of clusters.entries()) {
    for (const [nth, { id, pid, users }] of nodes.entries()) {
      const forwarder =
        entry === 'forwarded'
          ? await startForwarder(
              id,
              clusters.map((cluster) => cluster.nodes[nth].users),
            )
          : null
      const addresses = clusters.map((_, log) => (log === own ? users : forwarder?.addresses[log]))
      machines.push({
        id,
        own,
        pids: forwarder ? [pid, forwarder.pid] : [pid],
        addresses,
        takesUsers: entry !== 'learner' || nth >= 3,
      })
    }
  }
  const entries = clusters.map((_, log) =>
    machines.filter(({ addresses, takesUsers }) => takesUsers && addresses[log]),
  )
  const turns = clusters.map(() => 0)
  const clients = /** @type {{ close: () => void }[]} */ ([])
  let forwarded = 0

  /** @param {number} room */
  async function signIn(room) {
    const log = room % logs
    const { own, addresses } = entries[log][turns[log]++ % entries[log].length]
    forwarded += Number(own !== log)
    const client = await clusters[log].signIn({ users: String(addresses[log]) })
    clients.push(client)
    return client
  }

  /** Returns the number of calls and of batches that the leaders have proposed. */
  async function batches() {
    const texts = await Promise.all(
      clusters.flatMap(({ nodes }) =>
        nodes.slice(0, 3).map(async ({ http }) => (await fetch(`http://${http}/metrics`)).text()),
      ),
    )
    return ['sum', 'count'].map((part) =>
      texts.reduce(
        (sum, text) =>
          sum + Number(text.match(new RegExp(`^conflux_batch_calls_${part}\\S* (.+)`, 'm'))?.[1]),
        0,
      ),
    )
  }

  const most = Math.max(...LOADS[workload])
  const step =
    workload === 'cards' ? await openTables(joinAs(signIn), most, true) : await openCallers(signIn, most)
  const usage = () => machines.map(({ pids }) => pids.reduce((sum, pid) => sum + cpuOf(pid), 0))
  for (const { id, pids } of machines) for (const pid of pids) limitCpu(id, pid, CORES)
  let best = null
  for (const load of LOADS[workload]) {
    const before = await batches()
    const { rate, p99, used } = await step(load, 2.5 * scale, usage)
    const [calls, count] = (await batches()).map((sum, nth) => sum - before[nth])
    if (p99 > P99_MS && best) break
    if (rate > (best?.rate ?? 0))
      best = {
        rate,
        p99,
        load,
        busiestCpu: Math.max(...used),
        batch: calls / count,
        forwarded: (100 * forwarded) / clients.length,
      }
  }
  for (const client of clients) client.close()
  for (const { pids } of machines) pids.forEach(kill)
  return best ?? fail('no call was answered')
}

/**
 * Connects users without views, and returns a function like that of `openTables`.
 *
 * @param {Parameters<typeof joinAs>[0]} signIn @param {number} count the number of calls in flight
 */
async function openCallers(signIn, count) {
  const clients = await Promise.all(Array.from({ length: count / CALLS_IN_FLIGHT }, (_, nth) => signIn(nth)))
  /** @param {number} active @param {number} seconds @param {() => number[]} usage */
  return async (active, seconds, usage) => {
    /** @type {number[]} */
    const latencies = []
    const begun = performance.now()
    const before = usage()
    await Promise.all(
      Array.from({ length: active }, async (_, caller) => {
        for (let now = begun; now < begun + seconds * 1000; now = performance.now()) {
          await clients[caller % clients.length].perform('count', [], { room: `room-${caller}` })
          latencies.push(performance.now() - now)
        }
      }),
    )
    const used = usage().map((counter, nth) => (counter - before[nth]) / latencies.length)
    return { rate: (latencies.length / (performance.now() - begun)) * 1000, used, ...percentiles(latencies) }
  }
}
