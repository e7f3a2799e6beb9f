// What both forms of the transfers share.
const COUNT = 100_000

export const initialState = {
  list: Array.from({ length: COUNT }, () => 1_000_000),
  byId: Object.fromEntries(Array.from({ length: COUNT }, (_, number) => [`a${number}`, 1_000_000])),
}

/** Returns the collection that has an account, which is named by its position or by its id. */
export const balancesOf = (state, account) => (typeof account === 'number' ? state.list : state.byId)

export const views = { balance: ({ state }, account) => balancesOf(state, account)[account] }
