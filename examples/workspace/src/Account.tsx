import { useEffect, useState } from 'react'
import { auth, checked } from './auth.ts'
import { Form } from './parts.tsx'

type Step = 'signUp' | 'signIn' | 'forgot' | 'reset'

const LABELS: Record<Step, string> = {
  signUp: 'Create account',
  signIn: 'Sign in',
  forgot: 'Send me a link',
  reset: 'Set the password',
}

/** The links of mails return to this page. It keeps its hash, which may be an invitation. */
const returnTo = () => `${location.origin}/${location.hash}`

/** Returns the step and the note with which the page begins. better-auth adds `token` or `error` to the address of a link. */
function firstStep(query: URLSearchParams): [Step, string] {
  if (query.has('error'))
    return ['signIn', 'That link has expired, or has been used. Sign in, or ask for a new password.']
  return query.has('token') ? ['reset', 'Choose your password.'] : ['signUp', '']
}

export function SignIn() {
  const [query] = useState(() => new URLSearchParams(location.search))
  const [[step, note], setStep] = useState(() => firstStep(query))
  useEffect(() => history.replaceState(null, '', returnTo()), [])

  async function submit({ name, email, password }: Record<string, string>) {
    if (step === 'signIn') return checked(auth.signIn.email({ email, password }))
    if (step === 'reset') {
      await checked(auth.resetPassword({ newPassword: password, token: query.get('token') ?? '' }))
      return setStep(['signIn', 'Your password is set. Sign in with it.'])
    }
    // A new user chooses a password only after the link has confirmed their address.
    if (step === 'signUp') await checked(auth.signUp.email({ name, email, password: crypto.randomUUID() }))
    await checked(auth.requestPasswordReset({ email, redirectTo: returnTo() }))
    return setStep([
      'signIn',
      `${step === 'signUp' ? 'We have' : 'If it has an account, we have'} sent a link to ${email}. Open it to choose your password.`,
    ])
  }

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
      <Form key={step} submit={LABELS[step]} onSubmit={submit}>
        {step === 'signUp' && (
          <label>
            Name{' '}
            <input
              name="name"
              required
              pattern="[\p{L}\p{M}\d_]{2,40}"
              title="2 to 20 letters, digits or underscores"
              autoComplete="nickname"
            />
          </label>
        )}
        {step !== 'reset' && (
          <label>
            Email <input name="email" type="email" required autoComplete="email" />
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
      </Form>
      <button className="link" onClick={() => setStep([step === 'signIn' ? 'signUp' : 'signIn', ''])}>
        {step === 'signIn' ? 'I am new here' : 'I have an account'}
      </button>
      {step === 'signIn' && (
        <button className="link" onClick={() => setStep(['forgot', ''])}>
          I forgot my password
        </button>
      )}
    </main>
  )
}

export function Account({ name }: { name: string }) {
  return (
    <div className="sheet">
      <section className="card">
        <h2>Signed in as {name}</h2>
        <Form submit="Sign out" className="row" onSubmit={() => checked(auth.signOut())} />
      </section>
      <section className="card danger">
        <h2>Delete my account</h2>
        <p className="muted">
          This erases your name, your address, your images and all your messages, in every workspace. It
          cannot be undone.
        </p>
        <Form
          submit="Delete my account"
          className="row"
          onSubmit={({ password }) => checked(auth.deleteUser({ password }))}
        >
          <input
            name="password"
            type="password"
            required
            placeholder="Your password"
            aria-label="Your password"
            autoComplete="current-password"
          />
        </Form>
      </section>
    </div>
  )
}
