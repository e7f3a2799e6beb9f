import type { ConfluxError } from 'conflux/users'
import { useAction, useDraft, usePerform, useView } from 'conflux/users/react'
import { useState } from 'react'

/** In development, conflux shows a bug over the page, and removes it when an edit has fixed the bug. */
const isShownByConflux = (error: Error) => import.meta.env.DEV && (error as ConfluxError).code === 'failed'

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
  // A draft survives a rejection and a reload.
  const ownName = useDraft('name')
  const enter = useAction(async () => {
    await join(ownName.text)
    ownName.clear()
  })
  // `useAction` ignores the second click of a double click, which would land on "Next round".
  const play = useAction((call: () => Promise<void>) => call(), { concurrent: true })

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
  const problem = me ? play.error : (enter.error ?? play.error)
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
            <button onClick={() => play.run(restart)}>Next round</button>
          ) : (
            <button onClick={() => play.run(reveal)} disabled={votes.length === 0}>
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
              onClick={() => play.run(() => vote(card))}
            >
              {card}
            </button>
          ))}
        </fieldset>
      ) : (
        <form onSubmit={enter.run}>
          <input
            name="name"
            aria-label="Your name"
            placeholder="Your name"
            value={ownName.text}
            onChange={({ target }) => ownName.set(target.value)}
            maxLength={20}
            required
            autoFocus
          />
          <button disabled={enter.isPending}>Join</button>
        </form>
      )}
      <p role="alert">
        {status === 'offline' && 'Reconnecting… '}
        {problem && !isShownByConflux(problem) && problem.message}
      </p>
      <Invitation />
    </main>
  )
}

function Invitation() {
  const [isCopied, setIsCopied] = useState(false)
  const copy = useAction(async () => {
    setIsCopied(false)
    await navigator.clipboard.writeText(location.href)
    setIsCopied(true)
  })
  return (
    <div className="invitation">
      <label>
        Invite with this link{' '}
        <input readOnly value={location.href} onFocus={(event) => event.target.select()} />
      </label>
      {/* Browsers offer the clipboard only to HTTPS and localhost. */}
      {isSecureContext && <button onClick={copy.run}>{isCopied ? 'Copied' : 'Copy'}</button>}
      {copy.error && <p role="alert">The browser has refused. Copy the link from its field.</p>}
    </div>
  )
}
