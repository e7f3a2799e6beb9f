import { balancesOf } from './accounts.js'

export { initialState, views } from './accounts.js'

export const mutations = {
  transfer({ state, reject }, from, to, amount) {
    const balances = balancesOf(state, from)
    if (balances[from] < amount) reject('the balance is short')
    balances[from] -= amount
    balances[to] += amount
  },
}
