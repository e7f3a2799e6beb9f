/** Measures a keystroke and a large paste in a Yjs document. `cargo xtask bench texts` builds the program and runs this. */
import { comparison, table } from '../launcher/figures.js'
import { parseRun } from '../launcher/options.js'

const run = parseRun('texts', ['keystrokes', 'paste'])

/** Resolves with the figures of two subjects in each round. @template T @param {() => Promise<T[]>} measure */
async function inRounds(measure) {
  const rounds = []
  for (let round = 1; round <= run.rounds; round++) {
    rounds.push(await measure())
    console.log(`round ${round}:`, rounds.at(-1))
  }
  return rounds
}

/** @template T @param {T[][]} rounds @param {string} title @param {string} unit @param {(figures: T) => number} pick */
const rowOf = (rounds, title, unit, pick) =>
  comparison(
    title,
    unit,
    rounds.map((pair) => pair.map(pick)),
  )

async function keystrokes() {
  // `--check` runs before the dependencies of this module are installed.
  const { SUBJECTS, measure } = await import('./keystrokes.js')
  const rounds = await inRounds(async () => [
    await measure(SUBJECTS[0], run),
    await measure(SUBJECTS[1], run),
  ])
  return table(
    ['', 'conflux', 'Hocuspocus', 'ratio'],
    [
      rowOf(rounds, 'processor time of the servers for a keystroke', 'us', ({ cpuUs }) => cpuUs),
      rowOf(rounds, 'delay to another editor, median', 'ms', ({ p50 }) => p50),
      rowOf(rounds, 'the same at p99', 'ms', ({ p99 }) => p99),
    ],
  )
}

async function paste() {
  const { PLACES, measure } = await import('./paste.js')
  const rows = []
  for (const [name, place] of Object.entries(PLACES)) {
    const rounds = await inRounds(() => measure(place, run))
    rows.push(rowOf(rounds, `at the ${name}: the two pages`, 'ms', ({ pages }) => pages))
    rows.push(rowOf(rounds, `at the ${name}: the server`, 'ms', ({ server }) => server))
  }
  return table(['processor time of a paste', 'conflux', 'plain Yjs', 'ratio'], rows)
}

const tables = []
for (const section of run.chosen) tables.push(await { keystrokes, paste }[section]())
console.log(`\n${run.conflux}: medians over ${run.rounds} rounds, with their range`)
console.log(tables.join(''))
process.exit()
