import { connect } from 'conflux/users'
import type * as app from '../app.ts'

// `npm run dev` sets VITE_NODES. Without it, the page uses the node that serves it.
export const client = connect<typeof app>(import.meta.env.VITE_NODES?.split(',') ?? location.origin)

declare module 'conflux/users/react' {
  interface Register { container: typeof app }
}
