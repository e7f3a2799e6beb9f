// Version 0.1.11 of this application kept all records of better-auth in the room `auth`. After an upgrade, this kind moves them to the
// kind `login`, and the room ends. A new application does not need this file.

import type { Context, Effect, ViewContext } from 'conflux'
import type { AuthRecord, AuthWrite } from 'conflux/better-auth/kind'
import { nameKeyOf } from '../rules.ts'

/** The rows are named `MODEL ID`. The effects close deleted accounts. */
type State = { rows: Record<string, AuthRecord>; unmoved: string[]; outbox: Record<string, Effect> }
type Action = { type: 'MOVED' } | { type: 'SENT'; id: string }

/** A user needs three rooms, and a call reaches 16. */
const MOVED_AT_ONCE = 4

const CONSTRAINTS: Record<string, Pick<AuthWrite, 'unique' | 'expiresBy'>> = {
  user: { unique: [['email'], ['nameKey']] },
  session: { unique: [['token']], expiresBy: 'expiresAt' },
  verification: { expiresBy: 'expiresAt' },
}

const creation = (model: string, row: AuthRecord): AuthWrite => ({
  model,
  id: row.id,
  expected: null,
  patch: model === 'user' ? { ...row, nameKey: nameKeyOf(String(row.name)) } : row,
  ...CONSTRAINTS[model],
})

export const initialState: State = { rows: {}, unmoved: [], outbox: {} }
export const version = 3
export const migrate = ({ rows, outbox }: State): State => ({ rows, outbox, unmoved: Object.keys(rows) })

export const methods = {}
export const internal = {
  move({ state, also }: Context<State>, _left: number): Action {
    also('login', 'write', [
      state.unmoved.slice(-MOVED_AT_ONCE).map((name) => creation(name.split(' ')[0], state.rows[name])),
    ])
    return { type: 'MOVED' }
  },
  sent: (_: Context<State>, id: string): Action => ({ type: 'SENT', id }),
}

export const views = { isMoved: ({ state }: ViewContext<State>) => state.unmoved.length === 0 }
export const wake = ({ unmoved }: State) =>
  unmoved.length > 0 ? { at: 0, method: 'move', args: [unmoved.length] } : null
export const effects = (state: State) => state.outbox
export const ended = (state: State) => state.unmoved.length === 0

export function reduce(state: State, action: Action) {
  if (action.type === 'SENT') delete state.outbox[action.id]
  else for (const name of state.unmoved.splice(-MOVED_AT_ONCE)) delete state.rows[name]
}
