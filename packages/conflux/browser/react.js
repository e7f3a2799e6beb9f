'use client'
/**
 * A conflux store in React.
 *
 *     <Provider store={connect(url, { methods, reduce })}> ... </Provider>
 *     const words = useConflux((state) => state.words)
 *     const perform = usePerform()
 */
import { createContext, createElement, useContext, useMemo, useRef, useSyncExternalStore } from 'react'
import { useActionWith, useDraftIn } from './forms/hooks.js'
import { Drafts } from './users/drafts.js'

/** @typedef {ReturnType<typeof import('./store.js').connect>} Store */

const Context = createContext(/** @type {Store | null} */ (null))

/**
 * Gives a store to all components inside.
 *
 * @param {{ store: Store, children?: import('react').ReactNode }} props
 */
export const Provider = ({ store, children }) => createElement(Context.Provider, { value: store }, children)

/** The store of the nearest `Provider`. */
export function useStore() {
  const store = useContext(Context)
  if (store === null) throw new Error('conflux: there is no <Provider store={...}> around this component')
  return store
}

/**
 * Returns a part of the state, and renders again when that changes. Arrays and plain objects that a selector creates are compared by
 * their items.
 *
 * @template T
 * @param {(state: any) => T} [selector] the whole state, unless given
 * @returns {T}
 */
export function useConflux(selector = (state) => state) {
  const store = useStore()
  const last = useRef(/** @type {{ state: any, selector: any, selected: T } | null} */ (null))
  const [select, selectForServer] = useMemo(() => {
    const from = (/** @type {any} */ state) => {
      const before = last.current
      if (before !== null && before.state === state && before.selector === selector) return before.selected
      const selected = selector(state)
      const kept = before !== null && isAlike(before.selected, selected) ? before.selected : selected
      last.current = { state, selector, selected: kept }
      return kept
    }
    /** @type {{ selected: T } | undefined} */
    let first
    // Hydration must see what the server rendered, even if the cluster's state has arrived since.
    return [
      () => from(store.getState()),
      () => (first ??= { selected: from((store.getInitialState ?? store.getState)()) }).selected,
    ]
  }, [store, selector])
  return useSyncExternalStore(store.subscribe, select, selectForServer)
}

/** `perform(name, args)` of the store. */
export const usePerform = () => useStore().perform

/**
 * Runs a function for a user's click, once, and keeps its state for display.
 *
 * @param {(...args: any[]) => unknown} act @param {import('./forms/hooks.js').ActionOptions} [options]
 */
export const useAction = (act, options = {}) => useActionWith(act, options, console.error)

/** A store has no users, so its drafts belong to the device. No caller has an empty name. */
const drafts = new Drafts('')

/** Keeps a text that the user has typed on the device. @param {string} key @param {string} [saved] the text while there is no draft */
export const useDraft = (key, saved = '') => useDraftIn(drafts, key, saved)

/** @param {any} value */
const isPlain = (value) =>
  typeof value === 'object' &&
  value !== null &&
  Object.getPrototypeOf(Object.getPrototypeOf(value) ?? Object.prototype) === null

/** @param {any} one @param {any} other */
function isAlike(one, other) {
  if (Object.is(one, other)) return true
  if (Array.isArray(one) && Array.isArray(other))
    return one.length === other.length && one.every((item, i) => Object.is(item, other[i]))
  if (!isPlain(one) || !isPlain(other)) return false
  const names = Object.keys(one)
  const otherNames = Object.keys(other)
  return (
    names.length === otherNames.length &&
    names.every((name, i) => name === otherNames[i] && Object.is(one[name], other[name]))
  )
}
