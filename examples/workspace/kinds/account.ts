// The room `account/CALLER` counts a user's free questions to the bot, and erases the user from all workspaces when the account is deleted.

import type { MutationContext, SampleContext } from 'conflux'
import { DAY, QUESTIONS_A_DAY, accountRoom } from '../rules.ts'

export type State = {
  /** A token stays valid after its account is deleted. Until this time, such a token can join no workspace. */
  closedUntil: number | null
  questions: { day: number; count: number }
}
/** The mutations that timers run. */
type Scheduled = { forget(call: Call): void }
/** The arguments of each kind of effect. server.ts has their functions. */
type EffectArguments = { operate: { room: string; method: 'erase'; args: [user: string] } }
type Call = MutationContext<State, Scheduled, EffectArguments>

export const initialState: State = { closedUntil: null, questions: { day: 0, count: 0 } }

export const internalMutations = {
  /** A free workspace asks the bot only if this succeeds. Its own count would start over in each new workspace. */
  ask({ state, time, reject }: Call) {
    const day = Math.floor(time / DAY)
    const count = state.questions.day === day ? state.questions.count + 1 : 1
    if (count > QUESTIONS_A_DAY.free)
      reject(`On the free plan, I answer ${QUESTIONS_A_DAY.free} of your questions a day.`)
    state.questions = { day, count }
  },
  close({ state, room, time, find, run, schedule }: Call) {
    const user = room.slice(accountRoom('').length)
    for (const row of find('users', { user }))
      run('operate', { room: row.room, method: 'erase', args: [user] })
    state.closedUntil = time + DAY
    schedule('forget', state.closedUntil, 'forget')
  },
  forget({ state }: Call) {
    Object.assign(state, initialState)
  },
}

/** A deleted account can join no workspace, so the simulation rarely deletes one. */
export const sample = ({ random }: SampleContext<State>) => (random() < 0.02 ? ['close'] : null)

export const ended = ({ closedUntil, questions }: State) => closedUntil === null && questions.count === 0

// Version 2 kept a list of the user's workspaces. A new application needs neither of these exports.
export const version = 3
export const migrate = ({ closedUntil, questions }: State): State => ({ closedUntil, questions })
