import { connect } from 'conflux/users'
import { UsersProvider, useAction, useClient } from 'conflux/users/react'
import { StrictMode, useSyncExternalStore } from 'react'
import { createRoot } from 'react-dom/client'
// A type import keeps the container's code out of the page.
import type * as app from '../app.ts'
import { isTableName } from '../rules.ts'
import { Lobby } from './Lobby.tsx'
import { Table } from './Table.tsx'
import './style.css'

declare module 'conflux/users/react' {
  interface Register {
    container: typeof app
  }
}

/** Makes a call, and shows its failure. */
export type Attempt = (call: () => Promise<void>) => Promise<void>

function onHashChange(listener: () => void) {
  addEventListener('hashchange', listener)
  return () => removeEventListener('hashchange', listener)
}

function App() {
  const client = useClient()
  const status = useSyncExternalStore(client.subscribe, client.status)
  const room = useSyncExternalStore(onHashChange, () => location.hash.slice(1))
  // All calls go through this action, so a double click counts once, and a failure is shown on every screen.
  const { run: attempt, error } = useAction((call: () => Promise<void>) => call(), { concurrent: true })
  return (
    <>
      <header>
        <a href="#" className="brand">
          <b aria-hidden>8</b> Crazy Eights
        </a>
        <span role="status" className="error">
          {status === 'offline'
            ? 'Reconnecting…'
            : status === 'refused' && 'The server refused this browser.'}
        </span>
        {isTableName(room) && <a href="#">All tables</a>}
      </header>
      {isTableName(room) ? <Table key={room} name={room} attempt={attempt} /> : <Lobby attempt={attempt} />}
      <p role="alert" className="error problem">
        {error?.message}
      </p>
    </>
  )
}

createRoot(document.getElementById('root')!).render(
  <StrictMode>
    <UsersProvider client={connect<typeof app>()}>
      <App />
    </UsersProvider>
  </StrictMode>,
)
