/**
 * Hooks for the store of `conflux/client`, for React 18 or later. The guide is `docs/guide/browsers.md`.
 *
 * @module conflux/react
 */

import type { ReactElement, ReactNode } from 'react'
import type { Store } from './client.js'
import type { Action, ActionOptions, Draft } from './users-react.js'

/**
 * Gives the hooks the types of the application's store:
 *
 *     declare module 'conflux/react' {
 *       interface Register { store: typeof store }
 *     }
 */
export interface Register {}

type Registered = Register extends { store: infer Own extends Store<any, any> } ? Own : Store
type RegisteredState = ReturnType<Registered['getState']>

/** Gives a store to all components inside. */
export function Provider(props: { store: Store<any, any>; children?: ReactNode }): ReactElement

/** Returns the store of the nearest `Provider`. */
export function useStore(): Registered
/** Returns the store of the nearest `Provider`, with the given type of state. */
export function useStore<State>(): Store<State>

/**
 * Returns `selector(state)`, or the whole state. React renders the component again when the result has changed. Arrays and plain objects
 * are compared shallowly.
 */
export function useConflux<State = RegisteredState, Selected = State>(
  selector?: (state: State) => Selected,
): Selected

/** Returns `perform` of the store. */
export function usePerform(): Registered['perform']

/** Like `useAction` of `conflux/users/react`. Without `onError`, a failure after the component has unmounted goes to the console. */
export function useAction<Args extends unknown[]>(
  act: (...args: Args) => unknown,
  options?: Omit<ActionOptions, 'label'>,
): Action<Args>

/** Like `useDraft` of `conflux/users/react`. A store has no users, so a draft belongs to the device. */
export function useDraft(key: string, saved?: string): Draft
