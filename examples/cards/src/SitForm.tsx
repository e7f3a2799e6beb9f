import { useActionState, useState } from 'react'
import { NAME_LENGTH_MAX } from '../rules.ts'

/** Asks for the player's name, and remembers it in this browser. */
export function SitForm({ label, onSit }: { label: string; onSit: (name: string) => Promise<void> }) {
  const [name, setName] = useState(() => localStorage.getItem('name') ?? '')
  const [error, submit, isPending] = useActionState(() => {
    localStorage.setItem('name', name)
    return onSit(name).then(
      () => '',
      (failure: Error) => failure.message,
    )
  }, '')
  return (
    <form action={submit}>
      <input
        aria-label="Your name"
        placeholder="Your name"
        required
        maxLength={NAME_LENGTH_MAX}
        value={name}
        onChange={(event) => setName(event.target.value)}
      />
      <button className="primary" disabled={isPending}>
        {label}
      </button>
      {error && (
        <p role="alert" className="error">
          {error}
        </p>
      )}
    </form>
  )
}
