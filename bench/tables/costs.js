/** The measurements of conflux alone: what tables cost calls, and a rebuild. Each returns rows for the table of results. */
import { readdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { percentiles, shown, spread } from '../launcher/figures.js'
import { directory, kill, memoryOf } from '../launcher/processes.js'
import { projectsOf, startConflux, untilRows } from './subjects.js'

/** @typedef {{ conflux: string, rounds: number, scale: number }} Run */
/** @typedef {Awaited<ReturnType<typeof startConflux>>} Started */

const stop = (/** @type {Started} */ { cluster }) => cluster.nodes.forEach(({ pid }) => kill(pid))

/** Counts the calls a second of 64 users, which change a field that is not a column. @param {Run} run */
export async function calls({ conflux, rounds }) {
  const projects = projectsOf(100)
  const subjects = await Promise.all(
    [true, false].map((hasTables) => startConflux(conflux, projects, { size: 3, hasTables })),
  )
  const users = await Promise.all(
    subjects.map(({ cluster }) => Promise.all(Array.from({ length: 64 }, () => cluster.signIn()))),
  )
  const rates = Array.from({ length: rounds + 1 }, () => [0, 0])
  // The subjects take turns of a second, and the first round warms them up.
  for (let turn = 0; turn < 8 * rates.length; turn++) {
    const end = performance.now() + 1000
    await Promise.all(
      users[turn % 2].map(async (client) => {
        while (performance.now() < end) {
          await client
            .room(projects[Math.floor(Math.random() * projects.length)].room)
            .perform('open', [1 + Math.floor(Math.random() * 475)])
          rates[Math.floor(turn / 8)][turn % 2] += 1 / 4
        }
      }),
    )
    await sleep(200)
  }
  for (const client of users.flat()) client.close()
  subjects.forEach(stop)
  const measured = rates.slice(1)
  return [
    ['calls a second that change no column, on three nodes', spread(measured.map(([own]) => own))],
    ['the same, relative to those without tables', spread(measured.map(([own, plain]) => own / plain))],
  ]
}

/** Restarts a node without its tables, and makes calls until it has rebuilt them. @param {Started} subject @param {import('./subjects.js').Project[]} projects @param {number} rounds */
export async function rebuild({ cluster }, projects, rounds) {
  const [node] = cluster.nodes
  const rows = projects.reduce((sum, { size }) => sum + size, 0)
  const results = []
  for (let round = 0; round < rounds; round++) {
    kill(node.pid)
    await sleep(1000)
    for (const name of readdirSync(join(directory, node.id)))
      if (name.startsWith('tables')) rmSync(join(directory, node.id, name))
    await cluster.launch(node)
    const begun = performance.now()
    const before = memoryOf(node.pid, 'RssAnon')
    const latencies = /** @type {number[]} */ ([])
    const build = { isDone: false, peak: before }
    untilRows(cluster, rows).then(() => {
      build.isDone = true
    })
    while (!build.isDone) {
      const asked = performance.now()
      await cluster.ask('/perform', { room: projects[1].room, method: 'open', args: [1] })
      latencies.push(performance.now() - asked)
      build.peak = Math.max(build.peak, memoryOf(node.pid, 'RssAnon'))
      await sleep(20)
    }
    results.push({
      seconds: (performance.now() - begun) / 1000,
      megabytes: (build.peak - before) / 1e6,
      p99: percentiles(latencies).p99,
    })
  }
  return [
    [
      `rebuilding ${shown(rows)} rows`,
      spread(
        results.map(({ seconds }) => seconds),
        's',
      ),
    ],
    [
      'the growth of memory meanwhile',
      spread(
        results.map(({ megabytes }) => megabytes),
        'MB',
      ),
    ],
    [
      'a call meanwhile, at p99',
      spread(
        results.map(({ p99 }) => p99),
        'ms',
      ),
    ],
  ]
}
