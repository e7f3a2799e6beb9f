import type { OutboxCall } from 'conflux/users'
import { useOutbox } from 'conflux/users/react'
import type * as app from '../app.ts'
import type { methods } from './offline.ts'
import { report } from './parts.tsx'

/** Returns the words that the user has typed for a call, so that they can be copied. */
function wordsOf({ method, args }: OutboxCall<typeof app, typeof methods>): string {
  if (method === 'add') return args[0]
  if (method === 'comment') return args[1]
  if (method === 'attach') return args[2].name
  return args[1].title ?? args[1].body ?? `A change to issue ${args[0]}`
}

/** Lists the changes that have not taken effect, until the user dismisses them. */
export function Unsaved() {
  const { failed, dismiss } = useOutbox()
  return failed.map((call) => (
    <div key={call.id} className="unsaved line" role="alert">
      <p className="grow">
        <b>{call.error.code === 'unknown' ? 'Perhaps not saved:' : 'Not saved:'}</b> {wordsOf(call)}{' '}
        <small>{call.error.message}</small>
      </p>
      <button onClick={() => dismiss(call).catch(report)}>Dismiss</button>
    </div>
  ))
}
