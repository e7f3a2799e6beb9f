// Lets the browser ask before the user leaves a page whose calls would be lost.

/** A call on a live socket has almost certainly arrived, unless it has had no answer for this long. */
const OVERDUE_MS = 2000

const NOTHING = () => {}

/**
 * Guards one call until the returned function is called. An idle page has no listener, which would keep it out of the back/forward cache.
 *
 * @param {() => boolean} isOnItsWay returns whether the call has left on a connection that is still open
 */
export function warnOnLeaving(isOnItsWay) {
  const page = globalThis.window
  if (!page?.addEventListener) return NOTHING
  const begun = Date.now()
  const warn = (/** @type {Event} */ event) => {
    if (!isOnItsWay() || Date.now() - begun > OVERDUE_MS) event.preventDefault()
  }
  page.addEventListener('beforeunload', warn)
  return () => page.removeEventListener('beforeunload', warn)
}
