// The page's user, and its connection to the nodes.

import { jwtClient } from 'better-auth/client/plugins'
import { createAuthClient } from 'better-auth/react'
import { accountOf } from 'conflux/better-auth/client'
import { connect } from 'conflux/users'
import { type WaitingMethods, offline } from 'conflux/users/offline'
// A type import keeps the container's code out of the page.
import type * as app from '../app.ts'
import type { Message } from '../kinds/workspace-state.ts'
import { PAGE_SIZE } from '../rules.ts'

export const auth = createAuthClient({ plugins: [jwtClient()] })
export const account = accountOf(auth)

/** Shows a message at the end of its channel until the nodes have it. It has a negative id meanwhile. */
const predictPost = (channel: string, text: string, image: string | null = null) => ({
  page(messages: readonly Message[], [shown]: readonly [string, number]): readonly Message[] {
    const isFull = messages.filter(({ id }) => id >= 0).length === PAGE_SIZE
    if (shown !== channel || isFull) return messages
    const name = account.user()?.name ?? ''
    return [
      ...messages,
      { id: -1 - messages.length, channel, time: Date.now(), kind: 'user', name, text, image },
    ]
  },
})

/** A message waits in the device's outbox, so it survives a reload and is posted once. No view is stored, so an erasure leaves no copies. */
const methods = { 'workspace/post': { predict: predictPost } } satisfies WaitingMethods<typeof app>

export const client = connect<typeof app, typeof methods>(location.origin, {
  token: account.token,
  offline: offline<typeof app>({ user: account.userId, methods }),
  // The page itself shows that its user must sign in, that no node answers, or that a message was refused.
  onError: (error) => console.warn(error),
})
account.follow(client)

/** Posts to a route of server.ts as the user. */
export async function post<Answer>(path: string, body?: Blob): Promise<Answer> {
  const response = await client.fetch(path, { method: 'POST', body }).catch(() => null)
  if (!response || response.status >= 500) throw new Error('The server is not available. Try again.')
  if (!response.ok) throw new Error(await response.text())
  return response.json()
}

declare module 'conflux/users/react' {
  interface Register {
    container: typeof app
    waiting: typeof methods
  }
}
