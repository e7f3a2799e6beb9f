// Types for a container that is written in JavaScript.

/** A JSON value. Actions and states consist of these. */
export type Json = null | boolean | number | string | readonly Json[] | { readonly [key: string]: Json | undefined }

/** A read-only value, such as the state in a method or the action in a reducer. Changing it throws. */
export type Frozen<T> = T extends object ? { readonly [K in keyof T]: Frozen<T[K]> } : T

/** Time and randomness for methods and reducers. */
export interface Context {
  /** The index of the action: 1, 2, 3 and so on. */
  readonly index: number
  /** Milliseconds since 1970, the same on every node. It may jump. */
  readonly time: number
  /** Milliseconds for which the cluster has served. It never decreases, so use it for leases. */
  readonly elapsed: number
  /** The node at which the method was performed. */
  readonly origin: string
  /** A random number in [0, 1), the same on every node. */
  random(): number
  /** A random UUID, the same on every node. */
  uuid(): string
}

/** The first argument of every method. */
export interface MethodContext<State> extends Context {
  /** The newest state, with every action before this one. */
  readonly state: Frozen<State>
  /** Rejects the call. The caller gets the message and `data`. */
  reject(message: string, data?: Json): never
}

/** Returns an action, or nothing if there is nothing to do. Throwing an `Error` rejects, too. */
export type Method<State, Action> = (context: MethodContext<State>, ...args: any[]) => Action | null | undefined

/** The methods by their names. */
export type Methods<State, Action> = { readonly [name: string]: Method<State, Action> }

/** Either changes the state in place and returns nothing, or returns the new state. */
export type Reducer<State, Action> = (state: State, action: Frozen<Action>, context: Context) => State | Frozen<State> | void

/** Returns `false`, a reason or an `Error` for an invalid state. */
export type Invariant<State> = (state: Frozen<State>) => boolean | string | Error | null | undefined | void

/** Returns the call that the leader performs once `elapsed` reaches `at`, or the wall clock reaches `time`. */
export type Wake<State> = (state: Frozen<State>) => (({ at: number } | { time: number }) & { method: string, args?: readonly Json[] }) | null | undefined

/** Generates a call for a simulation: a method's name and its arguments, or null to skip this call. */
export type Sample = (context: Pick<Context, 'random'>) => [name: string, ...args: Json[]] | null
