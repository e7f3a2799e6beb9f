'use client'
import { useView } from 'conflux/users/react'
import type { Published } from '../../../backend/app'

export function PublicNote({ id, initial }: { id: string; initial: Published }) {
  const { value, status, error } = useView('published', [], { room: `note/${id}`, initial })
  if (value === undefined) return <p role="alert">{error?.message}</p>
  return (
    <article data-status={status}>
      <h1>{value.title}</h1>
      {value.paragraphs.map((paragraph, nth) => (
        <p key={nth}>{paragraph}</p>
      ))}
    </article>
  )
}
