/// <reference types="vite/client" />
import { connect } from 'conflux/client'
import { createRoot } from 'react-dom/client'
import { Provider, useDispatch, useSelector } from 'react-redux'
import * as todo from '../todo.js'

const token = new URLSearchParams(location.hash.slice(1)).get('token') ?? undefined
const store = connect(import.meta.env.VITE_NODES.split(','), { ...todo, token })

function List() {
  const items = useSelector((/** @type {import('../todo.js').Item[]} */ state) => state)
  const dispatch = useDispatch()
  const add = () => dispatch({ type: 'add', args: [crypto.randomUUID(), 'Water plants'] })
  return (
    <>
      <ul>
        {items.map(({ id, text }) => (
          <li key={id}>{text}</li>
        ))}
      </ul>
      <button type="button" onClick={add}>
        Add
      </button>
    </>
  )
}

const root = /** @type {HTMLElement} */ (document.querySelector('#root'))
createRoot(root).render(
  <Provider store={store}>
    <List />
  </Provider>,
)
