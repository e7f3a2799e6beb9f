// A container with users.
import type { Context, ViewContext } from 'conflux'

type State = Record<number, string | null>

export const initialState: State = {}
export const methods = {
  book: ({ caller }: Context<State>, seat: number) => ({ seat, caller }),
  leave: () => null,
}
export const internal = { evict: (_: Context<State>, seat: number) => ({ seat, caller: null }) }
export const views = {
  mine: ({ state, caller }: ViewContext<State>) =>
    Object.keys(state)
      .map(Number)
      .filter((seat) => state[seat] === caller),
  seat: ({ state }: ViewContext<State>, seat: number) => (state[seat] ? { isTaken: true } : undefined),
}
export const reduce = (state: State, { seat, caller }: { seat: number; caller: string | null }): State => ({
  ...state,
  [seat]: caller,
})
