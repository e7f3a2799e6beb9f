import { useOutbox } from 'conflux/users/react'
import { report } from './parts.tsx'

/** Returns the words that the user has typed for a call, so that they can be copied. */
function wordsOf(method: string, [first, second]: readonly any[]): string {
  if (method === 'add') return first
  if (method === 'comment') return second
  return second.title ?? second.body ?? `A change to issue ${first}`
}

/** Lists the changes that have not taken effect, until the user dismisses them. */
export function Unsaved() {
  const { failed, dismiss } = useOutbox()
  return failed.map((call) => (
    <div key={call.id} className="unsaved line" role="alert">
      <p className="grow">
        <b>{call.error.code === 'unknown' ? 'Perhaps not saved:' : 'Not saved:'}</b>{' '}
        {wordsOf(call.method, call.args)} <small>{call.error.message}</small>
      </p>
      <button onClick={() => dismiss(call).catch(report)}>Dismiss</button>
    </div>
  ))
}
