/** Measures the continuous backup, with a bucket in SeaweedFS. `cargo xtask bench keep` builds the program and runs this. */
import { table } from '../launcher/figures.js'
import { parseRun } from '../launcher/options.js'

const { chosen, ...run } = parseRun('keep', ['calls', 'loss', 'outage', 'restore'])

// `--check` runs before the dependencies of this module are installed.
const { SECTIONS } = await import('./sections.js')

const rows = []
for (const name of chosen) {
  console.log(`${name}, after ${Math.round(process.uptime())} s`)
  for (const row of await SECTIONS[name](run)) {
    console.log(`  ${row.join(': ')}`)
    rows.push(row)
  }
}
console.log(`\n${run.conflux}: synced nodes, and SeaweedFS on the same machine`)
console.log(table(['', ''], rows))
process.exit()
