'use client'
import { useCaller, useClient, useView } from 'conflux/users/react'
import Link from 'next/link'
import { useState } from 'react'
import type { Details } from '../../../backend/app'
import { SharedText } from './SharedText'

export function Note({ id, initial }: { id: string; initial: Details }) {
  const room = `note/${id}` as const
  const note = useClient().room(room)
  const caller = useCaller()
  const { value: details, error } = useView('details', [], { room, initial })
  const { value: reply } = useView('reply', [], { room })
  const [problem, setProblem] = useState('')
  if (details === undefined) return <p role="alert">{error?.message}</p>

  function report(call: Promise<unknown>) {
    setProblem('')
    call.catch(({ message }: Error) => setProblem(message))
  }

  return (
    <main>
      <Link id="home" href="/">
        Home
      </Link>
      <h1>{details.title}</h1>
      {caller !== null && <SharedText key={caller} room={room} user={caller} report={report} />}
      <p role="alert">{problem}</p>
      <form action={(form) => report(note.perform('ask', [String(form.get('prompt'))]))}>
        <input type="text" name="prompt" placeholder="Ask the assistant" required />
        <button
          id="stop"
          type="button"
          disabled={reply?.status !== 'writing'}
          onClick={() => report(note.perform('stop'))}
        >
          Stop
        </button>
      </form>
      <p id="reply" data-status={reply?.status}>
        {reply?.parts.join('')}
      </p>
      <form action={(form) => report(note.perform('invite', [String(form.get('guest'))]))}>
        <input type="text" name="guest" placeholder="Invite someone by name" required />
        <small id="members">{details.members.join(', ')}</small>
      </form>
      <button id="publish" onClick={() => report(note.perform('setPublic', [!details.isPublic]))}>
        {details.isPublic ? 'Make it private' : 'Publish'}
      </button>{' '}
      {details.isPublic && <Link href={`/public/${id}`}>The public page</Link>}{' '}
      <button id="remove" onClick={() => confirm('Delete this note?') && report(note.perform('remove'))}>
        Delete
      </button>
    </main>
  )
}
