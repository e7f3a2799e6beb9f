/** Starts conflux and its peer with the same issues, behind the same interface. */
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { chmodSync, readFileSync, readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'
import pg from 'pg'
// @ts-expect-error The package has no types.
import { WebSocket } from 'ws'
import { startCluster } from '../launcher/cluster.js'
import { directory, fail, freePorts, responds, start, until } from '../launcher/processes.js'
import { INDEXES, PROJECTS_PER_ORG, issueOf } from './issues.js'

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
const here = (/** @type {string} */ name) => fileURLToPath(new URL(name, import.meta.url))

/** Returns projects with 500 issues on average. The first has a twentieth of all. @param {number} count @returns {Project[]} */
export const projectsOf = (count) =>
  Array.from({ length: count }, (_, nth) => ({
    room: `org${Math.floor(nth / PROJECTS_PER_ORG)}/${nth % PROJECTS_PER_ORG}`,
    size: nth === 0 ? 25 * count + 475 : 475,
  }))

/** Waits until the tables of all nodes have this many issues. @param {{ nodes: { http: string }[] }} cluster @param {number} issues */
export async function untilRows({ nodes }, issues) {
  /** @param {string} http */
  async function hasAll(http) {
    const response = await fetch(`http://${http}/sql`, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: '{"sql":"select count(*) from issues"}',
    })
    return (await response.json()).rows?.[0][0] === issues
  }
  await Promise.all(nodes.map(({ http }) => until('the tables', () => hasAll(http), 1800)))
}

let clusters = 0

/** @param {string} conflux @param {Project[]} projects @param {{ size?: number, hasTables?: boolean }} [options] */
export async function startConflux(conflux, projects, { size = 1, hasTables = true } = {}) {
  const script = join(directory, `issues${(clusters += 1)}.js`)
  const source = readFileSync(here('issues.js'), 'utf8')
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

/** Starts PostgreSQL with synced commits, and returns its port. */
async function startPostgres() {
  const root = '/usr/lib/postgresql'
  const programs = join(
    root,
    readdirSync(root).toSorted().at(-1) ?? fail('PostgreSQL is missing: `sudo apt-get install postgresql`'),
    'bin',
  )
  const [port] = await freePorts(1)
  const data = join(directory, 'postgres')
  // PostgreSQL refuses to run as root.
  const prefix =
    process.getuid?.() === 0 ? ['setpriv', '--reuid=postgres', '--regid=postgres', '--clear-groups'] : ['env']
  chmodSync(directory, 0o777)
  execFileSync(
    prefix[0],
    [
      ...prefix.slice(1),
      join(programs, 'initdb'),
      '--username=postgres',
      '--auth=trust',
      '--no-locale',
      '--encoding=UTF8',
      data,
    ],
    { cwd: directory },
  )
  const settings = [
    'listen_addresses=127.0.0.1',
    `port=${port}`,
    'unix_socket_directories=',
    'shared_buffers=1GB',
    'max_wal_size=4GB',
    'random_page_cost=1.1',
    'jit=off',
  ]
  await start(prefix[0], [
    ...prefix.slice(1),
    join(programs, 'postgres'),
    '-D',
    data,
    ...settings.flatMap((setting) => ['-c', setting]),
  ])
  return port
}

/** @param {Project[]} projects @returns {Promise<Subject>} */
export async function startPeer(projects) {
  const databasePort = await startPostgres()
  const database = new pg.Pool({ host: '127.0.0.1', port: databasePort, user: 'postgres' })
  await until('PostgreSQL', () => database.query('select 1').catch(() => false))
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

  const [port] = await freePorts(1)
  await start(process.execPath, [here('peer.js'), String(port), String(databasePort)])
  await until('the peer', () => responds(`http://127.0.0.1:${port}`))
  let users = 0

  /** @returns {Promise<User>} */
  async function signIn() {
    const socket = new WebSocket(`ws://127.0.0.1:${port}`)
    const caller = `guest${(users += 1)}`
    /** @type {((rows: any[]) => void)[]} */
    const listeners = []
    socket.on('message', (/** @type {Buffer} */ data) => {
      const [id, rows] = JSON.parse(String(data))
      listeners[id](rows)
    })
    await once(socket, 'open')
    /** @param {string} room @param {string} name @param {object} params @param {(rows: any[]) => void} [onValue] */
    const ask = (room, name, params, onValue) =>
      new Promise((resolve) => {
        const id =
          listeners.push((rows) => {
            resolve(rows)
            onValue?.(rows)
          }) - 1
        socket.send(
          JSON.stringify({ id, name, params: { ...params, room, caller }, isLive: onValue !== undefined }),
        )
      })
    return {
      caller,
      edit: (room, id, patch) => ask(room, 'edit', { id, patch }),
      query: ask,
      watch: ask,
      close: () => socket.close(),
    }
  }
  return { signIn }
}
