// The room `account/CALLER` lists a user's workspaces, counts their free questions to the bot, and erases the user from all of them when the account is deleted.

import type { Context, Effect, ViewContext } from 'conflux'
import { DAY, QUESTIONS_A_DAY, WORKSPACES_MAX, accountRoom, workspaceRoom } from '../rules.ts'

export type State = {
  /** A workspace that the user has left stays listed, because it still has their messages. */
  workspaces: { slug: string; isMember: boolean }[]
  /** A token stays valid after its account is deleted. Until this time, the room refuses the workspaces that such a token joins. */
  closedUntil: number | null
  questions: { day: number; count: number }
  outbox: Record<string, Effect>
}
type Action =
  | { type: 'LISTED'; slug: string; isMember: boolean }
  | { type: 'ASKED'; day: number; count: number }
  | { type: 'CLOSED'; user: string }
  | { type: 'FORGOTTEN' }
  | { type: 'SENT'; id: string }

export const initialState: State = {
  workspaces: [],
  closedUntil: null,
  questions: { day: 0, count: 0 },
  outbox: {},
}

export const methods = {}

/** Returns why a user cannot be a member of a workspace, or `null` if they can. */
export function obstacle({ workspaces, closedUntil }: Readonly<State>, slug: string): string | null {
  if (closedUntil !== null) return 'Your account is deleted.'
  return workspaces.length < WORKSPACES_MAX || workspaces.some((known) => known.slug === slug)
    ? null
    : `An account can join ${WORKSPACES_MAX} workspaces in all.`
}

export const internal = {
  /** Runs in the call that adds or removes the member. */
  setMember({ state, reject }: Context<State>, slug: string, isMember: boolean): Action | null {
    const why = obstacle(state, slug)
    return why === null ? { type: 'LISTED', slug, isMember } : isMember ? reject(why) : null
  },
  /** A free workspace asks the bot only if this succeeds. Its own count would start over in each new workspace. */
  ask({ state, time, reject }: Context<State>): Action {
    const day = Math.floor(time / DAY)
    const count = state.questions.day === day ? state.questions.count + 1 : 1
    return count <= QUESTIONS_A_DAY.free
      ? { type: 'ASKED', day, count }
      : reject(`On the free plan, I answer ${QUESTIONS_A_DAY.free} of your questions a day.`)
  },
  close: ({ room }: Context<State>): Action => ({
    type: 'CLOSED',
    user: room!.slice(accountRoom('').length),
  }),
  forget: (): Action => ({ type: 'FORGOTTEN' }),
  sent: (_: Context<State>, id: string): Action => ({ type: 'SENT', id }),
}

export const views = {
  workspaces({ state, room, caller, reject }: ViewContext<State>) {
    if (room !== accountRoom(caller)) return reject('That is not your account.')
    return {
      slugs: state.workspaces.filter(({ isMember }) => isMember).map(({ slug }) => slug),
      isFull: state.workspaces.length >= WORKSPACES_MAX,
    }
  },
}

export const effects = (state: State) => state.outbox
export const wake = ({ closedUntil }: State) =>
  closedUntil === null ? null : { time: closedUntil, method: 'forget' }
export const ended = (state: State) => state.workspaces.length === 0 && state.closedUntil === null

export function reduce(state: State, action: Action, { time, uuid }: Pick<Context<State>, 'time' | 'uuid'>) {
  if (action.type === 'LISTED')
    state.workspaces = [
      ...state.workspaces.filter(({ slug }) => slug !== action.slug),
      { slug: action.slug, isMember: action.isMember },
    ]
  if (action.type === 'ASKED') state.questions = { day: action.day, count: action.count }
  if (action.type === 'CLOSED') {
    for (const { slug } of state.workspaces.splice(0)) {
      state.outbox[uuid()] = {
        run: 'operate',
        args: { room: workspaceRoom(slug), method: 'erase', args: [action.user] },
        method: 'sent',
      }
    }
    state.closedUntil = time + DAY
  }
  if (action.type === 'FORGOTTEN') state.closedUntil = null
  if (action.type === 'SENT') delete state.outbox[action.id]
}
