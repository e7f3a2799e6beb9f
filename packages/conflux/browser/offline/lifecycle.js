// Follows the browser as it suspends the page, in the back/forward cache or as a frozen tab.
//
// WebKit sends no `freeze`, and keeps a transaction that a cached page has begun open for ever.

/** @type {Set<() => void>} */
const watchers = new Set()

/** Set from `pagehide` until `pageshow`. @type {Promise<unknown> | null} */
let hidden = null

function suspend() {
  for (const watcher of watchers) watcher()
}

function hide() {
  hidden ??= new Promise((resolve) => {
    addEventListener('pageshow', resolve, { once: true })
  }).then(() => (hidden = null))
  suspend()
}

/** Starts to follow the page. A second call changes nothing. */
export function watchPage() {
  globalThis.document?.addEventListener('freeze', suspend)
  globalThis.addEventListener?.('pagehide', hide)
}

/** Calls `watcher` when the page is about to be suspended. Returns a function that ends this. @param {() => void} watcher */
export function whenSuspended(watcher) {
  watchers.add(watcher)
  return () => void watchers.delete(watcher)
}

/** Returns a promise for the page's return if the user has left it, and otherwise `null`. */
export const untilShown = () => hidden
