// The server functions. They run in Node beside each node, and may use any npm package.
import type { CheckedEffects } from 'conflux/server'
import type * as app from './app.js'

export const effects: CheckedEffects<typeof app> = {
  notify({ author, text }) {
    console.log('%s has written %j', author, text)
  },
}
