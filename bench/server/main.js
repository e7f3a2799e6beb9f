/** Measures signals and server functions. `cargo xtask bench server` builds the program and runs this. */
import { table } from '../launcher/figures.js'
import { parseRun } from '../launcher/options.js'

const run = parseRun('server', ['signals', 'routes', 'effects'])

// `--check` runs before the dependencies of these modules are installed.
const sections = { ...(await import('./signals.js')), ...(await import('./functions.js')) }

const rows = []
for (const name of run.chosen) {
  console.log(`${name}, after ${Math.round(process.uptime())} s`)
  rows.push(...(await sections[name](run)))
}
console.log(`\n${run.conflux}: medians over ${run.rounds} rounds, with their range`)
console.log(table(['', 'conflux', 'peer', 'comparison', 'target'], rows))
process.exit()
