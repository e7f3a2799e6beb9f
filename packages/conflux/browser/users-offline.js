/**
 * Lets a page open with its last values, and keep its calls until they have taken effect exactly once.
 *
 *     import { offline } from '/users-offline.js'   // or 'conflux/users/offline' of the npm package
 *     const client = connect(url, {
 *       token: () => auth.getToken(),
 *       offline: offline({
 *         user: () => localStorage.getItem('user'),
 *         contract,   // from `conflux contract`. Without types, pass a `version`
 *         views: ['notes'],
 *         methods: { add: { predict: (note) => ({ notes: (notes) => [...notes, note] }) } },
 *       }),
 *     })
 *     await client.enqueue('add', [note])
 *
 * `docs/guide/offline.md` is the guide.
 */
import { Device } from './offline/device.js'
import { Settings } from './offline/settings.js'
import { database, keyValue } from './offline/storage.js'

export { database, keyValue }

/**
 * Returns the option `offline` of `connect`.
 *
 * @param {import('./offline/settings.js').OfflineOptions} options
 */
export function offline(options) {
  const settings = new Settings(options)
  return { attach: (/** @type {import('./offline/device.js').Host} */ host) => new Device(settings, host) }
}
