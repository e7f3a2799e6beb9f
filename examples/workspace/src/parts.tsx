// Small parts that several screens use.

import { useClient } from 'conflux/users/react'
import { type ReactNode, useState } from 'react'

/** Runs an action, and keeps its error for display. */
export function useAttempt() {
  const [state, setState] = useState({ isBusy: false, error: '' })
  async function attempt(run: () => Promise<unknown>) {
    setState({ isBusy: true, error: '' })
    setState({
      isBusy: false,
      error: await run().then(
        () => '',
        (error: Error) => error.message,
      ),
    })
  }
  return {
    attempt,
    isBusy: state.isBusy,
    alert: state.error && (
      <p role="alert" className="error">
        {state.error}
      </p>
    ),
  }
}

/** A form that is emptied after a success. */
export function Form({
  submit,
  onSubmit,
  className = 'form',
  children,
}: {
  submit: string
  onSubmit: (fields: Record<string, string>) => Promise<unknown>
  className?: string
  children?: ReactNode
}) {
  const { attempt, isBusy, alert } = useAttempt()
  return (
    <form
      className={className}
      onSubmit={(event) => {
        event.preventDefault()
        const form = event.currentTarget
        void attempt(() =>
          onSubmit(Object.fromEntries(new FormData(form)) as Record<string, string>).then(() => form.reset()),
        )
      }}
    >
      {children}
      <button className="primary" disabled={isBusy}>
        {submit}
      </button>
      {alert}
    </form>
  )
}

/** Returns a function that posts to a route of server.ts as the user. */
export function usePost() {
  const client = useClient()
  return async <Answer,>(path: string, body?: Blob): Promise<Answer> => {
    const response = await client.fetch(path, { method: 'POST', body })
    if (!response.ok)
      throw new Error(
        response.status < 500 ? await response.text() : 'The server is not available. Try again.',
      )
    return response.json()
  }
}

export function Avatar({ name }: { name: string }) {
  const hue = [...name].reduce((sum, letter) => (sum * 31 + letter.charCodeAt(0)) % 360, 0)
  return (
    <span className="avatar" aria-hidden style={{ background: name ? `hsl(${hue} 50% 42%)` : 'var(--line)' }}>
      {name === 'bot' ? '✦' : name.slice(0, 1).toUpperCase()}
    </span>
  )
}

export const Badge = ({ count }: { count: number }) =>
  count > 0 && (
    <span className="badge" aria-label={`${count} unread`}>
      {count > 99 ? '99+' : count}
    </span>
  )
