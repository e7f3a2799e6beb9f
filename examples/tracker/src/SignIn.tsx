import { dataOf } from 'conflux/better-auth/client'
import { useAction } from 'conflux/users/react'
import { useState } from 'react'
import { account, auth, client } from './client.ts'
import { cacheName, hasWaitingFiles } from './files.ts'
import { Form } from './parts.tsx'

async function maySignOut(hasUnsaved: boolean): Promise<boolean> {
  if (!hasUnsaved && !(await hasWaitingFiles())) return true
  return confirm('Some of your changes are not saved. Delete them, and sign out?')
}

/** Deletes the user's data from the device, but only after the server has ended the session. */
export async function signOut(): Promise<void> {
  const files = cacheName()
  const isSignedOut = await client.signOut(account.signOut, { confirm: maySignOut })
  if (isSignedOut) await caches.delete(files)
}

export function SignIn() {
  const [isNew, setIsNew] = useState(true)
  const title = isNew ? 'Create an account' : 'Sign in'
  const toggle = useAction(() => setIsNew(!isNew))
  const send = ({ name, email, password }: Record<string, string>) =>
    isNew
      ? dataOf(auth.signUp.email({ name, email, password }))
      : dataOf(auth.signIn.email({ email, password }))

  return (
    <main className="centre">
      <h1>Tracker</h1>
      <Form
        className="panel"
        doing={isNew ? 'Creating the account' : 'Signing in'}
        onSend={send}
        autoComplete="on"
      >
        <h2>{title}</h2>
        {isNew && (
          <label>
            Your name <input name="name" required pattern=".*\S.*" maxLength={40} placeholder="Anna" />
          </label>
        )}
        <label>
          Email address <input name="email" type="email" required autoComplete="username" />
        </label>
        <label>
          Password{' '}
          <input
            name="password"
            type="password"
            required
            minLength={8}
            autoComplete={isNew ? 'new-password' : 'current-password'}
          />
        </label>
        <button className="primary">{title}</button>
      </Form>
      <button className="link" onClick={toggle.run}>
        {isNew ? 'I have an account' : 'I need an account'}
      </button>
    </main>
  )
}
