// The rooms `login/NUMBER` hold the users, passwords and sessions of better-auth.

import { type AuthKind, authKind } from 'conflux/better-auth/kind'
import { accountRoom, callerOf } from '../rules.ts'

export const login: AuthKind = authKind({
  // One action removes the user and starts the erasure, so a crash cannot come between them.
  onWrite({ also }, { model, before, after }) {
    if (model === 'user' && before && !after) also(accountRoom(callerOf(before.id)), 'close')
  },
})
