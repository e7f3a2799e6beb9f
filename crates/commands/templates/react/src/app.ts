// The container: the rules of the list. The nodes run it, and the page uses it to show the effect of a call at once.
import type { MutationContext } from 'conflux'

export interface Todo {
  id: string
  text: string
  isDone: boolean
}

export interface State {
  todos: Todo[]
}

type Call = MutationContext<State>

export const initialState: State = { todos: [] }

/**
 * A mutation runs on the leader, on the newest state. It changes the state in place, or rejects the call.
 * Callers can send any JSON, so a mutation checks its arguments.
 */
export const mutations = {
  add({ state, reject }: Call, id: string, text: string) {
    if (typeof id !== 'string' || state.todos.some((todo) => todo.id === id))
      return reject('a new todo needs an id of its own')
    if (typeof text !== 'string' || text.trim() === '') return reject('a todo needs a text')
    if (state.todos.some((todo) => !todo.isDone && todo.text === text.trim()))
      return reject(`"${text.trim()}" is on the list already`)
    state.todos.push({ id, text: text.trim(), isDone: false })
  },

  complete({ state, reject }: Call, id: string, isDone: boolean) {
    const todo = state.todos.find((other) => other.id === id)
    if (!todo) return reject('this todo was removed')
    todo.isDone = Boolean(isDone)
  },

  clear({ state }: Call) {
    state.todos = state.todos.filter(({ isDone }) => !isDone)
  },
}

/** Holds in every state. `npm run sim` looks for a way to break it. */
export function invariant({ todos }: State): boolean {
  return new Set(todos.map(({ id }) => id)).size === todos.length
}

/** Makes up a call for `npm run sim`. */
export function sample({ random }: { random: () => number }): unknown[] {
  const id = String(Math.floor(random() * 20))
  const calls = [['add', id, `todo ${id}`], ['complete', id, random() < 0.7], ['clear']]
  return calls[Math.floor(random() * calls.length)]
}
