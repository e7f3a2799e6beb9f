// The lobby lists the tables. Each table reports its own changes.

import type { Context, ViewContext } from 'conflux'

const LISTINGS_MAX = 100

export type Listing = { players: string[]; isPlaying: boolean }
/** The table that changed last is first. `room` is its name without the kind. */
export type State = { tables: (Listing & { room: string })[] }
type Action = { type: 'LISTED'; room: string; listing: Listing | null }

export const version = 2
export const initialState: State = { tables: [] }
/** Version 1 also had the fields of a table. */
export const migrate = ({ tables }: State): State => ({ tables })

// Users only look.
export const methods = {}

export const internal = {
  /** A table calls this through the effect `room`. */
  list: (_: Context<State>, room: string, listing: Listing | null): Action => ({
    type: 'LISTED',
    room,
    listing,
  }),
}

export const views = { lobby: ({ state }: ViewContext<State>) => state.tables }

export function reduce(state: State, action: Action) {
  const others = state.tables.filter(({ room }) => room !== action.room)
  state.tables = action.listing
    ? [{ ...action.listing, room: action.room }, ...others].slice(0, LISTINGS_MAX)
    : others
}

export const ended = ({ tables }: State) => tables.length === 0

/** In `conflux sim`, only the tables call the lobby. */
export const sample = () => null
