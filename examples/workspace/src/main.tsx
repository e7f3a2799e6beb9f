import { UsersProvider } from 'conflux/users/react'
import { StrictMode, useState, useSyncExternalStore } from 'react'
import { createRoot } from 'react-dom/client'
import { callerOf } from '../rules.ts'
import { account, client } from './client.ts'
import { Problems } from './Problems.tsx'
import { Shell } from './Shell.tsx'
import { SignIn, isMailedLink } from './SignIn.tsx'
import './style.css'

function App() {
  const user = useSyncExternalStore(account.subscribe, account.user)
  // A link may be for another user than the one who is signed in.
  const [isAtLink, setAtLink] = useState(isMailedLink)
  if (isAtLink || user === null) return <SignIn current={user?.name} onDone={() => setAtLink(false)} />
  if (user === undefined) return <p className="welcome muted">Connecting…</p>
  return <Shell key={user.id} caller={callerOf(user.id)} name={user.name} />
}

createRoot(document.getElementById('root')!).render(
  <StrictMode>
    <UsersProvider client={client}>
      <App />
      <Problems />
    </UsersProvider>
  </StrictMode>,
)
