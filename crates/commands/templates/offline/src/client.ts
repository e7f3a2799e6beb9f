// The connection, and what the page keeps on the device.
import { connect } from 'conflux/users'
import { type WaitingMethods, offline } from 'conflux/users/offline'
// run.js writes this file from the types of the container.
import contract from './app.contract.json'
import type * as app from './app.ts'

// These calls may wait for a network. A prediction shows the change until the cluster has confirmed or rejected it.
const methods = {
  'list/add': {
    predict: (item) => ({ items: (items) => [...items, { ...item, isDone: false }] }),
  },
  'list/tick': {
    predict: (id, isDone) => ({
      items: (items) => items.map((item) => (item.id === id ? { ...item, isDone } : item)),
    }),
  },
  'list/remove': {
    predict: (id) => ({ items: (items) => items.filter((item) => item.id !== id) }),
  },
} satisfies WaitingMethods<typeof app>

export const client = connect<typeof app, typeof methods>(location.origin, {
  offline: offline<typeof app>({
    contract,
    // Every user is a guest. With accounts, `user` returns the id of the one who has signed in.
    user: () => null,
    views: ['list/items'],
    // A list that is created offline has no stored value, so its predictions start from this one.
    fallbacks: { 'list/items': [] },
    methods,
  }),
})

// Gives the hooks the types of the container, and of the calls that may wait.
declare module 'conflux/users/react' {
  interface Register {
    container: typeof app
    waiting: typeof methods
  }
}

// Without this, a browser may delete the waiting calls when it needs space.
void navigator.storage?.persist?.()

export const randomId = (): string =>
  Array.from(crypto.getRandomValues(new Uint8Array(10)), (byte) => byte.toString(16).padStart(2, '0')).join(
    '',
  )
