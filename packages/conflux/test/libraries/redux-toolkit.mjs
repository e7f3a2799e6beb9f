import {
  createDraftSafeSelector,
  createEntityAdapter,
  createReducer,
  createSelector,
  createSlice,
  current,
  isDraft,
  original,
} from '@reduxjs/toolkit'

export const needsImmer = true

const tasks = createEntityAdapter()
const books = createEntityAdapter({ sortComparer: (one, other) => one.title.localeCompare(other.title) })
const taskSelectors = tasks.getSelectors((state) => state.tasks)
const bookSelectors = books.getSelectors((state) => state.books)

const cart = createSlice({
  name: 'cart',
  initialState: { items: [] },
  reducers: {
    added(state, { payload }) {
      state.items.push(payload)
    },
    doubled(state) {
      for (const item of state.items) item.count *= 2
    },
    emptied: () => ({ items: [] }),
  },
  selectors: { count: (state) => state.items.length },
})

const shelf = createSlice({
  name: 'books',
  initialState: books.getInitialState(),
  reducers: { added: books.addMany, removed: books.removeOne },
})

const countVisits = createReducer({ count: 0 }, (builder) =>
  builder.addCase('visited', (state) => {
    state.count += 1
  }),
)

const itemsOf = (state) => state.cart.items
const totalOf = (items) => items.reduce((sum, { price, count }) => sum + price * count, 0)
const selectTotal = createSelector(itemsOf, totalOf)
const selectTotalOfDraft = createDraftSafeSelector(itemsOf, totalOf)
const selectTitles = createSelector(bookSelectors.selectAll, (all) => all.map(({ title }) => title))

const pen = () => ({ name: 'pen', price: 2, count: 3 })

export const initialState = {
  tasks: {
    ids: ['a', 'b'],
    entities: { a: { id: 'a', title: 'Plan', done: false }, b: { id: 'b', title: 'Build', done: false } },
  },
  books: { ids: [2, 1], entities: { 1: { id: 1, title: 'cherry' }, 2: { id: 2, title: 'Banana' } } },
  cart: { items: [{ name: 'ink', price: 5, count: 1 }] },
  visits: { count: 0 },
  edits: 0,
}

export const cases = {
  addOne(state) {
    tasks.addOne(state.tasks, { id: 'c', title: 'Ship', done: false })
  },
  'addOne between other changes'(state) {
    state.edits += 1
    tasks.addOne(state.tasks, { id: 'c', title: 'Ship', done: false })
    state.tasks.entities.c.done = true
    state.edits += 1
  },
  updateOne(state) {
    tasks.updateOne(state.tasks, { id: 'a', changes: { done: true } })
  },
  'updateOne with a new id'(state) {
    tasks.updateOne(state.tasks, { id: 'a', changes: { id: 'z' } })
  },
  removeOne(state) {
    tasks.removeOne(state.tasks, 'a')
  },
  upsertMany(state) {
    tasks.upsertMany(state.tasks, [
      { id: 'b', done: true },
      { id: 'c', title: 'Ship' },
    ])
  },
  'setAll and removeAll'(state) {
    tasks.setAll(state.tasks, [{ id: 'x', title: 'Restart' }])
    books.removeAll(state.books)
  },
  'the result of an adapter is assigned'(state) {
    state.tasks = tasks.addOne(state.tasks, { id: 'c', title: 'Ship' })
  },
  'a sorted adapter adds'(state) {
    books.addOne(state.books, { id: 3, title: 'apple' })
    books.addMany(state.books, [
      { id: 4, title: 'fig' },
      { id: 5, title: 'Éclair' },
    ])
  },
  'a sorted adapter updates and removes'(state) {
    books.updateOne(state.books, { id: 2, changes: { title: 'date' } })
    books.upsertMany(state.books, [
      { id: 1, title: 'elder' },
      { id: 3, title: 'apple' },
    ])
    books.removeOne(state.books, 2)
  },
  'the result of a slice is assigned'(state) {
    state.cart = cart.reducer(state.cart, cart.actions.added(pen()))
    state.cart = cart.reducer(state.cart, cart.actions.doubled())
    state.count = cart.selectors.count(state)
  },
  'a slice changes a draft in place'(state) {
    cart.reducer(state.cart, cart.actions.added(pen()))
  },
  'a slice returns a new state'(state) {
    state.cart = cart.reducer(state.cart, cart.actions.emptied())
  },
  'a case reducer is called directly'(state) {
    cart.caseReducers.added(state.cart, cart.actions.added(pen()))
  },
  'a slice starts from its initial state'(state) {
    const added = ['cherry', 'Banana', 'apple', 'Éclair', 'fig'].map((title, id) => ({ id, title }))
    const filled = [shelf.actions.added(added), shelf.actions.removed(4)].reduce(shelf.reducer, undefined)
    state.books = filled
    state.titles = selectTitles({ books: filled })
  },
  createReducer(state) {
    state.visits = countVisits(state.visits, { type: 'visited' })
  },
  'createSelector after a change'(state) {
    state.cart.items.push(pen())
    state.total = selectTotal(state)
  },
  'createDraftSafeSelector before and after a change'(state) {
    const before = selectTotalOfDraft(state)
    state.cart.items.push(pen())
    state.totals = [before, selectTotalOfDraft(state)]
  },
  "an adapter's selectors before and after a change"(state) {
    const before = taskSelectors.selectAll(state).filter(({ done }) => done).length
    state.tasks.entities.a.done = true
    state.done = [before, taskSelectors.selectAll(state).filter(({ done }) => done).length]
    tasks.removeOne(state.tasks, 'b')
    state.left = [taskSelectors.selectTotal(state), taskSelectors.selectById(state, 'a').title]
  },
  current(state) {
    state.cart.items[0].count = 2
    state.saved = current(state.cart)
    state.cart.items[0].count = 3
  },
  original(state) {
    state.cart.items.push(pen())
    state.added = state.cart.items.length - original(state.cart).items.length
  },
  isDraft(state) {
    state.saved = isDraft(state.cart) ? current(state.cart) : state.cart
    state.cart.items.pop()
  },
}
