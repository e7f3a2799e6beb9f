import { useView } from 'conflux/users/react'
import { useState } from 'react'
import type { Issue } from '../kinds/project.ts'
import { PRIORITIES, STATUSES, type Priority, type Status, hasRights, projectRoom } from '../rules.ts'
import { Attachments } from './Attachments.tsx'
import { client } from './client.ts'
import { Avatar, Form, MemberOptions, type Org, Pending, STATUS_NAMES, go, nameOf, report } from './parts.tsx'
import { NO_USER } from './predictions.ts'

type Props = { org: Org; project: string; id: number }

const dateOf = (time: number) =>
  new Date(time).toLocaleString([], { dateStyle: 'medium', timeStyle: 'short' })

/** Shows the live text, except while the user types. It saves the text when it loses the focus. */
function Text({
  name,
  value,
  save,
  ...props
}: {
  name: string
  value: string
  save: (text: string) => void
  disabled: boolean
  placeholder?: string
}) {
  const [draft, setDraft] = useState<string | null>(null)
  function finish() {
    if (draft !== null && draft !== value) save(draft)
    setDraft(null)
  }
  return (
    <textarea
      {...props}
      name={name}
      aria-label={name}
      value={draft ?? value}
      onChange={({ target }) => setDraft(target.value)}
      onBlur={finish}
    />
  )
}

function Details({ org, project, id, issue }: Props & { issue: Issue }) {
  const room = client.room(projectRoom(org.slug, project))
  const disabled = !hasRights(org.role, 'member')
  function edit(changes: Partial<Issue>) {
    const { title, status, priority, assignee, position } = issue
    room.enqueue('edit', [id, changes, { title, status, priority, assignee, position }]).catch(report)
  }
  function move(key: string) {
    room
      .perform('move', [id, key], { predict: { column: (cards) => cards.filter((card) => card.id !== id) } })
      .catch(report)
    go(`${org.slug}/${project}`)
  }
  return (
    <>
      <Text name="title" value={issue.title} disabled={disabled} save={(title) => edit({ title })} />
      <fieldset disabled={disabled}>
        <label>
          Status
          <select
            name="status"
            value={issue.status}
            onChange={({ target }) => edit({ status: target.value as Status })}
          >
            {STATUSES.map((one) => (
              <option key={one} value={one}>
                {STATUS_NAMES[one]}
              </option>
            ))}
          </select>
        </label>
        <label>
          Priority
          <select
            name="priority"
            value={issue.priority}
            onChange={({ target }) => edit({ priority: target.value as Priority })}
          >
            {PRIORITIES.map((one) => (
              <option key={one}>{one}</option>
            ))}
          </select>
        </label>
        <label>
          Assignee
          <select
            name="assignee"
            value={issue.assignee ?? ''}
            onChange={({ target }) => edit({ assignee: target.value || null })}
          >
            <option value="">Unassigned</option>
            <MemberOptions org={org} />
            {issue.assignee && !org.members[issue.assignee] && (
              <option value={issue.assignee}>{nameOf(org, issue.assignee)}</option>
            )}
          </select>
        </label>
        <label>
          Project
          <select name="project" value={project} onChange={({ target }) => move(target.value)}>
            {Object.entries(org.projects).map(([key, { name }]) => (
              <option key={key} value={key}>
                {name}
              </option>
            ))}
          </select>
        </label>
      </fieldset>
      <Text
        name="description"
        value={issue.body}
        disabled={disabled}
        placeholder="Describe the issue"
        save={(body) => edit({ body })}
      />
      <Attachments slug={org.slug} project={project} id={id} files={issue.files} canEdit={!disabled} />
      <h2>Comments</h2>
      {issue.comments.map(({ user, text, time }, place) => (
        <div className="comment" key={place}>
          <Avatar org={org} user={user === NO_USER ? client.caller : user} />
          <div>
            <b>{user === NO_USER ? 'You' : nameOf(org, user)}</b>{' '}
            <small>{user === NO_USER ? 'Waiting…' : dateOf(time)}</small>
            <p>{text}</p>
          </div>
        </div>
      ))}
      {!disabled && (
        <Form className="line" onSend={({ text }) => room.enqueue('comment', [id, text])}>
          <input className="grow" name="text" required aria-label="Comment" placeholder="Write a comment" />
          <button className="primary">Send</button>
        </Form>
      )}
    </>
  )
}

const showModal = (dialog: HTMLDialogElement | null) => dialog?.showModal()

export function IssueDialog({ org, project, id }: Props) {
  const issue = useView('issue', [id], { room: projectRoom(org.slug, project) })
  return (
    <dialog ref={showModal} onClose={() => go(`${org.slug}/${project}`)}>
      <form method="dialog" className="line">
        <small className="grow">
          {project}-{id}
        </small>
        <button className="quiet">Close</button>
      </form>
      {issue.value ? <Details {...{ org, project, id }} issue={issue.value} /> : <Pending of={issue} />}
    </dialog>
  )
}
