import { jwtClient } from 'better-auth/client/plugins'
import { createAuthClient } from 'better-auth/react'
import { connect } from 'conflux/users'
import type * as app from '../app.ts'
import { USER_KEY, type methods, offlineOptions } from './offline.ts'

export const auth = createAuthClient({ plugins: [jwtClient()] })

const subjectOf = (jwt: string): string =>
  JSON.parse(atob(jwt.split('.')[1].replaceAll('-', '+').replaceAll('_', '/'))).sub

async function token() {
  const { data, error } = await auth.token()
  if (error && error.status !== 401) throw new Error(`the sign-in is not available: ${error.status}`)
  // If the session has ended elsewhere, the page returns to the form for signing in.
  if (error) auth.$store.notify('$sessionSignal')
  if (!data) return null
  // Another tab may have signed another user in.
  localStorage.setItem(USER_KEY, subjectOf(data.token))
  return data.token
}

// `npm run dev` sets VITE_NODES. Without it, the page uses the node that serves it.
export const client = connect<typeof app, typeof methods>(
  import.meta.env.VITE_NODES?.split(',') ?? location.origin,
  {
    token,
    offline: offlineOptions,
    // The page itself shows that its user must sign in, or that no node answers.
    onError: (error) => console.warn(error),
  },
)

declare module 'conflux/users/react' {
  interface Register {
    container: typeof app
    waiting: typeof methods
  }
}
