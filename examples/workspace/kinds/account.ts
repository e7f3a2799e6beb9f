// The room `account/CALLER` lists a user's workspaces, counts their free questions to the bot, and erases the user from all of them when the account is deleted.

import type { MutationContext, ViewContext } from 'conflux'
import { DAY, QUESTIONS_A_DAY, WORKSPACES_MAX, accountRoom, workspaceRoom } from '../rules.ts'

export type State = {
  /** A workspace that the user has left stays listed, because it still has their messages. */
  workspaces: { slug: string; isMember: boolean }[]
  /** A token stays valid after its account is deleted. Until this time, the room refuses the workspaces that such a token joins. */
  closedUntil: number | null
  questions: { day: number; count: number }
}
/** The mutations that timers run. */
type Scheduled = { forget(call: Call): void }
/** The arguments of each kind of effect. server.ts has their functions. */
type EffectArguments = { operate: { room: string; method: 'erase'; args: [user: string] } }
type Call = MutationContext<State, Scheduled, EffectArguments>

export const version = 2

export const initialState: State = {
  workspaces: [],
  closedUntil: null,
  questions: { day: 0, count: 0 },
}

/** Returns why a user cannot be a member of a workspace, or `null` if they can. */
function obstacle({ workspaces, closedUntil }: Readonly<State>, slug: string): string | null {
  if (closedUntil !== null) return 'Your account is deleted.'
  if (workspaces.some((known) => known.slug === slug)) return null
  if (workspaces.length >= WORKSPACES_MAX) return `An account can join ${WORKSPACES_MAX} workspaces in all.`
  return null
}

export const internalMutations = {
  /** Runs in the call that adds or removes the member. */
  setMember({ state, reject }: Call, slug: string, isMember: boolean) {
    const why = obstacle(state, slug)
    if (why !== null) {
      if (isMember) reject(why)
      return
    }
    state.workspaces = state.workspaces.filter((known) => known.slug !== slug)
    state.workspaces.push({ slug, isMember })
  },
  /** A free workspace asks the bot only if this succeeds. Its own count would start over in each new workspace. */
  ask({ state, time, reject }: Call) {
    const day = Math.floor(time / DAY)
    const count = state.questions.day === day ? state.questions.count + 1 : 1
    if (count > QUESTIONS_A_DAY.free)
      reject(`On the free plan, I answer ${QUESTIONS_A_DAY.free} of your questions a day.`)
    state.questions = { day, count }
  },
  close({ state, room, time, run, schedule }: Call) {
    const user = room.slice(accountRoom('').length)
    for (const { slug } of state.workspaces)
      run('operate', { room: workspaceRoom(slug), method: 'erase', args: [user] })
    state.workspaces = []
    state.closedUntil = time + DAY
    schedule('forget', state.closedUntil, 'forget')
  },
  forget({ state }: Call) {
    state.closedUntil = null
  },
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

export const ended = (state: State) => state.workspaces.length === 0 && state.closedUntil === null
