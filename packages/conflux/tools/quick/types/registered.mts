import { connect } from 'conflux/client'
import { useConflux, usePerform, useStore } from 'conflux/react'
import { exact } from './exact.mjs'
import * as words from './words.mjs'

const store = connect('http://127.0.0.1:8001', words)

declare module 'conflux/react' {
  interface Register {
    store: typeof store
  }
}

exact<words.State>()(useConflux())
exact<string[]>()(useConflux((state) => state.words))
exact<typeof store>()(useStore())
// @ts-expect-error: the property is misspelt
useConflux((state) => state.wrds)

const perform = usePerform()
exact<{ type: 'APPEND'; word: string } | null>()(await perform('append', ['foo']))
// @ts-expect-error: the method is misspelt
await perform('apend', ['foo'])
// @ts-expect-error: a word is a string
await perform('append', [7])

// Explicit type arguments still apply.
exact<number>()(useConflux<words.State, number>((state) => state.words.length))
exact<words.State>()(useStore<words.State>().getState())
