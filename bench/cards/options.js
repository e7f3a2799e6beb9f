/** The command line, and the jobs that it selects. */
import { resolve } from 'node:path'
import { parseArgs } from 'node:util'
import { built, integer, names } from '../launcher/options.js'

/**
 * @typedef {object} Job one measurement of one subject, on new servers
 * @property {'load' | 'quiet' | 'manyRooms' | 'timers' | 'webhooks'} kind
 * @property {string} subject
 * @property {number} round
 * @property {number} seconds
 * @property {number} connections
 * @property {number} active the number of tables that play
 * @property {number} rooms
 * @property {string[]} sections
 * @property {string} conflux the program that runs scripts
 * @property {string} server the program with the Rust container
 */

const SECTIONS = ['load', 'quiet', 'cost', 'size', 'failover', 'timers', 'webhooks']
const SUBJECTS = ['ws', 'colyseus', 'objects', 'rust', 'script', 'reducer', 'one', 'single']
export const ONE_NODE = ['one', 'single']

/** One node admits only 3/8 of its open file limit as sockets, and `workerd` has several open files for each table. */
const ONE_PROCESS = ['objects', ...ONE_NODE]
const SINGLE_CONNECTIONS_MAX = 5000

export const HELP = `Usage: node bench/cards/main.js [OPTIONS]

  --only SECTION,...    any of ${SECTIONS.join(', ')}
  --subjects NAME,...   any of ${SUBJECTS.join(', ')}; ${ONE_PROCESS.join(', ')} run with at most ${SINGLE_CONNECTIONS_MAX} connections
  --rounds N            the number of measurements per row (default: 5 for load and quiet, 1 for the other sections)
  --seconds S           the duration of a measurement of load; quiet and cost take half (default: 5)
  --connections N,...   the numbers of players; N:ACTIVE also sets the number of active rooms (default: 3000:100,10000:500)
  --rooms N             the number of rooms for cost, size and failover; timers and webhooks use a tenth (default: 100000)
  --conflux FILE        the program that runs scripts (default: target/dist/conflux)
  --server FILE         the program with the Rust container (default: target/dist/examples/bench_server)
  --check               check the options, and measure nothing

A run without --only, --subjects, --connections and --rooms writes bench/CARDS.md.`

/** @param {string} text `N` or `N:ACTIVE` */
function sizeOf(text) {
  const [first, ...rest] = text.split(':')
  const connections = integer('--connections', first, 4, 48_000)
  if (connections % 4 !== 0) throw new Error(`--connections must be a multiple of 4, got ${connections}`)
  if (rest.length > 0)
    return {
      connections,
      active: integer('the active rooms of --connections', rest.join(':'), 1, connections / 4),
    }
  return { connections, active: connections === 3000 ? 100 : Math.ceil(connections / 20) }
}

/** Parses the command line. The jobs are in the order of their turns. */
export function parseOptions() {
  const text = /** @type {const} */ ({ type: 'string' })
  const flag = /** @type {const} */ ({ type: 'boolean' })
  const { values } = parseArgs({
    options: {
      only: text,
      subjects: text,
      rounds: text,
      seconds: text,
      connections: text,
      rooms: text,
      conflux: text,
      server: text,
      check: flag,
      help: flag,
    },
  })
  const sections = names('--only', values.only, SECTIONS)
  const subjects = names('--subjects', values.subjects, SUBJECTS)
  const seconds = Number(values.seconds ?? 5)
  if (!(seconds > 0 && seconds <= 3600))
    throw new Error(`--seconds must be above 0 and at most 3600, got "${values.seconds}"`)
  const rounds = values.rounds === undefined ? undefined : integer('--rounds', values.rounds, 1, 1000)
  const sizes = (values.connections ?? '3000,10000').split(',').map(sizeOf)
  const rooms = integer('--rooms', values.rooms ?? '100000', 200, 10_000_000)
  const conflux = resolve(values.conflux ?? built('conflux'))
  const server = resolve(values.server ?? built('examples/bench_server'))

  /** @type {Job[]} */
  const jobs = []
  /** @type {string[]} */
  const skipped = []
  /** @param {Job['kind']} kind @param {string[]} parts the sections that it measures @param {Partial<Job>} [settings] */
  const add = (kind, parts, settings) => {
    if (!parts.some((part) => sections.includes(part))) return
    const hasPeers = kind === 'load' || kind === 'quiet'
    const skips = subjects.filter(
      (subject) => ONE_PROCESS.includes(subject) && (settings?.connections ?? 0) > SINGLE_CONNECTIONS_MAX,
    )
    for (const subject of skips)
      skipped.push(
        `${subject} is not run with ${settings?.connections} connections, because it admits at most ${SINGLE_CONNECTIONS_MAX}`,
      )
    const turns = subjects.filter(
      (subject) => subject === 'rust' || subject === 'script' || (hasPeers && !skips.includes(subject)),
    )
    for (let round = 0; round < (rounds ?? (hasPeers ? 5 : 1)); round++) {
      for (const subject of turns)
        jobs.push({
          kind,
          subject,
          round,
          seconds,
          connections: 0,
          active: 0,
          rooms,
          sections,
          conflux,
          server,
          ...settings,
        })
    }
  }
  for (const size of sizes) add('load', ['load'], size)
  add('quiet', ['quiet'], { connections: 4, active: 1, seconds: seconds / 2 })
  add('manyRooms', ['cost', 'size', 'failover'])
  add('timers', ['timers'])
  add('webhooks', ['webhooks'])
  if (jobs.length === 0 && skipped.length > 0) throw new Error(`${skipped[0]}; lower --connections`)
  if (jobs.length === 0)
    throw new Error(`${sections.join(', ')} can measure only conflux; add rust or script to --subjects`)
  const isFull = [values.only, values.subjects, values.connections, values.rooms].every(
    (value) => value === undefined,
  )
  return { jobs, skipped, isFull, isCheck: values.check, isHelp: values.help }
}
