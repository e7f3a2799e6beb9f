import { useCaller, useClient, useSignal, useSignals, useView } from 'conflux/users/react'
import { type ReactNode, useEffect, useRef, useState, useSyncExternalStore } from 'react'
import type { Message, Role } from '../kinds/workspace-state.ts'
import { IMAGE_BYTES_MAX, IMAGE_TYPES, PAGE_SIZE, PUBLIC_CHANNEL, TEXT_MAX, workspaceRoom } from '../rules.ts'
import { Avatar, useAttempt, usePost } from './parts.tsx'

/** At most this many pages are open. Each is a live view, so an erased message also disappears from old ones. */
const PAGES_MAX = 40

type Props = { slug: string; channel: string; count: number; unread: number; name: string; role: Role }

function onVisibilityChange(listener: () => void) {
  document.addEventListener('visibilitychange', listener)
  return () => document.removeEventListener('visibilitychange', listener)
}

export function Channel(props: Props) {
  const { slug, channel, count, unread, role } = props
  const client = useClient()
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
        .perform('markRead', [channel, count])
        .catch(() => {})
  }, [client, room, channel, count, unread, isVisible, last, newest])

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
      {channel === PUBLIC_CHANNEL && role === 'member' ? (
        <p className="composer muted">Only admins post here.</p>
      ) : (
        <Composer {...props} />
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

function Composer({ slug, channel, count, name }: Props) {
  const client = useClient()
  const post = usePost()
  const room = workspaceRoom(slug)
  const setTyping = useSignal('typing', { room, ttl: 4000 })
  const [text, setText] = useState('')
  const [file, setFile] = useState<File>()
  const [isUploading, setUploading] = useState(false)
  const picker = useRef<HTMLInputElement>(null)
  const { attempt, alert } = useAttempt()

  async function upload(image: File) {
    if (image.size > IMAGE_BYTES_MAX) throw new Error(`An image may have up to ${IMAGE_BYTES_MAX / 1e6} MB.`)
    setUploading(true)
    return (await post<{ id: string }>(`/api/files/${slug}`, image).finally(() => setUploading(false))).id
  }

  async function send() {
    if (isUploading || !(text.trim() || file)) return
    const image = file ? await upload(file) : null
    setText('')
    setFile(undefined)
    setTyping(null)
    const unsent: Message = {
      id: -1 - Math.random(),
      channel,
      time: Date.now(),
      kind: 'user',
      name,
      text,
      image,
    }
    const isNewest = ([its, page]: readonly [string, number]) =>
      its === channel && page === Math.floor(count / PAGE_SIZE)
    await client
      .room(room)
      .perform('post', [channel, text, image], {
        predict: { page: (messages, args) => (isNewest(args) ? [...messages, unsent] : messages) },
      })
      .catch((error) => {
        setText((typed) => typed || text)
        throw error
      })
  }

  return (
    <form
      className="composer"
      onSubmit={(event) => {
        event.preventDefault()
        void attempt(send)
      }}
    >
      {alert}
      {file && (
        <p className="chip">
          {isUploading && 'Uploading '}
          {file.name}{' '}
          <button type="button" className="link" disabled={isUploading} onClick={() => setFile(undefined)}>
            Remove
          </button>
        </p>
      )}
      <div className="row">
        <button
          type="button"
          aria-label="Attach an image"
          title="Attach an image"
          onClick={() => picker.current?.click()}
        >
          +
        </button>
        <input
          ref={picker}
          type="file"
          accept={IMAGE_TYPES.join()}
          hidden
          onChange={({ target }) => {
            setFile(target.files?.[0])
            target.value = ''
          }}
        />
        <textarea
          rows={1}
          value={text}
          maxLength={TEXT_MAX}
          readOnly={isUploading}
          placeholder={`Message ${channel}`}
          aria-label={`Message ${channel}`}
          onChange={({ target }) => {
            setText(target.value)
            setTyping(target.value ? channel : null)
          }}
          onPaste={({ clipboardData: { files } }) =>
            IMAGE_TYPES.includes(files[0]?.type) && setFile(files[0])
          }
          onKeyDown={(event) => {
            if (event.key !== 'Enter' || event.shiftKey || event.nativeEvent.isComposing) return
            event.preventDefault()
            void attempt(send)
          }}
        />
        <button className="primary" disabled={isUploading}>
          Send
        </button>
      </div>
    </form>
  )
}
