import { useDraft, useView } from 'conflux/users/react'
import { orgRoom, slugOf } from '../rules.ts'
import { client } from './client.ts'
import { bind } from './drafts.tsx'
import { Button, Form, Pending, go } from './parts.tsx'
import { signOut } from './SignIn.tsx'

async function create({ name, orgName, slug }: Record<string, string>) {
  await client.room(orgRoom(slug)).perform('create', [orgName, name])
  go(`${slug}/settings`)
}

export function Home({ name: userName }: { name: string }) {
  const orgs = useView('myOrgs')
  const orgName = useDraft('name of a new organisation')
  const slug = useDraft('address of a new organisation')
  return (
    <main className="centre">
      <h1>Tracker</h1>
      {!orgs.value && <Pending of={orgs} />}
      <div className="rows">
        {orgs.value?.map(({ room, name, role }) => (
          <a key={room} href={`#/${slugOf(room)}`}>
            <span className="grow">{name}</span>
            <span className="tag">{role}</span>
          </a>
        ))}
      </div>
      <Form
        className="panel"
        doing="Creating the organisation"
        drafts={[orgName, slug]}
        onSend={(fields) => create({ ...fields, name: userName })}
      >
        <h2>New organisation</h2>
        <label>
          Name of the organisation{' '}
          <input name="orgName" required maxLength={60} placeholder="Acme" {...bind(orgName)} />
        </label>
        <label>
          Address{' '}
          <input
            name="slug"
            required
            maxLength={30}
            autoCapitalize="none"
            placeholder="acme"
            {...bind(slug)}
          />
        </label>
        <button className="primary">Create</button>
      </Form>
      <a href="#/~statistics">Statistics of the site</a>
      <Button className="link" doing="Signing out" onPress={signOut}>
        Sign out {userName}
      </Button>
    </main>
  )
}

export function Join({ slug, code, name }: { slug: string; code: string; name: string }) {
  return (
    <main className="centre">
      <h1>Join {slug}</h1>
      <Form
        className="panel"
        doing={`Joining ${slug}`}
        onSend={() =>
          client
            .room(orgRoom(slug))
            .perform('join', [code, name])
            .then(() => go(slug))
        }
      >
        <button className="primary">Join as {name}</button>
      </Form>
    </main>
  )
}
