import { useAction, useView } from 'conflux/users/react'
import type { Role } from '../kinds/workspace-state.ts'
import { PUBLIC_CHANNEL, QUESTIONS_A_DAY, workspaceRoom } from '../rules.ts'
import { client, post } from './client.ts'
import { Avatar } from './parts.tsx'

export function Settings({ slug, caller, role }: { slug: string; caller: string; role: Role }) {
  const room = client.room(workspaceRoom(slug))
  const { value: members } = useView('members', [], { room: workspaceRoom(slug) })
  const { value: settings } = useView('settings', [], { room: workspaceRoom(slug) })
  // These three are concurrent, because one action serves all rows of a list.
  const setRole = useAction((user: string, to: Role) => room.perform('setRole', [user, to]), {
    label: 'change the role',
    concurrent: true,
  })
  const remove = useAction((user: string) => room.perform('remove', [user]), {
    label: 'remove the member',
    concurrent: true,
  })
  const revoke = useAction((code: string) => room.perform('revoke', [code]), {
    label: 'revoke the invitation',
    concurrent: true,
  })
  const invite = useAction((as: 'member' | 'admin') => room.perform('invite', [as]), {
    label: 'create an invitation',
  })
  const setPublic = useAction((to: boolean) => room.perform('setPublic', [to]), {
    label: 'change the public page',
  })
  const pay = useAction(
    async () => location.assign((await post<{ url: string }>(`/api/checkout/${slug}`)).url),
    { label: 'begin the payment' },
  )
  const leave = useAction(
    async () => {
      const isLast = members?.length === 1
      if (
        !confirm(
          isLast
            ? 'You are the last member. Erase this workspace?'
            : 'Leave this workspace? Your messages stay.',
        )
      )
        return
      await room.perform('remove', [caller])
      location.hash = ''
    },
    { label: 'leave the workspace' },
  )
  if (!members || !settings) return null
  const isOwner = role === 'owner'
  const isPro = settings.proUntil > Date.now()

  return (
    <div className="sheet">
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
                onChange={({ target }) => setRole.run(member.user, target.value as Role)}
              >
                {['member', 'admin', 'owner'].map((each) => (
                  <option key={each}>{each}</option>
                ))}
              </select>
            ) : (
              <span className="muted">{member.role}</span>
            )}
            {member.user === caller ? (
              <button disabled={leave.isPending} onClick={() => leave.run()}>
                Leave
              </button>
            ) : (
              role !== 'member' &&
              member.role !== 'owner' &&
              member.role !== role && <button onClick={() => remove.run(member.user)}>Remove</button>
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
                <button onClick={() => revoke.run(code)}>Revoke</button>
              </div>
            ))}
          <div className="row">
            <button className="primary" disabled={invite.isPending} onClick={() => invite.run('member')}>
              Invite a member
            </button>
            {isOwner && (
              <button disabled={invite.isPending} onClick={() => invite.run('admin')}>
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
            onChange={({ target }) => setPublic.run(target.checked)}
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
            <button className="primary" disabled={pay.isPending} onClick={() => pay.run()}>
              Buy 30 days of Pro
            </button>
          </div>
        )}
      </section>
    </div>
  )
}
