import { useClient, useView } from 'conflux/users/react'
import { LOBBY, SEATS_MAX, tableRoom } from '../rules.ts'
import { Face } from './Card.tsx'
import type { Attempt } from './main.tsx'
import { SitForm } from './SitForm.tsx'

const COLORS = ['amber', 'coral', 'golden', 'indigo', 'ivory', 'jade', 'ruby', 'silver']
const ANIMALS = ['badger', 'falcon', 'fox', 'heron', 'lynx', 'otter', 'panda', 'walrus']

/** A name is random, so that a late call for a closed table does not reach a new one. */
function newTableName() {
  const [color, animal, suffix] = crypto.getRandomValues(new Uint32Array(3))
  return `${COLORS[color % COLORS.length]}-${ANIMALS[animal % ANIMALS.length]}-${suffix.toString(36)}`
}

export const titleOf = (room: string) => room.split('-').slice(0, 2).join(' ')

export function Lobby({ attempt }: { attempt: Attempt }) {
  const client = useClient()
  const { value: tables, error } = useView('lobby', [], { room: LOBBY })

  async function openTable(name: string) {
    const room = newTableName()
    await client.room(tableRoom(room)).perform('sit', [name])
    location.hash = room
  }

  return (
    <main>
      <section className="felt welcome">
        <div className="fan" aria-hidden>
          {(['8S', '8H', '8C', '8D'] as const).map((card) => (
            <Face key={card} card={card} />
          ))}
        </div>
        <div>
          <h1>Be the first to empty your hand</h1>
          <p>
            Match the top card’s suit or rank. Eights are wild, and choose the next suit. If nothing fits,
            draw a card.
          </p>
          <SitForm label="Open a table" onSit={(name) => attempt(() => openTable(name))} />
        </div>
      </section>
      <h2>Tables</h2>
      {error && (
        <p role="alert" className="error">
          {error.message}
        </p>
      )}
      {tables?.length === 0 && (
        <p className="muted">No table is open. Open one, and play with friends or bots.</p>
      )}
      <ul className="tables">
        {tables
          ?.toSorted((a, b) => a.room.localeCompare(b.room))
          .map(({ room, players, isPlaying }) => (
            <li key={room}>
              <a href={`#${room}`}>
                <strong className="title">{titleOf(room)}</strong>
                <span className="muted">{players.join(', ')}</span>
                <b>{isPlaying || players.length === SEATS_MAX ? 'Watch' : 'Join'}</b>
              </a>
            </li>
          ))}
      </ul>
    </main>
  )
}
