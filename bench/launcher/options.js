/** The command line of the benchmarks. */
import { existsSync } from 'node:fs'
import { resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'

/** @typedef {{ conflux: string, rounds: number, scale: number }} Run the settings of a benchmark that measures only conflux */

/**
 * Parses the command line of such a benchmark. Exits if it is invalid, or has `--check`.
 *
 * @template {string} Section
 * @param {string} benchmark @param {readonly Section[]} sections
 * @param {Record<string, (text: string) => unknown>} [parsers] read the benchmark's own options, whose values are returned in `own`
 * @returns {Run & { chosen: Section[], own: Record<string, any> }}
 */
export function parseRun(benchmark, sections, parsers = {}) {
  try {
    const text = /** @type {const} */ ({ type: 'string' })
    const more = Object.fromEntries(Object.keys(parsers).map((name) => [name, text]))
    const { values } = parseArgs({
      options: { ...more, conflux: text, rounds: text, only: text, scale: text, check: { type: 'boolean' } },
    })
    const rounds = integer('--rounds', values.rounds ?? '3', 1, 1000)
    const scale = Number(values.scale ?? 1)
    if (!(scale >= 0.01 && scale <= 10))
      throw new Error(`--scale must be from 0.01 to 10, got "${values.scale}"`)
    const chosen = /** @type {Section[]} */ (names('--only', values.only, [...sections]))
    const given = Object.entries(values).filter(([name]) => name in parsers)
    const own = Object.fromEntries(given.map(([name, value]) => [name, parsers[name](String(value))]))
    if (values.check) process.exit()
    const conflux = resolve(values.conflux ?? built('conflux'))
    if (!existsSync(conflux)) throw new Error(`${conflux} does not exist; build it, or pass --conflux PATH`)
    return { conflux, rounds, scale, chosen, own }
  } catch (error) {
    console.error(
      `bench ${benchmark}: ${/** @type {Error} */ (error).message} (see \`cargo xtask bench --help\`)`,
    )
    return process.exit(2)
  }
}

/** @param {string} option @param {string} text @param {number} least @param {number} greatest */
export function integer(option, text, least, greatest) {
  if (/^\d+$/.test(text) && Number(text) >= least && Number(text) <= greatest) return Number(text)
  throw new Error(`${option} must be a whole number from ${least} to ${greatest}, got "${text}"`)
}

/** @param {string} option @param {string | undefined} text @param {string[]} known */
export function names(option, text, known) {
  const given = text?.split(',') ?? known
  const unknown = given.find((name) => !known.includes(name))
  if (unknown !== undefined) throw new Error(`${option} has no "${unknown}"; choose from ${known.join(', ')}`)
  return known.filter((name) => given.includes(name))
}

/** @param {string} path */
export const built = (path) => fileURLToPath(new URL(`../../target/dist/${path}`, import.meta.url))
