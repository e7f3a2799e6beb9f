// The balances by account. The reducer changes them in place.
import { accounts, balance } from './size.js'

export const initialState = Array.from({ length: accounts }, () => balance)

export const methods = {
  transfer({ state, reject }, from, to, amount) {
    if (state[from] < amount) reject('the balance is short')
    return { from, to, amount }
  },
}

export function reduce(state, { from, to, amount }) {
  state[from] -= amount
  state[to] += amount
}
