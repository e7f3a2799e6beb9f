// A kind that is a module, for lookups.mts.
import type { MutationContext } from 'conflux'
import { checked } from 'conflux/checked'
import * as v from 'valibot'

type Listing = { category: string; price: number; photos: string[] } & (
  | { status: 'open' }
  | { status: 'sold'; buyer: string }
)
type State = { listings: Record<number, Listing>; offers: Record<string, Record<string, number>> }
type Call = MutationContext<State>

export const initialState: State = { listings: {}, offers: {} }

export const mutations = {
  prices: checked([v.string()], (call: Call, category) =>
    call.find('listings', { category }).map(({ price }) => price),
  ),
  announce: checked([v.string()], (call: Call, id) => {
    call.each('follows', { other: call.caller }, 'listed', [id], { done: 'close' })
    call.each('offers', { user: call.caller }, 'discount', [5])
  }),
}

export const internalMutations = {
  close({ state }: Call) {
    state.listings = {}
  },
  discount({ state }: Call, cents: number) {
    for (const listing of Object.values(state.listings)) listing.price -= cents
  },
}

export const tables = {
  listings: {
    from: 'listings.$id',
    columns: {
      id: 'integer',
      category: 'text',
      price: 'integer',
      status: 'text',
      buyer: 'text',
      photos: 'json',
    },
    indexes: [
      ['category', 'price desc'],
      ['status', 'buyer'],
    ],
  },
  offers: { from: 'offers.$listing.$user', indexes: [['user']] },
} as const
