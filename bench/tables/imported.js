/** The container into which the benchmark imports: one table with one index. */

/** @typedef {{ title: string, status: string, priority: string }} Issue */
/** @typedef {{ lastId: number, issues: Record<number, Issue> }} State */

export const rooms = true

/** @type {State} */
export const initialState = { lastId: 0, issues: {} }

export const views = { size: (/** @type {{ state: State }} */ { state }) => state.lastId }

export const mutations = {
  /** @param {{ state: State }} context */
  count({ state }) {
    state.lastId += 1
  },
}

export const internalMutations = {
  /** @param {{ state: State }} context @param {Issue} row */
  add({ state }, { title, status, priority }) {
    state.lastId += 1
    state.issues[state.lastId] = { title, status, priority }
  },
}

export const INDEX = ['status', 'priority']

export const tables = {
  issues: {
    from: 'issues.$id',
    columns: { id: 'integer', title: 'text', status: 'text', priority: 'text' },
    indexes: [INDEX],
  },
}
