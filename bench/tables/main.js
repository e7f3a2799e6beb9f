/** Measures tables and selects with a million issues and with a catalogue, beside PostgreSQL. `cargo xtask bench tables` builds the program and runs this. */
import { comparison, percentiles, table } from '../launcher/figures.js'
import { parseRun } from '../launcher/options.js'
import { kill } from '../launcher/processes.js'

const run = parseRun('tables', [
  'boards',
  'page',
  'search',
  'live',
  'rate',
  'selects',
  'rooms',
  'calls',
  'import',
  'rebuild',
  'matches',
  'filter',
  'feed',
  'likes',
  'deploy',
])
const { conflux, rounds, scale, chosen } = run

// `--check` runs before the dependencies of these modules are installed.
const { projectsOf, startConflux, startPeer } = await import('./subjects.js')
const pages = await import('./pages.js')
const costs = await import('./costs.js')
const growth = await import('./growth.js')
const { imports } = await import('./imports.js')
const { catalogue } = await import('./catalogue.js')

const TITLES = {
  boards: 'an edit reaches 20 filtered boards',
  page: 'a page of a board',
  search: 'a search in one organisation',
  live: 'an edit reaches its assignee, among 10,000 selects',
}
const report = (/** @type {string} */ step) => console.log(`${step}, after ${Math.round(process.uptime())} s`)
const sizeOf = (/** @type {number} */ projects) => projectsOf(10 * Math.ceil((projects * scale) / 10))

const compared = /** @type {string[][]} */ ([])
const alone = /** @type {string[][]} */ ([])
const grown = /** @type {string[][]} */ ([])
const listed = await catalogue(run, report)
if (chosen.includes('selects')) grown.push(...(await growth.selects(run)))
if (chosen.includes('rooms')) grown.push(...(await growth.rooms(run)))
if (chosen.includes('calls')) alone.push(...(await costs.calls(run)))
if (chosen.includes('import')) alone.push(...(await imports(run)))
if (chosen.includes('rebuild')) {
  const small = await startConflux(conflux, sizeOf(200))
  alone.push(...(await costs.rebuild(small, sizeOf(200), rounds)))
  kill(small.cluster.nodes[0].pid)
}

const sections = /** @type {(keyof typeof TITLES)[]} */ (chosen.filter((section) => section in TITLES))
const hasPeer = sections.length > 0 || chosen.includes('rate')
if (hasPeer || chosen.includes('rebuild')) {
  report('filling')
  const projects = sizeOf(2000)
  const [own, peer] = await Promise.all([
    startConflux(conflux, projects),
    hasPeer ? startPeer(projects) : null,
  ])
  for (const section of sections) {
    const results = []
    for (let round = 0; round < rounds; round++) {
      report(`${section}: round ${round + 1} of ${rounds}`)
      const measure = async (/** @type {any} */ subject) =>
        percentiles(await pages[section](subject, projects, scale))
      results.push([await measure(own), await measure(peer)])
    }
    for (const [figure, name] of /** @type {const} */ ([
      ['p50', 'median'],
      ['p99', 'p99'],
    ])) {
      const pairs = results.map((pair) => pair.map((result) => result[figure]))
      compared.push(comparison(`${TITLES[section]}: ${name}`, 'ms', pairs))
    }
  }
  if (peer && chosen.includes('rate')) {
    const pairs = []
    for (let round = 0; round < rounds; round++) {
      report(`rate: round ${round + 1} of ${rounds}`)
      pairs.push([await pages.rate(own, projects, scale), await pages.rate(peer, projects, scale)])
    }
    compared.push(
      comparison('the most edits a second with p99 under 100 ms, among 10,000 selects', '', pairs),
    )
  }
  if (chosen.includes('rebuild')) {
    report('rebuilding')
    alone.push(...(await costs.rebuild(own, projects, rounds)))
  }
}

report(`\n${conflux}`)
console.log(
  table(['', 'one synced node', 'PostgreSQL and Node', 'ratio'], compared) +
    table(['', 'many', 'few', 'ratio'], grown) +
    table(['', 'conflux'], alone) +
    table(['the catalogue', 'conflux', 'its peer or control', 'ratio'], listed),
)
process.exit()
