import type { ConfluxError } from 'conflux/users'
import { usePerform, useView } from 'conflux/users/react'
import { useState } from 'react'

export function Table({ room }: { room: `poker/${string}` }) {
  const { value: table, status, error } = useView('table', [], { room })
  const join = usePerform('join', { room })
  const reveal = usePerform('reveal', { room })
  const restart = usePerform('restart', { room })
  const vote = usePerform('vote', {
    room,
    // The prediction shows the card at once. It is undone if the call fails.
    predict: (card) => ({
      table: (view) => ({
        ...view,
        players: view.players.map((player) => (player.isMe ? { ...player, card, hasVoted: true } : player)),
      }),
    }),
  })
  const [problem, setProblem] = useState('')
  const report = (call: Promise<void>) =>
    call.then(
      () => setProblem(''),
      // In development, conflux shows a bug over the page, and removes it when an edit has fixed the bug.
      ({ code, message }: ConfluxError) =>
        setProblem(import.meta.env.DEV && code === 'failed' ? '' : message),
    )

  if (error?.code === 'unauthorized')
    return (
      <main>
        <p role="status">Your sign-in is not valid any more. Reload the page, and sign in again.</p>
      </main>
    )
  if (!table)
    return (
      <main>
        <p role="status">{error?.message ?? 'Connecting…'}</p>
      </main>
    )
  const { cards, players, isRevealed } = table
  const me = players.find(({ isMe }) => isMe)
  const votes = players.filter(({ hasVoted }) => hasVoted)
  const points = votes.map(({ card }) => Number(card)).filter(Boolean)
  const average =
    points.length > 0 ? (points.reduce((sum, each) => sum + each) / points.length).toFixed(1) : 'unknown'
  const summary = isRevealed ? `The average is ${average}` : `${votes.length} of ${players.length} voted`

  return (
    <main>
      <section className="table">
        <ul>
          {players.map(({ name, card, hasVoted, isMe, isOnline }) => (
            <li key={name}>
              <span className={`card ${card ? 'face' : hasVoted ? 'back' : 'empty'}`}>
                {card ?? (hasVoted && '✓')}
              </span>
              <b>{name}</b>
              <small className={isOnline ? 'online' : 'away'}>
                {isMe ? 'you' : isOnline ? 'online' : 'away'}
              </small>
            </li>
          ))}
        </ul>
        <p role="status">
          {players.length > 0
            ? summary
            : 'Estimate a task together. Cards stay hidden until you reveal them.'}
        </p>
        {me &&
          (isRevealed ? (
            <button onClick={() => report(restart())}>Next round</button>
          ) : (
            <button onClick={() => report(reveal())} disabled={votes.length === 0}>
              Reveal
            </button>
          ))}
      </section>

      {me ? (
        <fieldset aria-label="Your card" disabled={isRevealed}>
          {cards.map((card) => (
            <button
              key={card}
              className="card face"
              aria-pressed={card === me.card}
              onClick={() => report(vote(card))}
            >
              {card}
            </button>
          ))}
        </fieldset>
      ) : (
        <form action={(form) => report(join(String(form.get('name'))))}>
          <input
            name="name"
            aria-label="Your name"
            placeholder="Your name"
            maxLength={20}
            required
            autoFocus
          />
          <button>Join</button>
        </form>
      )}
      <p role="alert">{status === 'offline' ? 'Reconnecting…' : problem}</p>
      <Invitation />
    </main>
  )
}

function Invitation() {
  const [isCopied, setIsCopied] = useState(false)
  async function copy() {
    await navigator.clipboard.writeText(location.href)
    setIsCopied(true)
  }
  return (
    <p>
      <label>
        Invite with this link{' '}
        <input readOnly value={location.href} onFocus={(event) => event.target.select()} />
      </label>{' '}
      {/* Browsers offer the clipboard only to HTTPS and localhost. */}
      {isSecureContext && <button onClick={copy}>{isCopied ? 'Copied' : 'Copy'}</button>}
    </p>
  )
}
