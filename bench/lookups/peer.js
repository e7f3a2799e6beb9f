/** The peer's server, which makes each call one prepared statement. Arguments: its port, and that of PostgreSQL. */
import pg from 'pg'
// @ts-expect-error The package has no types.
import { WebSocketServer } from 'ws'
import { QUOTA } from './app.js'

const SERIALIZATION_FAILURE = '40001'

/**
 * Each has the room and the call's arguments as its parameters, and changes no row if it refuses.
 *
 * @type {Record<string, string>}
 */
const STATEMENTS = {
  signUp: 'insert into profiles values ($1, $2) on conflict (handle) do nothing',
  take: `insert into seats select $1::text, $2::text where (select count(*) from seats where event = $2) < ${QUOTA}`,
  release: 'delete from seats where room = $1',
}

const [port, databasePort] = process.argv.slice(2).map(Number)
let pool = new pg.Pool()
let retries = 0

/**
 * Replaces the pool, and opens all its connections.
 *
 * @param {{ connections: number, isolation: string }} settings
 */
async function configure({ connections, isolation }) {
  await pool.end()
  pool = new pg.Pool({
    host: '127.0.0.1',
    port: databasePort,
    user: 'postgres',
    max: connections,
    idleTimeoutMillis: 0,
  })
  for (const client of await Promise.all(Array.from({ length: connections }, () => pool.connect()))) {
    await client.query(`set default_transaction_isolation = '${isolation}'`)
    client.release()
  }
  return true
}

/**
 * Returns whether the statement has changed a row.
 *
 * @param {string} name
 * @param {unknown[]} values
 */
async function run(name, values) {
  // `pool.query` would close its connection after each conflict.
  const client = await pool.connect()
  for (;;) {
    try {
      const { rowCount } = await client.query({ name, text: STATEMENTS[name], values })
      client.release()
      return rowCount === 1
    } catch (error) {
      if (/** @type {pg.DatabaseError} */ (error).code !== SERIALIZATION_FAILURE) throw error
      retries += 1
    }
  }
}

/**
 * @param {string} name
 * @param {any} params
 */
function answer(name, params) {
  if (name === 'configure') return configure(params)
  if (name === 'retries') return retries
  return run(name, [params.room, ...params.args])
}

new WebSocketServer({ host: '127.0.0.1', port }).on('connection', (/** @type {any} */ socket) =>
  socket.on('message', async (/** @type {Buffer} */ data) => {
    const { id, name, params } = JSON.parse(String(data))
    socket.send(JSON.stringify([id, await answer(name, params)]))
  }),
)
