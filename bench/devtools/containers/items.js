// The container of bench/devtools. Every action increments `counter`, so it equals the index. An item has 100 bytes of JSON.
export const initialState = { counter: 0, items: [] }

export const methods = {
  fill: (context, count) => ({ type: 'FILLED', count }),
  count: (context, note) => ({ type: 'COUNTED', note }),
}

export const views = { counter: ({ state }) => state.counter }

export function reduce(state, { type, count }) {
  const { items } = state
  state.counter += 1
  if (type === 'COUNTED') items[(state.counter * 7919) % items.length].seen = state.counter
  else
    for (let nth = 0; nth < count; nth++)
      items.push({ id: items.length, seen: 0, title: `item ${items.length}`.padEnd(68, '.') })
}
