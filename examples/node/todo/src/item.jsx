import { useAction } from 'conflux/react'
import { useState } from 'react'
import { useWarningOnLeave } from './unsaved.js'

/** @param {{ item: import('./app.jsx').TodoItem, attempt: import('./app.jsx').Attempt, onRemove: () => void }} props */
export function Item({ item: { id, text, isDone }, attempt, onRemove }) {
  const [draft, setDraft] = useState(/** @type {string | null} */ (null))
  // The button that opens the form is gone meanwhile, and gets the focus back afterwards.
  const [wasEdited, setWasEdited] = useState(false)
  useWarningOnLeave(draft !== null && draft !== text)

  const end = () => {
    setDraft(null)
    setWasEdited(true)
  }
  const edit = useAction(() => setDraft(text))
  const complete = useAction(() => attempt('complete', id, !isDone), { concurrent: true })
  const rename = useAction(
    async () => {
      end()
      // A refused text opens the form again.
      if (!(await attempt('rename', id, draft))) setDraft((typed) => typed ?? draft)
    },
    { concurrent: true },
  )

  if (draft !== null) {
    return (
      <li>
        <form onSubmit={rename.run} onKeyDown={({ key }) => key === 'Escape' && end()}>
          <input
            aria-label={`New text for ${text}`}
            value={draft}
            onChange={({ target }) => setDraft(target.value)}
            autoFocus
          />
          <Button label="Save" icon="M5 12.5l4.5 4.5L19 7.5" type="submit" />
          <Button label="Cancel" icon="M6 6l12 12M18 6L6 18" onClick={end} />
        </form>
      </li>
    )
  }
  return (
    <li>
      <label>
        <input type="checkbox" checked={isDone} onChange={complete.run} />
        <span>{text}</span>
      </label>
      <Button
        label={`Rename ${text}`}
        icon="M4 20l1-4L16 5l3 3L8 19z"
        onClick={edit.run}
        autoFocus={wasEdited}
      />
      <Button label={`Remove ${text}`} icon="M5 7h14M10 7V4h4v3M7 7l1 13h8l1-13" onClick={onRemove} />
    </li>
  )
}

/** @param {{ label: string, icon: string } & import('react').ComponentProps<'button'>} props `icon`: the path of a drawing, 24 by 24 */
const Button = ({ label, icon, ...rest }) => (
  <button type="button" className="icon" aria-label={label} title={label} {...rest}>
    <svg viewBox="0 0 24 24" aria-hidden="true">
      <path d={icon} />
    </svg>
  </button>
)
