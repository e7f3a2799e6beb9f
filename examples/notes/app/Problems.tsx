'use client'
import { useAction, useFailures } from 'conflux/users/react'

/** Shows the failures of labelled actions on every page, because the user may have left the note in which a change began. */
export function Problems() {
  const { failures, dismiss } = useFailures()
  const close = useAction(dismiss)
  return (
    <div id="problem" role="alert">
      {failures.map(({ label, error }) => (
        <p key={label}>
          <b>Could not {label}.</b> {error.message} <button onClick={() => close.run(label)}>Close</button>
        </p>
      ))}
    </div>
  )
}
