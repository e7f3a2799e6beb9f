// Small components and hooks that several pages use.

import type { ViewSnapshot } from 'conflux/users'
import { type Paging, useAction, type useDraft } from 'conflux/users/react'
import { type ComponentProps, type ReactNode, type SubmitEvent, useSyncExternalStore } from 'react'
import type { State } from '../kinds/org.ts'
import type { Priority, Role, Status } from '../rules.ts'

export type Org = State & { slug: string; role: Role }
export type Draft = ReturnType<typeof useDraft>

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

type FormProps = ComponentProps<'form'> & {
  /** The name of the request in the notice of its failure. */
  doing: string
  drafts?: Draft[]
  onSend: (fields: Record<string, string>) => Promise<unknown>
}

/** A form that clears its drafts once `onSend` has succeeded, and keeps them otherwise. A double click sends it once. */
export function Form({ doing, drafts = [], onSend, ...props }: FormProps) {
  const send = useAction(
    async ({ currentTarget }: SubmitEvent<HTMLFormElement>) => {
      await onSend(Object.fromEntries(new FormData(currentTarget)) as Record<string, string>)
      for (const draft of drafts) draft.clear()
    },
    { label: doing },
  )
  return <form autoComplete="off" {...props} aria-busy={send.isPending} onSubmit={send.run} />
}

type ButtonProps = ComponentProps<'button'> & { doing: string; onPress: () => unknown }

/** A button whose failure is shown. It ignores the second click of a double click, also if the first one hit another button. */
export function Button({ doing, onPress, ...props }: ButtonProps) {
  const press = useAction(() => onPress(), { label: doing })
  return <button type="button" {...props} aria-busy={press.isPending} onClick={press.run} />
}

type NoticeProps = { reason: string; onDismiss: () => unknown; children: ReactNode }

export function Notice({ reason, onDismiss, children }: NoticeProps) {
  return (
    <div className="notice line" role="alert">
      <p className="grow">
        {children} <small>{reason}</small>
      </p>
      <Button doing="Dismissing the notice" onPress={onDismiss}>
        Dismiss
      </Button>
    </div>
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
