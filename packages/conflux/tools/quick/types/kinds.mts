import conflux from 'conflux'
import { connect } from 'conflux/users'
import { exact } from './exact.mjs'
import * as seats from './seats.mjs'

const notes = {
  initialState: [] as string[],
  methods: { book: (_: conflux.Context<string[]>, title: string) => ({ title }) },
  views: { search: ({ state }: conflux.ViewContext<string[]>, text: string) => state.filter((title) => title.includes(text)) },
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
