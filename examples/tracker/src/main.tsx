import { UsersProvider, useCaller, useView } from 'conflux/users/react'
import { useSyncExternalStore } from 'react'
import { createRoot } from 'react-dom/client'
import { orgRoom, projectRoom } from '../rules.ts'
import { Board } from './Board.tsx'
import { account, client } from './client.ts'
import { Unsent, columnKeys, issueKeys } from './drafts.tsx'
import { Home, Join } from './Home.tsx'
import { Mine, Search } from './Lists.tsx'
import { Notices } from './Notices.tsx'
import { Pending, usePath } from './parts.tsx'
import { Settings, projectKeys } from './Settings.tsx'
import { SignIn } from './SignIn.tsx'
import { Statistics } from './Statistics.tsx'
import './style.css'

function Organisation({ slug, page, id }: { slug: string; page: string; id?: string }) {
  const summary = useView('summary', [], { room: orgRoom(slug) })
  const room = projectRoom(slug, page)
  if (!summary.value)
    return (
      <main className="centre">
        <Pending of={summary} />
        {summary.error?.code === 'rejected' && (
          <Unsent keys={[...issueKeys(room, Number(id)), ...columnKeys(room), ...projectKeys(slug)]} />
        )}
        <a href="#/">Your organisations</a>
      </main>
    )
  const org = { ...summary.value, slug }
  const link = (to: string) => ({ href: `#/${slug}/${to}`, 'aria-current': to === page })
  return (
    <div className="shell">
      <nav>
        <a className="brand" href="#/" title="Your organisations">
          {org.name}
        </a>
        <a {...link('mine')}>My issues</a>
        <a {...link('search')}>Search</a>
        <a {...link('settings')}>Settings</a>
        <h2>Projects</h2>
        {Object.entries(org.projects)
          .toSorted(([a], [b]) => a.localeCompare(b))
          .map(([key, { name }]) => (
            <a key={key} {...link(key)}>
              {name} {name !== key && <small>{key}</small>}
            </a>
          ))}
      </nav>
      <main>
        {page === 'mine' ? (
          <Mine org={org} />
        ) : page === 'search' ? (
          <Search org={org} />
        ) : page === 'settings' ? (
          <Settings org={org} />
        ) : Object.hasOwn(org.projects, page) ? (
          <Board key={page} org={org} project={page} openId={Number(id)} />
        ) : (
          <p className="note">There is no such project.</p>
        )}
      </main>
    </div>
  )
}

function Page() {
  const [slug, page, id] = usePath()
  const user = useSyncExternalStore(account.subscribe, account.user)
  const caller = useCaller()
  if (user === null) return <SignIn />
  if (user === undefined || caller === null)
    return (
      <main className="centre">
        <p className="note loading">Loading…</p>
      </main>
    )
  if (!slug) return <Home name={user.name} />
  if (slug === '~statistics') return <Statistics />
  return page === 'join' ? (
    <Join slug={slug} code={id} name={user.name} />
  ) : (
    <Organisation key={caller} slug={slug} page={page || 'mine'} id={id} />
  )
}

createRoot(document.querySelector('#root')!).render(
  <UsersProvider client={client}>
    <div className="screen">
      <Page />
    </div>
    <Notices />
  </UsersProvider>,
)
