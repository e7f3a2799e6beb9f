import { useConflux, usePerform } from 'conflux/react'
import { useState, type SyntheticEvent } from 'react'

export function Todos() {
  const todos = useConflux((state) => state.todos)
  const perform = usePerform()
  const [text, setText] = useState('')
  const [problem, setProblem] = useState('')
  const open = todos.filter(({ isDone }) => !isDone).length

  /** Shows why a call was rejected. The store takes its effect back by itself. */
  function report(performing: Promise<unknown>) {
    setProblem('')
    performing.catch((error: Error) => setProblem(error.message))
  }

  function add(event: SyntheticEvent) {
    event.preventDefault()
    // The page chooses the id, so the todo has the same one before and after the commit.
    report(perform('add', [crypto.randomUUID(), text]))
    setText('')
  }

  return (
    <main>
      <h1>Todos</h1>
      <form onSubmit={add}>
        <input
          aria-label="New todo"
          placeholder="What needs to be done?"
          value={text}
          onChange={({ target }) => setText(target.value)}
        />
        <button>Add</button>
      </form>
      <p role="alert">{problem}</p>
      <ul>
        {todos.map((todo) => (
          <li key={todo.id}>
            <label>
              <input
                type="checkbox"
                checked={todo.isDone}
                onChange={({ target }) => report(perform('complete', [todo.id, target.checked]))}
              />
              <span>{todo.text}</span>
            </label>
          </li>
        ))}
      </ul>
      <footer>
        <span>{open} open. Open this page in a second window.</span>
        <button disabled={open === todos.length} onClick={() => report(perform('clear'))}>
          Clear completed
        </button>
      </footer>
    </main>
  )
}
