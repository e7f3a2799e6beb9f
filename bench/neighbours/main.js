/** Measures how much one busy room delays another. `cargo xtask bench neighbours` builds the program and runs this. */
import { parseRun } from '../cards/options.js'
import { table } from '../cards/report.js'
import { BACKLOG_HEAD, LEGEND, LOAD_HEAD, backlogRows, loadRow } from './report.js'

const SECTIONS = /** @type {const} */ (['methods', 'views', 'effects', 'payers', 'backlog'])

const { chosen, ...run } = parseRun('neighbours', SECTIONS)

// `--check` runs before the dependencies of these modules are installed.
const [{ drainBacklog }, { LOADS, measureLoad }, { PAYER_LOADS }] = await Promise.all([
  import('./backlog.js'),
  import('./loads.js'),
  import('./payers.js'),
])

/** @type {Record<'loads' | 'backlog', string[][]>} */
const rows = { loads: [], backlog: [] }

/** A failed measurement leaves the others their figures. @param {string} title @param {() => Promise<unknown>} measure */
async function attempt(title, measure) {
  console.log(`${title}, after ${Math.round(process.uptime())} s`)
  await measure().catch((error) => {
    console.error(`  failed: ${error.stack}`)
    process.exitCode = 1
  })
}

for (const load of [...LOADS, ...PAYER_LOADS].filter(({ section }) => chosen.includes(section))) {
  const title = `${load.section}: ${load.title(run.scale)}`
  await attempt(title, async () => {
    const row = loadRow(title, load.unit, await measureLoad(run, load))
    rows.loads.push(row)
    console.log(`  ${row.slice(1).join(' | ')}`)
  })
}
if (chosen.includes('backlog')) {
  await attempt('backlog', async () => {
    const { loads, backlog } = backlogRows(await drainBacklog(run))
    rows.loads.push(...loads)
    rows.backlog = backlog
  })
}

console.log(`\n${run.conflux}, scale ${run.scale}, rounds ${run.rounds}, ${Math.round(process.uptime())} s`)
console.log(`${LEGEND}${table(LOAD_HEAD, rows.loads)}${table(BACKLOG_HEAD, rows.backlog)}`)
process.exit()
