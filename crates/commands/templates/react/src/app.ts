// The container: the rules of the list. The nodes run it, and the page uses it to show the effect of a call at once.
import { createSlice, type PayloadAction } from '@reduxjs/toolkit'
import type { Context } from 'conflux'

export interface Todo {
  id: string
  text: string
  isDone: boolean
}

export interface State {
  todos: Todo[]
}

export const initialState: State = { todos: [] }

const slice = createSlice({
  name: 'todos',
  initialState,
  reducers: {
    added(state, { payload }: PayloadAction<{ id: string; text: string }>) {
      state.todos.push({ ...payload, isDone: false })
    },
    completed(state, { payload }: PayloadAction<{ id: string; isDone: boolean }>) {
      const todo = state.todos.find(({ id }) => id === payload.id)
      if (todo) todo.isDone = payload.isDone
    },
    cleared(state) {
      state.todos = state.todos.filter(({ isDone }) => !isDone)
    },
  },
})

/** The reducer runs on every node. It depends on nothing but its arguments. */
export const reduce = slice.reducer

/**
 * A method runs on the leader, on the newest state. It returns an action, returns `null` if there is nothing to do, or rejects.
 * Callers can send any JSON, so a method checks its arguments.
 */
export const methods = {
  add({ state, reject }: Context<State>, id: string, text: string) {
    if (typeof id !== 'string' || state.todos.some((todo) => todo.id === id))
      return reject('a new todo needs an id of its own')
    if (typeof text !== 'string' || text.trim() === '') return reject('a todo needs a text')
    if (state.todos.some((todo) => !todo.isDone && todo.text === text.trim()))
      return reject(`"${text.trim()}" is on the list already`)
    return slice.actions.added({ id, text: text.trim() })
  },

  complete({ state, reject }: Context<State>, id: string, isDone: boolean) {
    const todo = state.todos.find((other) => other.id === id)
    if (!todo) return reject('this todo was removed')
    return todo.isDone === Boolean(isDone) ? null : slice.actions.completed({ id, isDone: Boolean(isDone) })
  },

  clear({ state }: Context<State>) {
    return state.todos.some(({ isDone }) => isDone) ? slice.actions.cleared() : null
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
