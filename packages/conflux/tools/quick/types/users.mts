import { ConfluxError, connect } from 'conflux/users'
import { usePerform, useView } from 'conflux/users/react'
import { exact } from './exact.mjs'
import type * as seats from './seats.mjs'

const client = connect<typeof seats>(['http://127.0.0.1:3000'], { token: async () => null, WebSocket })

exact<number[] | undefined>()(client.view('mine').get())
exact<{ isTaken: boolean } | null>()(await client.view('seat', [12]).ready())
exact<string | null>()(client.caller)
// @ts-expect-error: the view is misspelt
client.view('min', [])
// @ts-expect-error: the seat is missing
client.view('seat')

await client.perform('leave')
await client.perform('book', [12], {
  predict: {
    mine: (mine) => [...mine, 12],
    seat: (value, [seat]) => (seat === 12 ? { isTaken: true } : value),
  },
})
// @ts-expect-error: the method is internal
await client.perform('evict', [12])
// @ts-expect-error: a seat is a number
await client.perform('book', ['12'])
// @ts-expect-error: the view is misspelt
await client.perform('book', [12], { predict: { min: () => [] } })
// @ts-expect-error: the prediction has another type than the view
await client.perform('book', [12], { predict: { mine: () => ['12'] } })

export const isTaken = (error: unknown) => error instanceof ConfluxError && error.code === 'rejected'

// Without a container, everything is allowed.
const untyped = connect()
await untyped.perform('any', [1, 'a'], { predict: { list: (list, [first]) => [...list, first] } })
export const length: number = untyped.view('list').get().length + useView('list', [1]).value.length
await usePerform('any', { predict: (item) => ({ list: (list) => [...list, item] }) })(1, 'a')
