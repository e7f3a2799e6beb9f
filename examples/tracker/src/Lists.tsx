// The lists that span all projects of an organisation.

import { usePages, useView } from 'conflux/users/react'
import { useState } from 'react'
import type { Found } from '../kinds/org.ts'
import { orgRoom } from '../rules.ts'
import { Avatar, More, type Org, Pending, PriorityTag, STATUS_NAMES } from './parts.tsx'

function Rows({ org, rows, empty }: { org: Org; rows: readonly Found[]; empty: string }) {
  if (rows.length === 0) return <p className="note">{empty}</p>
  return (
    <div className="rows">
      {rows.map(({ key, id, title, status, priority, assignee }) => (
        <a key={`${key}-${id}`} href={`#/${org.slug}/${key}/${id}`}>
          <i className={`dot ${status}`} title={STATUS_NAMES[status]} />
          <small className="name">
            {key}-{id}
          </small>
          <span className="grow">{title}</span>
          <PriorityTag priority={priority} />
          <Avatar org={org} user={assignee} />
        </a>
      ))}
    </div>
  )
}

export function Mine({ org }: { org: Org }) {
  const issues = usePages('mine', [], { room: orgRoom(org.slug) })
  return (
    <div className="page">
      <h1>My issues</h1>
      {issues.value ? (
        <Rows org={org} rows={issues.value} empty="No open issue is assigned to you." />
      ) : (
        <Pending of={issues} />
      )}
      <More of={issues} />
    </div>
  )
}

function Results({ org, words }: { org: Org; words: string }) {
  const found = useView('search', [words], { room: orgRoom(org.slug) })
  // The last results stay while those for new words load, so that the list does not flicker.
  const [rows, setRows] = useState(found.value)
  if (found.status !== 'loading' && found.value !== rows) setRows(found.value)
  // Ranking visits every match, so a word that most issues have can exceed the time limit of a select.
  if (found.error?.reason === 'limit')
    return <p className="note">The search took too long. Add another word.</p>
  return rows ? (
    <Rows org={org} rows={rows} empty="No issue has all of these words." />
  ) : (
    <Pending of={found} />
  )
}

export function Search({ org }: { org: Org }) {
  // The browser's history keeps the words for a reload, and for the way back from an issue.
  const [words, setWords] = useState<string>(history.state?.words ?? '')
  function change(typed: string) {
    setWords(typed)
    history.replaceState({ words: typed }, '')
  }
  return (
    <div className="page">
      <h1>Search</h1>
      <input
        type="search"
        autoFocus
        maxLength={200}
        aria-label="Search"
        placeholder="Words, or a name such as WEB-1"
        value={words}
        onChange={({ target }) => change(target.value)}
      />
      {words.trim() && <Results org={org} words={words.trim()} />}
    </div>
  )
}
