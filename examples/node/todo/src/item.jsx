import { useState } from 'react'

/** @param {{ item: import('./app.jsx').TodoItem, attempt: import('./app.jsx').Attempt, onRemove: () => void }} props */
export function Item({ item: { id, text, isDone }, attempt, onRemove }) {
  const [isEditing, setIsEditing] = useState(false)
  // The button that opens the form is gone meanwhile, and gets the focus back afterwards.
  const [wasEdited, setWasEdited] = useState(false)

  const end = () => {
    setIsEditing(false)
    setWasEdited(true)
  }

  if (isEditing) {
    return (
      <li>
        <form
          action={(data) => {
            end()
            attempt('rename', id, data.get('text'))
          }}
          onKeyDown={({ key }) => key === 'Escape' && end()}
        >
          <input name="text" aria-label={`New text for ${text}`} defaultValue={text} autoFocus />
          <Button label="Save" icon="M5 12.5l4.5 4.5L19 7.5" type="submit" />
          <Button label="Cancel" icon="M6 6l12 12M18 6L6 18" onClick={end} />
        </form>
      </li>
    )
  }
  return (
    <li>
      <label>
        <input type="checkbox" checked={isDone} onChange={() => attempt('complete', id, !isDone)} />
        <span>{text}</span>
      </label>
      <Button
        label={`Rename ${text}`}
        icon="M4 20l1-4L16 5l3 3L8 19z"
        onClick={() => setIsEditing(true)}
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
