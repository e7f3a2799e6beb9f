import { useClient, useView } from 'conflux/users/react'
import type { Role } from '../kinds/workspace-state.ts'
import { PUBLIC_CHANNEL, QUESTIONS_A_DAY, workspaceRoom } from '../rules.ts'
import { Avatar, useAttempt, usePost } from './parts.tsx'

export function Settings({ slug, caller, role }: { slug: string; caller: string; role: Role }) {
  const room = useClient().room(workspaceRoom(slug))
  const post = usePost()
  const { value: members } = useView('members', [], { room: workspaceRoom(slug) })
  const { value: settings } = useView('settings', [], { room: workspaceRoom(slug) })
  const { attempt, alert } = useAttempt()
  if (!members || !settings) return null
  const isOwner = role === 'owner'
  const isPro = settings.proUntil > Date.now()
  const pay = async () => location.assign((await post<{ url: string }>(`/api/checkout/${slug}`)).url)

  async function leave() {
    if (
      !confirm(
        members?.length === 1
          ? 'You are the last member. Erase this workspace?'
          : 'Leave this workspace? Your messages stay.',
      )
    )
      return
    await room.perform('remove', [caller])
    location.hash = ''
  }

  return (
    <div className="sheet">
      {alert}
      <section className="card">
        <h2>People</h2>
        {members.map((member) => (
          <div key={member.user} className="row member">
            <Avatar name={member.name} />
            <span className="grow">
              {member.name}{' '}
              {member.isHere && <span className="here" role="img" aria-label="online" title="online" />}
            </span>
            {isOwner && member.user !== caller ? (
              <select
                value={member.role}
                aria-label={`Role of ${member.name}`}
                onChange={({ target }) =>
                  attempt(() => room.perform('setRole', [member.user, target.value as Role]))
                }
              >
                {['member', 'admin', 'owner'].map((each) => (
                  <option key={each}>{each}</option>
                ))}
              </select>
            ) : (
              <span className="muted">{member.role}</span>
            )}
            {member.user === caller ? (
              <button onClick={() => attempt(leave)}>Leave</button>
            ) : (
              role !== 'member' &&
              member.role !== 'owner' &&
              member.role !== role && (
                <button onClick={() => attempt(() => room.perform('remove', [member.user]))}>Remove</button>
              )
            )}
          </div>
        ))}
      </section>
      {role !== 'member' && (
        <section className="card">
          <h2>Invitations</h2>
          <p className="muted">A link admits one person, and lasts for a week.</p>
          {settings.invitations
            .filter(({ until }) => until > Date.now())
            .map(({ code, role: granted }) => (
              <div key={code} className="row">
                <input
                  readOnly
                  className="invitation"
                  value={`${location.origin}/#/${slug}/~join/${code}`}
                  aria-label="Link"
                  onFocus={({ target }) => target.select()}
                />
                <span className="muted">{granted}</span>
                <button onClick={() => attempt(() => room.perform('revoke', [code]))}>Revoke</button>
              </div>
            ))}
          <div className="row">
            <button className="primary" onClick={() => attempt(() => room.perform('invite', ['member']))}>
              Invite a member
            </button>
            {isOwner && (
              <button onClick={() => attempt(() => room.perform('invite', ['admin']))}>
                Invite an admin
              </button>
            )}
          </div>
        </section>
      )}
      <section className="card">
        <h2>Public page</h2>
        <label className="row">
          <input
            type="checkbox"
            checked={settings.isPublic}
            disabled={!isOwner}
            onChange={({ target }) => attempt(() => room.perform('setPublic', [target.checked]))}
          />
          Show {PUBLIC_CHANNEL} to everyone
        </label>
        {settings.isPublic && (
          <a href={`/w/${slug}`}>
            {location.host}/w/{slug}
          </a>
        )}
      </section>
      <section className="card">
        <h2>
          {isPro
            ? `Pro until ${new Date(settings.proUntil).toLocaleDateString(undefined, { dateStyle: 'long' })}`
            : 'Free plan'}
        </h2>
        <p className="muted">
          The bot answers {QUESTIONS_A_DAY.free} questions a day for free, and {QUESTIONS_A_DAY.pro} with Pro.
        </p>
        {isOwner && (
          <div className="row">
            <button className="primary" onClick={() => attempt(pay)}>
              Buy 30 days of Pro
            </button>
          </div>
        )}
      </section>
    </div>
  )
}
