// The rules of one checklist. They run on the nodes. The page imports only their types.
import type { MutationContext, ViewContext } from 'conflux'
import { checked } from 'conflux/checked'
import * as v from 'valibot'

export type Item = { id: string; text: string; isDone: boolean }
type State = { items: Item[]; isExpired: boolean }
type Call = MutationContext<State>

const ITEMS_MAX = 200
const IDLE_MS_MAX = 90 * 86_400_000

// A call may wait for days and returns no result, so the page chooses the id of a new item.
const Id = v.pipe(v.string(), v.regex(/^\w{1,32}$/, 'An id has 1 to 32 letters or digits.'))
const Text = v.pipe(v.string(), v.trim(), v.regex(/^.{1,100}$/u, 'An item has 1 to 100 characters.'))

export const initialState: State = { items: [], isExpired: false }

/** Any visitor can create a list, so every list must end. A timer replaces the earlier one with the same id. */
function postponeExpiry({ time, schedule }: Call): void {
  schedule('expiry', time + IDLE_MS_MAX, 'expire')
}

// Any visitor who has a list's link can call these. A call may arrive long after it was made, so each one checks the present state.
export const mutations = {
  add: checked([v.strictObject({ id: Id, text: Text })], (call: Call, { id, text }) => {
    const { items } = call.state
    if (items.length >= ITEMS_MAX) call.reject('The list is full.')
    if (items.some((item) => item.id === id)) call.reject('That id is taken.')
    items.push({ id, text, isDone: false })
    postponeExpiry(call)
  }),
  // The call names the result. If it toggled the item, two users who tick it offline would undo each other.
  tick: checked([Id, v.boolean()], (call: Call, id, isDone) => {
    const item = call.state.items.find((it) => it.id === id) ?? call.reject('The item was removed.')
    item.isDone = isDone
    postponeExpiry(call)
  }),
  remove: checked([Id], ({ state }: Call, id) => {
    state.items = state.items.filter((item) => item.id !== id)
  }),
}

// Users cannot call this. The timer does.
export const internalMutations = {
  expire({ state }: Call) {
    state.isExpired = true
  },
}
export const ended = (state: State) => state.isExpired

// Users see the views, and nothing else of the state.
export const views = {
  items: ({ state }: ViewContext<State>) => state.items,
}

// The rest is for `npm run sim`.

/** Must hold in every state. */
export const invariant = ({ items }: State) => new Set(items.map(({ id }) => id)).size === items.length

/** Returns a random call. */
export function sample({ random }: { random: () => number }): unknown[] {
  const id = String(Math.floor(random() * 10))
  const calls = [
    ['add', { id, text: 'Milk' }],
    ['tick', id, random() < 0.5],
    ['remove', id],
  ]
  return calls[Math.floor(random() * calls.length)]
}
