// The failures of requests that are not in the outbox. They outlive the component that has made the request.

import { account } from './client.ts'

/** `doing` names the request for the user, as in "Removing Ben". */
export type Problem = { doing: string; error: Error }

let current: readonly Problem[] = []
const listeners = new Set<() => void>()

function replace(next: readonly Problem[]): void {
  current = next
  for (const listener of listeners) listener()
}

const without = (doing: string) => current.filter((problem) => problem.doing !== doing)

export const problems = {
  get: () => current,
  subscribe(listener: () => void) {
    listeners.add(listener)
    return () => void listeners.delete(listener)
  },
  add: (doing: string, error: Error) => replace([...without(doing), { doing, error }]),
  remove: (doing: string) => replace(without(doing)),
}

/** Runs `act`, and shows its failure until the user dismisses it or tries again. It never rejects. */
export async function attempt(doing: string, act: () => unknown): Promise<void> {
  const user = account.userId()
  problems.remove(doing)
  try {
    await act()
  } catch (error) {
    // A change of the user ends the unanswered calls, and `doing` may name an issue or a member.
    problems.add(account.userId() === user ? doing : 'A request of the previous user', error as Error)
  }
}

// The next user of the device must not see these.
account.subscribe(() => replace([]))
