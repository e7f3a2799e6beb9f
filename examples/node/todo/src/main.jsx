/// <reference types="vite/client" />
import { connect } from 'conflux/client'
import { Provider } from 'conflux/react'
import { createRoot } from 'react-dom/client'
import * as todo from '../todo.js'
import { App } from './app.jsx'
import './style.css'

const store = connect(import.meta.env.VITE_NODES.split(','), { ...todo, devTools: 'to-do list' })
const root = /** @type {HTMLElement} */ (document.querySelector('#root'))

await store.ready()
createRoot(root).render(
  <Provider store={store}>
    <App />
  </Provider>,
)
