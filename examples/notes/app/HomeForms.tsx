'use client'
// The forms that call server actions. A plain `<form action>` would replace the page by an error page if the server is down.
import { useAction } from 'conflux/users/react'
import { useRouter } from 'next/navigation'
import type { ReactNode, SubmitEvent } from 'react'
import { TextForm } from './TextForm'

export type Created = { id: string } | { problem: string }

function failWithoutAnswer(cause: unknown): never {
  throw new Error('The server did not answer. Try again.', { cause })
}

export function ServerForm({
  action,
  children,
}: {
  action: (form: FormData) => Promise<void>
  children: ReactNode
}) {
  const submit = useAction(
    ({ currentTarget }: SubmitEvent<HTMLFormElement>) =>
      action(new FormData(currentTarget)).catch(failWithoutAnswer),
    { label: 'submit the form' },
  )
  // The attribute `action` serves until the page's script has loaded.
  return (
    <form action={action} onSubmit={submit.run}>
      {children}
    </form>
  )
}

export function NewNote({ create }: { create: (title: string) => Promise<Created> }) {
  const router = useRouter()
  async function open(title: string) {
    const created = await create(title).catch(failWithoutAnswer)
    if ('problem' in created) throw new Error(created.problem)
    router.push(`/notes/${created.id}`)
  }
  return (
    <TextForm name="title" placeholder="The title of a new note" maxLength={500} onSend={open}>
      <button>Create</button>
    </TextForm>
  )
}
