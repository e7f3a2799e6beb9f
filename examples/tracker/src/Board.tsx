import { useDraft, usePages, useView } from 'conflux/users/react'
import { type PointerEvent as ReactPointerEvent, useState } from 'react'
import type { Card, Filter } from '../kinds/project.ts'
import { PRIORITIES, STATUSES, type Priority, type Status, hasRights, projectRoom } from '../rules.ts'
import { client, failures } from './client.ts'
import { Unsent, bind, columnKey, columnKeys } from './drafts.tsx'
import { IssueDialog } from './Issue.tsx'
import {
  Avatar,
  Form,
  MemberOptions,
  More,
  type Org,
  Pending,
  PriorityTag,
  STATUS_NAMES,
  go,
} from './parts.tsx'
import { NO_ID } from './predictions.ts'

type Room = ReturnType<typeof projectRoom>
/** The place of a drop. `before` is the id of the card below it, or `null` at the end of a column. */
type Target = { status: Status; position: number; before: number | null }
type Drag = { card: Card; x: number; y: number; target: Target | null }

function targetAt(x: number, y: number, dragged: Card): Target | null {
  const column = document.elementFromPoint(x, y)?.closest<HTMLElement>('[data-status]')
  if (!column) return null
  const cards = [...column.querySelectorAll<HTMLElement>(`[data-id]:not([data-id="${dragged.id}"])`)]
  const below = cards.find((card) => y < card.getBoundingClientRect().top + card.offsetHeight / 2)
  const above = below ? cards[cards.indexOf(below) - 1] : cards.at(-1)
  const low = above ? Number(above.dataset.position) : Number(below?.dataset.position ?? dragged.position) - 1
  const high = below ? Number(below.dataset.position) : low + 1
  // The randomness keeps two drops in the same gap from getting equal positions, between which no card would fit.
  const position = low + (high - low) * (0.4 + Math.random() / 5)
  return {
    status: column.dataset.status as Status,
    position,
    before: below ? Number(below.dataset.id) : null,
  }
}

function drop(room: Room, { id, ...card }: Card, from: Status, { status, position }: Target) {
  const before = { ...card, status: from }
  void failures.attempt(`Moving "${card.title}"`, () =>
    client.room(room).enqueue('edit', [id, { status, position }, before]),
  )
}

function useDrag(room: Room) {
  const [drag, setDrag] = useState<Drag | null>(null)
  function grab(start: ReactPointerEvent, card: Card, from: Status) {
    if (start.button !== 0) return
    const listeners = new AbortController()
    let current: Drag | null = null
    const on = (
      type: 'pointermove' | 'pointerup' | 'pointercancel',
      listener: (event: PointerEvent) => void,
    ) => addEventListener(type, listener, { signal: listeners.signal })
    const end = () => {
      listeners.abort()
      setDrag(null)
    }
    on('pointermove', ({ clientX: x, clientY: y }) => {
      if (current || Math.hypot(x - start.clientX, y - start.clientY) > 5)
        setDrag((current = { card, x, y, target: targetAt(x, y, card) }))
    })
    on('pointerup', () => {
      if (current?.target) drop(room, card, from, current.target)
      end()
    })
    on('pointercancel', end)
  }
  return { drag, grab }
}

function NewIssue({
  slug,
  project,
  status,
  filter,
}: {
  slug: string
  project: string
  status: Status
  filter: Filter
}) {
  const room = projectRoom(slug, project)
  const draft = useDraft(columnKey(room, status))
  async function add(title: string) {
    if (!filter.assignee && !filter.priority) return client.room(room).enqueue('add', [title, status])
    // A filter may hide the new card, so the issue opens instead. Only `perform` returns its id.
    const id = await client.room(room).perform('add', [title, status])
    go(`${slug}/${project}/${id}`)
  }
  return (
    <Form doing="Adding the issue" drafts={[draft]} onSend={({ title }) => add(title)}>
      <input
        name="title"
        required
        maxLength={200}
        aria-label={`New issue in ${STATUS_NAMES[status]}`}
        placeholder="+ New issue"
        {...bind(draft)}
      />
    </Form>
  )
}

function Column({
  org,
  project,
  status,
  filter,
  total,
  drag,
  grab,
}: { org: Org; project: string; status: Status; filter: Filter; total?: number } & ReturnType<
  typeof useDrag
>) {
  const room = projectRoom(org.slug, project)
  const cards = usePages('column', [status, filter], { room, size: 25 })
  const canEdit = hasRights(org.role, 'member')
  const target = drag?.target?.status === status ? drag.target : null
  return (
    <section className={target ? 'column target' : 'column'} data-status={status}>
      <h2>
        <i className={`dot ${status}`} />
        {STATUS_NAMES[status]} <small>{total?.toLocaleString()}</small>
      </h2>
      {canEdit && <NewIssue slug={org.slug} {...{ project, status, filter }} />}
      <div className="cards">
        {cards.value?.map((card, place) =>
          card.id === NO_ID ? (
            <div key={`new ${place}`} className="card">
              {card.title}
              <footer>
                <small>Waiting…</small>
              </footer>
            </div>
          ) : (
            <a
              key={card.id}
              href={`#/${org.slug}/${project}/${card.id}`}
              data-id={card.id}
              data-position={card.position}
              draggable={false}
              className={`card ${drag?.card.id === card.id ? 'dragged' : ''} ${target?.before === card.id ? 'below' : ''}`}
              onPointerDown={(event) => canEdit && grab(event, card, status)}
            >
              {card.title}
              <footer>
                <small className="grow">
                  {project}-{card.id}
                </small>
                <PriorityTag priority={card.priority} />
                <Avatar org={org} user={card.assignee} />
              </footer>
            </a>
          ),
        ) ?? <Pending of={cards} />}
        <More of={cards} />
      </div>
    </section>
  )
}

export function Board({ org, project, openId }: { org: Org; project: string; openId: number }) {
  const room = projectRoom(org.slug, project)
  const [assignee, setAssignee] = useState('')
  const [priority, setPriority] = useState<Priority | ''>('')
  const filter = { ...(assignee && { assignee }), ...(priority && { priority }) }
  const { value: totals } = useView('totals', [filter], { room })
  const { drag, grab } = useDrag(room)
  const totalOf = (status: Status) => totals && (totals.find((row) => row.status === status)?.total ?? 0)
  return (
    <>
      <header>
        <h1 className="grow">{org.projects[project].name}</h1>
        <select
          aria-label="Filter by assignee"
          value={assignee}
          onChange={({ target }) => setAssignee(target.value)}
        >
          <option value="">Any assignee</option>
          <MemberOptions org={org} />
        </select>
        <select
          aria-label="Filter by priority"
          value={priority}
          onChange={({ target }) => setPriority(target.value as Priority)}
        >
          <option value="">Any priority</option>
          {PRIORITIES.map((one) => (
            <option key={one}>{one}</option>
          ))}
        </select>
      </header>
      {!hasRights(org.role, 'member') && <Unsent keys={columnKeys(room)} />}
      <div className="board">
        {STATUSES.map((status) => (
          <Column key={status} {...{ org, project, status, filter, drag, grab }} total={totalOf(status)} />
        ))}
      </div>
      {drag && (
        <div className="card ghost" style={{ left: drag.x, top: drag.y }}>
          {drag.card.title}
        </div>
      )}
      {openId > 0 && <IssueDialog key={openId} org={org} project={project} id={openId} />}
    </>
  )
}
