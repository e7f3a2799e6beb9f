import { useAction, useClient, usePerform, useView } from 'conflux/users/react'
import { useEffect, useRef, useState } from 'react'
import type { views } from '../table.ts'
import { SEATS_MAX, SUITS, fits, isEight, suitOf, tableRoom } from '../rules.ts'
import type { Card, Suit } from '../rules.ts'
import { Back, Face, SUIT_NAMES, SYMBOLS, nameOf } from './Card.tsx'
import { titleOf } from './Lobby.tsx'
import type { Attempt } from './main.tsx'
import { SitForm } from './SitForm.tsx'

type View = ReturnType<typeof views.table>
type Game = NonNullable<View['game']>

const MOVES = {
  dealt: 'dealt',
  played: 'played the',
  drew: 'drew a card',
  passed: 'passed',
  missed: 'ran out of time',
  left: 'left',
}
const DELIVERIES = {
  pending: 'Saving the result…',
  saved: 'The result is saved.',
  failed: 'The result may not have been saved.',
}

/** Shows a play at once. The cluster's view replaces the prediction, also if the play is rejected. */
const predictPlay = (card: Card, suit: Suit) => ({
  table: (view: View): View => ({
    ...view,
    hand: view.hand.filter((one) => one !== card),
    seats: view.seats.map((seat) => (seat.isMe ? { ...seat, cards: seat.cards - 1, hasTurn: false } : seat)),
    game: view.game && { ...view.game, top: card, suit },
  }),
})

export function Table({ name: tableName, attempt }: { name: string; attempt: Attempt }) {
  const room = tableRoom(tableName)
  const table = useClient().room(room)
  const { value: view, error: refusal } = useView('table', [], { room })
  const play = usePerform('play', { room, predict: predictPlay })
  if (!view)
    return (
      <main>
        <p role="status">{refusal?.message ?? 'Loading…'}</p>
      </main>
    )

  const { seats, hand, game, result, spectators } = view
  const me = seats.find((seat) => seat.isMe)
  const hasFreeSeat = !game && seats.length < SEATS_MAX
  const drawOrPass = () => attempt(() => (game?.hasDrawn ? table.perform('pass') : table.perform('draw')))

  return (
    <main>
      <div className="heading">
        <h1 className="title">{titleOf(tableName)}</h1>
        {spectators > 0 && <span className="muted">{spectators} watching</span>}
        {me && (
          <button onClick={() => attempt(() => table.perform('leave'))}>
            {game ? 'Give up' : 'Stand up'}
          </button>
        )}
      </div>
      <section className="felt table">
        <ul className="seats" aria-label="Players">
          {seats.map((seat, i) => (
            <Seat key={i} seat={seat} game={game} />
          ))}
        </ul>
        {game ? (
          <div className="piles">
            <button className="stock" aria-disabled={!me?.hasTurn} onClick={drawOrPass}>
              <Back />
              <span className="label">
                {me?.hasTurn ? (game.hasDrawn ? 'Pass' : 'Draw') : `${game.stock} left`}
              </span>
            </button>
            <div className="pile">
              <Face key={game.top} card={game.top} />
              <span className="label">
                {SYMBOLS[game.suit]} {SUIT_NAMES[game.suit]}
              </span>
            </div>
          </div>
        ) : (
          <div className="panel">
            {result ? (
              <Result result={result} />
            ) : (
              <>
                <h2>{seats.length < 2 ? 'Waiting for players' : 'Ready to deal'}</h2>
                <p>Send this page’s address to a friend.</p>
              </>
            )}
            {!me && hasFreeSeat && (
              <SitForm label="Take a seat" onSit={(name) => attempt(() => table.perform('sit', [name]))} />
            )}
            {me && (
              <div className="buttons">
                <button
                  className="primary"
                  disabled={seats.length < 2}
                  onClick={() => attempt(() => table.perform('deal'))}
                >
                  {result ? 'Deal again' : 'Deal'}
                </button>
                <button disabled={!hasFreeSeat} onClick={() => attempt(() => table.perform('addBot'))}>
                  Add a bot
                </button>
              </div>
            )}
          </div>
        )}
        <p role="status" className="news">
          {game && (
            <>
              {game.last.name} {MOVES[game.last.did]}
              {game.last.card && ` ${nameOf(game.last.card)}`}. {me?.hasTurn && <strong>Your turn.</strong>}
            </>
          )}
        </p>
        {game && me && (
          <Hand
            hand={hand}
            game={game}
            hasTurn={me.hasTurn}
            onPlay={(card, suit) => void attempt(() => play(card, suit))}
          />
        )}
        {game && !me && <p>You are watching. You can take a seat after this game.</p>}
      </section>
    </main>
  )
}

function Seat({ seat, game }: { seat: View['seats'][number]; game: Game | null }) {
  const notes = [
    seat.isMe && 'you',
    seat.isBot && 'bot',
    seat.isAway && 'away',
    game && count(seat.cards, 'card'),
    seat.wins > 0 && count(seat.wins, 'win'),
  ]
  return (
    <li className={seat.isAway ? 'seat away' : 'seat'} aria-current={seat.hasTurn}>
      {game && (
        <span className="backs">
          {Array.from({ length: Math.min(seat.cards, 8) }, (_, i) => (
            <Back key={i} />
          ))}
        </span>
      )}
      <strong>{seat.name}</strong>
      <small>{notes.filter(Boolean).join(' · ') || 'ready'}</small>
      {game && seat.hasTurn && <Clock key={game.turnEndsAt} game={game} />}
    </li>
  )
}

const count = (number: number, noun: string) => `${number} ${noun}${number === 1 ? '' : 's'}`

/** The bar is only a display. The cluster's timer ends the turn. */
function Clock({ game: { turnMs, turnEndsAt } }: { game: Game }) {
  const [used] = useState(() => Math.max(0, turnMs - (turnEndsAt - Date.now())))
  return <span className="clock" style={{ animationDuration: `${turnMs}ms`, animationDelay: `${-used}ms` }} />
}

function Hand({
  hand,
  game,
  hasTurn,
  onPlay,
}: {
  hand: Card[]
  game: Game
  hasTurn: boolean
  onPlay: (card: Card, suit: Suit) => void
}) {
  const [eight, setEight] = useState<Card | null>(null)
  const dialog = useRef<HTMLDialogElement>(null)
  const cards = useRef<HTMLDivElement>(null)
  const isPlayable = (card: Card) => hasTurn && fits(card, game.top, game.suit)

  useEffect(() => {
    if (!hasTurn) dialog.current?.close()
    // A played card takes the keyboard's focus with it.
    else if (document.activeElement === document.body)
      cards.current?.querySelector<HTMLElement>('[aria-disabled=false]')?.focus({ preventScroll: true })
  }, [hasTurn, dialog, cards])

  const choose = useAction((card: Card) => {
    if (!isEight(card)) return onPlay(card, suitOf(card))
    setEight(card)
    dialog.current?.showModal()
  })
  // The dialog opens under the pointer, so the second click on an eight must not answer it.
  const answer = useAction((suit: Suit | null) => {
    dialog.current?.close()
    if (eight && suit) onPlay(eight, suit)
  })

  return (
    <>
      <div ref={cards} className="hand" role="group" aria-label="Your hand" data-turn={hasTurn}>
        {hand.map((card) => (
          <button
            key={card}
            aria-disabled={!isPlayable(card)}
            onClick={() => isPlayable(card) && choose.run(card)}
          >
            <Face card={card} />
          </button>
        ))}
      </div>
      <dialog ref={dialog} aria-label="Choose a suit">
        <h2>Choose a suit</h2>
        <div className="suits">
          {SUITS.map((suit) => (
            <button
              key={suit}
              data-suit={suit}
              aria-label={SUIT_NAMES[suit]}
              onClick={() => answer.run(suit)}
            >
              {SYMBOLS[suit]}
            </button>
          ))}
          <button onClick={() => answer.run(null)}>Cancel</button>
        </div>
      </dialog>
    </>
  )
}

function Result({ result: { scores, delivery } }: { result: NonNullable<View['result']> }) {
  const winner = scores.find((score) => score.isWinner)
  return (
    <div role="status">
      <h2>{winner ? (winner.isMe ? 'You win!' : `${winner.name} wins!`) : 'The game was abandoned'}</h2>
      <table>
        <thead>
          <tr>
            <th>Player</th>
            <th>Penalty</th>
          </tr>
        </thead>
        <tbody>
          {scores
            .toSorted((a, b) => a.points - b.points)
            .map(({ name, points }, i) => (
              <tr key={i}>
                <td>{name}</td>
                <td>{points}</td>
              </tr>
            ))}
        </tbody>
      </table>
      <p className="muted">{DELIVERIES[delivery]}</p>
    </div>
  )
}
