/** Measures the devtools page, and its cost to a node. `cargo xtask bench devtools` builds the program and runs this. */
import { existsSync } from 'node:fs'
import { resolve } from 'node:path'
import { parseArgs } from 'node:util'

const SECTIONS = /** @type {const} */ (['load', 'audit', 'history', 'past', 'large'])

/** @param {string} message @returns {never} */
function refuse(message) {
  console.error(`bench devtools: ${message} (see \`cargo xtask bench --help\`)`)
  process.exit(2)
}

function parseOptions() {
  const type = 'string'
  try {
    return parseArgs({ options: { conflux: { type }, rounds: { type }, only: { type }, scale: { type }, check: { type: 'boolean' } } }).values
  } catch (error) {
    return refuse(/** @type {Error} */ (error).message)
  }
}

const { conflux = 'target/dist/conflux', rounds = '3', only = SECTIONS.join(), scale = '1', check } = parseOptions()
if (!/^[1-9]\d*$/.test(rounds)) refuse(`--rounds is ${rounds}, and must be a positive integer`)
if (!(Number(scale) >= 0.01 && Number(scale) <= 10)) refuse(`--scale is ${scale}, and must be from 0.01 to 10`)
const chosen = only.split(',').map((name) => SECTIONS.find((known) => known === name) ?? refuse(`--only has "${name}"; use any of ${SECTIONS.join(', ')}`))
if (check) process.exit()
if (!existsSync(conflux)) refuse(`${conflux} does not exist; build it, or pass --conflux PATH`)
// Exiting ends the nodes and Chromium; the default action of a signal would leave them running.
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => process.exit(1))

// `--check` runs before the dependencies of this module are installed.
const sections = await import('./sections.js')
/** @type {Map<string, number[]>} */
const figures = new Map()
for (const name of chosen) {
  console.log(`${name}, after ${Math.round(process.uptime())} s`)
  /** @param {string} figure @param {number} value */
  const record = (figure, value) => void figures.set(`${name} | ${figure}`, [...figures.get(`${name} | ${figure}`) ?? [], value])
  await sections[name]({ conflux: resolve(conflux), rounds: Number(rounds), scale: Number(scale), record }).catch((error) => {
    console.error(`  failed: ${error.stack}`)
    process.exitCode = 1
  })
}

/** @param {number} value */
const shown = (value) => value.toLocaleString('en', value < 100 ? { maximumSignificantDigits: 3 } : { maximumFractionDigits: 0 })

console.log(`\n${conflux}, scale ${scale}, rounds ${rounds}, ${Math.round(process.uptime())} s\n\n| section | figure | median | range |\n|-|-|-|-|`)
for (const [name, values] of figures) {
  const sorted = values.toSorted((a, b) => a - b)
  const last = sorted.length - 1
  const median = (sorted[Math.floor(last / 2)] + sorted[Math.ceil(last / 2)]) / 2
  console.log(`| ${name} | ${shown(median)} | ${last > 0 ? `${shown(sorted[0])} to ${shown(sorted[last])}` : 'measured once'} |`)
}
process.exit()
