import { cookies } from 'next/headers'
import { serverClient, userName } from '../lib/session'
import { type Created, NewNote, ServerForm } from './HomeForms'

async function signIn(form: FormData) {
  'use server'
  const jar = await cookies()
  jar.set('user', String(form.get('name')), { httpOnly: true, sameSite: 'lax' })
}

async function signOut() {
  'use server'
  const jar = await cookies()
  jar.delete('user')
}

/** Returns its failure, because Next.js hides the message of an error that a server action throws. */
async function createNote(title: string): Promise<Created> {
  'use server'
  const id = crypto.randomUUID()
  const client = await serverClient()
  return client
    .room(`note/${id}`)
    .perform('create', [title])
    .then(
      () => ({ id }),
      ({ message }: Error) => ({ problem: message }),
    )
}

export default async function Home() {
  if (!(await userName())) {
    return (
      <ServerForm action={signIn}>
        <input type="text" name="name" placeholder="Your name" required maxLength={50} />
        <button>Sign in</button>
      </ServerForm>
    )
  }
  return (
    <>
      <NewNote create={createNote} />
      <ServerForm action={signOut}>
        <button id="sign-out">Sign out</button>
      </ServerForm>
    </>
  )
}
