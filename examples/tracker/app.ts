// The replicated part of the application. The bytes of attachments are handled by server.ts.

import * as org from './kinds/org.ts'
import * as project from './kinds/project.ts'
import * as site from './kinds/site.ts'

export const rooms = { org, project, site }

declare module 'conflux' {
  interface Register { rooms: typeof rooms }
}
