import { connect, type Store } from 'conflux/client'
import { createElement } from 'react'
import { Provider } from 'react-redux'
import { from, type Observable } from 'rxjs'
import { exact } from './exact.mjs'
import * as words from './words.mjs'

const url = 'http://127.0.0.1:8001'
const store = connect(url, words)

exact<words.State>()(store.getState())
exact<{ type: 'APPEND'; word: string } | null>()(await store.perform('append', ['foo']))
await store.perform('clear')
await store.perform('clear', [], { requestId: 'once' })
// @ts-expect-error: the method is misspelt
await store.perform('apend', ['foo'])
// @ts-expect-error: a word is a string
await store.perform('append', [7])
// @ts-expect-error: the word is missing
await store.perform('append')
// @ts-expect-error: there is one argument too many
await store.perform('append', ['foo', 'bar'])

await store.dispatch({ type: 'append', payload: 'foo' })
exact<number>()(await store.dispatch((_, getState) => getState().words.length))
// @ts-expect-error: the method is misspelt
await store.dispatch({ type: 'apend', payload: 'foo' })
// @ts-expect-error: a word is a string
await store.dispatch({ type: 'append', args: [7] })

// Without `initialState`, methods take no context.
const sums = connect(url, {
  methods: { add: (by: number) => by },
  reduce: (sum: number = 0, by: number | null) => sum + (by ?? 0),
})
exact<number>()(sums.getState())
await sums.perform('add', [1])
// @ts-expect-error: the argument is a number
await sums.perform('add', ['1'])

// Code that names only the state, or no type, accepts any method.
const untyped = connect<string[]>(url)
exact<string[]>()(untyped.getState())
exact<any>()(await untyped.perform('anything', [1, 'two']))
await untyped.dispatch({ type: 'anything' })
exact<words.State>()(connect<words.State>(url, words).getState())
await connect().perform('anything')
export const plain: Store = store
export const ofState: Store<words.State> = store
// @ts-expect-error: the store has another state
export const ofOtherState: Store<number> = store

createElement(Provider, { store: untyped, children: null })
exact<Observable<words.State>>()(from(store))
