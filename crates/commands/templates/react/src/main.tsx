import { Provider } from 'conflux/react'
import { createRoot } from 'react-dom/client'
import { store } from './store.ts'
import './style.css'
import { Todos } from './Todos.tsx'

const root = document.querySelector('#root')!

store.ready().then(
  () =>
    createRoot(root).render(
      <Provider store={store}>
        <Todos />
      </Provider>,
    ),
  (error: Error) => {
    root.textContent = `Open the link that has the nodes' token, which \`npm run dev\` prints. The nodes say: ${error.message}`
  },
)
