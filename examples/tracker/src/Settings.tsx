import { useDraft } from 'conflux/users/react'
import { useState } from 'react'
import { INVITATION_DAYS, ROLES, type Role, hasRights, orgRoom } from '../rules.ts'
import { client, failures } from './client.ts'
import { Unsent, bind } from './drafts.tsx'
import { Avatar, Button, Form, type Org, go } from './parts.tsx'

type Grantable = Exclude<Role, 'owner'>
const roleOptions = ROLES.filter((role) => role !== 'owner').map((role) => <option key={role}>{role}</option>)
const focus = (input: HTMLInputElement | null) => input?.focus()

export const projectKeys = (slug: string) => [`name of a new project ${slug}`, `key of a new project ${slug}`]

function NewProject({ slug }: { slug: string }) {
  const [nameKey, keyKey] = projectKeys(slug)
  const drafts = { name: useDraft(nameKey), key: useDraft(keyKey) }
  async function add(key: string, name: string) {
    await client.room(orgRoom(slug)).perform('addProject', [key, name])
    go(`${slug}/${key}`)
  }
  return (
    <Form
      className="panel"
      doing="Adding the project"
      drafts={Object.values(drafts)}
      onSend={({ key, name }) => add(key.toUpperCase(), name)}
    >
      <h2>New project</h2>
      <div className="line">
        <input
          className="grow"
          name="name"
          required
          aria-label="Name"
          placeholder="Website"
          {...bind(drafts.name)}
        />
        <input
          name="key"
          required
          size={6}
          maxLength={6}
          aria-label="Key"
          placeholder="WEB"
          {...bind(drafts.key)}
        />
        <button className="primary">Add</button>
      </div>
    </Form>
  )
}

export function Settings({ org }: { org: Org }) {
  const room = client.room(orgRoom(org.slug))
  const isAdmin = hasRights(org.role, 'admin')
  // The link of the newest invitation gets the focus, so that it is ready to be copied.
  const [newCode, setNewCode] = useState<string | null>(null)
  const invite = (role: Grantable) => room.perform('invite', [role]).then(setNewCode)
  const setRole = (user: string, role: Grantable | null) => room.perform('setRole', [user, role])
  return (
    <div className="page">
      <h1>Settings</h1>
      {isAdmin ? <NewProject slug={org.slug} /> : <Unsent keys={projectKeys(org.slug)} />}
      <section className="panel">
        <h2>Members</h2>
        {Object.entries(org.members).map(([user, { name, role }]) => (
          <div className="line" key={user}>
            <Avatar org={org} user={user} />
            <span className="grow">{name}</span>
            {isAdmin && role !== 'owner' ? (
              <>
                <select
                  aria-label={`Role of ${name}`}
                  value={role}
                  onChange={({ target }) =>
                    failures.attempt(`Changing the role of ${name}`, () =>
                      setRole(user, target.value as Grantable),
                    )
                  }
                >
                  {roleOptions}
                </select>
                <Button className="quiet" doing={`Removing ${name}`} onPress={() => setRole(user, null)}>
                  Remove
                </Button>
              </>
            ) : (
              <span className="tag">{role}</span>
            )}
          </div>
        ))}
      </section>
      {isAdmin && (
        <Form
          className="panel"
          doing="Creating the invitation"
          onSend={({ role }) => invite(role as Grantable)}
        >
          <h2>Invitations</h2>
          {Object.entries(org.invitations).map(([code, { role, expires }]) => (
            <div className="line" key={code}>
              <input
                className="grow"
                readOnly
                ref={code === newCode ? focus : undefined}
                aria-label="Link of the invitation"
                value={new URL(`#/${org.slug}/join/${code}`, location.href).href}
                onFocus={({ target }) => target.select()}
              />
              <span className="tag">{expires > Date.now() ? role : 'expired'}</span>
              <Button
                className="quiet"
                doing="Revoking the invitation"
                onPress={() => room.perform('revoke', [code])}
              >
                Revoke
              </Button>
            </div>
          ))}
          <div className="line">
            <small className="grow">Each link admits one person, within {INVITATION_DAYS} days.</small>
            <select name="role" aria-label="Role" defaultValue="member">
              {roleOptions}
            </select>
            <button className="primary">Invite</button>
          </div>
        </Form>
      )}
    </div>
  )
}
