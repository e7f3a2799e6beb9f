// The replicated part of the application. It is pure: everything that needs a secret or the network is in server.ts.

import * as account from './kinds/account.ts'
import { login } from './kinds/login.ts'
import * as workspace from './kinds/workspace.ts'

export const rooms = { account, login, workspace }

declare module 'conflux' {
  interface Register {
    rooms: typeof rooms
  }
}
