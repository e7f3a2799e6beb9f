import { connect } from 'conflux/client'
import { initialState, mutations } from './app.ts'

// `npm run dev` sets VITE_NODES. Without it, the page uses the node that serves it.
export const store = connect(import.meta.env.VITE_NODES?.split(',') ?? location.origin, {
  initialState,
  mutations,
  // A link can bring the node's token, as in /#token=...
  token: new URLSearchParams(location.hash.slice(1)).get('token') ?? undefined,
  onError(error) {
    console.error(error)
    if ('code' in error && error.code === 'unauthorized')
      document.body.textContent = "Open the link that has the nodes' token, which `npm run dev` prints."
  },
})

// A link that differs only in its token does not load the page again.
addEventListener('hashchange', () => location.reload())

// Gives the hooks of conflux/react the types of this store.
declare module 'conflux/react' {
  interface Register {
    store: typeof store
  }
}
