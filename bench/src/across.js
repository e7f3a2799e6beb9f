// Each room has one or more accounts. Their number is the same in all rooms.
export const rooms = true
export const initialState = { balances: [] }

export const methods = {
  open: (context, count, balance) => ({ count, balance }),
  transfer({ state, reject }, from, to, amount) {
    if (state.balances[from] < amount) reject('the balance is short')
    return { from, to, amount }
  },
  pay({ state, also, reject }, room, amount) {
    if (state.balances[0] < amount) reject('the balance is short')
    also(room, 'receive', [amount])
    return { from: 0, amount }
  },
  holds: ({ state, reject }, account, balance) =>
    state.balances[account] === balance ? null : reject('it has another balance'),
}

export const internal = { receive: (context, amount) => ({ to: 0, amount }) }

export const views = { balances: ({ state }) => state.balances }

export function reduce(state, { count, balance, from, to, amount }) {
  if (count !== undefined) state.balances = Array.from({ length: count }, () => balance)
  if (from !== undefined) state.balances[from] -= amount
  if (to !== undefined) state.balances[to] += amount
}
