// The replicated part of the application. It is pure: everything that needs a secret or the network is in server.ts.

import * as account from './kinds/account.ts'
import { login } from './kinds/login.ts'
import * as workspace from './kinds/workspace.ts'
import { accountUpgrade, workspaceUpgrade } from './upgrade.ts'

// A new application has no old data to upgrade, and exports `{ account, login, workspace }`.
export const rooms = {
  account: { ...account, ...accountUpgrade },
  login,
  workspace: { ...workspace, ...workspaceUpgrade },
}

declare module 'conflux' {
  interface Register {
    rooms: typeof rooms
  }
}
