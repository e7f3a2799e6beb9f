import { connect } from 'conflux/client'
import { initialState, methods, reduce } from './app.ts'

// `npm run dev` sets VITE_NODES. Without it, the page uses the node that serves it.
export const store = connect(import.meta.env.VITE_NODES?.split(',') ?? location.origin, {
  initialState,
  methods,
  reduce,
})

// Gives the hooks of conflux/react the types of this store.
declare module 'conflux/react' {
  interface Register {
    store: typeof store
  }
}
