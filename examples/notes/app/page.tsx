import { cookies } from 'next/headers'
import { redirect } from 'next/navigation'
import { serverClient, userName } from '../lib/session'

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

async function createNote(form: FormData) {
  'use server'
  const id = crypto.randomUUID()
  const client = await serverClient()
  await client.room(`note/${id}`).perform('create', [String(form.get('title'))])
  redirect(`/notes/${id}`)
}

export default async function Home() {
  if (!(await userName())) {
    return (
      <form action={signIn}>
        <input type="text" name="name" placeholder="Your name" required maxLength={50} />
        <button>Sign in</button>
      </form>
    )
  }
  return (
    <>
      <form action={createNote}>
        <input type="text" name="title" placeholder="The title of a new note" required maxLength={500} />
        <button>Create</button>
      </form>
      <form action={signOut}>
        <button id="sign-out">Sign out</button>
      </form>
    </>
  )
}
