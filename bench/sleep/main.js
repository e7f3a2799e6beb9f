/** Measures a cluster whose rooms do not fit into memory. `cargo xtask bench sleep` builds the program and runs this. */
import { table } from '../launcher/figures.js'
import { parseRun } from '../launcher/options.js'

const { chosen, ...run } = parseRun('sleep', [
  'calls',
  'restart',
  'away',
  'scatter',
  'repair',
  'backup',
  'purge',
  'upgrade',
  'small',
])

// `--check` runs before the dependencies of this module are installed.
const { SECTIONS, fillCluster } = await import('./sections.js')

// `scatter` and `small` each take longer than all the rest, so they run only by name.
const isNamed = process.argv.includes('--only')
const sections = chosen.filter((name) => name !== 'small').filter((name) => name !== 'scatter' || isNamed)
/** @type {[title: string, rooms: number, method: string, sections: (keyof typeof SECTIONS)[]][]} */
const sizes = []
if (sections.length > 0) sizes.push(['rooms of 2 KB', 2_000_000, 'fill', sections])
if (chosen.includes('small') && isNamed)
  sizes.push(['small rooms', 10_000_000, 'count', ['calls', 'restart', 'away', 'repair']])

for (const [title, rooms, method, names] of sizes) {
  const { full, rows } = await fillCluster(run, Math.round(rooms * run.scale), method)
  for (const name of names) {
    console.log(`${name}, after ${Math.round(process.uptime())} s`)
    for (const row of await SECTIONS[name](run, full)) {
      console.log(`  ${row.join(': ')}`)
      rows.push(row)
    }
  }
  console.log(`\n${run.conflux}: ${title}, on three synced nodes with 512 MB each`)
  console.log(table(['', ''], rows))
  full.end()
}
process.exit()
