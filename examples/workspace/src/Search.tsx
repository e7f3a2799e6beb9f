import { useQuery } from 'conflux/users/react'
import { useState } from 'react'
import { workspaceRoom } from '../rules.ts'
import { Post } from './Channel.tsx'
import { reasonOf } from './Problems.tsx'

/** The address keeps the text, for a reload and for the way back from a result. */
export function Search({ slug, initial = '' }: { slug: string; initial?: string }) {
  const [text, setText] = useState(initial)
  function search(typed: string) {
    setText(typed)
    history.replaceState(null, '', `#/${slug}/~search/${encodeURIComponent(typed.toWellFormed())}`)
  }
  return (
    <div className="sheet">
      <input
        type="search"
        autoFocus
        value={text}
        maxLength={100}
        placeholder="Search all channels"
        aria-label="Search all channels"
        onChange={({ target }) => search(target.value)}
      />
      {text.trim() && (
        <div>
          <Results key={text} slug={slug} text={text.trim()} before={null} />
        </div>
      )}
    </div>
  )
}

/** A query runs once, so a search costs nothing while messages arrive. One that finds nothing continues with older messages. */
function Results({ slug, text, before }: { slug: string; text: string; before: number | null }) {
  const { value, error } = useQuery('search', [text, before], { room: workspaceRoom(slug) })
  const [wantsMore, setWantsMore] = useState(false)
  if (!value) return <p className="muted">{error ? reasonOf(error) : 'Searching…'}</p>
  return (
    <>
      {value.found.map((message) => (
        <Post key={message.id} slug={slug} message={message}>
          <a href={`#/${slug}/${message.channel.slice(1)}`}>{message.channel}</a>
        </Post>
      ))}
      {value.next === null ? (
        <p className="start muted">No more results.</p>
      ) : wantsMore || value.found.length === 0 ? (
        <Results slug={slug} text={text} before={value.next} />
      ) : (
        <button className="more" onClick={() => setWantsMore(true)}>
          Search older messages
        </button>
      )}
    </>
  )
}
