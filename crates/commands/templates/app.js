// A todo list that several nodes agree on.
//
//   conflux dev app.js                then:  add "buy milk"    done 1    :state
//   conflux check app.js lines.txt    looks for what would make nodes differ
//   conflux sim app.js                runs whole clusters of it under faults, in simulated time

/**
 * @typedef {{ id: number, title: string, done: boolean }} Todo
 * @typedef {{ next: number, todos: Todo[] }} State
 */

/** @type {State} */
export const initialState = { next: 1, todos: [] }

/**
 * The functions that clients can call. A mutation runs on the leader, on the newest state. It checks the call, and then
 * changes the state in place. If it rejects the call, nothing changes. The caller gets the value that it returns.
 *
 * @type {import('./conflux').Mutations<State>}
 */
export const mutations = {
  add({ state, reject }, /** @type {string} */ title) {
    if (typeof title !== 'string' || title.trim() === '')
      reject('a todo needs a title, as in: add "buy milk"')
    if (state.todos.some((todo) => !todo.done && todo.title === title))
      reject(`"${title}" is on the list already`)
    const id = state.next
    state.next += 1
    state.todos.push({ id, title, done: false })
    return id
  },

  done({ state, reject }, /** @type {number} */ id) {
    const todo = state.todos.find((todo) => todo.id === id)
    if (!todo) return reject(`there is no todo ${id}`)
    todo.done = true
  },

  clear({ state }) {
    state.todos = state.todos.filter((todo) => !todo.done)
  },
}

/**
 * Makes a call up, for `conflux sim`.
 *
 * @type {import('./conflux').Sample}
 */
export function sample({ random }) {
  const id = Math.ceil(random() * 20)
  const name = ['add', 'add', 'done', 'clear'][Math.floor(random() * 4)]
  return name === 'add' ? [name, `todo ${id}`] : name === 'done' ? [name, id] : [name]
}

/**
 * What must hold in every state; `conflux sim` looks for a way to break it.
 *
 * @type {import('./conflux').Invariant<State>}
 */
export function invariant(state) {
  const ids = state.todos.map((todo) => todo.id)
  return new Set(ids).size === ids.length && ids.every((id) => id < state.next)
}
