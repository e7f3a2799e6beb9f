// The parts of `useAction` and `useDraft` that the users' client and the store share.
import { useCallback, useEffect, useInsertionEffect, useRef, useState, useSyncExternalStore } from 'react'
import { isRepeat, watchInputs } from './repeats.js'

/** @typedef {{ concurrent?: boolean, onError?: (error: Error) => void }} ActionOptions */

/**
 * @param {(...args: any[]) => unknown} act
 * @param {ActionOptions} options
 * @param {(error: Error) => void} report gets a failure that the component can no longer show
 */
export function useActionWith(act, { concurrent = false, onError }, report) {
  const [isPending, setPending] = useState(false)
  const [error, setError] = useState(/** @type {Error | null} */ (null))
  const latest = useRef({ act, concurrent, onError, report })
  // The state would lag behind two runs in one task.
  const runs = useRef(0)
  const isMounted = useRef(true)
  // This runs before all other effects, which may call `run`.
  useInsertionEffect(() => {
    latest.current = { act, concurrent, onError, report }
  })
  useEffect(() => {
    watchInputs()
    isMounted.current = true
    return () => {
      isMounted.current = false
    }
  }, [])

  const run = useCallback(async (/** @type {any[]} */ ...args) => {
    const { current } = latest
    // The browser would otherwise send the form of an ignored run, and leave the page.
    if (args[0]?.type === 'submit') args[0].preventDefault?.()
    if (isRepeat() || (runs.current > 0 && !current.concurrent)) return
    runs.current += 1
    setPending(true)
    setError(null)
    try {
      await current.act(...args)
    } catch (thrown) {
      const failure = errorOf(thrown)
      setError(failure)
      if (current.onError) current.onError(failure)
      else if (!isMounted.current) current.report(failure)
    } finally {
      runs.current -= 1
      setPending(runs.current > 0)
    }
  }, [])
  return { run, isPending, error }
}

/** @param {any} thrown @returns {Error} */
const errorOf = (thrown) =>
  typeof thrown?.message === 'string' ? thrown : new Error(String(thrown), { cause: thrown })

const noDraft = () => null

/** @param {import('./drafts.js').Drafts} drafts @param {string} key @param {string} saved */
export function useDraftIn(drafts, key, saved) {
  const draft = useSyncExternalStore(drafts.subscribe, () => drafts.get(key), noDraft)
  return {
    text: draft ?? saved,
    isChanged: draft !== null,
    set(/** @type {string | ((text: string) => string)} */ change) {
      const text = typeof change === 'function' ? change(drafts.get(key) ?? saved) : change
      drafts.set(key, text === saved ? null : text)
    },
    clear() {
      if (drafts.get(key) === draft) drafts.set(key, null)
    },
  }
}
