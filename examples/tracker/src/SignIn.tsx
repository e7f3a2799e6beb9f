import { useState } from 'react'
import { auth, client } from './client.ts'
import { forgetFiles, hasWaitingFiles } from './files.ts'
import { USER_KEY } from './offline.ts'
import { Form } from './parts.tsx'

export async function signOut() {
  const hasUnsent = client.outbox.waiting.length > 0 || (await hasWaitingFiles())
  if (hasUnsent && !confirm('Some changes have not been sent. Delete them, and sign out?')) return
  await auth.signOut()
  await forgetFiles()
  localStorage.removeItem(USER_KEY)
  await client.outbox.forget()
  location.reload()
}

export function SignIn() {
  const [isNew, setIsNew] = useState(true)
  const title = isNew ? 'Create an account' : 'Sign in'

  async function send({ name, email, password }: Record<string, string>) {
    const { data, error } = await (isNew
      ? auth.signUp.email({ name, email, password })
      : auth.signIn.email({ email, password }))
    if (error) throw new Error(error.message || 'The server is not available. Try again.')
    localStorage.setItem(USER_KEY, data.user.id)
    await client.reconnect()
  }

  return (
    <main className="centre">
      <h1>Tracker</h1>
      <Form className="panel" onSend={send} autoComplete="on">
        <h2>{title}</h2>
        {isNew && (
          <label>
            Your name <input name="name" required maxLength={40} placeholder="Anna" />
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
      <button className="link" onClick={() => setIsNew(!isNew)}>
        {isNew ? 'I have an account' : 'I need an account'}
      </button>
    </main>
  )
}
