// Upgrades the rooms of version 1, which kept its effects in an `outbox` and derived its timers from the state.
// A new application does not need this file.
//
// `migrate` cannot call `run` or `schedule`, so it sets the pending work aside as `leftover`. The operator then calls `carryOver` in
// each room, as README.md describes. A room must not end before that call, because its leftover effects would be lost.

import type { MutationContext } from 'conflux'
import * as account from './kinds/account.ts'
import {
  type Digest,
  type Question,
  type State,
  askBot,
  scheduleErasure,
  sendDigest,
} from './kinds/workspace-state.ts'
import * as workspace from './kinds/workspace.ts'

type OldEffect = { run: string; args: unknown; user?: string }
type Outbox = Record<string, OldEffect>

type OldAccount = account.State & { outbox: Outbox }
type Account = account.State & { leftover?: { outbox: Outbox } }

export const accountUpgrade = {
  migrate(state: OldAccount | Account, version: number) {
    if (version > 1) return state
    const { outbox, ...rest } = state as OldAccount
    return { ...rest, leftover: { outbox } }
  },
  ended: (state: Account) => !state.leftover && account.ended(state),
  internalMutations: {
    ...account.internalMutations,
    carryOver({ state, run, schedule }: MutationContext<Account>) {
      if (!state.leftover) return
      for (const effect of Object.values(state.leftover.outbox)) run(effect.run, effect.args)
      if (state.closedUntil !== null) schedule('forget', state.closedUntil, 'forget')
      delete state.leftover
    },
  },
}

type Leftover = { outbox: Outbox; uploads: { id: string; until: number }[]; digestAt: number | null }
type OldWorkspace = Omit<State, 'uploads' | 'replyEffects'> & Leftover
type Workspace = State & { leftover?: Leftover }
type Call = MutationContext<Workspace>

export const workspaceUpgrade = {
  migrate(state: OldWorkspace | Workspace, version: number) {
    if (version > 1) return state
    const { outbox, uploads, digestAt, ...rest } = state as OldWorkspace
    return {
      ...rest,
      uploads: uploads.map(({ id }) => id),
      replyEffects: {},
      leftover: { outbox, uploads, digestAt },
    }
  },
  ended: (state: Workspace) => !state.leftover && workspace.ended(state),
  internalMutations: {
    ...workspace.internalMutations,
    carryOver(call: Call) {
      const { state, schedule } = call
      if (!state.leftover) return
      for (const effect of Object.values(state.leftover.outbox)) carryEffect(call, effect)
      for (const { id, until } of state.leftover.uploads) {
        if (state.uploads.includes(id)) schedule(id, until, 'expireUpload', [id])
      }
      if (state.leftover.digestAt !== null) schedule('digest', state.leftover.digestAt, 'digest')
      scheduleErasure(call)
      delete state.leftover
    },
  },
}

/** Starts an effect again, unless its message or its member has been removed since the upgrade. */
function carryEffect(call: Call, effect: OldEffect) {
  const { state, run } = call
  if (effect.run === 'reply') {
    const question = effect.args as Question
    const isPending = state.messages[question.id].kind === 'pending'
    const awaitsErasure = state.erasing.some((user) => state.posts[user].includes(question.id))
    if (isPending && !awaitsErasure) askBot(call, question)
  } else if (effect.run === 'digest') {
    const member = state.members[effect.user!]
    if (member) sendDigest(call, member, effect.args as Digest)
  } else {
    run(effect.run, effect.args)
  }
}
