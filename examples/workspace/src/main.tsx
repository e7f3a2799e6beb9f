import { type Client, connect } from 'conflux/users'
import { UsersProvider } from 'conflux/users/react'
import { StrictMode, useEffect, useState } from 'react'
import { createRoot } from 'react-dom/client'
// A type import keeps the container's code out of the page.
import type * as app from '../app.ts'
import { callerOf } from '../rules.ts'
import { SignIn } from './Account.tsx'
import { auth, token } from './auth.ts'
import { Shell } from './Shell.tsx'
import './style.css'

declare module 'conflux/users/react' {
  interface Register {
    container: typeof app
  }
}

/** Each user gets a new connection. */
function Connected({ id, name }: { id: string; name: string }) {
  const [client, setClient] = useState<Client<typeof app>>()
  useEffect(() => {
    const opened = connect<typeof app>(location.origin, { token })
    setClient(opened)
    return () => opened.close()
  }, [])
  return (
    client && (
      <UsersProvider client={client}>
        <Shell caller={callerOf(id)} name={name} />
      </UsersProvider>
    )
  )
}

function App() {
  const { data, isPending } = auth.useSession()
  // better-auth is also pending while it checks the session again, which must not empty the form.
  const [isKnown, setKnown] = useState(false)
  if (!isPending && !isKnown) setKnown(true)
  return data ? (
    <Connected key={data.user.id} id={data.user.id} name={data.user.name} />
  ) : (
    isKnown && <SignIn />
  )
}

createRoot(document.getElementById('root')!).render(
  <StrictMode>
    <App />
  </StrictMode>,
)
