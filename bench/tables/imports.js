/** Imports a CSV file into one room, beside the command `.import` of `sqlite3`. */
import { execFile } from 'node:child_process'
import { rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import { startCluster } from '../launcher/cluster.js'
import { percentiles, shown, spread } from '../launcher/figures.js'
import { directory, fail, kill } from '../launcher/processes.js'
import { INDEX } from './imported.js'
import { issueOf } from './issues.js'
import { untilRows } from './subjects.js'

/** @typedef {{ seconds: number, p99: number }} Imported */

const ROWS = 50_000
const CALL_PAUSE_MS = 10

const execute = promisify(execFile)
let subjects = 0

/** Returns the seconds that `sqlite3` takes. @param {string} file @param {number} rows */
async function importIntoSqlite(file, rows) {
  const database = join(directory, `imported${(subjects += 1)}.sqlite`)
  const schema = `create table issues (id integer primary key, title text, status text, priority text);
    create index by_status on issues (${INDEX.join()})`
  await execute('sqlite3', [database, schema]).catch((error) =>
    fail(error.code === 'ENOENT' ? 'sqlite3 is missing: `sudo apt-get install sqlite3`' : error),
  )
  const begun = performance.now()
  await execute('sqlite3', [database, `.import --csv --skip 1 "${file}" issues`])
  const seconds = (performance.now() - begun) / 1000
  const { stdout } = await execute('sqlite3', [database, 'select count(*) from issues'])
  if (Number(stdout) !== rows) fail(`sqlite3 has imported ${stdout.trim()} of ${rows} rows`)
  return seconds
}

/**
 * Returns the seconds until the tables of all nodes have the rows, and the p99 of a user's calls in another room meanwhile.
 *
 * @param {string} conflux @param {string} file @param {number} rows @param {number} size the number of nodes
 */
async function importIntoConflux(conflux, file, rows, size) {
  subjects += 1
  const cluster = await startCluster(
    { subject: 'script', conflux, server: '' },
    new URL('imported.js', import.meta.url),
    [],
    Array.from({ length: size }, (_, nth) => `i${subjects}-${nth}`),
  )
  const user = await cluster.signIn(cluster.nodes[0])
  const room = user.room('other')
  await room.perform('count', [])
  const latencies = /** @type {number[]} */ ([])
  const work = { isDone: false }
  async function keepCalling() {
    while (!work.isDone) {
      const asked = performance.now()
      await room.perform('count', [])
      latencies.push(performance.now() - asked)
      await sleep(CALL_PAUSE_MS)
    }
  }

  const calling = keepCalling()
  const at = cluster.nodes.map(({ http }) => http).join()
  const begun = performance.now()
  await execute(conflux, ['import', file, '--method', 'add', '--room', 'project', '--at', at])
  await untilRows(cluster, rows)
  const seconds = (performance.now() - begun) / 1000
  work.isDone = true
  await calling

  user.close()
  for (const { pid } of cluster.nodes) kill(pid)
  rmSync(`${file}.progress`)
  return { seconds, p99: percentiles(latencies).p99 }
}

/** Returns rows for the table of results. @param {import('../launcher/options.js').Run} run */
export async function imports({ conflux, rounds, scale }) {
  const rows = Math.round(ROWS * scale)
  const lines = Array.from({ length: rows }, (_, nth) => {
    const { title, status, priority } = issueOf('import', nth)
    return `${nth + 1},${title},${status},${priority}\n`
  })
  const file = join(directory, 'issues.csv')
  writeFileSync(file, `id,title,status,priority\n${lines.join('')}`)

  /** @type {{ sqlite: number, one: Imported, three: Imported }[]} */
  const results = []
  for (let round = 0; round < rounds; round++) {
    const sqlite = await importIntoSqlite(file, rows)
    const one = await importIntoConflux(conflux, file, rows, 1)
    const three = await importIntoConflux(conflux, file, rows, 3)
    results.push({ sqlite, one, three })
  }
  /** @param {(round: typeof results[0]) => number} figure @param {string} [unit] */
  const over = (figure, unit) => spread(results.map(figure), unit)
  return [
    [`importing ${shown(rows)} rows with sqlite3`, over(({ sqlite }) => sqlite, 's')],
    ['the same into one room, on one node', over(({ one }) => one.seconds, 's')],
    ['the same, relative to sqlite3', over(({ one, sqlite }) => one.seconds / sqlite)],
    ['three nodes, relative to one', over(({ one, three }) => three.seconds / one.seconds)],
    ["a user's call meanwhile at p99, on one node", over(({ one }) => one.p99, 'ms')],
    ['the same on three nodes', over(({ three }) => three.p99, 'ms')],
  ]
}
