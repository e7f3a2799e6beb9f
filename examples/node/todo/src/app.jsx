import { useAction, useConflux, usePerform } from 'conflux/react'
import { useRef, useState } from 'react'
import { Item } from './item.jsx'
import { useWarningOnLeave } from './unsaved.js'

/** @typedef {import('../todo.js').Item} TodoItem */
/**
 * Performs a method, and resolves with whether it succeeded.
 *
 * @typedef {(name: keyof typeof import('../todo.js').methods, ...args: any[]) => Promise<boolean>} Attempt
 */

export function App() {
  const perform = usePerform()
  const [problem, setProblem] = useState('')
  const [pendingCount, setPendingCount] = useState(0)
  const heading = useRef(/** @type {HTMLHeadingElement | null} */ (null))
  useWarningOnLeave(pendingCount > 0)

  /** @type {Attempt} */
  const attempt = async (name, ...args) => {
    setProblem('')
    setPendingCount((count) => count + 1)
    try {
      await perform(name, args)
      return true
    } catch (/** @type {any} */ error) {
      setProblem(error.rejection?.message ?? error.message)
      return false
    } finally {
      setPendingCount((count) => count - 1)
    }
  }

  return (
    <main>
      <h1 ref={heading} tabIndex={-1}>
        To do
      </h1>
      <AddForm attempt={attempt} />
      <p className="problem" role="alert">
        {problem}
      </p>
      {/* The button that had the focus goes with the item. */}
      <List attempt={attempt} onRemove={() => heading.current?.focus()} />
    </main>
  )
}

/** @param {{ attempt: Attempt }} props */
function AddForm({ attempt }) {
  const [text, setText] = useState('')
  useWarningOnLeave(text !== '')

  const add = useAction(
    async () => {
      setText('')
      if (await attempt('add', crypto.randomUUID(), text)) return
      // A refused text comes back, in front of any text that the user has typed since.
      setText((typed) => [text, typed].filter(Boolean).join(', '))
    },
    { concurrent: true },
  )

  return (
    <form className="add" onSubmit={add.run}>
      <input
        aria-label="New item"
        placeholder="What is to do?"
        value={text}
        onChange={({ target }) => setText(target.value)}
      />
      <button type="submit">Add</button>
    </form>
  )
}

/** @param {{ attempt: Attempt, onRemove: () => void }} props */
function List({ attempt, onRemove }) {
  const items = useConflux(/** @param {TodoItem[]} state */ (state) => state)
  const done = items.filter(({ isDone }) => isDone).length

  // An action ignores the second click of a double click, which lands on the next item.
  const remove = useAction(
    /** @type {Attempt} */
    (name, ...args) => {
      onRemove()
      return attempt(name, ...args)
    },
    { concurrent: true },
  )

  return (
    <>
      <ul aria-label="Items">
        {items.map((item) => (
          <Item key={item.id} item={item} attempt={attempt} onRemove={() => remove.run('remove', item.id)} />
        ))}
      </ul>
      <footer>
        <p className="note" role="status">
          {items.length === 0 ? 'Nothing to do' : `${done} of ${items.length} done`}
        </p>
        {done > 0 && (
          <button type="button" onClick={() => remove.run('clear')}>
            Clear completed
          </button>
        )}
      </footer>
    </>
  )
}
