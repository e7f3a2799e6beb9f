import { useCaller, useView } from 'conflux/users/react'
import { DAY, keyOf, slugOf } from '../rules.ts'
import { Pending, sizeOf } from './parts.tsx'

const dateOf = (day: number) =>
  new Date(day * DAY).toLocaleDateString([], { month: 'short', day: 'numeric', timeZone: 'UTC' })

function Days() {
  const days = useView('days', [], { room: 'site' })
  if (!days.value) return <Pending of={days} />
  if (days.value.length === 0) return <p className="note">There are no issues yet.</p>
  const counts = new Map(days.value.map(({ day, issues }) => [day, issues]))
  const first = Math.max(...counts.keys()) - 29
  const most = Math.max(...counts.values())
  return (
    <>
      <div className="chart">
        {Array.from({ length: 30 }, (_, nth) => first + nth).map((day) => (
          <i
            key={day}
            title={`${dateOf(day)}: ${counts.get(day) ?? 0}`}
            style={{ height: `${((counts.get(day) ?? 0) / most) * 100}%` }}
          />
        ))}
      </div>
      <div className="line">
        <small className="grow">{dateOf(first)}</small>
        <small>{dateOf(first + 29)}</small>
      </div>
    </>
  )
}

function Largest() {
  const largest = useView('largest', [], { room: 'site' })
  return (
    largest.value?.map(({ room, issues }, _, [top]) => (
      <div className="bar" key={room}>
        <span>
          {slugOf(room)}/{keyOf(room)}
        </span>
        <i style={{ width: `${(issues / top.issues) * 100}%` }} />
        <small>{issues.toLocaleString()}</small>
      </div>
    )) ?? <Pending of={largest} />
  )
}

export function Statistics() {
  const sizes = useView('sizes', [], { room: 'site' })
  const caller = useCaller()
  const row = sizes.value?.[0]
  return (
    <main className="centre wide">
      <h1>Statistics</h1>
      {row ? (
        <>
          <div className="figures">
            {Object.entries({
              Organisations: row.orgs,
              Users: row.users,
              Projects: row.projects,
              Issues: row.issues,
              Attachments: sizeOf(row.bytes),
            }).map(([name, value]) => (
              <div className="panel" key={name}>
                <small>{name}</small>
                <b>{value.toLocaleString()}</b>
              </div>
            ))}
          </div>
          <section className="panel">
            <h2>New issues by day</h2>
            <Days />
          </section>
          <section className="panel">
            <h2>Largest projects</h2>
            <Largest />
          </section>
        </>
      ) : (
        <Pending of={sizes} />
      )}
      {sizes.error?.code === 'rejected' && (
        <p className="panel">
          An operator can make you the owner:{' '}
          <code>npx conflux perform --room site appoint '"{caller}"'</code>
        </p>
      )}
      <a href="#/">Your organisations</a>
    </main>
  )
}
