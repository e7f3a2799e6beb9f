/**
 * Compares one log with learners to several logs, on nodes that each have the same share of a core. `cargo xtask bench scale` builds
 * the program and runs this.
 */
import { shown, spread, table } from '../launcher/figures.js'
import { parseRun } from '../launcher/options.js'

const { chosen, ...run } = parseRun('scale', ['cards', 'calls'])

// `--check` runs before the dependencies of this module are installed.
const { CORES, LAYOUTS, P99_MS, measure } = await import('./layouts.js')

for (const workload of chosen) {
  const layouts = LAYOUTS.filter(({ workloads }) => workloads.includes(workload))
  /** @type {Awaited<ReturnType<typeof measure>>[][]} */
  const rounds = []
  for (let round = 0; round < run.rounds; round++) {
    rounds.push([])
    for (const layout of layouts) {
      const figures = await measure(run, layout, workload)
      console.log(
        `${workload}, round ${round + 1}, ${layout.title}: ${Object.entries(figures)
          .map(([name, value]) => `${name} ${shown(value)}`)
          .join('  ')}`,
      )
      rounds[round].push(figures)
    }
  }
  const rows = layouts.map(({ title }, nth) => {
    const cell = (/** @type {keyof typeof rounds[0][0]} */ figure, unit = '') =>
      spread(
        rounds.map((round) => round[nth][figure]),
        unit,
      )
    const ratio = spread(rounds.map((round) => round[nth].rate / round[0].rate))
    return [title, cell('rate'), ratio, cell('busiestCpu', 'us'), cell('batch'), cell('forwarded', '%')]
  })
  console.log(
    `\n${run.conflux}: ${workload}, ${CORES} cores for each node, the best rate with a p99 of at most ${P99_MS} ms`,
  )
  console.log(
    table(
      [
        '',
        `${workload === 'cards' ? 'moves' : 'calls'} a second`,
        'ratio',
        'CPU of the busiest node for each',
        'calls in a batch',
        'sockets forwarded',
      ],
      rows,
    ),
  )
}
process.exit()
