// Says what the page's role allows.

import { app, may, subscribe } from './app.js'

/** @type {Promise<void>} */
const accepted = new Promise((resolve) => subscribe(['role'], () => app.role !== null && resolve()))

/** Returns whether the role may edit a room's state, once the node has accepted the page. */
export async function canEdit() {
  await accepted
  return may('admin')
}
