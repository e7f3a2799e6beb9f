/** Cursors as signals, and effects that a server function answers. */
export const rooms = true
export const initialState = { members: {}, outbox: {}, done: 0 }

export const methods = {
  join: ({ caller }) => ({ user: caller }),
  open: ({ uuid }, count) => ({ ids: Array.from({ length: count }, () => uuid()) }),
}
export const internal = { done: (context, id, { result }) => ({ id, result }) }
export const views = { done: ({ state }) => state.done }
export const effects = (state) => state.outbox
export const signals = {
  cursor: ({ state, caller, reject }, x, y) => (caller in state.members ? { x, y } : reject('not a member')),
}
export const audience = ({ state, caller }) => caller in state.members

export function reduce(state, { user, ids = [], id, result }) {
  if (user) state.members[user] = true
  for (const each of ids) state.outbox[each] = { run: 'double', args: 0.5, method: 'done' }
  if (id) {
    delete state.outbox[id]
    state.done += result
  }
}
