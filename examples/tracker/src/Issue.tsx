import { useAction, useDraft, useView } from 'conflux/users/react'
import type { Issue } from '../kinds/project.ts'
import { PRIORITIES, STATUSES, type Priority, type Status, hasRights, projectRoom } from '../rules.ts'
import { Attachments } from './Attachments.tsx'
import { client, failures } from './client.ts'
import { Unsent, bind, issueKey, issueKeys } from './drafts.tsx'
import { Notices } from './Notices.tsx'
import {
  Avatar,
  type Draft,
  Form,
  MemberOptions,
  type Org,
  Pending,
  STATUS_NAMES,
  go,
  nameOf,
} from './parts.tsx'
import { NO_USER } from './predictions.ts'

type Props = { org: Org; project: string; id: number }

const dateOf = (time: number) =>
  new Date(time).toLocaleString([], { dateStyle: 'medium', timeStyle: 'short' })

type TextProps = {
  name: string
  saved: string
  draft: Draft
  onSave: (text: string) => Promise<unknown>
  disabled: boolean
  placeholder?: string
}

/** Shows the live text, unless the user has a draft. It saves the draft when it loses the focus. */
function Text({ name, saved, draft, onSave, disabled, placeholder }: TextProps) {
  const save = useAction(
    async () => {
      await onSave(draft.text)
      draft.clear()
    },
    { label: `Saving the ${name}`, concurrent: true },
  )
  const discard = useAction(draft.clear)
  if (disabled) return <textarea name={name} aria-label={name} value={saved} disabled />
  return (
    <>
      <textarea
        name={name}
        aria-label={name}
        placeholder={placeholder}
        {...bind(draft)}
        onBlur={() => draft.isChanged && save.run()}
      />
      {/* A draft that has outlived its page must not look like the saved text. */}
      {draft.isChanged && !save.isPending && (
        <div className="draft line">
          <small className="grow">This {name} is not saved yet.</small>
          <button className="quiet" onClick={discard.run}>
            Discard
          </button>
          <button onClick={save.run}>Save</button>
        </div>
      )}
    </>
  )
}

function Details({ org, project, id, issue }: Props & { issue: Issue }) {
  const roomName = projectRoom(org.slug, project)
  const room = client.room(roomName)
  const disabled = !hasRights(org.role, 'member')
  const drafts = {
    title: useDraft(issueKey(roomName, id, 'title'), issue.title),
    body: useDraft(issueKey(roomName, id, 'description'), issue.body),
    comment: useDraft(issueKey(roomName, id, 'comment')),
  }
  function edit(changes: Partial<Issue>) {
    const { title, status, priority, assignee, position } = issue
    return room.enqueue('edit', [id, changes, { title, status, priority, assignee, position }])
  }
  const choose = (changes: Partial<Issue>) =>
    failures.attempt(`Changing "${issue.title}"`, () => edit(changes))
  const move = (key: string) =>
    failures.attempt(`Moving "${issue.title}"`, () => {
      // The issue gets another id, under which its drafts would not be found.
      if (Object.values(drafts).some((draft) => draft.isChanged))
        throw new Error('Send or delete the text that you have typed, and then move the issue.')
      go(`${org.slug}/${project}`)
      return room.perform('move', [id, key], {
        predict: { column: (cards) => cards.filter((card) => card.id !== id) },
      })
    })
  return (
    <>
      <Text
        name="title"
        saved={issue.title}
        draft={drafts.title}
        disabled={disabled}
        onSave={(title) => edit({ title })}
      />
      <fieldset disabled={disabled}>
        <label>
          Status
          <select
            name="status"
            value={issue.status}
            onChange={({ target }) => choose({ status: target.value as Status })}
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
            onChange={({ target }) => choose({ priority: target.value as Priority })}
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
            onChange={({ target }) => choose({ assignee: target.value || null })}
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
        saved={issue.body}
        draft={drafts.body}
        disabled={disabled}
        placeholder="Describe the issue"
        onSave={(body) => edit({ body })}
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
        <Form
          className="line"
          doing="Sending the comment"
          drafts={[drafts.comment]}
          onSend={({ text }) => room.enqueue('comment', [id, text])}
        >
          <input
            className="grow"
            name="text"
            required
            aria-label="Comment"
            placeholder="Write a comment"
            {...bind(drafts.comment)}
          />
          <button className="primary">Send</button>
        </Form>
      )}
    </>
  )
}

const showModal = (dialog: HTMLDialogElement | null) => dialog?.showModal()

export function IssueDialog({ org, project, id }: Props) {
  const room = projectRoom(org.slug, project)
  const issue = useView('issue', [id], { room })
  const canWrite = hasRights(org.role, 'member') && issue.error?.code !== 'rejected'
  return (
    <dialog ref={showModal} onClose={() => go(`${org.slug}/${project}`)}>
      <form method="dialog" className="line">
        <small className="grow">
          {project}-{id}
        </small>
        <button className="quiet">Close</button>
      </form>
      {issue.value ? <Details {...{ org, project, id }} issue={issue.value} /> : <Pending of={issue} />}
      {!canWrite && <Unsent keys={issueKeys(room, id)} />}
      {/* A modal dialog covers the page's own notices, and makes them inert. */}
      <Notices />
    </dialog>
  )
}
