// The calls that `npm run sim` makes in a workspace, and the rules that the simulation and the tests check.

import type { SampleContext } from 'conflux'
import type { State } from './workspace-state.ts'

export function sample({ state, caller, random }: SampleContext<State>) {
  const pick = <Item>(items: Item[]) => items[Math.floor(random() * items.length)]
  if (state.slug === '') return ['create', 'Team']
  if (caller === null) return null
  if (!(caller in state.members))
    return state.invitations.length > 0 ? ['join', pick(state.invitations).code] : null
  const member = pick(Object.keys(state.members))
  return pick([
    ['invite', pick(['member', 'admin'])],
    ['post', pick(Object.keys(state.channels)), pick(['Hello', '@bot why?'])],
    ['setRole', member, pick(['member', 'admin', 'owner'])],
    ['remove', member],
  ])
}

export function invariant({ members, posts }: State) {
  const users = Object.keys(members)
  if (users.some((user) => !(user in posts))) return 'An erasure would not find a member.'
  if (users.length > 0 && !users.some((user) => members[user].role === 'owner'))
    return 'No member is an owner.'
  return true
}
