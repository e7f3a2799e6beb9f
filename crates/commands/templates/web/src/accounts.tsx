// The page's part of accounts with passwords. The page loads this file only if .env has BETTER_AUTH_SECRET.
import { createAuthClient } from 'better-auth/client'
import { jwtClient } from 'better-auth/client/plugins'
import { type FormEvent, useState } from 'react'
import { createRoot } from 'react-dom/client'

const auth = createAuthClient({ plugins: [jwtClient()] })

/** Returns a token, which the nodes verify, or `null` for a guest. */
export async function token(): Promise<string | null> {
  const { data, error } = await auth.token()
  if (error && error.status !== 401) throw new Error(`the accounts are not available: ${error.status}`)
  return data?.token ?? null
}

function SignIn() {
  const [problem, setProblem] = useState('')
  async function send(event: FormEvent<HTMLFormElement>) {
    event.preventDefault()
    const form = new FormData(event.currentTarget, (event.nativeEvent as SubmitEvent).submitter)
    const user = { email: String(form.get('email')), password: String(form.get('password')) }
    const { error } = await (form.has('new')
      ? auth.signUp.email({ ...user, name: '' })
      : auth.signIn.email(user))
    if (error) setProblem(error.message || 'The server is not available. Try again.')
    else location.reload()
  }
  return (
    <form onSubmit={send}>
      <label>
        Email address <input name="email" type="email" autoComplete="username" required autoFocus />
      </label>
      <label>
        Password{' '}
        <input name="password" type="password" autoComplete="current-password" minLength={8} required />
      </label>
      <button>Continue</button>
      <button className="link" name="new">
        Create an account
      </button>
      <p role="alert">{problem}</p>
    </form>
  )
}

export function signIn(): void {
  const dialog = document.body.appendChild(document.createElement('dialog'))
  dialog.setAttribute('closedby', 'any')
  dialog.addEventListener('close', () => dialog.remove())
  createRoot(dialog).render(<SignIn />)
  dialog.showModal()
}

export const signOut = (): Promise<void> => auth.signOut().then(() => location.reload())
