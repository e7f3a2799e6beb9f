/**
 * Runs an application on one node, with a clock that the test moves, or as real processes. It runs in Node.
 * The guide is `docs/guide/testing.md`.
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
   * pass only by `advance`. Its `onFailure` gets the report of a failed call or query before that throws.
   */
  server?: Server
  /** Whether each call and query of a user is first tried as all users, for {@link Test.access}. The trials change nothing. Default: `false`. */
  access?: boolean
  /**
   * The rooms with which the test begins, by name. Each passes through `migrate`, the invariant and the check of `unique`, as in a deploy.
   * Timers that are due run before `start` resolves.
   */
  rooms?: Readonly<Record<string, FirstRoom>>
}

/** A room as earlier code, or the present code, has left it. */
export interface FirstRoom {
  /** The `version` of the code that has written the state, or of its kind. It is 1 if that code had none. */
  version: number
  /** The state, in the shape of that version. */
  state: unknown
  /** The timers that `schedule` has set, by their ids. */
  timers?: Readonly<
    Record<string, { time: Date | string | number; mutation: string; args?: readonly unknown[] }>
  >
}

/** A job of `each`, as it was when the test last waited for the node. */
export interface Job {
  /** The id that `each` has returned. */
  id: string
  /** The starting room. */
  room: string
  /** The table whose rows select the rooms. */
  table: string
  /** The value of each column that selects the rows. */
  conditions: Record<string, unknown>
  /** The mutation that runs in each room. */
  mutation: string
  /** The number of rooms in which the mutation has succeeded. */
  rooms: number
  /** The number of rooms in which it has rejected. */
  rejected: number
  /** The number of rooms that wait for another attempt, which `advance` brings about. */
  aside: number
  /** The latest failure that still delays the job, or `null`. */
  failure: string | null
}

/** The options of {@link Test.access}. */
export interface AccessOptions {
  /** The methods and views that strangers and guests may get through, each as `name` or `kind.name`. */
  open?: readonly string[]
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
  /**
   * Starts a job in the handle's room, as an operator starts a backfill, and resolves with the job once it has reached all rooms. The
   * arguments are those of a mutation's `each`. It needs a script.
   */
  each: (
    table: string,
    conditions: Readonly<Record<string, string | number | boolean | null>>,
    mutation: string,
    args?: readonly unknown[],
  ) => Promise<Job>
  /**
   * Applies a JSON patch to the state of the handle's room, as `conflux edit` does. Resolves with the patch that undoes the edit, which
   * is empty if nothing has changed. It needs a script.
   */
  edit: (patch: readonly object[], reason?: string) => Promise<{ reason: string; undo: object[] }>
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
  /** Passes parts to the mutation that the option `progress` of `run` names. */
  progress: (...parts: unknown[]) => Promise<void>
  /** Ends the effect with a result. */
  answer: (result?: unknown) => Promise<void>
  /** Ends the effect with an error. */
  fail: (message: string) => Promise<void>
  /** Fails only this attempt. The next one begins after a pause, which `advance` skips. */
  retry: (message?: string) => Promise<void>
}

/**
 * A running application. Calls run in the order in which the test makes them. Each `perform` resolves once the timers, jobs and `room` effects
 * that it causes have run, too. A step rejects with the code `failed` if the state then violates the invariant, or if a timer or a job fails.
 */
export interface Test<App = any> extends TestOperator<App> {
  /** Returns the time of the clock, in milliseconds since 1970. */
  now: () => number
  /** Moves the clock by whole milliseconds. Each timer on the way runs at its own time. `Date` in server functions does not change. */
  advance: (ms: number) => Promise<void>
  /** Returns the attempts that wait for the test because no server function runs them, of one kind or of all. */
  effects: (kind?: string) => Attempt[]
  /** Returns the jobs that are still open, because a room or their `done` has failed. */
  jobs: () => Job[]
  /** Returns the names of the rooms, sorted. */
  rooms: () => string[]
  /**
   * Resolves with a table of who can see and do what, for a snapshot. It needs the option `access` of `start`. It rejects with the code
   * `failed` if a stranger or a guest gets through a method or a view that is not `open`.
   */
  access: (options?: AccessOptions) => Promise<string>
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

/**
 * Resolves with a free port of `127.0.0.1`, or with the first of `count` consecutive ones, at most 99. No other caller
 * gets these ports while this process runs, even in another process, so a node can restart on them.
 */
export function freePort(count?: number): Promise<number>

/** The options of a wait. */
export interface WaitOptions {
  /** The milliseconds of real time after which one last attempt begins. It also limits each attempt. Default: 60,000. */
  timeout?: number
  /** Returns what the error shows after a timeout, such as a status or the text of a page. */
  seen?: () => unknown
}

/** A result that ends a wait. */
type Truthy<T> = Exclude<Awaited<T>, false | 0 | '' | null | undefined>

/**
 * Repeats `condition` until its result is truthy, and resolves with that result. If `condition` throws, the wait fails
 * at once. The error of a timeout names `what`.
 */
export function until<T>(what: string, condition: () => T, options?: WaitOptions): Promise<Truthy<T>>
/** The error of a timeout quotes the source of `condition`. */
export function until<T>(condition: () => T, options?: WaitOptions): Promise<Truthy<T>>

/**
 * Repeats `check` until it does not throw, and resolves with its result. The error of a timeout names `what`, and has
 * the message of the last failure.
 */
export function eventually<T>(what: string, check: () => T, options?: WaitOptions): Promise<Awaited<T>>
/** The error of a timeout quotes the source of `check`. */
export function eventually<T>(check: () => T, options?: WaitOptions): Promise<Awaited<T>>

/** The options of {@link launch}. */
export interface LaunchOptions {
  /** The program to run. Default: this package's `conflux`. */
  program?: string
  /** The working directory. Default: the test's. */
  cwd?: string
  /** Variables to add to the test's environment. The value `undefined` removes a variable. */
  env?: Record<string, string | undefined>
  /**
   * Starts a process group, so that signals also reach the program's children, as `npm run` needs. Ctrl+C in the terminal
   * does not reach such a group. Windows ignores this option.
   */
  group?: boolean
}

/** A process that {@link launch} has started. */
export interface Program {
  /** The id of the process, or `undefined` if it could not start. */
  readonly pid: number | undefined
  /** The standard input. */
  readonly stdin: { write(text: string): unknown; end(text?: string): unknown }
  /** The standard output so far. */
  readonly stdout: string
  /** The standard output and the standard error so far. */
  readonly log: string
  /** The exit code, or the name of the signal that ended the program. It is `null` until all output has arrived. */
  readonly status: number | string | null
  /** Resolves with the status. */
  readonly ended: Promise<number | string>
  /** Sends a signal, unless the program has ended. Default: `SIGKILL`, which is a crash. */
  kill(signal?: `SIG${string}`): void
  /** Calls {@link Program.kill}, and resolves with the status. */
  stop(signal?: `SIG${string}`): Promise<number | string>
  /** Waits as {@link until} does, but fails as soon as the program has ended. The error shows the end of the log. */
  until: typeof until
  /** Waits until the log matches, and resolves with the match. */
  prints(pattern: RegExp, options?: WaitOptions): Promise<RegExpExecArray>
  /** Waits until a URL, such as a node's `/readyz`, answers with a status from 200 to 299. */
  ready(url: string, options?: WaitOptions): Promise<void>
}

/** Starts `conflux` with these arguments, and collects its output. The test must stop the program. */
export function launch(args: string[], options?: LaunchOptions): Program

/**
 * Returns the files below a directory that contain a text, as sorted relative paths with `/`. The search repeats if a
 * running node adds, renames or removes a file meanwhile. It follows no links.
 */
export function filesWith(directory: string, text: string): string[]
