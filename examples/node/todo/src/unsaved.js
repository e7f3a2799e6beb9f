import { useEffect } from 'react'

/** Lets the browser ask before the user reloads or leaves the page. @param {boolean} isUnsaved */
export function useWarningOnLeave(isUnsaved) {
  useEffect(() => {
    if (!isUnsaved) return undefined
    const warn = (/** @type {Event} */ event) => event.preventDefault()
    addEventListener('beforeunload', warn)
    return () => removeEventListener('beforeunload', warn)
  }, [isUnsaved])
}
