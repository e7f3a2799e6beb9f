/**
 * Runs an application on one node, with a clock that the test moves. It runs in Node. The guide is `docs/guide/testing.md`.
 *
 * @module conflux/testing
 */

import type { AsOperator, AsUser, Server } from './server.js'
import type {
  ArgumentsParameter,
  ContainerOf,
  RoomName,
  SignalArguments,
  SignalName,
  SignalValue,
} from './users.js'

/** The options of {@link start}. */
export interface Options {
  /** The start of the clock. Default: 2030-01-01 at 00:00 UTC. */
  time?: Date | string | number
  /** The seed of `random()` and `uuid()`. Default: 1. */
  seed?: number
  /**
   * The module with the server functions, which run in the test's process. Their effects run at once, and the other effects wait in
   * `effects()`. An attempt of a server function ends after its time in `effectTimeouts`, which is real time. All other times of effects
   * pass only by `advance`.
   */
  server?: Server
}

/**
 * Calls the server's `fetch` directly. The limits of the users' port do not apply, and an error is thrown instead of becoming a response
 * with the status 500.
 */
type Fetch = (path: string, init?: RequestInit) => Promise<Response>

/** Acts as one user. No user is present in a test, even after a `query`, so perform `presence` yourself. */
export interface TestUser<App = any, In extends string = string> extends Pick<
  AsUser<App, In>,
  'perform' | 'query'
> {
  /** Returns a handle for this user in one room. */
  room: <Name extends string>(name: RoomName<App, Name>) => TestUser<App, Name>
  /** Runs a signal's function, and resolves with the value that its audience would get. */
  signal: <Name extends SignalName<ContainerOf<App, In>>>(
    name: Name,
    ...more: ArgumentsParameter<SignalArguments<ContainerOf<App, In>, Name>>
  ) => Promise<SignalValue<ContainerOf<App, In>, Name> | null>
  /** Resolves with whether the user is in the audience of a signal. */
  receives: (name: SignalName<ContainerOf<App, In>>) => Promise<boolean>
  /**
   * Calls the server's `fetch` as this user. The limits of the users' port do not apply, and an error is thrown instead of becoming a
   * response with the status 500.
   */
  fetch: Fetch
}

/**
 * Acts without a caller. `sql` returns the rows as objects, as `asOperator.sql` does in a server function, so the names of the result's
 * columns must differ.
 */
export interface TestOperator<App = any, In extends string = string> extends Pick<
  AsOperator<App, In>,
  'perform' | 'state' | 'sql'
> {
  /** Returns a handle for one room. */
  room: <Name extends string>(name: RoomName<App, Name>) => TestOperator<App, Name>
  /** Returns a handle for one user. */
  as: (caller: string, claims?: Record<string, unknown>) => TestUser<App, In>
  /** Returns the values that server functions have published under this name in the room, oldest first. */
  published: <Name extends SignalName<ContainerOf<App, In>>>(
    name: Name,
  ) => (SignalValue<ContainerOf<App, In>, Name> | null)[]
  /** Calls the server's `fetch` without a caller, and otherwise like {@link TestUser.fetch}. */
  fetch: Fetch
}

/** An attempt of an effect that waits for the test. Each function resolves once the consequences are in the state. */
export interface Attempt {
  /** The kind of the effect. */
  kind: string
  /** The arguments of the effect. */
  args: any
  /** The effect's id in the state. */
  id: string
  /** The idempotency key, which is the same for all attempts. */
  key: string
  /** The room whose state lists the effect, or `null` if the container has no rooms. */
  room: string | null
  /** The number of this attempt, from 1. */
  attempt: number
  /** Ends the effect with a result. */
  answer: (result?: unknown) => Promise<void>
  /** Ends the effect with an error. */
  fail: (message: string) => Promise<void>
  /** Fails only this attempt. The next one begins after a pause, which `advance` skips. */
  retry: (message?: string) => Promise<void>
}

/**
 * A running application. Calls run in the order in which the test makes them. Each `perform` resolves once the timers and `room` effects
 * that it causes have run, too. A step rejects with the code `failed` if the state then violates the invariant, or if a timer fails.
 */
export interface Test<App = any> extends TestOperator<App> {
  /** Returns the time of the clock, in milliseconds since 1970. */
  now: () => number
  /** Moves the clock by whole milliseconds. Each timer on the way runs at its own time. `Date` in server functions does not change. */
  advance: (ms: number) => Promise<void>
  /** Returns the attempts that wait for the test because no server function runs them, of one kind or of all. */
  effects: (kind?: string) => Attempt[]
  /** Returns the names of the rooms, sorted. */
  rooms: () => string[]
  /** Closes the node. */
  close: () => Promise<void>
}

/**
 * Runs the container in a file as the program does: bundled, as a script, and with its limits. `file` is a URL, or a path from the working
 * directory. The clock stands still until `advance`. For the types, write `start<typeof app>(file)`.
 */
export function start<App = any>(
  file: string | { readonly href: string },
  options?: Options,
): Promise<Test<App>>

/**
 * Runs a container, or an application with kinds, inside Node and without the limits of scripts. `Date` in its methods shows the test's
 * clock. Use this form only if the container runs inside Node in production, too.
 */
export function start<App extends object>(app: App, options?: Options): Promise<Test<App>>
