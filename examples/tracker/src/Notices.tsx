import type { OutboxCall } from 'conflux/users'
import { useFailures, useOutbox } from 'conflux/users/react'
import { useSyncExternalStore } from 'react'
import type * as app from '../app.ts'
import { client } from './client.ts'
import type { methods } from './offline.ts'
import { Notice } from './parts.tsx'

/** Returns the words that the user has typed for a call, so that they can be copied. */
function wordsOf({ method, args }: OutboxCall<typeof app, typeof methods>): string {
  if (method === 'add') return args[0]
  if (method === 'comment') return args[1]
  if (method === 'attach') return args[2].name
  const [id, changes, before] = args
  return changes.title || changes.body || `A change to "${before?.title ?? id}"`
}

/** Returns whether a call may have taken effect despite its error. */
const isInDoubt = (error: Error) => 'code' in error && error.code === 'unknown'

/** Lists the changes that have failed, until the user dismisses them, and says when the page is offline. */
export function Notices() {
  const { waiting, failed, dismiss } = useOutbox()
  const others = useFailures()
  const status = useSyncExternalStore(client.subscribe, client.status)
  return (
    <aside className="notices">
      {others.failures.map(({ label, error }) => (
        <Notice key={label} reason={error.message} onDismiss={() => others.dismiss(label)}>
          <b>
            {label} {isInDoubt(error) ? 'may have failed.' : 'has failed.'}
          </b>
        </Notice>
      ))}
      {failed.map((call) => (
        <Notice key={call.id} reason={call.error.message} onDismiss={() => dismiss(call)}>
          <b>{isInDoubt(call.error) ? 'Perhaps not saved:' : 'Not saved:'}</b> {wordsOf(call)}
        </Notice>
      ))}
      {status === 'offline' && (
        <p className="offline" role="status">
          Offline. {waiting.length === 1 && 'One change is waiting.'}
          {waiting.length > 1 && `${waiting.length} changes are waiting.`}
        </p>
      )}
    </aside>
  )
}
