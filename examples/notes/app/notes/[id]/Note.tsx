'use client'
import { useAction, useCaller, useClient, useView } from 'conflux/users/react'
import Link from 'next/link'
import type { Details } from '../../../backend/app'
import { TextForm } from '../../TextForm'
import { SharedText } from './SharedText'

export function Note({ id, initial }: { id: string; initial: Details }) {
  const room = `note/${id}` as const
  const note = useClient().room(room)
  const caller = useCaller()
  const { value: details, error } = useView('details', [], { room, initial })
  const { value: reply } = useView('reply', [], { room })
  const stop = useAction(() => note.perform('stop'), { label: 'stop the reply' })
  const setPublic = useAction((isPublic: boolean) => note.perform('setPublic', [isPublic]), {
    label: 'change the public page',
  })
  const remove = useAction(() => confirm('Delete this note?') && note.perform('remove'), {
    label: 'delete the note',
  })
  if (details === undefined) return <p role="alert">{error?.message}</p>

  return (
    <main>
      <Link id="home" href="/">
        Home
      </Link>
      <h1>{details.title}</h1>
      {caller !== null && <SharedText key={caller} room={room} user={caller} />}
      <TextForm
        name="prompt"
        room={room}
        placeholder="Ask the assistant"
        onSend={(prompt) => note.perform('ask', [prompt])}
      >
        <button id="stop" type="button" disabled={reply?.status !== 'writing'} onClick={stop.run}>
          Stop
        </button>
      </TextForm>
      <p id="reply" data-status={reply?.status}>
        {reply?.parts.join('')}
      </p>
      <TextForm
        name="guest"
        room={room}
        placeholder="Invite someone by name"
        onSend={(name) => note.perform('invite', [name])}
      >
        <small id="members">{details.members.join(', ')}</small>
      </TextForm>
      <button id="publish" onClick={() => setPublic.run(!details.isPublic)}>
        {details.isPublic ? 'Make it private' : 'Publish'}
      </button>{' '}
      {details.isPublic && <Link href={`/public/${id}`}>The public page</Link>}{' '}
      <button id="remove" onClick={remove.run}>
        Delete
      </button>
    </main>
  )
}
