/** The container of the benchmark: each room `ORG/NUMBER` is a project. The benchmark also imports the functions that invent the issues. */

/** @typedef {{ title: string, status: string, priority: string, assignee: string | null, position: number, opened: number }} Issue */
/** @typedef {{ lastId: number, issues: Record<number, Issue> }} State */

export const STATUSES = ['backlog', 'todo', 'doing', 'done']
export const PROJECTS_PER_ORG = 10
const PRIORITIES = ['low', 'normal', 'high', 'urgent']
const SYLLABLES = 'ba de fi go hu ka le mi no pu ra se ti vo wu za che shi'.split(' ')
const WORDS = 5000

const wordOf = (/** @type {number} */ rank) =>
  [1, 18, 324].map((unit) => SYLLABLES[Math.floor(rank / unit) % 18]).join('')

/** Returns an issue whose title has six words. The frequency of a word is inversely proportional to its rank. @param {string} room @param {number} id @returns {Issue} */
export function issueOf(room, id) {
  let seed = [...room].reduce(
    (hash, letter) => Math.imul(hash, 31) + letter.charCodeAt(0),
    Math.imul(id, 0x9e3779b1),
  )
  function draw(/** @type {number} */ below) {
    seed = Math.imul(seed ^ (seed >>> 15), 0x2c1b3c6d) + 0x297a2d39
    return ((seed >>> 0) / 2 ** 32) * below
  }
  const title = Array.from({ length: 6 }, () => wordOf(Math.floor(WORDS ** draw(1)))).join(' ')
  return {
    title,
    status: STATUSES[Math.floor(draw(4))],
    priority: PRIORITIES[Math.floor(draw(4))],
    assignee: `user${Math.floor(draw(20))}`,
    position: id,
    opened: 0,
  }
}

export const rooms = true
/** @type {State} */
export const initialState = { lastId: 0, issues: {} }
export const views = { size: (/** @type {{ state: State }} */ { state }) => state.lastId }
/** @type {Record<string, (context: { state: State, room: string }, ...args: any[]) => void>} */
export const mutations = {
  fill({ state, room }, count) {
    for (let nth = 0; nth < count; nth++) {
      const id = ++state.lastId
      state.issues[id] = issueOf(room, id)
    }
  },
  edit({ state }, id, fields) {
    Object.assign(state.issues[id], fields)
  },
  open({ state }, id) {
    state.issues[id].opened += 1
  },
}

export const INDEXES = [
  ['room', 'status', 'position', 'id'],
  ['room', 'priority', 'status', 'position', 'id'],
  ['room', 'assignee', 'status', 'position', 'id'],
  ['assignee', 'status'],
]
export const FILTERS = {
  all: 'true',
  assignee: 'assignee = :assignee',
  priority: 'priority = :priority',
  both: 'assignee = :assignee and priority = :priority',
}

// The subject without tables ends here.
export const tables = {
  issues: {
    from: 'issues.$id',
    columns: {
      id: 'integer',
      title: 'text',
      status: 'text',
      priority: 'text',
      assignee: 'text',
      position: 'real',
    },
    indexes: INDEXES,
    search: ['title'],
  },
}

/** @type {Record<string, { sql: string | object, rooms?: string, params: (viewer: { room: string }, params: any) => object }>} */
export const selects = {
  board: {
    sql: Object.fromEntries(
      Object.entries(FILTERS).map(([name, filter]) => [
        name,
        `select id, title, priority, assignee, position from issues where status = :status and ${filter} order by position, id limit :limit`,
      ]),
    ),
    params: (_, params) => params,
  },
  mine: {
    sql: 'select room, id, title from issues where assignee = :caller and status = :status order by room, id limit 100',
    rooms: 'all',
    params: (_, params) => params,
  },
  search: {
    sql: 'select room, id, title from issues_text(words_in(:text, :rooms)) order by rank limit 20',
    rooms: 'all',
    params: ({ room }, { text }) => ({
      text,
      rooms: Array.from({ length: PROJECTS_PER_ORG }, (_, nth) => `${room.split('/')[0]}/${nth}`),
    }),
  },
}
