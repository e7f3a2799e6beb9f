/** Measures card games on conflux, Colyseus, Durable Objects and plain `ws`, in turns. `cargo xtask bench cards` builds the servers and runs this. */
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { existsSync, writeFileSync } from 'node:fs'
import { shown } from '../launcher/figures.js'
import { HELP, parseOptions } from './options.js'
import { report, sections } from './report.js'

/** @param {string} message @returns {never} */
function refuse(message) {
  console.error(`bench cards: ${message}`)
  process.exit(2)
}

function checkedOptions() {
  try {
    return parseOptions()
  } catch (error) {
    return refuse(`${/** @type {Error} */ (error).message} (see --help)`)
  }
}

/** @param {import('./options.js').Job} job @returns {Promise<import('./report.js').Result>} */
async function measure(job) {
  const child = fork(new URL('measure.js', import.meta.url), [JSON.stringify(job)])
  /** @type {object | undefined} */
  let result
  child.once('message', (message) => {
    result = /** @type {object} */ (message)
  })
  const [code, signal] = await once(child, 'close')
  return { job, ...(result ?? { error: `the generator ended with ${code ?? signal}` }) }
}

const { jobs, skipped, isFull, isCheck, isHelp } = checkedOptions()
if (isHelp) console.log(HELP)
if (isHelp || isCheck) process.exit()
for (const { subject, conflux, server } of jobs) {
  const program = { rust: server, script: conflux, reducer: conflux, one: conflux, single: server }[subject]
  if (program && !existsSync(program))
    refuse(`${program} does not exist; \`cargo xtask bench cards\` builds it`)
}

for (const note of skipped) console.log(note)
const results = []
for (const [nth, job] of jobs.entries()) {
  const size = job.kind === 'load' ? `, ${job.connections} connections` : ''
  console.log(
    `${nth + 1} of ${jobs.length}, after ${Math.round(process.uptime())} s: ${job.kind}${size}, ${job.subject}, round ${job.round + 1}`,
  )
  const result = await measure(job)
  const figures = Object.entries(result.figures ?? {}).map(([name, value]) => `${name} ${shown(value)}`)
  console.log(`  ${result.error ? `failed: ${result.error}` : figures.join('  ')}`)
  results.push(result)
}
console.log(sections(results))
if (isFull) writeFileSync(new URL('../CARDS.md', import.meta.url), report(results))
if (results.some(({ error }) => error)) process.exitCode = 1
