import type { AsOperator, AsUser, Server } from './server.js'
import type { ArgumentsParameter, ContainerOf, RoomName, SignalArguments, SignalName, SignalValue } from './users.js'

export interface Options {
  /** The start of the clock. Default: 2030-01-01 at 00:00 UTC. */
  time?: Date | string | number
  /** The seed of `random()` and `uuid()`. Default: 1. */
  seed?: number
  /** Server functions. Their effects run at once, within `effectTimeouts` of real time, and the others wait in `effects()`. */
  server?: Server
}

/** Calls the server's `fetch` directly. The limits of the users' port do not apply. */
type Fetch = (path: string, init?: RequestInit) => Promise<Response>

export interface TestUser<App = any, In extends string = string> extends Pick<AsUser<App, In>, 'perform' | 'query'> {
  room: <Name extends string>(name: RoomName<App, Name>) => TestUser<App, Name>
  /** Runs a signal's function, and resolves with the value that its audience would get. */
  signal: <Name extends SignalName<ContainerOf<App, In>>>(
    name: Name, ...more: ArgumentsParameter<SignalArguments<ContainerOf<App, In>, Name>>
  ) => Promise<SignalValue<ContainerOf<App, In>, Name> | null>
  /** Resolves with whether the user is in the audience of a signal. */
  receives: (name: SignalName<ContainerOf<App, In>>) => Promise<boolean>
  fetch: Fetch
}

export interface TestOperator<App = any, In extends string = string> extends Pick<AsOperator<App, In>, 'perform' | 'state' | 'sql'> {
  room: <Name extends string>(name: RoomName<App, Name>) => TestOperator<App, Name>
  as: (caller: string, claims?: Record<string, unknown>) => TestUser<App, In>
  /** Returns the values that server functions have published under this name in the room, oldest first. */
  published: <Name extends SignalName<ContainerOf<App, In>>>(name: Name) => (SignalValue<ContainerOf<App, In>, Name> | null)[]
  /** Makes a request without a caller. */
  fetch: Fetch
}

/** An attempt of an effect that waits for the test. Each function resolves once the consequences are in the state. */
export interface Attempt {
  kind: string
  args: any
  id: string
  key: string
  room: string | null
  attempt: number
  /** Ends the effect with a result. */
  answer: (result?: unknown) => Promise<void>
  /** Ends the effect with an error. */
  fail: (message: string) => Promise<void>
  /** Fails only this attempt. The next one begins after a pause, which `advance` skips. */
  retry: (message?: string) => Promise<void>
}

/**
 * A running application. Each `perform` resolves once the timers and `room` effects that it causes have run, too. A step rejects with the
 * code `failed` if it leaves the invariant violated, or a timer failing.
 */
export interface Test<App = any> extends TestOperator<App> {
  /** Returns the time of the clock, in milliseconds since 1970. */
  now: () => number
  /** Moves the clock by whole milliseconds. Each timer on the way runs at its own time. */
  advance: (ms: number) => Promise<void>
  /** Returns the attempts that wait for the test, of one kind or of all. */
  effects: (kind?: string) => Attempt[]
  /** Returns the names of the rooms, sorted. */
  rooms: () => string[]
  close: () => Promise<void>
}

/**
 * Runs the container in a file as the program does: bundled, as a script, and with its limits. A path is relative to the working directory.
 * The clock stands still until `advance`. For the types, write `start<typeof app>(file)`.
 */
export function start<App = any>(file: string | { readonly href: string }, options?: Options): Promise<Test<App>>

/** Runs a container, or an application with kinds, inside Node. Use this form only if it runs there in production, too. */
export function start<App extends object>(app: App, options?: Options): Promise<Test<App>>
