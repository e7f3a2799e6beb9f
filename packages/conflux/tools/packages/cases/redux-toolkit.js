import { createEntityAdapter, createSelector, createSlice } from '@reduxjs/toolkit'

const adapter = createEntityAdapter({ sortComparer: (one, other) => one.title.localeCompare(other.title) })
const { actions, reducer } = createSlice({
  name: 'books',
  initialState: adapter.getInitialState(),
  reducers: { added: adapter.addMany, removed: adapter.removeOne },
})
const titles = createSelector(adapter.getSelectors().selectAll, (books) => books.map(({ title }) => title))
const BOOKS = ['cherry', 'Banana', 'apple', 'Éclair', 'fig'].map((title, id) => ({ id, title }))

export default { slice: () => titles([actions.added(BOOKS), actions.removed(4)].reduce(reducer, undefined)) }
