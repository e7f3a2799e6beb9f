// The balances by account.
import { accounts, balance } from './size.js'

export const initialState = { balances: Array.from({ length: accounts }, () => balance) }

export const mutations = {
  transfer({ state, reject }, from, to, amount) {
    const { balances } = state
    if (balances[from] < amount) reject('the balance is short')
    balances[from] -= amount
    balances[to] += amount
  },
}
