/** Measures how much one busy room delays another. `cargo xtask bench neighbours` builds the program and runs this. */
import { table } from '../launcher/figures.js'
import { parseRun } from '../launcher/options.js'
import { BACKLOG_HEAD, LEGEND, LOAD_HEAD, backlogRows, loadRow } from './report.js'

const SECTIONS = /** @type {const} */ ([
  'methods',
  'views',
  'effects',
  'payers',
  'timers',
  'scheduled',
  'tables',
  'backlog',
  'repair',
  'overload',
])

const { chosen, ...run } = parseRun('neighbours', SECTIONS)

// `--check` runs before the dependencies of these modules are installed.
const [
  { drainBacklog },
  { LOADS, measureLoad },
  { PAYER_LOADS, TIMER_LOADS },
  scheduled,
  tables,
  repair,
  overload,
] = await Promise.all([
  import('./backlog.js'),
  import('./loads.js'),
  import('./payers.js'),
  import('./scheduled.js'),
  import('./tables.js'),
  import('./repair.js'),
  import('./overload.js'),
])

/** @type {Record<'loads' | 'tables' | 'backlog' | 'repair' | 'overload', string[][]>} */
const rows = { loads: [], tables: [], backlog: [], repair: [], overload: [] }

/** A failed measurement leaves the others their figures. @param {string} title @param {() => Promise<unknown>} measure */
async function attempt(title, measure) {
  console.log(`${title}, after ${Math.round(process.uptime())} s`)
  await measure().catch((error) => {
    console.error(`  failed: ${error.stack}`)
    process.exitCode = 1
  })
}

for (const load of [...LOADS, ...PAYER_LOADS, ...TIMER_LOADS, ...scheduled.SCHEDULED_LOADS].filter(
  ({ section }) => chosen.includes(section),
)) {
  const title = `${load.section}: ${load.title(run.scale)}`
  await attempt(title, async () => {
    const row = loadRow(title, load.unit, await measureLoad(run, load))
    rows.loads.push(row)
    console.log(`  ${row.slice(1).join(' | ')}`)
  })
}
let reminders = ''
if (chosen.includes('scheduled')) {
  await attempt('reminders', async () => {
    reminders = await scheduled.timeReminders(run)
  })
}
for (const load of chosen.includes('tables') ? tables.TABLE_LOADS : []) {
  await attempt(`tables: ${load.title}`, async () => {
    const row = await tables.measureTableLoad(run, load)
    rows.tables.push(row)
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
for (const tenant of chosen.includes('repair') ? repair.tenantsOf(run.scale) : []) {
  await attempt(`repair: ${repair.titleOf(tenant)}`, async () => {
    rows.repair.push(await repair.measureRepair(run, tenant))
  })
}
if (chosen.includes('overload')) {
  await attempt('overload', async () => {
    rows.overload = await overload.measureOverload(run)
  })
}

console.log(`\n${run.conflux}, scale ${run.scale}, rounds ${run.rounds}, ${Math.round(process.uptime())} s`)
console.log(`${LEGEND}${table(LOAD_HEAD, rows.loads)}${table(BACKLOG_HEAD, rows.backlog)}${reminders}`)
if (rows.tables.length > 0) console.log(`${tables.TABLE_LEGEND}${table(tables.TABLE_HEAD, rows.tables)}`)
if (rows.repair.length > 0) console.log(table(repair.REPAIR_HEAD, rows.repair))
if (rows.overload.length > 0) console.log(table(overload.OVERLOAD_HEAD, rows.overload))
process.exit()
