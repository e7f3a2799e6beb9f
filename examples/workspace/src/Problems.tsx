// A change can fail after its user has gone to another screen, so failures appear above all screens.

import { useAction, useFailures } from 'conflux/users/react'

/** The client's own messages for these codes are meant for developers. */
const REASONS: Record<string, string> = {
  never_proposed: 'The server is not available. Try again.',
  unknown: 'The server did not answer, so it may have worked. Check that before you try again.',
}

export const reasonOf = ({ code = '', message }: Error & { code?: string }): string =>
  REASONS[code] ?? message

/** Shows the failure of each action that has a `label`, as “Could not `label`”. */
export function Problems() {
  const { failures, dismiss } = useFailures()
  const close = useAction(dismiss)
  return (
    <div className="problems" role="alert">
      {failures.map(({ label, error }) => (
        <p key={label} className="row problem">
          <span className="grow">
            <b className="error">Could not {label}.</b> {reasonOf(error)}
          </span>
          <button onClick={() => close.run(label)}>Close</button>
        </p>
      ))}
    </div>
  )
}
