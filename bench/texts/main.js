/** Measures a keystroke in a Yjs document. `cargo xtask bench texts` builds the program and runs this. */
import { comparison, table } from '../launcher/figures.js'
import { parseRun } from '../launcher/options.js'

const run = parseRun('texts', ['keystrokes'])

// `--check` runs before the dependencies of this module are installed.
const { SUBJECTS, measure } = await import('./keystrokes.js')

/** @type {Awaited<ReturnType<typeof measure>>[][]} */
const rounds = []
for (let round = 1; round <= run.rounds; round++) {
  const figures = []
  for (const subject of SUBJECTS) figures.push(await measure(subject, run))
  console.log(`round ${round}:`, figures)
  rounds.push(figures)
}
const rows = /** @type {const} */ ([
  ['processor time of the servers for a keystroke', 'us', 'cpuUs'],
  ['delay to another editor, median', 'ms', 'p50'],
  ['the same at p99', 'ms', 'p99'],
]).map(([title, unit, name]) =>
  comparison(
    title,
    unit,
    rounds.map((figures) => figures.map((figure) => figure[name])),
  ),
)
console.log(`\n${run.conflux}: medians over ${run.rounds} rounds, with their range`)
console.log(table(['', 'conflux', 'Hocuspocus', 'ratio'], rows))
process.exit()
