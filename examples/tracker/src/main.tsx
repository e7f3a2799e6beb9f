import { UsersProvider, useCaller, useOutbox, useView } from 'conflux/users/react'
import { useEffect, useState, useSyncExternalStore } from 'react'
import { createRoot } from 'react-dom/client'
import { orgRoom } from '../rules.ts'
import { Board } from './Board.tsx'
import { auth, client } from './client.ts'
import { Home, Join } from './Home.tsx'
import { Mine, Search } from './Lists.tsx'
import { Unsaved } from './Outbox.tsx'
import { Pending, usePath } from './parts.tsx'
import { Settings } from './Settings.tsx'
import { SignIn } from './SignIn.tsx'
import { Statistics } from './Statistics.tsx'
import './style.css'

function Organisation({ slug, page, id }: { slug: string; page: string; id?: string }) {
  const summary = useView('summary', [], { room: orgRoom(slug) })
  if (!summary.value)
    return (
      <main className="centre">
        <Pending of={summary} />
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
        <Unsaved />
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

/** A popover also appears above an open dialog. */
const showPopover = (element: HTMLElement | null) => element?.showPopover()

function Toast() {
  const [problem, setProblem] = useState('')
  const status = useSyncExternalStore(client.subscribe, client.status)
  const { waiting } = useOutbox()
  useEffect(() => {
    const show = (event: Event) => setProblem((event as CustomEvent<string>).detail)
    addEventListener('problem', show)
    return () => removeEventListener('problem', show)
  }, [])
  useEffect(() => {
    const timer = setTimeout(() => setProblem(''), 6000)
    return () => clearTimeout(timer)
  }, [problem])
  if (problem)
    return (
      <p key={problem} ref={showPopover} popover="manual" className="toast" role="alert">
        {problem}
      </p>
    )
  return (
    status === 'offline' && (
      <p className="toast" role="status">
        Offline.{' '}
        {waiting.length === 1 ? 'One change is waiting.' : `${waiting.length || 'No'} changes are waiting.`}
      </p>
    )
  )
}

function Page() {
  const [slug, page, id] = usePath()
  const { data: session, error, isPending } = auth.useSession()
  const caller = useCaller()
  // Without a network, the session is not known, and the page shows its stored values. A missing session is pending again at each
  // check, which must not clear the form.
  const [hasAnswer, setHasAnswer] = useState(false)
  if (!isPending && !error && !hasAnswer) setHasAnswer(true)
  if (hasAnswer && !session && !error) return <SignIn />
  const name = session?.user.name ?? ''
  if (caller === null || (page === 'join' && !session))
    return (
      <main className="centre">
        <p className="note loading">Loading…</p>
      </main>
    )
  if (!slug) return <Home name={name} />
  if (slug === '~statistics') return <Statistics />
  return page === 'join' ? (
    <Join slug={slug} code={id} name={name} />
  ) : (
    <Organisation slug={slug} page={page || 'mine'} id={id} />
  )
}

createRoot(document.querySelector('#root')!).render(
  <UsersProvider client={client}>
    <Page />
    <Toast />
  </UsersProvider>,
)
