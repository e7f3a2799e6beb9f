/** Starts conflux and its peer with the same issues, behind the same interface. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { startCluster } from '../launcher/cluster.js'
import { directory, until } from '../launcher/processes.js'
import { INDEXES, PROJECTS_PER_ORG, issueOf } from './issues.js'
import { startPeerServer, startPostgres } from './postgres.js'

/**
 * @typedef {object} User
 * @property {string} caller
 * @property {(room: string, id: number, patch: object) => Promise<unknown>} edit
 * @property {(room: string, name: string, params: object) => Promise<any>} query
 * @property {(room: string, name: string, params: object, onValue: (rows: any[]) => void) => Promise<unknown>} watch resolves at the first value
 * @property {() => unknown} close
 */
/** @typedef {{ signIn: () => Promise<User> }} Subject */
/** @typedef {{ room: string, size: number }} Project */

const FILL = 2000

/** Returns projects with 500 issues on average. The first has a twentieth of all. @param {number} count @returns {Project[]} */
export const projectsOf = (count) =>
  Array.from({ length: count }, (_, nth) => ({
    room: `org${Math.floor(nth / PROJECTS_PER_ORG)}/${nth % PROJECTS_PER_ORG}`,
    size: nth === 0 ? 25 * count + 475 : 475,
  }))

/** Waits until the tables of all nodes have this many rows. @param {{ nodes: { http: string }[] }} cluster @param {number} rows */
export async function untilRows({ nodes }, rows, table = 'issues') {
  /** @param {string} http */
  async function hasAll(http) {
    const response = await fetch(`http://${http}/sql`, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify({ sql: `select count(*) from ${table}` }),
    })
    return (await response.json()).rows?.[0][0] === rows
  }
  await Promise.all(nodes.map(({ http }) => until('the tables', () => hasAll(http), 1800)))
}

let clusters = 0

/** @param {string} conflux @param {Project[]} projects @param {{ size?: number, hasTables?: boolean }} [options] */
export async function startConflux(conflux, projects, { size = 1, hasTables = true } = {}) {
  const script = join(directory, `issues${(clusters += 1)}.js`)
  const source = readFileSync(new URL('issues.js', import.meta.url), 'utf8')
  writeFileSync(script, hasTables ? source : source.slice(0, source.indexOf('// The subject without tables')))
  const cluster = await startCluster(
    { subject: 'script', conflux, server: '' },
    pathToFileURL(script),
    [],
    Array.from({ length: size }, (_, nth) => `n${clusters}-${nth}`),
  )

  for (const { room, size: issues } of projects) {
    for (let left = issues; left > 0; left -= FILL)
      await cluster.ask('/perform', { room, method: 'fill', args: [Math.min(left, FILL)] })
  }
  const rows = projects.reduce((sum, project) => sum + project.size, 0)
  if (hasTables) await untilRows(cluster, rows)

  /** @returns {Promise<User>} */
  async function signIn() {
    const client = await cluster.signIn()
    return {
      caller: String(client.caller),
      edit: (room, id, patch) => client.room(room).perform('edit', [id, patch]),
      query: (room, name, params) => client.room(room).query(name, [params]),
      watch(room, name, params, onValue) {
        const view = client.room(room).view(name, [params])
        view.subscribe(() => onValue(view.get() ?? []))
        return view.ready()
      },
      close: () => client.close(),
    }
  }
  return { cluster, signIn }
}

/** @param {Project[]} projects @returns {Promise<Subject>} */
export async function startPeer(projects) {
  const { port: databasePort, database } = await startPostgres()
  await database.query(`create table issues (room text, id integer, title text, status text, priority text, assignee text, position real,
    words tsvector generated always as (to_tsvector('simple', split_part(room, '/', 1) || ' ' || title)) stored, primary key (room, id))`)
  for (const { room, size } of projects) {
    const rows = Array.from({ length: size }, (_, nth) => ({ room, id: nth + 1, ...issueOf(room, nth + 1) }))
    const columns = 'room, id, title, status, priority, assignee, position'
    await database.query(
      `insert into issues (${columns}) select ${columns} from json_populate_recordset(null::issues, $1)`,
      [JSON.stringify(rows)],
    )
  }
  await database.query(`${INDEXES.map((columns) => `create index on issues (${columns});`).join('')} create index on issues using gin (words);
    create function announce() returns trigger language plpgsql as $$ begin perform pg_notify('issues', concat_ws(' ', new.room, new.assignee, nullif(old.assignee, new.assignee))); return null; end $$;
    create trigger announce after update on issues for each row execute function announce()`)
  for (const statement of ['vacuum analyze', 'checkpoint']) await database.query(statement)
  await database.end()

  return startPeerServer(databasePort)
}
