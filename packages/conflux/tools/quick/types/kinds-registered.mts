import { usePerform, useQuery, useSignal, useSignals, useView } from 'conflux/users/react'
import { exact } from './exact.mjs'
import type { app } from './kinds.mjs'

declare module 'conflux/users/react' {
  interface Register {
    container: typeof app
  }
}

declare const id: string

const found = useQuery('search', ['a'], { room: `notes/${id}`, enabled: true })
if (found.status === 'ready') exact<string[]>()(found.value)
found.refresh()
exact<number[] | undefined>()(useView('mine', [], { room: 'seats/1', presence: false }).value)
// @ts-expect-error: the view belongs to another kind
useView('mine', [], { room: 'notes/1' })
await usePerform('book', { room: `seats/${id}` })(12)
// @ts-expect-error: a note has a title
await usePerform('book', { room: `notes/${id}` })(12)
exact<{ x: number }>()(useSignals('cursor', { room: `notes/${id}` })[0].value)
useSignal('cursor', { room: 'notes/1', ttl: 1000 })(1)
// @ts-expect-error: a position is a number
useSignal('cursor', { room: 'notes/1' })('left')
// @ts-expect-error: the signal belongs to another kind
useSignals('cursor', { room: 'seats/1' })

// @ts-expect-error: the view needs a room
useView('mine')
// @ts-expect-error: the options lack the room
useView('mine', [], { presence: false })
// @ts-expect-error: the call needs a room
usePerform('book')
// @ts-expect-error: the options lack the room
usePerform('book', { predict: () => ({}) })
// @ts-expect-error: the signal needs a room
useSignals('cursor')
useQuery('search', ['a'], { enabled: false })
// @ts-expect-error: a query that runs needs a room
useQuery('search', ['a'], { enabled: true })
useView('search', ['a'], { enabled: false })
useView('search', ['a'], { room: `notes/${id}`, enabled: id !== '' })
// @ts-expect-error: so does a view that is open
useView('search', ['a'], { enabled: true })
