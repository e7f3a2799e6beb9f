import { useClient, useOutbox, useView } from 'conflux/users/react'
import { type FormEvent, useState } from 'react'
import { randomId } from './client.ts'

/** Lists the changes that the cluster has rejected, until the user dismisses them. */
function Unsaved() {
  const { failed, dismiss } = useOutbox()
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
  const { waiting } = useOutbox()
  const [problem, setProblem] = useState('')
  const report = (failure: Error) => setProblem(failure.message)

  function add(event: FormEvent<HTMLFormElement>) {
    event.preventDefault()
    const form = event.currentTarget
    const text = String(new FormData(form).get('text'))
    // The text stays in the form until the device has stored the call.
    list.enqueue('add', [{ id: randomId(), text }]).then(() => form.reset(), report)
  }

  return (
    <main>
      <form onSubmit={add}>
        <input
          name="text"
          aria-label="A new item"
          placeholder="A new item"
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
                onChange={() => list.enqueue('tick', [id, !isDone]).catch(report)}
              />
              <span>{text}</span>
            </label>
            <button aria-label={`Remove ${text}`} onClick={() => list.enqueue('remove', [id]).catch(report)}>
              ×
            </button>
          </li>
        ))}
      </ul>
      <Unsaved />
      <p role="alert">{error?.message ?? problem}</p>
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
