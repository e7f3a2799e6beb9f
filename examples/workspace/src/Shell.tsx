// The frame of the application. Addresses are `#/SLUG/CHANNEL`; other screens start with `~`.

import { useClient, useOutdated, useView } from 'conflux/users/react'
import { useState, useSyncExternalStore } from 'react'
import { WORKSPACES_MAX, accountRoom, isSlug, slugOf, workspaceRoom } from '../rules.ts'
import { Account } from './Account.tsx'
import { Channel } from './Channel.tsx'
import { Avatar, Badge, Form } from './parts.tsx'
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

export function Shell({ caller, name }: { caller: string; name: string }) {
  const client = useClient()
  const status = useSyncExternalStore(client.subscribe, client.status)
  const { isOutdated, reload } = useOutdated()
  const { value: account } = useView('workspaces', [], { room: accountRoom(caller) })
  const [, first = '', second, detail] = useSyncExternalStore(onHashChange, () => location.hash).split('/')
  const [isMenuOpen, setMenuOpen] = useState(false)
  const slugs = account?.slugs.toSorted() ?? []
  const slug = isSlug(first) ? first : slugs.at(0)
  const screen = first.startsWith('~') ? first : slug ? second || 'general' : account && '~new'

  return (
    <div className="shell">
      <nav
        className={isMenuOpen ? 'open' : ''}
        onClick={(event) => (event.target as Element).closest('a') && setMenuOpen(false)}
      >
        {slugs.map((each) => (
          <Workspace key={each} slug={each} screen={each === slug ? screen : undefined} />
        ))}
        {account?.isFull === false && (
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
          <span role="status" className="error">
            {(status === 'offline' || status === 'refused') && 'Reconnecting…'}
          </span>
          {isOutdated && <button onClick={reload}>Load the new version</button>}
        </header>
        {account?.isFull && (screen === '~new' || screen === '~join') ? (
          <p className="sheet muted">
            An account can join {WORKSPACES_MAX} workspaces in all, and yours has.
          </p>
        ) : screen === '~new' ? (
          <Create />
        ) : screen === '~account' ? (
          <Account name={name} />
        ) : (
          slug &&
          screen && (
            <Screen key={slug} slug={slug} screen={screen} detail={detail} caller={caller} name={name} />
          )
        )}
      </main>
    </div>
  )
}

/** `screen` is set for the open workspace. */
function Workspace({ slug, screen }: { slug: string; screen?: string }) {
  const client = useClient()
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
              <Form
                submit="+"
                className="row"
                onSubmit={({ channel }) =>
                  client.room(workspaceRoom(slug)).perform('addChannel', [slugOf(channel)])
                }
              >
                <input name="channel" required placeholder="New channel" aria-label="New channel" />
              </Form>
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
  name,
}: {
  slug: string
  screen: string
  detail?: string
  caller: string
  name: string
}) {
  const client = useClient()
  const { value: summary, error } = useView('summary', [], { room: workspaceRoom(slug) })
  if (screen === '~join') {
    const join = () =>
      client
        .room(workspaceRoom(slug))
        .perform('join', [detail ?? ''])
        .then(() => location.replace(`#/${slug}`))
    return (
      <div className="sheet">
        <section className="card">
          <h2>You are invited to {slug}</h2>
          <Form submit="Join" className="row" onSubmit={join} />
        </section>
      </div>
    )
  }
  if (!summary) return <p className="sheet muted">{error?.message}</p>
  if (screen === '~search') return <Search slug={slug} />
  if (screen === '~settings') return <Settings slug={slug} caller={caller} role={summary.role} />
  const channel = summary.channels.find((each) => each.channel === `#${screen}`)
  if (!channel) return <p className="sheet muted">There is no such channel.</p>
  return <Channel key={screen} slug={slug} name={name} role={summary.role} {...channel} />
}

function Create() {
  const client = useClient()
  async function create({ name }: Record<string, string>) {
    await client.room(workspaceRoom(slugOf(name))).perform('create', [name])
    location.hash = `/${slugOf(name)}`
  }
  return (
    <div className="sheet">
      <section className="card">
        <h2>Give your team a home</h2>
        <p className="muted">To join an existing workspace, ask one of its admins for a link.</p>
        <Form submit="Create" className="row" onSubmit={create}>
          <input name="name" required maxLength={40} placeholder="Acme" aria-label="The workspace’s name" />
        </Form>
      </section>
    </div>
  )
}
