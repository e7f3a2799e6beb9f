// The hooks in an application that registers no store.
import { useConflux, usePerform, useStore } from 'conflux/react'
import { exact } from './exact.mjs'

exact<number>()(useConflux<string[], number>((words) => words.length))
exact<number>()(useConflux((words: string[]) => words.length))
exact<string[]>()(useConflux<string[]>())
exact<string[]>()(useStore<string[]>().getState())
useConflux((state) => state.anything)
await usePerform()('anything', [1, 'two'])
await useStore().perform('anything')
