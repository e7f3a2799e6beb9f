import { useView } from 'conflux/users/react'
import { orgRoom, slugOf } from '../rules.ts'
import { client } from './client.ts'
import { Form, Pending, go } from './parts.tsx'

const NameField = () => <label>Your name <input name="name" required maxLength={40} placeholder="Anna" /></label>

async function create({ name, orgName, slug }: Record<string, string>) {
  await client.room(orgRoom(slug)).perform('create', [orgName, name])
  go(`${slug}/settings`)
}

export function Home() {
  const orgs = useView('myOrgs', [], { room: 'site' })
  return (
    <main className="centre">
      <h1>Tracker</h1>
      {!orgs.value && <Pending of={orgs} />}
      <div className="rows">
        {orgs.value?.map(({ room, name, role }) => <a key={room} href={`#/${slugOf(room)}`}><span className="grow">{name}</span><span className="tag">{role}</span></a>)}
      </div>
      <Form className="panel" onSend={create}>
        <h2>New organisation</h2>
        <NameField />
        <label>Name of the organisation <input name="orgName" required maxLength={60} placeholder="Acme" /></label>
        <label>Address <input name="slug" required maxLength={30} autoCapitalize="none" placeholder="acme" /></label>
        <button className="primary">Create</button>
      </Form>
      <a href="#/~statistics">Statistics of the site</a>
    </main>
  )
}

export function Join({ slug, code }: { slug: string, code: string }) {
  return (
    <main className="centre">
      <h1>Join {slug}</h1>
      <Form className="panel" onSend={({ name }) => client.room(orgRoom(slug)).perform('join', [code, name]).then(() => go(slug))}>
        <NameField />
        <button className="primary">Join</button>
      </Form>
    </main>
  )
}
