/** Starts the processes of the peer: PostgreSQL, its standby, and the server to which the users connect. */
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { chmodSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import pg from 'pg'
// @ts-expect-error The package has no types.
import { WebSocket } from 'ws'
import { directory, fail, freePorts, responds, start, until } from '../launcher/processes.js'

const SERVER = join(import.meta.dirname, 'peer.js')

function programsOfDebian() {
  const root = '/usr/lib/postgresql'
  const version = readdirSync(root).toSorted().at(-1)
  return join(root, version ?? fail('PostgreSQL is missing: `sudo apt-get install postgresql`'), 'bin')
}

/** Creates a data directory with one of PostgreSQL's programs, and returns once its server accepts queries. @param {string} creator @param {string[]} options */
async function startServer(creator, options) {
  const programs = process.env.CONFLUX_POSTGRES ?? programsOfDebian()
  const [port] = await freePorts(1)
  const data = join(directory, `postgres${port}`)
  // PostgreSQL refuses to run as root.
  const prefix =
    process.getuid?.() === 0 ? ['setpriv', '--reuid=postgres', '--regid=postgres', '--clear-groups'] : ['env']
  chmodSync(directory, 0o777)
  execFileSync(
    prefix[0],
    [...prefix.slice(1), join(programs, creator), '--username=postgres', `--pgdata=${data}`, ...options],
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
  const pid = await start(prefix[0], [
    ...prefix.slice(1),
    join(programs, 'postgres'),
    '-D',
    data,
    ...settings.flatMap((setting) => ['-c', setting]),
  ])
  const database = new pg.Pool({ host: '127.0.0.1', port, user: 'postgres' })
  await until('PostgreSQL', () => database.query('select 1').catch(() => false))
  return { pid, port, database }
}

/** Starts PostgreSQL with synced commits, and returns once it accepts queries. */
export async function startPostgres() {
  const server = await startServer('initdb', ['--auth=trust', '--no-locale', '--encoding=UTF8'])
  const { rows } = await server.database.query('show server_version')
  console.log(`  PostgreSQL ${rows[0].server_version}`)
  return server
}

/** Starts a copy of a server, and returns once each commit waits until the copy has synced it. @param {{ port: number, database: pg.Pool }} primary */
export async function startStandby({ port, database }) {
  const source = ['--host=127.0.0.1', `--port=${port}`]
  const standby = await startServer('pg_basebackup', [
    '--write-recovery-conf',
    '--checkpoint=fast',
    ...source,
  ])
  await standby.database.end()
  await database.query(`alter system set synchronous_standby_names = '*'`)
  await database.query('select pg_reload_conf()')
  const confirming = `select from pg_stat_replication where state = 'streaming' and sync_state = 'sync'`
  await until('the standby', async () => (await database.query(confirming)).rowCount === 1)
  return { pid: standby.pid }
}

/** @param {number} databasePort @param {string} [script] another server with the same messages */
export async function startPeerServer(databasePort, script = SERVER) {
  const [port] = await freePorts(1)
  const pid = await start(process.execPath, [script, String(port), String(databasePort)])
  await until('the peer', () => responds(`http://127.0.0.1:${port}`))
  let users = 0

  /** @returns {Promise<import('./subjects.js').User>} */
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
  return { pid, signIn }
}
