import type { FailedCall } from 'conflux/users'
import { useAction, useClient, useDraft, useOutbox, useView } from 'conflux/users/react'
import { randomId } from './client.ts'

/** Lists the changes that the cluster has rejected, until the user dismisses them. */
function Unsaved({ dismiss }: { dismiss: (call: FailedCall) => void }) {
  const { failed } = useOutbox()
  return failed.map((call) => (
    <p key={call.id} className="unsaved" role="alert">
      <span>
        {call.error.code === 'unknown' ? 'Perhaps not saved' : 'Not saved'}:{' '}
        {call.method === 'add' ? call.args[0].text : 'a change to an item'}. {call.error.message}
      </span>
      <button onClick={() => dismiss(call)}>Dismiss</button>
    </p>
  ))
}

export function List({ room }: { room: `list/${string}` }) {
  const list = useClient().room(room)
  const { value: items, status, error } = useView('items', [], { room })
  const { waiting, dismiss } = useOutbox()
  const draft = useDraft(`item ${room}`)
  const add = useAction(async () => {
    await list.enqueue('add', [{ id: randomId(), text: draft.text }])
    // The text stays in the form until the device has stored the call.
    draft.clear()
  })
  // `useAction` ignores the second click of a double click, which would land on the next row.
  const change = useAction((store: () => Promise<void>) => store(), { concurrent: true })

  return (
    <main>
      <form onSubmit={add.run}>
        <input
          name="text"
          aria-label="A new item"
          placeholder="A new item"
          value={draft.text}
          onChange={({ target }) => draft.set(target.value)}
          maxLength={100}
          required
          autoFocus
        />
        <button>Add</button>
      </form>
      <ul>
        {items?.map(({ id, text, isDone }) => (
          <li key={id}>
            <label>
              <input
                type="checkbox"
                checked={isDone}
                onChange={() => change.run(() => list.enqueue('tick', [id, !isDone]))}
              />
              <span>{text}</span>
            </label>
            <button
              aria-label={`Remove ${text}`}
              onClick={() => change.run(() => list.enqueue('remove', [id]))}
            >
              ×
            </button>
          </li>
        ))}
      </ul>
      <Unsaved dismiss={(call) => change.run(() => dismiss(call))} />
      <p role="alert">{(add.error ?? change.error ?? error)?.message}</p>
      <p role="status">
        {status === 'loading' && 'Connecting…'}
        {status === 'offline' && `Offline. Waiting changes: ${waiting.length}`}
      </p>
      <label className="share">
        Share this list <input readOnly value={location.href} onFocus={(event) => event.target.select()} />
      </label>
    </main>
  )
}
