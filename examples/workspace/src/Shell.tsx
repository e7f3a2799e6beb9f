// The frame of the application. Addresses are `#/SLUG/CHANNEL`; other screens start with `~`.

import { useAction, useOutbox, useOutdated, useView } from 'conflux/users/react'
import { useState, useSyncExternalStore } from 'react'
import { WORKSPACES_MAX, channelNameOf, isSlug, slugOf, workspaceRoom } from '../rules.ts'
import { Account } from './Account.tsx'
import { Channel } from './Channel.tsx'
import { client } from './client.ts'
import { Refused, StrandedDraft } from './Composer.tsx'
import { Avatar, Badge, NameForm } from './parts.tsx'
import { Search } from './Search.tsx'
import { Settings } from './Settings.tsx'

const TITLES: Record<string, string> = {
  '~new': 'New workspace',
  '~account': 'Account',
  '~join': 'Invitation',
  '~search': 'Search',
  '~settings': 'People and settings',
}

function onHashChange(listener: () => void) {
  addEventListener('hashchange', listener)
  return () => removeEventListener('hashchange', listener)
}

function partsOf(hash: string): string[] {
  try {
    return hash.split('/').map(decodeURIComponent)
  } catch {
    // A malformed address leads to the first screen.
    return []
  }
}

export function Shell({ caller, name }: { caller: string; name: string }) {
  const { isOutdated, reload } = useOutdated()
  const { value: workspaces } = useView('myWorkspaces')
  const [, first = '', second, detail] = partsOf(useSyncExternalStore(onHashChange, () => location.hash))
  const [isMenuOpen, setMenuOpen] = useState(false)
  const slugs = workspaces?.filter(({ isMember }) => isMember).map(({ slug }) => slug) ?? []
  const isFull = workspaces && workspaces.length >= WORKSPACES_MAX
  const slug = isSlug(first) ? first : slugs.at(0)
  const screen = first.startsWith('~') ? first : slug ? second || 'general' : workspaces && '~new'

  return (
    <div className="shell">
      <nav
        className={isMenuOpen ? 'open' : ''}
        onClick={(event) => (event.target as Element).closest('a') && setMenuOpen(false)}
      >
        {slugs.map((each) => (
          <Workspace key={each} slug={each} screen={each === slug ? screen : undefined} />
        ))}
        {isFull === false && (
          <a href="#/~new" className="quiet">
            + New workspace
          </a>
        )}
        <a href="#/~account" className="me">
          <Avatar name={name} /> {name}
        </a>
      </nav>
      <div className="shade" onClick={() => setMenuOpen(false)} />
      <main>
        <header>
          <button
            className="menu"
            aria-label="Menu"
            aria-expanded={isMenuOpen}
            onClick={() => setMenuOpen(true)}
          >
            ☰
          </button>
          <h1>{screen && (TITLES[screen] ?? `#${screen}`)}</h1>
          <Connection />
          {isOutdated && <button onClick={reload}>Load the new version</button>}
        </header>
        <Refused />
        {isFull && (screen === '~new' || screen === '~join') ? (
          <p className="sheet muted">
            An account can join {WORKSPACES_MAX} workspaces in all, and yours has.
          </p>
        ) : screen === '~new' ? (
          <Create />
        ) : screen === '~account' ? (
          <Account name={name} />
        ) : (
          slug && screen && <Screen key={slug} slug={slug} screen={screen} detail={detail} caller={caller} />
        )}
      </main>
    </div>
  )
}

function Connection() {
  const status = useSyncExternalStore(client.subscribe, client.status)
  const { waiting } = useOutbox()
  const isOffline = status === 'offline' || status === 'refused'
  const isWaiting = waiting.length > 0 && (isOffline || waiting[0].obstacle)
  return (
    <span role="status" className="error">
      {isOffline && 'Reconnecting… '}
      {isWaiting &&
        (waiting.length === 1 ? '1 message is waiting.' : `${waiting.length} messages are waiting.`)}
    </span>
  )
}

/** `screen` is set for the open workspace. */
function Workspace({ slug, screen }: { slug: string; screen?: string }) {
  // An unread count does not make the user present.
  const { value } = useView('summary', [], { room: workspaceRoom(slug), presence: false })
  const current = (name: string) => (name === screen ? 'page' : undefined)
  return (
    value && (
      <section>
        <a href={`#/${slug}`} className="title">
          {value.name}{' '}
          {!screen && <Badge count={value.channels.reduce((sum, { unread }) => sum + unread, 0)} />}
        </a>
        {screen && (
          <>
            {value.channels.map(({ channel, unread }) => (
              <a
                key={channel}
                href={`#/${slug}/${channel.slice(1)}`}
                aria-current={current(channel.slice(1))}
              >
                {channel} <Badge count={unread} />
              </a>
            ))}
            {value.role !== 'member' && (
              <NameForm
                goal={`create a channel in ${slug}`}
                label="New channel"
                submit="+"
                onSubmit={(name) =>
                  client.room(workspaceRoom(slug)).perform('addChannel', [channelNameOf(name)])
                }
              />
            )}
            {['~search', '~settings'].map((name) => (
              <a key={name} href={`#/${slug}/${name}`} className="quiet" aria-current={current(name)}>
                {TITLES[name]}
              </a>
            ))}
          </>
        )}
      </section>
    )
  )
}

function Screen({
  slug,
  screen,
  detail,
  caller,
}: {
  slug: string
  screen: string
  detail?: string
  caller: string
}) {
  const { value: summary, error } = useView('summary', [], { room: workspaceRoom(slug) })
  if (screen === '~join') return <Join slug={slug} code={detail ?? ''} />
  if (!summary)
    return (
      <div className="sheet">
        <p className="muted">{error?.message}</p>
        {error && <StrandedDraft slug={slug} channel={`#${screen}`} />}
      </div>
    )
  if (screen === '~search') return <Search slug={slug} initial={detail} />
  if (screen === '~settings') return <Settings slug={slug} caller={caller} role={summary.role} />
  const channel = summary.channels.find((each) => each.channel === `#${screen}`)
  if (!channel) return <p className="sheet muted">There is no such channel.</p>
  return <Channel key={screen} slug={slug} role={summary.role} {...channel} />
}

function Join({ slug, code }: { slug: string; code: string }) {
  const join = useAction(
    async () => {
      await client.room(workspaceRoom(slug)).perform('join', [code])
      location.replace(`#/${slug}`)
    },
    { label: `join ${slug}` },
  )
  return (
    <div className="sheet">
      <section className="card">
        <h2>You are invited to {slug}</h2>
        <div className="row">
          <button className="primary" disabled={join.isPending} onClick={() => join.run()}>
            Join
          </button>
        </div>
      </section>
    </div>
  )
}

async function create(name: string) {
  await client.room(workspaceRoom(slugOf(name))).perform('create', [name])
  location.hash = `/${slugOf(name)}`
}

function Create() {
  return (
    <div className="sheet">
      <section className="card">
        <h2>Give your team a home</h2>
        <p className="muted">To join an existing workspace, ask one of its admins for a link.</p>
        <NameForm
          goal="create a workspace"
          label="The workspace’s name"
          placeholder="Acme"
          submit="Create"
          onSubmit={create}
        />
      </section>
    </div>
  )
}
