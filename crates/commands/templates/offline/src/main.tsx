import { UsersProvider } from 'conflux/users/react'
import { createRoot } from 'react-dom/client'
import { client, randomId } from './client.ts'
import { List } from './List.tsx'
import './style.css'

// The link is the invitation, so a list's name must be hard to guess. An installed page starts at `/`, and opens the last list.
const name = /^\/lists\/(\w{1,64})/.exec(location.pathname)?.[1] ?? localStorage.getItem('list') ?? randomId()
localStorage.setItem('list', name)
history.replaceState(null, '', `/lists/${name}`)

createRoot(document.getElementById('root')!).render(
  <UsersProvider client={client}>
    <header>
      <h1>Checklist</h1>
      <a href={`/lists/${randomId()}`}>New list</a>
    </header>
    <List room={`list/${name}`} />
  </UsersProvider>,
)
