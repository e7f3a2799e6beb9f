/** Measures unique values, counts and jobs on three nodes, beside PostgreSQL. `cargo xtask bench lookups` builds the program and runs this. */
import { table } from '../launcher/figures.js'
import { integer, parseRun } from '../launcher/options.js'

const run = parseRun('lookups', ['quota', 'awake', 'asleep', 'signups', 'quiet'], {
  size: (text) => integer('--size', text, 1000, 10_000_000),
})
const { conflux, scale, chosen, own } = run

// `--check` runs before the dependencies of these modules are installed.
const { startConflux } = await import('./subjects.js')
const { quota } = await import('./quota.js')
const { job } = await import('./jobs.js')
const { quietRoom, signUps, startUsers } = await import('./signups.js')

const report = (/** @type {string} */ step) => console.log(`${step}, after ${Math.round(process.uptime())} s`)

/**
 * Runs a section if it is chosen, and prints its rows at once, so that a later failure loses none.
 *
 * @param {typeof chosen[0]} section
 * @param {() => Promise<string[][]>} measure
 */
async function rowsOf(section, measure) {
  if (!chosen.includes(section)) return []
  report(section)
  const rows = await measure()
  for (const row of rows) console.log(`  ${row.join(' | ')}`)
  return rows
}

const compared = await rowsOf('quota', async () => {
  const cluster = await startConflux(conflux, 'quota', [])
  return quota(run, cluster).finally(cluster.end)
})
const jobs = [
  ...(await rowsOf('awake', () => job(run, 'awake'))),
  ...(await rowsOf('asleep', () => job(run, 'asleep'))),
]
const quiet = []
if (chosen.includes('signups') || chosen.includes('quiet')) {
  report('filling')
  const size = own.size ?? Math.round(1_000_000 * scale)
  const users = await startUsers(run, size)
  compared.unshift(...(await rowsOf('signups', () => signUps(run, users, size))))
  quiet.push(...(await rowsOf('quiet', () => quietRoom(run, users))))
}

report(`\n${conflux}`)
console.log(
  table(['', 'three synced nodes', 'PostgreSQL, its standby and Node', 'ratio'], compared) +
    table(['', 'three synced nodes'], jobs) +
    table(['', 'with lookups', 'without lookups', 'ratio'], quiet),
)
process.exit()
