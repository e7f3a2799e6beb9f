// A change can fail after its user has gone to another screen, so failures appear above all screens.

import { useAction } from 'conflux/users/react'
import { useSyncExternalStore } from 'react'
import { account } from './client.ts'

type Problem = { goal: string; reason: string }

/** The client's own messages for these codes are meant for developers. */
const REASONS: Record<string, string> = {
  never_proposed: 'The server is not available. Try again.',
  unknown: 'The server did not answer, so it may have worked. Check that before you try again.',
}

export const reasonOf = ({ code = '', message }: Error & { code?: string }): string =>
  REASONS[code] ?? message

let problems: Problem[] = []
const listeners = new Set<() => void>()

function subscribe(listener: () => void) {
  listeners.add(listener)
  return () => listeners.delete(listener)
}

function show(next: Problem[]) {
  problems = next
  for (const listener of listeners) listener()
}

const dismiss = (goal: string) => show(problems.filter((problem) => problem.goal !== goal))

account.subscribe(() => show([]))

/** Like `useAction`, but a failure appears as “Could not `goal`”, until the user closes it or tries again. */
export function useAttempt<Args extends unknown[]>(
  goal: string,
  act: (...args: Args) => unknown,
  { concurrent = false } = {},
) {
  function attempt(...args: Args) {
    dismiss(goal)
    return act(...args)
  }
  function onError(error: Error) {
    dismiss(goal)
    show([...problems, { goal, reason: reasonOf(error) }])
  }
  return useAction(attempt, { concurrent, onError })
}

export function Problems() {
  const shown = useSyncExternalStore(subscribe, () => problems)
  const close = useAction(dismiss)
  return (
    <div className="problems" role="alert">
      {shown.map(({ goal, reason }) => (
        <p key={goal} className="row problem">
          <span className="grow">
            <b className="error">Could not {goal}.</b> {reason}
          </span>
          <button onClick={() => close.run(goal)}>Close</button>
        </p>
      ))}
    </div>
  )
}
