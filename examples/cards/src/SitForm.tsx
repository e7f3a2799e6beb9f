import { useAction, useDraft } from 'conflux/users/react'
import { NAME_LENGTH_MAX } from '../rules.ts'

/** Asks for the player's name. Its draft is never cleared, so this browser remembers the name. */
export function SitForm({ label, onSit }: { label: string; onSit: (name: string) => Promise<void> }) {
  const name = useDraft('name')
  const sit = useAction(() => onSit(name.text))
  return (
    <form onSubmit={sit.run}>
      <input
        aria-label="Your name"
        placeholder="Your name"
        required
        maxLength={NAME_LENGTH_MAX}
        value={name.text}
        onChange={(event) => name.set(event.target.value)}
      />
      <button className="primary" disabled={sit.isPending}>
        {label}
      </button>
    </form>
  )
}
