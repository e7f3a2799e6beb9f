/** The container for many open selects, and for a search in many rooms. */

/** @typedef {{ owner: string, team: string, list: number, title: string }} Task */
/** @typedef {{ tasks: Record<string, Task>, members: Record<string, true>, documents: Record<number, { text: string }> }} State */

/** The number of lists that each page shows. Each has one task. */
export const LISTS = 20

export const rooms = true
/** @type {State} */
export const initialState = { tasks: {}, members: {}, documents: {} }

/** @type {Record<string, (context: { state: State, caller: string }, ...args: any[]) => void>} */
export const mutations = {
  join({ state, caller }, team) {
    for (let list = 0; list < LISTS; list++)
      state.tasks[`${team}/${list}`] = { owner: caller, team, list, title: '' }
  },
  rename({ state }, id, title) {
    state.tasks[id].title = title
  },
  write({ state, caller }, id, text) {
    state.members[caller] = true
    state.documents[id] = { text }
  },
}

export const tables = {
  tasks: {
    from: 'tasks.$id',
    columns: { owner: 'text', team: 'text', list: 'integer', title: 'text' },
    indexes: [
      ['owner', 'list'],
      ['team', 'list'],
    ],
  },
  members: { from: 'members.$user', indexes: [['user']] },
  documents: { from: 'documents.$id', columns: { text: 'text' }, search: ['text'] },
}

/** @type {Record<string, { sql: string, rooms: string, params: (viewer: unknown, ...args: any[]) => object }>} */
export const selects = {
  ofCaller: {
    sql: 'select id, title from tasks where owner = :caller and list = :list order by room limit 100',
    rooms: 'all',
    params: (_, list) => ({ list }),
  },
  ofTeam: {
    sql: 'select id, title from tasks where team = :team and list = :list order by room limit 100',
    rooms: 'all',
    params: (_, list, team) => ({ list, team }),
  },
  search: {
    sql: `select room, id from documents_text(words_in(:text, (select json_group_array(room) from members where user = :caller)))
          order by rank limit 20`,
    rooms: 'all',
    params: (_, text) => ({ text }),
  },
}
