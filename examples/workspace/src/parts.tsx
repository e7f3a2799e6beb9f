// Small parts that several screens use.

import { useAction, useDraft } from 'conflux/users/react'

/** A form with one field, whose text is a draft until `onSubmit` has succeeded. `goal` also names the draft. */
export function NameForm({
  goal,
  label,
  placeholder = label,
  submit,
  onSubmit,
}: {
  goal: string
  label: string
  placeholder?: string
  submit: string
  onSubmit: (name: string) => Promise<unknown>
}) {
  const draft = useDraft(goal)
  const { run, isPending } = useAction(
    async () => {
      await onSubmit(draft.text)
      draft.clear()
    },
    { label: goal },
  )
  return (
    <form className="row" onSubmit={run}>
      <input
        required
        maxLength={40}
        value={draft.text}
        placeholder={placeholder}
        aria-label={label}
        onChange={({ target }) => draft.set(target.value)}
      />
      <button className="primary" disabled={isPending}>
        {submit}
      </button>
    </form>
  )
}

export function Avatar({ name }: { name: string }) {
  const hue = [...name].reduce((sum, letter) => (sum * 31 + letter.charCodeAt(0)) % 360, 0)
  return (
    <span className="avatar" aria-hidden style={{ background: name ? `hsl(${hue} 50% 42%)` : 'var(--line)' }}>
      {name === 'bot' ? '✦' : name.slice(0, 1).toUpperCase()}
    </span>
  )
}

export const Badge = ({ count }: { count: number }) =>
  count > 0 && (
    <span className="badge" aria-label={`${count} unread`}>
      {count > 99 ? '99+' : count}
    </span>
  )
