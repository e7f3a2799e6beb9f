// The report that shows the figures.

import os from 'node:os'

/** @typedef {import('./load.cjs').Figures} Figures */
/** @typedef {{ channel: string, callers: number, parts: number }} Row */
/** @typedef {{ row: Row, subject: string, figures: Figures }} Result */
/** @typedef {{ rounds: number, seconds: number, rows: Row[], subjects: string[] }} Run the first subject is compared with the others */

/** @param {number[]} numbers */
function median(numbers) {
  const sorted = numbers.toSorted((a, b) => a - b)
  const middle = sorted.length / 2
  return (sorted[Math.floor(middle)] + sorted[Math.ceil(middle) - 1]) / 2
}

/** @param {number} number */
const whole = (number) => Math.round(number).toLocaleString('en-US')

/** @param {number} ms */
const time = (ms) => (ms < 1 ? `${(1000 * ms).toFixed(0)} us` : `${ms.toFixed(2)} ms`)

/** The median, the least and the greatest, as cells of a table. @param {number[]} ratios */
const spread = (ratios) =>
  [median(ratios), Math.min(...ratios), Math.max(...ratios)].map((ratio) => ratio.toFixed(2)).join(' | ')

/** @param {Row} row */
const load = ({ channel, callers }) => `${channel} | ${callers}`

/** @param {Result[]} results @param {string[]} failures @param {Run} run */
export function report(results, failures, { rounds, seconds, rows, subjects }) {
  const [one] = subjects

  /** The figures of each round. @param {Row} row @param {string} subject */
  const of = (row, subject) =>
    results.filter((result) => result.row === row && result.subject === subject).map(({ figures }) => figures)

  /** The ratios within each round. @param {Row} row @param {string} other @param {(one: Figures, other: Figures) => number} ratio */
  const ratios = (row, other, ratio) => {
    const others = of(row, other)
    return of(row, one).map((figures, round) => ratio(figures, others[round]))
  }

  const compared = rows.flatMap((row) =>
    subjects.slice(1).map((other) => {
      const times = ratios(row, other, (figures, beside) => beside.p50 / figures.p50)
      const rates = ratios(row, other, (figures, beside) => figures.rates[0] / beside.rates[0])
      return row.callers === 1
        ? `| p50 of ${other} to ${one} | ${load(row)} | ${spread(times)} |`
        : `| a second, ${one} to ${other} | ${load(row)} | ${spread(rates)} |`
    }),
  )

  const all = rows.flatMap((row) =>
    subjects.map((subject) => {
      const figures = of(row, subject)
      /** @param {(figures: Figures) => number} pick */
      const middle = (pick) => median(figures.map(pick))
      const times = [
        middle(({ p50 }) => p50),
        middle(({ p99 }) => p99),
        middle(({ resolved }) => resolved),
      ].map(time)
      return `| ${subject} | ${load(row)} | ${whole(middle(({ rates }) => rates[0]))} | ${times.join(' | ')} |`
    }),
  )

  const long = /** @type {Row} */ (rows.find(({ parts }) => parts > 1))
  const growing = subjects.map((subject) => {
    const figures = of(long, subject)
    const [first, last] = [0, -1].map((part) =>
      whole(median(figures.map(({ rates }) => /** @type {number} */ (rates.at(part))))),
    )
    const falls = figures.map(({ rates }) => /** @type {number} */ (rates.at(-1)) / rates[0])
    return `| ${subject} | ${first} | ${last} | ${spread(falls)} | ${whole(median(figures.map(({ count }) => count)))} |`
  })

  const {
    length: cores,
    0: { model },
  } = os.cpus()
  return `# The npm package beside conflux 1.1.8

\`node bench/npm/compare.js\` writes this page. It compares the package with the first version, which npm has had since 2016.

Measured on ${new Date().toISOString().slice(0, 10)}. Rounds: ${rounds}, of ${seconds} s a row.
With ${long.callers} callers a row takes ${long.parts * seconds} s.
Figures are medians over the rounds. A ratio is the median of the ratios within each round, with the least and the greatest.

The machine: ${cores} cores (${model.trim()}), ${os.type()} ${os.release()}, Node ${process.versions.node}.

## Ratios

| | channel | callers | ratio | least | greatest |
|-|-|-|-|-|-|
${compared.join('\n')}

## As the log grows

Calls committed a second with ${long.callers} callers by the channel \`memory\`,
in the first and the last ${seconds} s of ${long.parts * seconds} s.

| | first | last | last to first | least | greatest | actions at the end |
|-|-|-|-|-|-|-|
${growing.join('\n')}

## All figures

| | channel | callers | committed a second | p50 | p99 | p50 until the promise resolves |
|-|-|-|-|-|-|-|
${all.join('\n')}
${failures.length === 0 ? '' : `\n## Failures\n\nThese rows were measured again.\n\n- ${failures.join('\n- ')}\n`}
## Method

- The state is a counter, and each call adds 1. Three nodes and their callers share one process of Node, with \`NODE_ENV=production\`.
- Both packages take turns within each round, so slow phases of the machine affect both. Each row has a new process.
- Callers are at the leader. Each waits until its call is committed on that node, and then begins the next one.
- A row counts only if the counter is right at the end.
- Version 1.1.8 resolves the promise of \`perform\` before the call is committed. The benchmark waits for the commit by \`subscribe\`.
- Version 1.1.8 sends new actions to followers with its next heartbeat, by default every 50 ms. So it is also measured with 1 ms.
- By Redis, the nodes of ${one} have disks, and a quorum syncs each batch before it is answered.
  Version 1.1.8 has no disks and keeps everything in memory.
- The Redis server runs on the same machine and saves nothing.
`
}
