import { connect } from 'conflux/users'
import { useAction, useCaller, useOutdated, UsersProvider } from 'conflux/users/react'
import { createRoot } from 'react-dom/client'
import type * as app from './app.ts'
import { Table } from './Table.tsx'
import './style.css'

// Gives the hooks the types of the container's mutations and views.
declare module 'conflux/users/react' {
  interface Register {
    container: typeof app
  }
}

const randomId = (bytes: number): string =>
  Array.from(crypto.getRandomValues(new Uint8Array(bytes)), (byte) =>
    byte.toString(16).padStart(2, '0'),
  ).join('')

const auth = import.meta.env.VITE_ACCOUNTS
  ? await import('./accounts.tsx')
  : import.meta.env.VITE_ISSUER
    ? await import('./sign-in.ts')
    : null

// The link is the invitation, so a room's name must be hard to guess.
const room = /^\/rooms\/([\w-]{1,64})/.exec(location.pathname)?.[1] ?? randomId(10)
history.replaceState(null, '', `/rooms/${room}`)

const client = connect<typeof app>(location.origin, {
  token: auth?.token,
  // A browser is one guest. In development each tab is one, so that you can play against yourself.
  guest: import.meta.env.DEV ? (sessionStorage.guest ??= randomId(16)) : undefined,
})
// With accounts, every tab follows a sign-in or a sign-out at once.
if (auth && 'follow' in auth) auth.follow(client)

function Account({ signIn, signOut }: { signIn: () => unknown; signOut: () => Promise<void> }) {
  const isSignedIn = useCaller()?.startsWith('login:')
  // `client.signOut` asks about unsaved changes, and deletes them only after the session has ended.
  const change = useAction(() => (isSignedIn ? client.signOut(signOut) : signIn()))
  return (
    <>
      <button className="link" onClick={change.run}>
        {isSignedIn ? 'Sign out' : 'Sign in'}
      </button>
      {change.error && <p role="alert">{change.error.message}</p>}
    </>
  )
}

function Header() {
  const { isOutdated, reload } = useOutdated()
  return (
    <header>
      <h1>Planning poker</h1>
      {isOutdated && (
        <button className="link" onClick={reload}>
          Load the new version
        </button>
      )}
      {import.meta.env.DEV && (
        <a href={location.href} target="_blank" rel="noreferrer">
          Add a player
        </a>
      )}
      <a href="/">New room</a>
      {auth && <Account signIn={auth.signIn} signOut={auth.signOut} />}
    </header>
  )
}

createRoot(document.getElementById('root')!).render(
  <UsersProvider client={client}>
    <Header />
    <Table room={`poker/${room}`} />
  </UsersProvider>,
)
