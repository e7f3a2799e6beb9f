/** Cursors as signals, and effects that a server function answers. */
export const rooms = true
export const initialState = { members: {}, done: 0 }

export const mutations = {
  join({ state, caller }) {
    state.members[caller] = true
  },
  open({ run }, count) {
    for (let nth = 0; nth < count; nth++) run('double', 0.5, { done: 'done' })
  },
}

export const internalMutations = {
  done({ state }, { result }) {
    state.done += result
  },
}

export const views = { done: ({ state }) => state.done }
export const signals = {
  cursor: ({ state, caller, reject }, x, y) => (caller in state.members ? { x, y } : reject('not a member')),
}
export const audience = ({ state, caller }) => caller in state.members
