/** Measures how much an import of rooms delays another tenant. */
import { execFile } from 'node:child_process'
import fs from 'node:fs'
import os from 'node:os'
import path from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import { shown, spread } from '../launcher/figures.js'
import { percentile, scaled, turnMs } from './report.js'
import { startRooms } from './rooms.js'

/** @typedef {{ rooms: number, roomBytes: number }} Tenant */

const TARGET_MS = 150

export const REPAIR_HEAD = [
  'an import replaces',
  'quiet p99',
  'median during the import',
  `p99 during the import (target ${TARGET_MS} ms)`,
  'the slowest call',
  'the import takes',
  'failed calls',
]

/** @type {(scale: number) => Tenant[]} */
export const tenantsOf = (scale) => [
  { rooms: scaled(10_000, scale), roomBytes: 2000 },
  { rooms: 1, roomBytes: scaled(60 << 20, scale) },
]

/** @param {Tenant} tenant */
export const titleOf = ({ rooms, roomBytes }) =>
  rooms === 1
    ? `one room of ${shown(roomBytes / 2 ** 20)} MiB`
    : `${shown(rooms)} rooms of ${roomBytes / 1000} KB`

/** Returns the JSON of a room in which every issue differs from that of another `edition`. @param {number} bytes @param {number} edition */
function stateOf(bytes, edition) {
  /** @param {number} nth */
  const issue = (nth) =>
    `"${`${nth}`.padStart(8, '0')}":{"title":"Repair the roof of house ${nth}, visit ${edition}","isDone":false,"labels":["roof"]}`
  const count = Math.ceil(bytes / (issue(100_000).length + 1))
  return `{"counter":0,"issues":{${Array.from({ length: count }, (_, nth) => issue(nth)).join()}}}`
}

/**
 * The time covers the whole command that imports, with its checks and the file for the way back.
 *
 * @param {import('../launcher/options.js').Run} run @param {Tenant} tenant
 */
export async function measureRepair({ conflux, rounds, scale }, tenant) {
  const cluster = await startRooms(conflux, [], 'containers/tenants.js')
  const directory = fs.mkdtempSync(path.join(os.tmpdir(), 'repair-'))
  try {
    const { leader } = await cluster.roles()
    /** @param {string[]} words */
    const command = async (...words) =>
      (await promisify(execFile)(conflux, [...words, '--at', leader.http], { maxBuffer: Infinity })).stdout
    const lastLine = await command('state', '--prefix', 'acme/')

    /** Writes and tests an export. Returns the function that imports it. @param {number} edition */
    async function prepare(edition) {
      const file = path.join(directory, `${edition}.jsonl`)
      const state = stateOf(tenant.roomBytes, edition)
      const lineOf = (/** @type {number} */ nth) => `{"room":"acme/${nth}","version":1,"state":${state}}\n`
      fs.writeFileSync(
        file,
        Array.from({ length: tenant.rooms }, (_, nth) => lineOf(nth)).join('') + lastLine,
      )
      const dryRun = await command('import', file, '--dry-run')
      return () => command('import', file, '--tested-on', dryRun.trim().split(' ').at(-1) ?? '')
    }

    const measure = await cluster.openQuietRoom()
    const create = await prepare(0)
    await create()
    const results = []
    while (results.length < rounds) {
      const replace = await prepare(results.length + 1)
      await sleep(turnMs(scale) / 5)
      const quiet = await measure(sleep(turnMs(scale)))
      const begun = performance.now()
      const busy = await measure(replace())
      results.push({ quiet, busy, seconds: (performance.now() - begun) / 1000 })
    }
    return rowOf(tenant, results)
  } finally {
    cluster.stop()
    fs.rmSync(directory, { recursive: true })
  }
}

/** @param {Tenant} tenant @param {(Omit<import('./report.js').Round, 'rate'> & { seconds: number })[]} rounds */
function rowOf(tenant, rounds) {
  /** @param {(round: (typeof rounds)[0]) => number} figureOf */
  const column = (figureOf, unit = 'ms') => spread(rounds.map(figureOf), unit)
  return [
    titleOf(tenant),
    column(({ quiet }) => percentile(quiet, 0.99)),
    column(({ busy }) => percentile(busy, 0.5)),
    column(({ busy }) => percentile(busy, 0.99)),
    column(({ busy }) => Math.max(...busy.calls)),
    column(({ seconds }) => seconds, 's'),
    shown(rounds.reduce((sum, { busy }) => sum + busy.failures, 0)),
  ]
}
