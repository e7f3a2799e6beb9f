// The parts of `useAction` and `useDraft` that the users' client and the store share.
import { useCallback, useEffect, useInsertionEffect, useRef, useState, useSyncExternalStore } from 'react'
import { isRepeat, watchInputs } from './repeats.js'

/** @typedef {{ concurrent?: boolean, onError?: (error: Error) => void }} ActionOptions */

/** @typedef {{ caller: string | null, subscribe: (listener: () => void) => () => void }} Users */

/** @type {Users} */
const NO_USERS = { caller: null, subscribe: () => () => {} }

const nothing = () => null

/**
 * @param {(...args: any[]) => unknown} act
 * @param {ActionOptions} options
 * @param {(error: Error) => void} report gets a failure that the component can no longer show
 * @param {Users} [users]
 */
export function useActionWith(act, { concurrent = false, onError }, report, users = NO_USERS) {
  const [isPending, setPending] = useState(false)
  const [failure, setFailure] = useState(/** @type {{ error: Error, caller: string | null } | null} */ (null))
  const caller = useSyncExternalStore(users.subscribe, () => users.caller, nothing)
  // A rejection is meant for its caller, and not for the next user of the page. A sign-in also ends the lack of a user.
  const isPersonal = failure?.caller || /** @type {any} */ (failure?.error)?.code === 'unauthorized'
  if (isPersonal && caller !== null && caller !== failure?.caller) setFailure(null)
  const latest = useRef({ act, concurrent, onError, report, users })
  // The state would lag behind two runs in one task.
  const runs = useRef(0)
  const isMounted = useRef(true)
  // This runs before all other effects, which may call `run`.
  useInsertionEffect(() => {
    latest.current = { act, concurrent, onError, report, users }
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
    setFailure(null)
    try {
      await current.act(...args)
    } catch (thrown) {
      const error = errorOf(thrown)
      setFailure({ error, caller: current.users.caller })
      if (current.onError) current.onError(error)
      else if (!isMounted.current) current.report(error)
    } finally {
      runs.current -= 1
      setPending(runs.current > 0)
    }
  }, [])
  return { run, isPending, error: failure?.error ?? null }
}

/** @param {any} thrown @returns {Error} */
export const errorOf = (thrown) =>
  typeof thrown?.message === 'string' ? thrown : new Error(String(thrown), { cause: thrown })

/** @param {import('../users/drafts.js').Drafts} drafts @param {string} key @param {string} saved */
export function useDraftIn(drafts, key, saved) {
  const draft = useSyncExternalStore(drafts.subscribe, () => drafts.get(key), nothing)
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
