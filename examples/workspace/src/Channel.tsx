import { useCaller, useSignals, useView } from 'conflux/users/react'
import { type ReactNode, useEffect, useState, useSyncExternalStore } from 'react'
import type { Message, Role } from '../kinds/workspace-state.ts'
import { PAGE_SIZE, roleToPost, workspaceRoom } from '../rules.ts'
import { client } from './client.ts'
import { Composer, StrandedDraft } from './Composer.tsx'
import { Avatar } from './parts.tsx'

/** At most this many pages are open. Each is a live view, so an erased message also disappears from old ones. */
const PAGES_MAX = 40

type Props = { slug: string; channel: string; count: number; unread: number; role: Role }

function onVisibilityChange(listener: () => void) {
  document.addEventListener('visibilitychange', listener)
  return () => document.removeEventListener('visibilitychange', listener)
}

export function Channel({ slug, channel, count, unread, role }: Props) {
  const caller = useCaller()
  const room = workspaceRoom(slug)
  const newest = Math.floor(count / PAGE_SIZE)
  /** The oldest page that the user has asked for. */
  const [asked, setAsked] = useState<number | null>(null)
  const [start] = useState(Math.max(0, newest - 1))
  const first = asked ?? Math.max(start, newest - PAGES_MAX + 1)
  const last = Math.min(newest, first + PAGES_MAX - 1)
  const isVisible = useSyncExternalStore(onVisibilityChange, () => document.visibilityState === 'visible')
  const typing = [
    ...new Set(
      useSignals('typing', { room })
        .filter((signal) => signal.caller !== caller && signal.value.channel === channel)
        .map(({ value }) => value.name),
    ),
  ]

  useEffect(() => {
    // If this fails, the messages only stay unread.
    if (unread > 0 && isVisible && last === newest)
      client
        .room(room)
        .perform('markRead', [channel, count], { warnOnLeave: false })
        .catch(() => {})
  }, [room, channel, count, unread, isVisible, last, newest])

  return (
    <>
      {/* The reversed column keeps the list scrolled to its end. */}
      <div className="scroller">
        <div role="log">
          {first > 0 ? (
            <button className="more" onClick={() => setAsked(first - 1)}>
              Show older messages
            </button>
          ) : (
            <p className="start muted">
              This is the start of <b>{channel}</b>. Mention <b>@bot</b> to ask it a question.
            </p>
          )}
          {Array.from({ length: last - first + 1 }, (_, nth) => (
            <Page key={first + nth} slug={slug} channel={channel} page={first + nth} />
          ))}
          {last < newest && (
            <button className="more" onClick={() => setAsked(null)}>
              Show the newest messages
            </button>
          )}
        </div>
      </div>
      <p className="typing muted">
        {typing.length > 0 && `${typing.join(', ')} ${typing.length > 1 ? 'are' : 'is'} typing…`}
      </p>
      {role === 'member' && roleToPost(channel) !== 'member' ? (
        <div className="composer">
          <p className="muted">Only admins post here.</p>
          <StrandedDraft slug={slug} channel={channel} />
        </div>
      ) : (
        <Composer slug={slug} channel={channel} />
      )}
    </>
  )
}

function Page({ slug, channel, page }: { slug: string; channel: string; page: number }) {
  const { value: messages = [] } = useView('page', [channel, page], { room: workspaceRoom(slug) })
  return messages.map((message, nth) => {
    const before = messages[nth - 1]
    return (
      <Post
        key={message.id}
        slug={slug}
        message={message}
        continues={before?.name === message.name && message.time - before.time < 300_000}
      />
    )
  })
}

export function Post({
  slug,
  message,
  continues,
  children,
}: {
  slug: string
  message: Message
  continues?: boolean
  children?: ReactNode
}) {
  const { id, kind, name, text, image, time } = message
  const date = new Date(time)
  const isToday = date.toDateString() === new Date().toDateString()
  return (
    <article className={`post ${kind}${continues ? ' continues' : ''}${id < 0 ? ' unsent' : ''}`}>
      {!continues && <Avatar name={name} />}
      <div>
        {!continues && (
          <p>
            <b>{name}</b>{' '}
            <time>
              {date.toLocaleString(undefined, {
                timeStyle: 'short',
                dateStyle: isToday ? undefined : 'medium',
              })}
            </time>{' '}
            {children}
          </p>
        )}
        <p className="text">
          {kind === 'pending' ? (
            <Reply slug={slug} id={id} />
          ) : kind === 'erased' ? (
            'This message was erased.'
          ) : (
            text
          )}
        </p>
        {image && (
          <a href={`/api/files/${slug}/${image}`} target="_blank">
            <img src={`/api/files/${slug}/${image}`} alt={`An image from ${name}`} loading="lazy" />
          </a>
        )}
      </div>
    </article>
  )
}

/** The text streams in as a signal. Only the finished reply enters the state. */
function Reply({ slug, id }: { slug: string; id: number }) {
  return useSignals('reply', { room: workspaceRoom(slug) }).findLast(({ value }) => value.id === id)?.value
    .text
}
