import { useState } from 'react'
import { auth, checked } from './auth.ts'
import { Form } from './parts.tsx'

export function SignIn() {
  const [isNew, setNew] = useState(true)
  return (
    <main className="welcome card">
      <h1><span className="logo" aria-hidden>#</span> Workspace</h1>
      <p className="muted">{location.hash.includes('/~join/') ? 'You are invited. Sign in to join your team.' : 'A place for your team to talk.'}</p>
      <Form key={String(isNew)} submit={isNew ? 'Create account' : 'Sign in'}
        onSubmit={({ name, email, password }) => checked<unknown>(isNew ? auth.signUp.email({ name, email, password }) : auth.signIn.email({ email, password }))}>
        {isNew && <label>Name <input name="name" required pattern="\w{2,20}" title="2 to 20 letters, digits or underscores" autoComplete="nickname" /></label>}
        <label>Email <input name="email" type="email" required autoComplete="email" /></label>
        <label>Password <input name="password" type="password" required minLength={8} autoComplete={isNew ? 'new-password' : 'current-password'} /></label>
      </Form>
      <button className="link" onClick={() => setNew(!isNew)}>{isNew ? 'I have an account' : 'I am new here'}</button>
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
        <p className="muted">This erases your name, your address, your images and all your messages, in every workspace. It cannot be undone.</p>
        <Form submit="Delete my account" className="row" onSubmit={({ password }) => checked(auth.deleteUser({ password }))}>
          <input name="password" type="password" required placeholder="Your password" aria-label="Your password" autoComplete="current-password" />
        </Form>
      </section>
    </div>
  )
}
