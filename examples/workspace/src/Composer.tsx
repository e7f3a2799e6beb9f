// A message on its way: first a draft, then a call in the outbox, where it stays if the workspace refuses it.

import { useAction, useDraft, useOutbox, useSignal, useView } from 'conflux/users/react'
import { useRef } from 'react'
import { IMAGE_BYTES_MAX, IMAGE_TYPES, TEXT_MAX, roleToPost, workspaceRoom } from '../rules.ts'
import { client, post } from './client.ts'
import { reasonOf } from './Problems.tsx'

type Place = { slug: string; channel: string }
type Failed = (typeof client.outbox.failed)[number]

/** An image that is not discarded expires after a day, so a failure does not matter. */
function discard(slug: string, image?: string | null) {
  if (!image) return
  client
    .room(workspaceRoom(slug))
    .perform('discard', [image], { warnOnLeave: false })
    .catch(() => {})
}

/** An image is uploaded as soon as it is attached, so its draft is only an id. */
function useMessageDraft({ slug, channel }: Place) {
  const words = useDraft(`text ${slug} ${channel}`)
  const picture = useDraft(`image ${slug} ${channel}`)
  function setImage(image: string) {
    picture.set((earlier) => {
      discard(slug, earlier)
      return image
    })
  }
  return {
    text: words.text,
    image: picture.text || null,
    setText: words.set,
    setImage,
    clear() {
      words.clear()
      picture.clear()
    },
    /** Puts a message back, before the text that the user has typed since. */
    restore(text: string, image?: string | null) {
      words.set((typed) => [text, typed].filter(Boolean).join('\n'))
      if (image) setImage(image)
    },
  }
}

async function upload(slug: string, file: File): Promise<string> {
  if (file.size > IMAGE_BYTES_MAX) throw new Error(`An image may have up to ${IMAGE_BYTES_MAX / 1e6} MB.`)
  const warning = new AbortController()
  addEventListener('beforeunload', (event) => event.preventDefault(), { signal: warning.signal })
  try {
    return (await post<{ id: string }>(`/api/files/${slug}`, file)).id
  } finally {
    warning.abort()
  }
}

const Thumbnail = ({ slug, image }: { slug: string; image: string }) => (
  <img className="thumbnail" src={`/api/files/${slug}/${image}`} alt="Your attachment" />
)

export function Composer({ slug, channel }: Place) {
  const room = workspaceRoom(slug)
  const draft = useMessageDraft({ slug, channel })
  const setTyping = useSignal('typing', { room, ttl: 4000 })
  const picker = useRef<HTMLInputElement>(null)
  const attach = useAction(async (file: File) => draft.setImage(await upload(slug, file)), {
    label: 'attach the image',
  })
  const send = useAction(
    async () => {
      const { text, image } = draft
      if (attach.isPending || !(text.trim() || image)) return
      draft.clear()
      setTyping(null)
      try {
        await client.room(room).enqueue('post', [channel, text, image])
      } catch (error) {
        draft.restore(text, image)
        throw error
      }
    },
    { label: 'send the message', concurrent: true },
  )

  return (
    <form className="composer" onSubmit={send.run}>
      {attach.isPending ? (
        <p className="muted" role="status">
          Uploading the image…
        </p>
      ) : (
        draft.image && (
          <p className="row">
            <Thumbnail slug={slug} image={draft.image} />
            <button type="button" className="link" onClick={() => draft.setImage('')}>
              Remove
            </button>
          </p>
        )
      )}
      <div className="row">
        <button
          type="button"
          aria-label="Attach an image"
          title="Attach an image"
          disabled={attach.isPending}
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
            if (target.files?.[0]) void attach.run(target.files[0])
            target.value = ''
          }}
        />
        <textarea
          rows={1}
          value={draft.text}
          maxLength={TEXT_MAX}
          placeholder={`Message ${channel}`}
          aria-label={`Message ${channel}`}
          onChange={({ target }) => {
            draft.setText(target.value)
            setTyping(target.value ? channel : null)
          }}
          onPaste={({ clipboardData: { files } }) =>
            IMAGE_TYPES.includes(files[0]?.type) && attach.run(files[0])
          }
          onKeyDown={(event) => {
            if (event.key !== 'Enter' || event.shiftKey || event.nativeEvent.isComposing) return
            event.preventDefault()
            void send.run()
          }}
        />
        <button className="primary" disabled={attach.isPending}>
          Send
        </button>
      </div>
    </form>
  )
}

/** Shows the draft of a user who can no longer post it. */
export function StrandedDraft(place: Place) {
  const { text } = useMessageDraft(place)
  return text && <p className="text">Your draft: {text}</p>
}

/** Lists the refused messages of all workspaces. */
export function Refused() {
  const { failed } = useOutbox()
  return (
    <div className="refused" role="alert">
      {failed.map((call) => (
        <RefusedMessage key={call.id} call={call} />
      ))}
    </div>
  )
}

function RefusedMessage({ call }: { call: Failed }) {
  const [channel, text, image] = call.args
  const slug = call.room!.slice(workspaceRoom('').length)
  const { dismiss } = client.outbox
  const draft = useMessageDraft({ slug, channel })
  const { value: summary } = useView('summary', [], { room: workspaceRoom(slug), presence: false })
  const mayPost = summary && (summary.role !== 'member' || roleToPost(channel) === 'member')
  const edit = useAction(
    async () => {
      if (image && draft.image) throw new Error(`Send or remove the image of your draft in ${channel} first.`)
      draft.restore(text, image)
      location.hash = `/${slug}/${channel.slice(1)}`
      await dismiss(call)
    },
    { label: 'edit the message' },
  )
  const remove = useAction(
    async () => {
      await dismiss(call)
      discard(slug, image)
    },
    { label: 'discard the message' },
  )
  return (
    <div className="problem">
      <p>
        <b className="error">
          {call.error.code === 'unknown' ? 'Perhaps not' : 'Not'} sent to {channel} in {slug}.
        </b>{' '}
        {reasonOf(call.error)}
      </p>
      <p className="text">{text}</p>
      <div className="row">
        {image && mayPost && <Thumbnail slug={slug} image={image} />}
        {mayPost && <button onClick={() => edit.run()}>Edit and resend</button>}
        <button onClick={() => remove.run()}>Discard</button>
      </div>
    </div>
  )
}
