// Each room has one or more accounts. Their number is the same in all rooms.
export const rooms = true
export const initialState = { balances: [] }

export const mutations = {
  open({ state }, count, balance) {
    for (let nth = 0; nth < count; nth++) state.balances.push(balance)
  },
  transfer({ state, reject }, from, to, amount) {
    const { balances } = state
    if (balances[from] < amount) reject('the balance is short')
    balances[from] -= amount
    balances[to] += amount
  },
  pay({ state, also, reject }, room, amount) {
    const { balances } = state
    if (balances[0] < amount) reject('the balance is short')
    balances[0] -= amount
    also(room, 'receive', [amount])
  },
  holds({ state, reject }, account, balance) {
    if (state.balances[account] !== balance) reject('it has another balance')
  },
}

export const internalMutations = {
  receive({ state }, amount) {
    state.balances[0] += amount
  },
}

export const views = { balances: ({ state }) => state.balances }
