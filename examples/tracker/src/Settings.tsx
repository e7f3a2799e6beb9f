import { useState } from 'react'
import { INVITATION_DAYS, ROLES, type Role, hasRights, orgRoom } from '../rules.ts'
import { client } from './client.ts'
import { Avatar, Form, type Org, go, report } from './parts.tsx'

type Grantable = Exclude<Role, 'owner'>
const roleOptions = ROLES.filter((role) => role !== 'owner').map((role) => <option key={role}>{role}</option>)
const focus = (input: HTMLInputElement | null) => input?.focus()

export function Settings({ org }: { org: Org }) {
  const room = client.room(orgRoom(org.slug))
  const isAdmin = hasRights(org.role, 'admin')
  // The link of the newest invitation gets the focus, so that it is ready to be copied.
  const [newCode, setNewCode] = useState<string | null>(null)
  const invite = (role: Grantable) => room.perform('invite', [role]).then(setNewCode)
  const setRole = (user: string, role: Grantable | null) =>
    room.perform('setRole', [user, role]).catch(report)
  const addProject = (key: string, name: string) =>
    room.perform('addProject', [key, name]).then(() => go(`${org.slug}/${key}`))
  return (
    <div className="page">
      <h1>Settings</h1>
      {isAdmin && (
        <Form className="panel" onSend={({ key, name }) => addProject(key.toUpperCase(), name)}>
          <h2>New project</h2>
          <div className="line">
            <input className="grow" name="name" required aria-label="Name" placeholder="Website" />
            <input name="key" required size={6} maxLength={6} aria-label="Key" placeholder="WEB" />
            <button className="primary">Add</button>
          </div>
        </Form>
      )}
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
                  onChange={({ target }) => setRole(user, target.value as Grantable)}
                >
                  {roleOptions}
                </select>
                <button className="quiet" onClick={() => setRole(user, null)}>
                  Remove
                </button>
              </>
            ) : (
              <span className="tag">{role}</span>
            )}
          </div>
        ))}
      </section>
      {isAdmin && (
        <Form className="panel" onSend={({ role }) => invite(role as Grantable)}>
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
              <button
                type="button"
                className="quiet"
                onClick={() => room.perform('revoke', [code]).catch(report)}
              >
                Revoke
              </button>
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
