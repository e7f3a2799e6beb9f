import { useAction, useDraft } from 'conflux/users/react'
import type { ComponentProps } from 'react'

interface Props extends ComponentProps<'input'> {
  name: string
  room?: string
  onSend: (text: string) => Promise<unknown>
}

/** A form with one field. The device keeps the text until `onSend` has succeeded, also across a reload. */
export function TextForm({ name, room = '', onSend, children, ...input }: Props) {
  const draft = useDraft(`${name} ${room}`)
  const send = useAction(
    async () => {
      await onSend(draft.text)
      draft.clear()
    },
    { label: `submit the ${name}` },
  )
  return (
    <form onSubmit={send.run} aria-busy={send.isPending}>
      <input
        type="text"
        name={name}
        required
        value={draft.text}
        onChange={({ target }) => draft.set(target.value)}
        {...input}
      />
      {children}
    </form>
  )
}
