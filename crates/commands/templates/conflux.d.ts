/**
 * The types for a container that is one JavaScript file. `conflux init --script` writes them beside it as `conflux.d.ts`.
 *
 * @module conflux.d.ts
 */

/** A JSON value. Actions and states consist of these. */
export type Json =
  | null
  | boolean
  | number
  | string
  | readonly Json[]
  | { readonly [key: string]: Json | undefined }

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

/** Facts that the login vouches for, such as a role: the payload of the user's token. A guest has none. */
export type Claims = { readonly [name: string]: Json | undefined }

/** The first argument of every method. */
export interface MethodContext<State> extends Context {
  /** The newest state, with every action before this one. */
  readonly state: Frozen<State>
  /** The user's id, or null if an operator or a timer calls. Reducers do not get it, so copy it into the action. */
  readonly caller: string | null
  /** The user's claims, or null if `caller` is null. */
  readonly claims: Claims | null
  /** The room's name, or null in a container without rooms. */
  readonly room: string | null
  /** With rooms: returns the state of another room, or its initial state. No permission is checked. */
  read(room: string): any
  /** With rooms: runs a method of another room after this one. All rooms change together, or none does. */
  also(room: string, method: string, args?: readonly unknown[]): void
  /** With rooms: returns the rows of all rooms that match. The conditions must fit an index of the table. */
  find(table: string, conditions: object, options?: { limit?: number; desc?: boolean }): any[]
  /** Like `find`, but returns the number of the rows. */
  count(table: string, conditions: object, options?: { limit?: number }): number
  /** Rejects the call. The caller gets the message and `data`. */
  reject(message: string, data?: Json): never
}

/** The first argument of every mutation. */
export interface MutationContext<State> extends Omit<MethodContext<State>, 'state'> {
  /** A draft of the newest state. Change it in place. The changes count unless the call is rejected or fails. */
  readonly state: State
  /** Runs a mutation of this room at a wall-clock `time`, without a caller. A timer with the same `id` is replaced. */
  schedule(id: string, time: number, mutation: string, args?: readonly unknown[]): void
  /** Removes a timer, or the effect or job for which `run` or `each` has returned this id. */
  cancel(id: string): void
  /** Returns the time of the timer with this id, the kind of the open effect, the counts of the open job, or `null`. Ask this in place of storing a flag. */
  pending(
    id: string,
  ):
    | { time: number; kind?: undefined; rooms?: undefined; rejected?: undefined }
    | { kind: string; time?: undefined; rooms?: undefined; rejected?: undefined }
    | { rooms: number; rejected: number; time?: undefined; kind?: undefined }
    | null
  /** Starts an effect, and returns its id. The internal mutation `done` gets its `EffectOutcome` and `args`. `until` is a time of `elapsed`. */
  run(
    kind: string,
    args?: unknown,
    options?: { done?: string; until?: number; attempts?: number; progress?: string },
  ): string
  /** With rooms: starts a job that runs a mutation once in each room with a matching row, and returns the job's id. */
  each(
    table: string,
    conditions: object,
    mutation: string,
    args?: readonly unknown[],
    options?: { done?: string },
  ): string
}

/** The export `beforeMutation`. It runs before each public call that has a caller, and may reject it. */
export type BeforeMutation<State> = (
  context: ViewContext<State> & Pick<MethodContext<State>, 'time' | 'elapsed' | 'find' | 'count'>,
  name: string,
  args: readonly unknown[],
) => void

/** Changes the state, and may return a result for its caller. Throwing fails the call. */
export type Mutation<State> = (context: MutationContext<State>, ...args: any[]) => unknown

/** The export `mutations` or `internalMutations`. Users may not call the latter. */
export type Mutations<State> = { readonly [name: string]: Mutation<State> }

/** Returns an action, or nothing if there is nothing to do. Throwing fails the call. */
export type Method<State, Action> = (
  context: MethodContext<State>,
  ...args: any[]
) => Action | null | undefined

/** The methods by their names. */
export type Methods<State, Action> = { readonly [name: string]: Method<State, Action> }

/** The export `internal`: methods that operators and timers may call, and users may not. It requires `views`, `effects` or `rooms`. */
export type Internal<State, Action> = Methods<State, Action>

/** The first argument of every view. */
export interface ViewContext<State> {
  /** The committed state. */
  readonly state: Frozen<State>
  /** The user's id. A view that reads neither `caller` nor `claims` runs once for all users. */
  readonly caller: string
  /** The user's claims. */
  readonly claims: Claims
  /** The room's name, or null in a container without rooms. */
  readonly room: string | null
  /** With rooms: returns the state of another room. The view runs again when that room changes. */
  read(room: string): any
  /** Refuses the view. The user gets the message and `data`. */
  reject(message: string, data?: Json): never
}

/** Returns JSON that the user may see. It must depend only on its arguments. */
export type View<State> = (context: ViewContext<State>, ...args: any[]) => unknown

/** The views by their names. Only a container with views admits users. */
export type Views<State> = { readonly [name: string]: View<State> }

/**
 * Changes at random everything that the user must not know, in a copy of the state or in a new state that it returns.
 * `conflux sim` reports a leak if the user's views or rejections differ between the two states.
 */
export type Disguise<State> = (
  state: State,
  caller: string,
  random: () => number,
  claims: Claims,
  real: Pick<ViewContext<State>, 'room' | 'read'>,
) => State | Frozen<State> | void

/** The names of the methods whose rejections reveal a secret on purpose. The leak check skips them. */
export type Revealing = readonly string[]

/** Either changes the state in place and returns nothing, or returns the new state. */
export type Reducer<State, Action> = (
  state: State,
  action: Frozen<Action>,
  context: Context,
) => State | Frozen<State> | void

/** Returns `false`, a reason or an `Error` for an invalid state. */
export type Invariant<State> = (state: Frozen<State>) => boolean | string | Error | null | undefined | void

/** Returns the call that the leader performs once `elapsed` reaches `at`, or the wall clock reaches `time`. */
export type Wake<State> = (
  state: Frozen<State>,
) => (({ at: number } | { time: number }) & { method: string; args?: readonly Json[] }) | null | undefined

/** With `export const rooms = true`, returns whether the leader may remove the room. */
export type Ended<State> = (state: Frozen<State>) => boolean

/** Returns the users whom the state records as present. The leader reports changes to `internal.presence(context, arrived, left)`. */
export type Present<State> = (state: Frozen<State>) => readonly string[]

/** Work outside the cluster, which the leader runs at least once while the committed state lists it. */
export interface Effect {
  /** The kind: the name of a webhook, or `room` to perform `args: { room, method, args }` in another room. */
  run: string
  /** Any JSON. */
  args?: unknown
  /** The internal method that gets the effect's id and its `EffectOutcome`. Its action must remove the effect. */
  method: string
  /** The `elapsed` time at which the leader gives up. Default: never. */
  until?: number
}

/** How an effect ended. After an `error`, an earlier attempt may still have succeeded. */
export type EffectOutcome<Result = Json> =
  | { result: Result; error?: undefined }
  | { result?: undefined; error: string }

/** Returns the open effects by their ids, which must be UUIDs. */
export type Effects<State> = (state: Frozen<State>) => { readonly [id: string]: Effect }

/** Generates a call for a simulation: a method's name and its arguments, or null to skip this call. */
export type Sample<State = any> = (
  context: Pick<MethodContext<State>, 'state' | 'room' | 'caller' | 'claims' | 'read' | 'random'>,
) => [name: string, ...args: Json[]] | null
