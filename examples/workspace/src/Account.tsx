import { dataOf } from 'conflux/better-auth/client'
import { useAction } from 'conflux/users/react'
import type { SubmitEvent } from 'react'
import { account, auth, client } from './client.ts'

export function Account({ name }: { name: string }) {
  const signOut = useAction(() => client.signOut(account.signOut), { label: 'sign out' })
  const remove = useAction(
    (event: SubmitEvent<HTMLFormElement>) => {
      const password = new FormData(event.currentTarget).get('password') as string
      return client.signOut(() => dataOf(auth.deleteUser({ password })), { confirm: () => true })
    },
    { label: 'delete your account' },
  )
  return (
    <div className="sheet">
      <section className="card">
        <h2>Signed in as {name}</h2>
        <div className="row">
          <button className="primary" disabled={signOut.isPending} onClick={() => signOut.run()}>
            Sign out
          </button>
        </div>
      </section>
      <section className="card danger">
        <h2>Delete my account</h2>
        <p className="muted">
          This erases your name, your address, your images and all your messages, in every workspace. It
          cannot be undone.
        </p>
        <form className="row" onSubmit={remove.run}>
          <input
            name="password"
            type="password"
            required
            placeholder="Your password"
            aria-label="Your password"
            autoComplete="current-password"
          />
          <button className="primary" disabled={remove.isPending}>
            Delete my account
          </button>
        </form>
      </section>
    </div>
  )
}
