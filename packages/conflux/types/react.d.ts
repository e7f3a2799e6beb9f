import type { ReactElement, ReactNode } from 'react'
import type { Store } from './client.js'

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
export function Provider(props: { store: Store<any, any>, children?: ReactNode }): ReactElement

/** Returns the store of the nearest `Provider`. */
export function useStore(): Registered
export function useStore<State>(): Store<State>

/** Returns a part of the state, or all of it. React renders the component again when that part has changed. */
export function useConflux<State = RegisteredState, Selected = State>(selector?: (state: State) => Selected): Selected

/** Returns `perform` of the store. */
export function usePerform(): Registered['perform']
