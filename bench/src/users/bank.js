// The counterpart of `Bank` in crates/cli/examples/bench_server.rs.
export const initialState = { balances: Array.from({ length: 100_000 }, () => 1_000_000), notice: 0 }

export const methods = {
  transfer({ state, reject }, from, to, amount) {
    if (state.balances[from] < amount) reject('the balance is short')
    return { from, to, amount }
  },
  announce: (context, notice) => ({ notice }),
}

export const views = { notice: ({ state }) => state.notice }

export function reduce(state, { from, to, amount, notice }) {
  if (notice === undefined) {
    const { balances } = state
    balances[from] -= amount
    balances[to] += amount
  } else state.notice = notice
}
