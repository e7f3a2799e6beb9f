import { createAuthClient } from 'better-auth/client'
import { jwtClient } from 'better-auth/client/plugins'
import { accountOf } from 'conflux/better-auth/client'
import { connect } from 'conflux/users'
import { failuresOf } from 'conflux/users/react'
import type * as app from '../app.ts'
import { type methods, offlineOptions } from './offline.ts'

export const auth = createAuthClient({ plugins: [jwtClient()] })
export const account = accountOf(auth)

// `npm run dev` sets VITE_NODES. Without it, the page uses the node that serves it.
export const client = connect<typeof app, typeof methods>(
  import.meta.env.VITE_NODES?.split(',') ?? location.origin,
  {
    token: account.token,
    offline: offlineOptions(account.userId),
    onError,
  },
)
account.follow(client)

/** The failures of requests that are not in the outbox. A label names its request for the user, as in "Removing Ben". */
export const failures = failuresOf(client)

function onError(error: Error): void {
  // A change of the user ends the unanswered calls, whose own labels may name an issue or a member.
  if (error.name === 'PreviousUserError') failures.add('A request of the previous user', error.cause as Error)
  // The page itself shows that its user must sign in, that no node answers, or that a waiting call has failed.
  else console.warn(error)
}

declare module 'conflux/users/react' {
  interface Register {
    container: typeof app
    waiting: typeof methods
  }
}
