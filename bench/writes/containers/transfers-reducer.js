import { balancesOf } from './accounts.js'

export { initialState, views } from './accounts.js'

export const methods = {
  transfer({ state, reject }, from, to, amount) {
    if (balancesOf(state, from)[from] < amount) reject('the balance is short')
    return { from, to, amount }
  },
}

export function reduce(state, { from, to, amount }) {
  const balances = balancesOf(state, from)
  balances[from] -= amount
  balances[to] += amount
}
