// The replicated part of the application. Passwords and the bytes of attachments are handled by server.ts.

import { authKind } from 'conflux/better-auth/kind'
import * as org from './kinds/org.ts'
import * as project from './kinds/project.ts'
import * as site from './kinds/site.ts'

export const rooms = { auth: authKind(), org, project, site }

declare module 'conflux' {
  interface Register {
    rooms: typeof rooms
  }
}
