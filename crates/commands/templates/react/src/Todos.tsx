import { useAction, useConflux, useDraft, usePerform } from 'conflux/react'

export function Todos() {
  const todos = useConflux((state) => state.todos)
  const perform = usePerform()
  const draft = useDraft('todo')
  const open = todos.filter(({ isDone }) => !isDone).length

  // `useAction` ignores the second click of a double click, and keeps the error. The store takes back the effect of a failed call.
  const change = useAction((call: () => Promise<unknown>) => call(), { concurrent: true })
  const add = useAction(
    async () => {
      const { text } = draft
      draft.clear()
      try {
        // The page chooses the id, so the todo has the same one before and after the commit.
        await perform('add', [crypto.randomUUID(), text])
      } catch (error) {
        draft.set((typed) => `${text} ${typed}`.trim())
        throw error
      }
    },
    { concurrent: true },
  )

  return (
    <main>
      <h1>Todos</h1>
      <form onSubmit={add.run}>
        <input
          aria-label="New todo"
          placeholder="What needs to be done?"
          value={draft.text}
          onChange={({ target }) => draft.set(target.value)}
          required
        />
        <button>Add</button>
      </form>
      <p role="alert">{(add.error ?? change.error)?.message}</p>
      <ul>
        {todos.map((todo) => (
          <li key={todo.id}>
            <label>
              <input
                type="checkbox"
                checked={todo.isDone}
                onChange={({ target }) => change.run(() => perform('complete', [todo.id, target.checked]))}
              />
              <span>{todo.text}</span>
            </label>
          </li>
        ))}
      </ul>
      <footer>
        <span>{open} open. Open this page in a second window.</span>
        <button disabled={open === todos.length} onClick={() => change.run(() => perform('clear'))}>
          Clear completed
        </button>
      </footer>
    </main>
  )
}
