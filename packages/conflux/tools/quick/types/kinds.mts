import conflux from 'conflux'
import type { CheckedEffects, Context, Server } from 'conflux/server'
import { start } from 'conflux/testing'
import { connect } from 'conflux/users'
import { exact } from './exact.mjs'
import * as seats from './seats.mjs'

const notes = {
  initialState: [] as string[],
  methods: { book: (_: conflux.Context<string[]>, title: string) => ({ title }) },
  views: {
    search: ({ state }: conflux.ViewContext<string[]>, text: string) =>
      state.filter((title) => title.includes(text)),
  },
  internal: { clear: (_: conflux.Context<string[]>, reason: string) => ({ title: reason }) },
  signals: { cursor: (_: conflux.ViewContext<string[]>, x: number) => (x < 0 ? null : { x }) },
  reduce: (state: string[], { title }: { title: string }) => [...state, title],
}
export const app = { rooms: { seats, notes } }
declare const id: string

const client = connect<typeof app>('http://127.0.0.1:3000')
exact<string[]>()(await client.room(`notes/${id}`).query('search', ['a']))
exact<number[]>()(await client.query('mine', [], { room: 'seats' }))
exact<number[] | undefined>()(client.room('seats/1').view('mine', [], { presence: false }).get())
await client.room(`seats/${id}`).perform('book', [12])
await client.room('notes/' + id).perform('book', ['a title'])
// @ts-expect-error: a note has a title
await client.room(`notes/${id}`).perform('book', [12])
// @ts-expect-error: the method belongs to another kind
await client.perform('leave', [], { room: 'notes/1' })
// @ts-expect-error: the view belongs to another kind
client.room('seats/1').view('search', ['a'])
// @ts-expect-error: the kind is misspelt
client.room('note/1')

exact<{ x: number }>()(client.room('notes/1').signals('cursor').get()[0].value)
// @ts-expect-error: a position is a number
client.room('notes/1').signal('cursor', ['left'])
// @ts-expect-error: the signal belongs to another kind
client.signal('cursor', [1], { room: 'seats/1' })

declare const context: Context<typeof app>
await context.asOperator.room('notes/1').perform('clear', ['spam'], { requestId: id })
if (context.caller !== null) exact<string[]>()(await context.asUser.room('notes/1').query('search', ['a']))
// @ts-expect-error: a user cannot call an internal method
await context.asUser?.room('notes/1').perform('clear', ['spam'])
exact<string[]>()(await (await start(app)).room('notes/1').state())

const node = conflux({ id: 'a', clusterSize: 1, channel: { name: 'memory' }, ...app })
exact<string[]>()(node.room(`notes/${id}`).getState())
exact<{ title: string } | null>()(await node.room('notes').perform('book', ['a title']))
await node.room('seats/1').perform('evict', [12])
await node.room('seats/' + id).perform('book', [12])
// @ts-expect-error: a note has a title
await node.room('notes').perform('book', [12])
// @ts-expect-error: the kind is misspelt
node.room('note/1')
await conflux.recover({ id: 'a', disk: 'data', ...app })

type Listing<Effect> = {
  initialState: {}
  methods: {}
  views: {}
  effects: (state: {}) => Record<string, Effect & { method: 'done' }>
}
type Shop = {
  rooms: {
    cart: Listing<{ run: 'mail'; args: { to: string } } | { run: 'room'; args: {} }>
    stock: Listing<{ run: 'order'; args: number }>
  }
}
const effects: CheckedEffects<Shop> = {
  mail: ({ to }) => exact<string>()(to),
  order: (count) => exact<number>()(count),
}
export const server: Server<Shop> = { effects }
// @ts-expect-error: the container lists no such kind
export const misspelt: CheckedEffects<Shop> = { ...effects, mial() {} }
// @ts-expect-error: a kind is missing
export const incomplete: CheckedEffects<Shop> = { mail() {} }
// @ts-expect-error: the container does not name its kinds
export const unnamed: CheckedEffects<Listing<{ run: string }>> = { mail() {} }
