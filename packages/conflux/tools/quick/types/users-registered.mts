import { connect } from 'conflux/users'
import {
  UsersProvider,
  useAction,
  useCaller,
  useClient,
  useDraft,
  usePerform,
  useView,
} from 'conflux/users/react'
import { exact } from './exact.mjs'
import type * as seats from './seats.mjs'

declare module 'conflux/users/react' {
  interface Register {
    container: typeof seats
  }
}

const client = connect<typeof seats>('http://127.0.0.1:3000')
UsersProvider({ client })
exact<typeof client>()(useClient())
exact<string | null>()(useCaller())

const { value, status, error } = useView('mine', [])
exact<number[] | undefined>()(value)
if (status === 'ready') exact<number[]>()(value)
if (status === 'refused') exact<string>()(error.message)
// @ts-expect-error: a seat is a number
useView('seat', ['12'])

const book = usePerform('book', { predict: (seat) => ({ mine: (mine) => [...mine, seat] }) })
await book(12)
// @ts-expect-error: a seat is a number
await book('12')
// @ts-expect-error: the method is internal
usePerform('evict')

const booking = useAction(book)
await booking.run(12)
// @ts-expect-error: a seat is a number
await booking.run(useDraft('seat').text)
exact<boolean>()(await client.signOut(() => {}, { confirm: (hasUnsaved) => !hasUnsaved }))
