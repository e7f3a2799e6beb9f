/** Measures the devtools page, and its cost to a node. `cargo xtask bench devtools` builds the program and runs this. */
import { spread, table } from '../launcher/figures.js'
import { parseRun } from '../launcher/options.js'

const { conflux, rounds, scale, chosen } = parseRun(
  'devtools',
  /** @type {const} */ (['load', 'audit', 'history', 'past', 'large', 'grid']),
)

// `--check` runs before the dependencies of this module are installed.
const sections = { ...(await import('./sections.js')), ...(await import('./grid.js')) }
/** @type {Map<string, number[]>} */
const figures = new Map()
for (const name of chosen) {
  console.log(`${name}, after ${Math.round(process.uptime())} s`)
  /** @param {string} figure @param {number} value */
  const record = (figure, value) =>
    void figures.set(`${name}: ${figure}`, [...(figures.get(`${name}: ${figure}`) ?? []), value])
  await sections[name]({ conflux, rounds, scale, record }).catch((error) => {
    console.error(`  failed: ${error.stack}`)
    process.exitCode = 1
  })
}

console.log(`\n${conflux}, scale ${scale}, rounds ${rounds}, ${Math.round(process.uptime())} s`)
console.log(
  table(
    ['section: figure', 'median, and range'],
    [...figures].map(([name, values]) => [name, spread(values)]),
  ),
)
process.exit()
