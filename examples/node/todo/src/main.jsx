/// <reference types="vite/client" />
import { connect } from 'conflux/client'
import { Provider } from 'conflux/react'
import { createRoot } from 'react-dom/client'
import * as todo from '../todo.js'
import { App } from './app.jsx'
import './style.css'

// The link that `npm start` prints has the token.
const token = new URLSearchParams(location.hash.slice(1)).get('token') ?? undefined
const store = connect(import.meta.env.VITE_NODES.split(','), { ...todo, token, devTools: 'to-do list' })
const root = /** @type {HTMLElement} */ (document.querySelector('#root'))

await store.ready()
createRoot(root).render(
  <Provider store={store}>
    <App />
  </Provider>,
)
