import type { BeforeMutationContext, Container, JobCounts, MutationContext, Row } from 'conflux'
import { authKind } from 'conflux/better-auth/kind'
import { checked, checkedTables } from 'conflux/checked'
import { exact } from './exact.mjs'
import * as shop from './lookups-shop.mjs'

interface State {
  profile: { handle: string; phone?: string } | null
  following: Record<string, number>
  isBanned: boolean
}
type Call = MutationContext<
  State,
  {
    announced(call: Call, counts: JobCounts, listing: string): void
    counted(call: Call, counts: JobCounts): void
    remind(call: Call, id: string): void
  }
>

const user = {
  initialState: { profile: null, following: {}, isBanned: false } as State,
  tables: checkedTables<State>()({
    users: { from: '', columns: { id: 'roomId', isBanned: 'boolean' } },
    profiles: {
      from: 'profile',
      columns: { handle: 'text', phone: 'text' },
      unique: [{ columns: ['handle'], message: 'That handle is taken.' }],
    },
    follows: { from: 'following.$other', columns: { value: 'integer' }, indexes: [['other']] },
  }),
  beforeMutation(context: BeforeMutationContext<State>, name: string) {
    exact<string>()(context.caller)
    if (context.read(`user/${context.caller}`).isBanned && name !== 'leave') context.reject('You are banned.')
    if (context.count('offers', { user: context.caller }) > context.time) context.reject()
    // @ts-expect-error The hook changes nothing.
    context.state.isBanned = true
    // @ts-expect-error The hook starts nothing.
    context.also('shop/anna', 'close')
  },
  mutations: {
    // The types of these results depend on the tables of the application that has them.
    owner: ({ find }: Call, handle: string) => find('profiles', { handle })[0].room,
    leave: (call: Call) => call.each('offers', { user: call.caller }, 'close'),
    // The type of this object is needed before that of a wrapped function's result, as for `read`.
    offers: checked([], (call: Call): number => call.count('offers', { user: call.caller })),
    follow: checked([], (call: Call) => {
      if (call.count('follows', { other: call.caller }) > 5) call.reject()
      call.each('users', {}, 'listed', [call.find('users', {})[0].room])
    }),
  },
  internalMutations: { listed: (call: Call, listing: string) => call.cancel(listing) },
}
user satisfies Container

/** Without `as const`, only the names of its tables are known. */
const log = {
  initialState: { lines: [] as string[] },
  tables: { lines: { from: 'lines.$position', columns: { value: 'text' } } },
  mutations: { clear() {} },
}

/** The type of this state does not show the entries. */
const site = {
  initialState: { reports: {} },
  tables: { reports: { from: 'reports.$id', columns: { stars: 'integer' } } } as const,
}

const rooms = { auth: authKind(), user, shop, log, site }

declare module 'conflux' {
  interface Register {
    rooms: typeof rooms
  }
}

declare const call: Call
declare const text: string
declare const maybe: string | undefined
declare const untyped: any
type UserRoom = 'user' | `user/${string}`
type ShopRoom = 'shop' | `shop/${string}`

// Rows
exact<{ room: UserRoom; handle: string; phone: string | null }[]>()(call.find('profiles', { handle: text }))
exact<{ room: UserRoom; id: string | null; isBanned: boolean }[]>()(call.find('users', {}))
exact<{ room: UserRoom; other: string; value: number }[]>()(call.find('follows', { other: text }))
exact<{
  room: ShopRoom
  id: number
  category: string
  price: number
  status: 'open' | 'sold'
  buyer: string | null
  photos: string[]
}>()(call.find('listings', {})[0])
exact<number | null>()(call.find('reports', {})[0].stars)
exact<Row<'offers'>[]>()(call.find('offers', { user: text }))
exact<boolean>()(call.read(call.find('follows', { other: text })[0].room).isBanned)
exact<UserRoom>()(user.mutations.owner(call, text))
exact<number>()(user.mutations.offers(call))
exact<number[]>()(shop.mutations.prices(untyped, text))
call.find('lines', { value: text })[0].value.trim()

// Conditions and indexes
call.find('listings', { category: text })
call.find('listings', { price: 5, category: text })
call.find('listings', { category: text, price: { gte: 100, lt: 500 } }, { limit: 20, desc: true })
call.find('listings', { category: { gt: 'a' } })
call.find('listings', { category: text, price: 5, room: text, id: { gt: 7 } })
call.find('listings', { room: text, id: 7 })
call.find('listings', { status: 'open', buyer: null })
call.find('listings', { category: untyped, price: untyped })
call.find('listings', untyped)
call.find('listings', { status: text })
call.find('follows', { other: text, room: text })
call.find('listings', text === '' ? { category: text } : { status: 'open' })
call.find('offers', { user: text, room: text, listing: text })
// @ts-expect-error There is no such table.
call.find('listing', {})
// @ts-expect-error There is no such column.
call.find('listings', { category: text, colour: 'red' })
// @ts-expect-error The only column is misspelt.
call.find('listings', { categry: text })
// @ts-expect-error A price is a number.
call.find('listings', { category: text, price: '5' })
// @ts-expect-error There is no such status.
call.find('listings', { status: 'opne' })
// @ts-expect-error Bounds need a side.
call.find('listings', { category: {} })
// @ts-expect-error A condition cannot be left out by its value.
call.find('listings', { category: maybe })
// @ts-expect-error No index begins with the price.
call.count('listings', { price: 5 })
// @ts-expect-error The bounds are not on the next column.
call.find('listings', { category: text, id: { gt: 7 } })
// @ts-expect-error Only one column can have bounds.
call.find('listings', { category: { gt: 'a' }, price: { gt: 5 } })
// @ts-expect-error One of the two lookups has no index.
call.find('listings', text === '' ? { category: text } : { price: 5 })
// @ts-expect-error There is no such option.
call.find('listings', {}, { descending: true })

// The error names the index.
const where = { buyer: 'anna', price: { lt: 5 } }
declare const mistake: Parameters<typeof call.find<'listings', typeof where>>[1]
exact<"the table listings has no index for these conditions: add ['buyer', 'price'] to its indexes">()(
  mistake,
)

// Jobs
exact<string>()(call.each('follows', { other: text }, 'listed', [text], { done: 'announced' }))
call.each('users', {}, 'listed', [text], { done: 'counted' })
call.each('listings', { category: text, price: 5 }, 'discount', [10])
call.each('lines', { value: text }, 'clear')
// @ts-expect-error A job needs all columns of an index.
call.each('listings', { category: text }, 'close')
// @ts-expect-error A job takes no bounds.
call.each('follows', { other: { gt: 'a' } }, 'listed', [text])
// @ts-expect-error A job visits rooms.
call.each('users', { room: text }, 'listed', [text])
// @ts-expect-error The mutation belongs to another kind.
call.each('follows', { other: text }, 'close')
// @ts-expect-error A listing is a string.
call.each('follows', { other: text }, 'listed', [5])
// @ts-expect-error The listing is missing.
call.each('follows', { other: text }, 'listed')
// @ts-expect-error The mutation does not take counts.
call.each('follows', { other: text }, 'listed', [text], { done: 'remind' })
// @ts-expect-error The mutation takes other arguments than the job.
call.each('offers', { user: text }, 'discount', [10], { done: 'announced' })
