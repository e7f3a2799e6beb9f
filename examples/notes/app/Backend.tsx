'use client'
import { connect } from 'conflux/users'
import { UsersProvider } from 'conflux/users/react'
import { type ReactNode, useState } from 'react'
import type * as app from '../backend/app'
import { NODES } from '../lib/nodes'

declare module 'conflux/users/react' {
  interface Register {
    container: typeof app
  }
}

const token = async () => (await fetch('/api/token')).json()

export function Backend({ children }: { children: ReactNode }) {
  const [client] = useState(() => connect<typeof app>(NODES, { lazy: true, token }))
  return <UsersProvider client={client}>{children}</UsersProvider>
}
