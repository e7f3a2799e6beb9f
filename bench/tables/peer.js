/** The peer's server. It runs a live query again at each `NOTIFY` about its room or its user. Arguments: its port, and that of PostgreSQL. */
import pg from 'pg'
// @ts-expect-error The package has no types.
import { WebSocketServer } from 'ws'
import { FILTERS } from './issues.js'

/** @typedef {{ run: () => Promise<unknown>, send: (text: string) => void, last?: string, isRunning?: boolean, isStale?: boolean }} Live */

const [port, databasePort] = process.argv.slice(2).map(Number)
const pool = new pg.Pool({
  host: '127.0.0.1',
  port: databasePort,
  user: 'postgres',
  max: 5,
  idleTimeoutMillis: 0,
})

/** Runs a statement with `:name` parameters as a prepared one. @param {string} name @param {string} sql @param {Record<string, unknown>} params */
async function run(name, sql, params) {
  /** @type {unknown[]} */
  const values = []
  const text = sql.replace(/:(\w+)/g, (_, key) => `$${values.push(params[key])}`)
  return (await pool.query({ name, text, values })).rows
}

/** @type {Record<string, (params: any) => Promise<unknown>>} */
const STATEMENTS = {
  board: (params) =>
    run(
      params.statement,
      `select id, title, priority, assignee, position from issues
    where room = :room and status = :status and ${FILTERS[/** @type {keyof typeof FILTERS} */ (params.statement)]} order by position, id limit :limit`,
      params,
    ),
  mine: (params) =>
    run(
      'mine',
      'select room, id, title from issues where assignee = :caller and status = :status order by room, id limit 100',
      params,
    ),
  search: ({ room, text }) =>
    run(
      'search',
      `select room, id, title from issues, to_tsquery('simple', :query) query
    where words @@ query order by ts_rank(words, query) desc limit 20`,
      { query: `${room.split('/')[0]} & ${text.replaceAll(' ', ' & ')}:*` },
    ),
  edit: ({ room, id, patch }) =>
    run(
      `edit ${Object.keys(patch)}`,
      `update issues set ${Object.keys(patch).map((field) => `${field} = :${field}`)} where room = :room and id = :id`,
      { ...patch, room, id },
    ),
}

/** The live queries, by their room or their user. @type {Map<string, Set<Live>>} */
const topics = new Map()

/** Changes that arrive during a run share the next one. @param {Live} live */
async function refresh(live) {
  live.isStale = true
  if (live.isRunning) return
  for (live.isRunning = true; live.isStale;) {
    live.isStale = false
    const text = JSON.stringify(await live.run())
    if (text !== live.last) live.send((live.last = text))
  }
  live.isRunning = false
}

const listener = await pool.connect()
await listener.query('listen issues')
listener.on('notification', ({ payload = '' }) =>
  payload.split(' ').forEach((topic) => topics.get(topic)?.forEach(refresh)),
)

new WebSocketServer({ host: '127.0.0.1', port }).on('connection', (/** @type {any} */ socket) =>
  socket.on('message', (/** @type {Buffer} */ data) => {
    const { id, name, params, isLive } = JSON.parse(String(data))
    const live = {
      run: () => STATEMENTS[name](params),
      send: (/** @type {string} */ text) => socket.send(`[${id},${text}]`),
    }
    if (isLive) {
      const topic = name === 'mine' ? params.caller : params.room
      topics.set(topic, (topics.get(topic) ?? new Set()).add(live))
      socket.on('close', () => topics.get(topic)?.delete(live))
    }
    refresh(live)
  }),
)
