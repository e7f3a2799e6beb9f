// The container of the section `grid`. No column has an index, and `created` grows in the order of the rows.
export const rooms = true
export const initialState = { items: {} }

export const tables = {
  items: {
    from: 'items.$id',
    columns: { id: 'integer', title: 'text', owner: 'name', price: 'real', created: 'integer', tags: 'json' },
  },
}

export const mutations = {
  fill({ state }, first, count) {
    for (let id = first; id < first + count; id++)
      state.items[id] = {
        title: `item ${(id * 7919) % 100_003} of a long list`,
        owner: `${['Anna', 'Özdemir', 'zahn', 'Bo'][id % 4]} ${(id * 31) % 5003}`,
        price: ((id * 7907) % 9973) / 4,
        created: id,
        tags: id % 5 === 0 ? null : ['red', 'round'],
      }
  },
}

export const views = { size: ({ state }) => Object.keys(state.items).length }
