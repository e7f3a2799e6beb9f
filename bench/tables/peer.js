/** The peer's server. It runs a live query again at each `NOTIFY` about its room, its user or one of its listings. Arguments: its port, and that of PostgreSQL. */
import pg from 'pg'
// @ts-expect-error The package has no types.
import { WebSocketServer } from 'ws'
import { FILTERS } from './issues.js'
import { PAGE, feedBy } from './listings.js'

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

/** Returns the text that a part of a statement has for these parameters. @param {import('./listings.js').Part} part @param {Record<string, any>} params */
function textOf(part, params) {
  if (typeof part === 'string') return part
  const [[name, text]] = Object.entries(part)
  if (params[name] === undefined) return ''
  return typeof text === 'string' ? text : text[params[name]]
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
  matches: ({ text }) =>
    run(
      'matches',
      `select seller, id, title from listings, to_tsquery('simple', :query) query
    where words @@ query order by ts_rank(words, query) desc limit 50`,
      { query: `${text.trim().replaceAll(' ', ' & ')}:*` },
    ),
  catalogue: (params) =>
    run(
      `catalogue ${params.sort} ${Object.keys(params)}`,
      PAGE.map((part) => textOf(part, params)).join(' '),
      params,
    ),
  feed: (params) => run('feed', feedBy('join'), params),
  like: (params) => run('like', 'update listings set likes = likes + 1 where id = :id', params),
}

/** The live queries, by their room, their user or their listings. @type {Map<string, Set<Live>>} */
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

/** Only likes change the catalogue, and they move no listing, so a page keeps its topics. @param {string} name @param {any} params @returns {Promise<string[]>} */
async function topicsOf(name, params) {
  if (name !== 'catalogue') return [name === 'mine' ? params.caller : params.room]
  const rows = /** @type {{ id: number }[]} */ (await STATEMENTS.catalogue(params))
  return rows.map(({ id }) => String(id))
}

const listener = await pool.connect()
await listener.query('listen issues; listen listings')
listener.on('notification', ({ payload = '' }) =>
  payload.split(' ').forEach((topic) => topics.get(topic)?.forEach(refresh)),
)

new WebSocketServer({ host: '127.0.0.1', port }).on('connection', (/** @type {any} */ socket) =>
  socket.on('message', async (/** @type {Buffer} */ data) => {
    const { id, name, params, isLive } = JSON.parse(String(data))
    const live = {
      run: () => STATEMENTS[name](params),
      send: (/** @type {string} */ text) => socket.send(`[${id},${text}]`),
    }
    if (isLive) {
      const own = await topicsOf(name, params)
      for (const topic of own) topics.set(topic, (topics.get(topic) ?? new Set()).add(live))
      socket.on('close', () => own.forEach((topic) => topics.get(topic)?.delete(live)))
    }
    refresh(live)
  }),
)
