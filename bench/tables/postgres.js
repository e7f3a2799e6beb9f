/** Starts the two processes of the peer: PostgreSQL, and the server to which the users connect. */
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

/** Starts PostgreSQL with synced commits, and returns once it accepts queries. */
export async function startPostgres() {
  const programs = process.env.CONFLUX_POSTGRES ?? programsOfDebian()
  const [port] = await freePorts(1)
  const data = join(directory, `postgres${port}`)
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
  const pid = await start(prefix[0], [
    ...prefix.slice(1),
    join(programs, 'postgres'),
    '-D',
    data,
    ...settings.flatMap((setting) => ['-c', setting]),
  ])
  const database = new pg.Pool({ host: '127.0.0.1', port, user: 'postgres' })
  await until('PostgreSQL', () => database.query('select 1').catch(() => false))
  const { rows } = await database.query('show server_version')
  console.log(`  PostgreSQL ${rows[0].server_version}`)
  return { pid, port, database }
}

/** @param {number} databasePort */
export async function startPeerServer(databasePort) {
  const [port] = await freePorts(1)
  const pid = await start(process.execPath, [SERVER, String(port), String(databasePort)])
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
