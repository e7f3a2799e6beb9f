import assert from 'node:assert/strict'
import { test } from 'node:test'
import { createEntityAdapter, createSlice } from '@reduxjs/toolkit'
import { produce } from 'immer'
import { firstValueFrom, from, take, toArray } from 'rxjs'
import { serve, words } from './support.js'

const adapter = createEntityAdapter({ sortComparer: (one, other) => one.id.localeCompare(other.id) })
const slice = createSlice({
  name: 'items',
  initialState: adapter.getInitialState(),
  reducers: { added: adapter.addOne },
})

const CONTAINERS = {
  'a Redux Toolkit slice': {
    initialState: slice.getInitialState(),
    methods: { add: (_, item) => slice.actions.added(item) },
    reduce: slice.reducer,
  },
  'an Immer producer': {
    initialState: { ids: [], entities: {} },
    methods: { add: (_, item) => item },
    reduce: produce((draft, item) => {
      draft.ids.unshift(item.id)
      draft.entities[item.id] = item
    }),
  },
}

for (const [kind, container] of Object.entries(CONTAINERS)) {
  test(`${kind} reduces at a node and predicts in a store`, async (t) => {
    const { node, connectStore } = await serve(t, container)
    await node.perform('add', [{ id: 'b' }])
    const store = connectStore()
    await store.ready()
    const expected = { ids: ['a', 'b'], entities: { a: { id: 'a' }, b: { id: 'b' } } }
    const performing = store.perform('add', [{ id: 'a' }])
    assert.deepEqual(store.getState(), expected)
    await performing
    assert.deepEqual(store.getState(), expected)
    assert.deepEqual(await node.linearizableState(), expected)
  })
}

test('RxJS observes the states of a store', async (t) => {
  const { node, connectStore } = await serve(t, words)
  const store = connectStore()
  await store.ready()
  const states = firstValueFrom(from(store).pipe(take(2), toArray()))
  await node.perform('append', ['foo'])
  assert.deepEqual(await states, [[], ['foo']])
})
