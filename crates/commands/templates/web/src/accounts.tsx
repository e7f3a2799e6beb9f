// The page's part of accounts with passwords. The page loads this file only if .env has BETTER_AUTH_SECRET.
import { createAuthClient } from 'better-auth/client'
import { jwtClient } from 'better-auth/client/plugins'
import { accountOf, dataOf } from 'conflux/better-auth/client'
import { useAction } from 'conflux/users/react'
import type { FormEvent } from 'react'
import { createRoot } from 'react-dom/client'

const auth = createAuthClient({ plugins: [jwtClient()] })

export const { token, signOut, follow } = accountOf(auth)

function SignIn({ close }: { close: () => void }) {
  const send = useAction(async (event: FormEvent<HTMLFormElement>) => {
    const form = new FormData(event.currentTarget, (event.nativeEvent as SubmitEvent).submitter)
    const user = { email: String(form.get('email')), password: String(form.get('password')) }
    if (form.has('new')) await dataOf(auth.signUp.email({ ...user, name: '' }))
    else await dataOf(auth.signIn.email(user))
    close()
  })
  return (
    <form onSubmit={send.run}>
      <label>
        Email address <input name="email" type="email" autoComplete="username" required autoFocus />
      </label>
      <label>
        Password{' '}
        <input name="password" type="password" autoComplete="current-password" minLength={8} required />
      </label>
      <button disabled={send.isPending}>Continue</button>
      <button className="link" name="new" disabled={send.isPending}>
        Create an account
      </button>
      <button className="link" type="button" onClick={close}>
        Cancel
      </button>
      <p role="alert">{send.error?.message}</p>
    </form>
  )
}

export function signIn(): void {
  const dialog = document.body.appendChild(document.createElement('dialog'))
  dialog.addEventListener('close', () => dialog.remove())
  createRoot(dialog).render(<SignIn close={() => dialog.close()} />)
  dialog.showModal()
}
