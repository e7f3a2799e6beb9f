// The counterpart of `Bank` in crates/cli/examples/bench_server.rs.
export const initialState = { balances: Array.from({ length: 100_000 }, () => 1_000_000), notice: 0 }

export const mutations = {
  transfer({ state, reject }, from, to, amount) {
    const { balances } = state
    if (balances[from] < amount) reject('the balance is short')
    balances[from] -= amount
    balances[to] += amount
  },
  announce({ state }, notice) {
    state.notice = notice
  },
}

export const views = { notice: ({ state }) => state.notice }
