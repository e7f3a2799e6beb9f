// Changes of a fixed size, in collections of any size. The room `small` has small collections, and the room `large` has large ones.
export const rooms = true

export const initialState = { list: [], byId: {}, grid: [] }

const itemOf = (id) => ({ id, text: 'See you at eight.' })

export const mutations = {
  addItems({ state }, count) {
    for (let nth = 0; nth < count; nth++) state.list.push(itemOf(nth))
  },
  addEntries({ state }, first, count) {
    for (let id = first; id < first + count; id++) state.byId[`k${id}`] = id
  },
  addRows({ state }, width, count) {
    for (let nth = 0; nth < count; nth++) state.grid.push(Array.from({ length: width }, () => 0))
  },
  push({ state }, id) {
    state.list.push(itemOf(id))
  },
  paste({ state }, count) {
    const items = Array.from({ length: count }, (_, id) => itemOf(id))
    state.list.splice(state.list.length >> 1, 0, ...items)
  },
  truncate({ state }, length) {
    state.list.length = length
  },
  setCell({ state }, nth) {
    const row = state.grid[(nth * 7919) % state.grid.length]
    row[nth % row.length] = nth
  },
  emptyObject({ state }) {
    state.byId = {}
  },
}

export const views = { length: ({ state }) => state.list.length }
