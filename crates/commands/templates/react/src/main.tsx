import { Provider } from 'conflux/react'
import { createRoot } from 'react-dom/client'
import { store } from './store.ts'
import './style.css'
import { Todos } from './Todos.tsx'

const root = document.querySelector('#root')!

void store.ready().then(() =>
  createRoot(root).render(
    <Provider store={store}>
      <Todos />
    </Provider>,
  ),
)
