import { AccountError, dataOf } from 'conflux/better-auth/client'
import { useAction } from 'conflux/users/react'
import { type ChangeEvent, type SubmitEvent, useState } from 'react'
import { account, auth } from './client.ts'

type Step = 'signUp' | 'signIn' | 'forgot' | 'reset'

const LABELS: Record<Step, string> = {
  signUp: 'Create account',
  signIn: 'Sign in',
  forgot: 'Send me a link',
  reset: 'Set the password',
}

/** The links of mails return to this page. It keeps its hash, which may be an invitation. */
const returnTo = () => `${location.origin}/${location.hash}`

/** better-auth adds `token` or `error` to the address of a link. */
const query = () => new URLSearchParams(location.search)
export const isMailedLink = (): boolean => query().has('token') || query().has('error')
const leaveLink = () => history.replaceState(null, '', returnTo())

/** Returns the step and the note with which the page begins. */
function firstStep(): [Step, string] {
  if (query().has('error'))
    return ['signIn', 'That link has expired, or has been used. Sign in, or ask for a new password.']
  return query().has('token') ? ['reset', 'Choose your password.'] : ['signUp', '']
}

/** Returns the props of a field that keeps its text across steps and reloads. It cannot be a draft, because no user owns it yet. */
const kept = (name: string) => ({
  name,
  defaultValue: sessionStorage.getItem(name) ?? '',
  onChange: ({ target }: ChangeEvent<HTMLInputElement>) => sessionStorage.setItem(name, target.value),
})

/** `current` names the user who is signed in, if any. */
export function SignIn({ current, onDone }: { current?: string; onDone: () => void }) {
  const [[step, note], setStep] = useState(firstStep)

  function finish() {
    for (const name of ['name', 'email']) sessionStorage.removeItem(name)
    leaveLink()
    onDone()
  }

  async function submit({ name, email, password }: Record<string, string>) {
    if (step === 'signIn') {
      await dataOf(auth.signIn.email({ email, password }))
      // This waits until the page has the new user.
      await account.token()
      return finish()
    }
    if (step === 'reset') {
      await dataOf(auth.resetPassword({ newPassword: password, token: query().get('token') ?? '' }))
      leaveLink()
      return setStep(['signIn', 'Your password is set. Sign in with it.'])
    }
    // A new user chooses a password only after the link has confirmed their address.
    if (step === 'signUp') await dataOf(auth.signUp.email({ name, email, password: crypto.randomUUID() }))
    await dataOf(auth.requestPasswordReset({ email, redirectTo: returnTo() }))
    return setStep(['signIn', `We have sent a mail to ${email}. Open it to continue.`])
  }

  const go = useAction((next: Step) => setStep([next, '']))

  return (
    <main className="welcome card">
      <h1>
        <span className="logo" aria-hidden>
          #
        </span>{' '}
        Workspace
      </h1>
      <p className="muted" role="status">
        {note ||
          (location.hash.includes('/~join/')
            ? 'You are invited. Sign in to join your team.'
            : 'A place for your team to talk.')}
      </p>
      <Fields key={step} step={step} onSubmit={submit} />
      <button className="link" onClick={() => go.run(step === 'signIn' ? 'signUp' : 'signIn')}>
        {step === 'signIn' ? 'I am new here' : 'I have an account'}
      </button>
      {step === 'signIn' && (
        <button className="link" onClick={() => go.run('forgot')}>
          I forgot my password
        </button>
      )}
      {current && (
        <button className="link" onClick={finish}>
          Continue as {current}
        </button>
      )}
    </main>
  )
}

function Fields({
  step,
  onSubmit,
}: {
  step: Step
  onSubmit: (fields: Record<string, string>) => Promise<void>
}) {
  const { run, isPending, error } = useAction((event: SubmitEvent<HTMLFormElement>) =>
    onSubmit(Object.fromEntries(new FormData(event.currentTarget)) as Record<string, string>),
  )
  const isUnconfirmed = error instanceof AccountError && error.code === 'EMAIL_NOT_VERIFIED'
  return (
    <form className="form" onSubmit={run}>
      {step === 'signUp' && (
        <label>
          Name{' '}
          <input
            {...kept('name')}
            required
            pattern="[\p{L}\p{M}\d_]{2,40}"
            title="2 to 20 letters, digits or underscores"
            autoComplete="nickname"
          />
        </label>
      )}
      {step !== 'reset' && (
        <label>
          Email <input {...kept('email')} type="email" required autoComplete="email" />
        </label>
      )}
      {(step === 'signIn' || step === 'reset') && (
        <label>
          Password{' '}
          <input
            name="password"
            type="password"
            required
            minLength={8}
            autoComplete={step === 'signIn' ? 'current-password' : 'new-password'}
          />
        </label>
      )}
      <button className="primary" disabled={isPending}>
        {LABELS[step]}
      </button>
      {error && (
        <p role="alert" className="error">
          {isUnconfirmed ? 'Confirm your address first: choose “I forgot my password”.' : error.message}
        </p>
      )}
    </form>
  )
}
