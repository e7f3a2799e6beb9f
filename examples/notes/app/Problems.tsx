'use client'
import { useAction } from 'conflux/users/react'
import { type ReactNode, createContext, use, useState } from 'react'

export const SetProblem = createContext((_message: string) => {})

/** Shows the last failure on every page, because the user may have left the note in which a change began. */
export function Problems({ children }: { children: ReactNode }) {
  const [problem, setProblem] = useState('')
  return (
    <SetProblem value={setProblem}>
      {children}
      <p id="problem" role="alert">
        {problem}
      </p>
    </SetProblem>
  )
}

/** Returns an action whose failure `Problems` shows. Like every action, it counts a double click once. */
export function useChange<Args extends unknown[]>(
  change: (...args: Args) => unknown,
  { concurrent = false } = {},
) {
  const setProblem = use(SetProblem)
  return useAction(
    (...args: Args) => {
      setProblem('')
      return change(...args)
    },
    { concurrent, onError: ({ message }) => setProblem(message) },
  )
}
