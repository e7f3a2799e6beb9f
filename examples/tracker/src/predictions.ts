// How the views change at once, before the cluster has answered a call.

import type { ContainerOf, Predict } from 'conflux/users'
import type * as app from '../app.ts'
import type { Card, Filter, Issue, Shown } from '../kinds/project.ts'
import { type Attachment, STATUSES, type Status } from '../rules.ts'

type Prediction = Predict<ContainerOf<typeof app, 'project'>>
type Totals = readonly { status: Status; total: number }[]

/** The cluster numbers the issues. A card has this id until then, and cannot be opened. */
export const NO_ID = 0

/** A comment or a file has this author until the cluster has stored it. */
export const NO_USER = ''

function matches(card: Card, { assignee, priority }: Filter): boolean {
  if (assignee && card.assignee !== assignee) return false
  return !priority || card.priority === priority
}

function counted(rows: Totals, status: Status, change: number) {
  const totalOf = (one: Status) => rows.find((row) => row.status === one)?.total ?? 0
  return STATUSES.map((one) => ({ status: one, total: totalOf(one) + (one === status ? change : 0) }))
}

export function predictAdd(title: string, status: Status): Prediction {
  const card: Card = { id: NO_ID, title, priority: 'normal', assignee: null, position: -Number.MAX_VALUE }
  return {
    column: (cards, [shown, filter]) =>
      shown === status && matches(card, filter) ? [card, ...cards] : cards,
    totals: (rows, [filter]) => (matches(card, filter) ? counted(rows, status, 1) : rows),
  }
}

export function predictEdit(id: number, changes: Partial<Issue>, before?: Shown): Prediction {
  const issue: Prediction['issue'] = (shown, [shownId]) => (shownId === id ? { ...shown, ...changes } : shown)
  if (before === undefined) return { issue }
  const after = { ...before, ...changes }
  const { title, priority, assignee, position } = after
  const card = { id, title, priority, assignee, position }
  return {
    issue,
    column(cards, [shown, filter]) {
      const others = cards.filter((other) => other.id !== id)
      if (shown !== after.status || !matches(card, filter)) return others
      return [...others, card].toSorted((a, b) => a.position - b.position || a.id - b.id)
    },
    totals(rows, [filter]) {
      const without = counted(rows, before.status, -Number(matches({ ...before, id }, filter)))
      return counted(without, after.status, Number(matches(card, filter)))
    },
  }
}

export function predictComment(id: number, text: string): Prediction {
  const comment = { user: NO_USER, text, time: 0 }
  return {
    issue: (issue, [shownId]) =>
      shownId === id ? { ...issue, comments: [...issue.comments, comment] } : issue,
  }
}

export function predictAttach(id: number, file: string, upload: Attachment): Prediction {
  const attachment = { ...upload, waitsFor: NO_USER }
  return {
    issue: (issue, [shownId]) =>
      shownId === id ? { ...issue, files: { ...issue.files, [file]: attachment } } : issue,
  }
}
