// The room `account/CALLER` lists a user's workspaces, and erases the user from all of them when the account is deleted.

import type { Context, Effect, ViewContext } from 'conflux'
import { DAY, WORKSPACES_MAX, accountRoom, workspaceRoom } from '../rules.ts'

/** `index` is that of the workspace's action. */
export type Listing = { slug: string, isMember: boolean, index: number }

export type State = {
  /** A workspace that the user has left stays listed, because it still has their messages. */
  workspaces: Listing[]
  /** A token stays valid after its account is deleted. Until this time, the room refuses the workspaces that such a token joins. */
  closedUntil: number | null
  outbox: Record<string, Effect>
}
type Action = { type: 'LISTED', listing: Listing } | { type: 'CLOSED', user: string } | { type: 'FORGOTTEN' } | { type: 'SENT', id: string }

export const initialState: State = { workspaces: [], closedUntil: null, outbox: {} }

export const methods = {}

export const internal = {
  /** A workspace erases a member for whom this is rejected. */
  list({ state, reject }: Context<State>, listing: Listing): Action | null {
    const known = state.workspaces.find(({ slug }) => slug === listing.slug)
    if (state.closedUntil !== null) return reject('The account is deleted.')
    if (!known && state.workspaces.length >= WORKSPACES_MAX) return reject('The account has too many workspaces.')
    // Effects can repeat and overtake each other.
    return known && known.index >= listing.index ? null : { type: 'LISTED', listing }
  },
  close: ({ room }: Context<State>): Action => ({ type: 'CLOSED', user: room!.slice(accountRoom('').length) }),
  forget: (): Action => ({ type: 'FORGOTTEN' }),
  sent: (_: Context<State>, id: string): Action => ({ type: 'SENT', id }),
}

export const views = {
  workspaces({ state, room, caller, reject }: ViewContext<State>) {
    if (room !== accountRoom(caller)) return reject('That is not your account.')
    return { slugs: state.workspaces.filter(({ isMember }) => isMember).map(({ slug }) => slug), isFull: state.workspaces.length >= WORKSPACES_MAX }
  },
}

export const effects = (state: State) => state.outbox
export const wake = ({ closedUntil }: State) => (closedUntil === null ? null : { time: closedUntil, method: 'forget' })
export const ended = (state: State) => state.workspaces.length === 0 && state.closedUntil === null

export function reduce(state: State, action: Action, { time, uuid }: Pick<Context<State>, 'time' | 'uuid'>) {
  if (action.type === 'LISTED') state.workspaces = [...state.workspaces.filter(({ slug }) => slug !== action.listing.slug), action.listing]
  if (action.type === 'CLOSED') {
    for (const { slug } of state.workspaces.splice(0)) {
      state.outbox[uuid()] = { run: 'operate', args: { room: workspaceRoom(slug), method: 'erase', args: [action.user] }, method: 'sent' }
    }
    state.closedUntil = time + DAY
  }
  if (action.type === 'FORGOTTEN') state.closedUntil = null
  if (action.type === 'SENT') delete state.outbox[action.id]
}
