// Small components and hooks that several pages use.

import type { ViewSnapshot } from 'conflux/users'
import type { Paging } from 'conflux/users/react'
import { type ComponentProps, useSyncExternalStore } from 'react'
import type { State } from '../kinds/org.ts'
import type { Priority, Role, Status } from '../rules.ts'

export type Org = State & { slug: string; role: Role }

export const STATUS_NAMES: Record<Status, string> = {
  backlog: 'Backlog',
  todo: 'To do',
  doing: 'In progress',
  done: 'Done',
}
export const nameOf = (org: Org, user: string) => org.members[user]?.name ?? 'Former member'
export const sizeOf = (bytes: number) =>
  bytes < 1e6 ? `${Math.ceil(bytes / 1e3)} kB` : `${(bytes / 1e6).toFixed(1)} MB`
export const go = (path: string) => {
  location.hash = `/${path}`
}

/** Shows an error in the page's toast. */
export const report = (error: Error) =>
  void dispatchEvent(new CustomEvent('problem', { detail: error.message }))

function watchHash(listener: () => void) {
  addEventListener('hashchange', listener)
  return () => removeEventListener('hashchange', listener)
}

export const usePath = () =>
  useSyncExternalStore(watchHash, () => location.hash)
    .split('/')
    .slice(1)

/** Stands in for a view that has no value. A select that is `behind` gets its value by itself, so it counts as loading. */
export function Pending({ of: { error } }: { of: Pick<ViewSnapshot, 'error'> }) {
  return error && error.reason !== 'behind' ? (
    <p className="note refused">{error.message}</p>
  ) : (
    <p className="note loading">Loading…</p>
  )
}

export function More({ of: { hasMore, more, isLoadingMore, hasEarlier, reset } }: { of: Paging }) {
  return (
    <>
      {hasMore && (
        <button className="quiet more" disabled={isLoadingMore} onClick={more}>
          Show more
        </button>
      )}
      {hasEarlier && (
        <button className="quiet more" onClick={reset}>
          Back to the start
        </button>
      )}
    </>
  )
}

/** A form that is cleared once `onSend` has succeeded, and keeps its text otherwise. */
export function Form({
  onSend,
  ...props
}: { onSend: (fields: Record<string, string>) => Promise<unknown> } & ComponentProps<'form'>) {
  async function send(form: HTMLFormElement) {
    if (form.ariaBusy) return
    form.ariaBusy = 'true'
    await onSend(Object.fromEntries(new FormData(form)) as Record<string, string>).then(
      () => form.reset(),
      report,
    )
    form.ariaBusy = null
  }
  return (
    <form
      autoComplete="off"
      {...props}
      onSubmit={(event) => {
        event.preventDefault()
        void send(event.currentTarget)
      }}
    />
  )
}

export function Avatar({ org, user }: { org: Org; user: string | null }) {
  if (user === null) return null
  const name = nameOf(org, user)
  const hue = [...name].reduce((sum, letter) => (sum * 31 + letter.codePointAt(0)!) % 360, 0)
  return (
    <span className="avatar" title={name} style={{ background: `hsl(${hue} 50% 42%)` }}>
      {[...name][0]}
    </span>
  )
}

export const PriorityTag = ({ priority }: { priority: Priority }) =>
  priority !== 'normal' && <span className={`tag ${priority}`}>{priority}</span>
export const MemberOptions = ({ org }: { org: Org }) =>
  Object.entries(org.members).map(([user, { name }]) => (
    <option key={user} value={user}>
      {name}
    </option>
  ))
