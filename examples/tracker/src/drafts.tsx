// The device keeps the text of each field until it is saved.

import { useDraft } from 'conflux/users/react'
import type { ChangeEvent } from 'react'
import { STATUSES, type Status } from '../rules.ts'
import { type Draft, Notice } from './parts.tsx'

const ISSUE_FIELDS = ['title', 'description', 'comment'] as const

export const issueKey = (room: string, id: number, field: (typeof ISSUE_FIELDS)[number]) =>
  `${field} ${room} ${id}`
export const issueKeys = (room: string, id: number) => ISSUE_FIELDS.map((field) => issueKey(room, id, field))
export const columnKey = (room: string, status: Status) => `new issue ${room} ${status}`
export const columnKeys = (room: string) => STATUSES.map((status) => columnKey(room, status))

/** Returns the props of a field that edits this draft. */
export const bind = (draft: Draft) => ({
  value: draft.text,
  onChange: ({ target }: ChangeEvent<HTMLInputElement | HTMLTextAreaElement>) => draft.set(target.value),
})

function UnsentDraft({ name }: { name: string }) {
  const draft = useDraft(name)
  return (
    draft.isChanged && (
      <Notice reason="You can no longer write here." onDismiss={draft.clear}>
        <b>Not sent:</b> {draft.text}
      </Notice>
    )
  )
}

/** Shows the drafts of fields that the user has lost, so that their texts can be copied. */
export const Unsent = ({ keys }: { keys: string[] }) =>
  keys.map((key) => <UnsentDraft key={key} name={key} />)
