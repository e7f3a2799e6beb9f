/**
 * A Yjs document in a room: the provider for pages, and the compaction for the server file.
 *
 *     const provider = provide(client.room('doc/7'), ydoc, { awareness })
 *     export const effects = { ...yjsEffects() }
 *
 * `yjs-kind.js` describes how the room stores the document.
 */
import { Provider } from './yjs/provider.js'

export { loadDocument, yjsEffects } from './yjs/compaction.js'
export { restoreDocument } from './yjs/versions.js'

/** @type {typeof import('../types/yjs.js').provide} */
export const provide = (room, doc, options = {}) =>
  /** @type {any} */ (new Provider(/** @type {any} */ (room), doc, options))
