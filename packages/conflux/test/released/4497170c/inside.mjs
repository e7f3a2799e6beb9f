// A node recognizes its container by the source text of the functions, so do not edit or format them.
const cart = {
  initialState: { items: [], tags: {}, rung: [], receipts: [] },
  mutations: {
    add({ state, caller, also }, title) { state.items.push({ title, by: caller }); also('till', 'count'); return state.items.length },
    shuffle({ state }) { state.items.reverse(); state.tags['a/b~c'] = [0.1, 'é😀', null] },
    remind({ schedule }, id, time) { schedule(id, time, 'ring', [id]) },
    pay({ run }) { run('pay', { amount: 5 }, { done: 'paid', progress: 'paying', attempts: 3 }) },
  },
  internalMutations: {
    ring({ state }, id) { state.rung.push(id) },
    paying({ state }, { attempt, parts }) { state.receipts.push([attempt, ...parts]) },
    paid({ state }, { result }) { state.receipts.push(result) },
  },
  views: { titles: ({ state }) => state.items.map((item) => item.title) },
}
const till = { initialState: { count: 0 }, internalMutations: { count({ state }) { state.count += 1 } } }

export const rooms = { cart, till }
