// The container of the section `repair`: the rooms of a tenant that an operator puts back, beside a counter.
export const rooms = true
export const initialState = { counter: 0, issues: {} }

export const mutations = {
  count({ state }) {
    state.counter += 1
  },
  signUp({ run }, address) {
    run('mail', { to: address })
  },
}

export const views = { counter: ({ state }) => state.counter }
