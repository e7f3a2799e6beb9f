/**
 * The types of server functions. This module has no code, so use `import type`. {@link Server} lists what a file with server functions
 * exports. The guide is `docs/guide/server.md`.
 *
 * @module conflux/server
 */

import type conflux from '../index.js'
import type {
  Application,
  ArgumentsParameter,
  Calls,
  Container,
  ContainerOf,
  MethodArguments,
  MethodName,
  MethodResult,
  RoomName,
  SignalName,
  SignalValue,
  ViewArguments,
  ViewName,
  ViewValue,
} from './users.js'

type IfTyped<App, Typed, Untyped> = 0 extends 1 & App ? Untyped : Typed
type KindName<Name extends string> = Name extends `${infer Kind}/${string}` ? Kind : Name

/**
 * The whole container of the room `Name`, also if it admits no users.
 *
 * @group Helper types
 */
export type KindOf<App, Name extends string = string> = IfTyped<
  App,
  App extends { rooms: infer Kinds extends object }
    ? Kinds[KindName<Name> extends keyof Kinds ? KindName<Name> : keyof Kinds]
    : App,
  any
>

/**
 * A container in which the internal methods and mutations count as methods.
 *
 * @group Helper types
 */
export type Operated<Kind> = IfTyped<
  Kind,
  Kind extends unknown
    ? Calls<Kind, 'methods', 'mutations'> &
        Calls<Kind, 'internal', 'internalMutations'> extends infer All extends Container['methods']
      ? { views: {}; methods: All }
      : never
    : never,
  any
>

/**
 * The state of a container.
 *
 * @group Helper types
 */
export type StateOf<Kind> = IfTyped<Kind, Kind extends { initialState: infer State } ? State : any, any>

/** The options of a call that a server function makes. */
export interface PerformOptions {
  /** A call with an id that was used in the last five minutes does not run again, and gets the first outcome. */
  requestId?: string
  /** In milliseconds. Default: that of the node. */
  timeout?: number
}

/**
 * Performs a method or a mutation, and resolves with a mutation's result. Rejects with an error whose `code` is `rejected`, `failed`, `unknown_method`, `invalid`, `never_proposed`, `unknown`,
 * `conflict` or `forgotten`.
 */
export type Perform<Kind extends Container> = <Name extends MethodName<Kind>>(
  name: Name,
  ...more: ArgumentsParameter<MethodArguments<Kind, Name>, [options?: PerformOptions]>
) => Promise<MethodResult<Kind, Name>>

/** Acts with the rights of one user. */
export interface AsUser<App = any, In extends string = string> {
  /** Returns a handle with the same rights for one room. */
  room: <Name extends string>(name: RoomName<App, Name>) => AsUser<App, Name>
  /** Performs a public method as this user. */
  perform: Perform<ContainerOf<App, In>>
  /** Runs a view on a state that includes every call that has ended, at any node. */
  query: <Name extends ViewName<ContainerOf<App, In>>>(
    name: Name,
    ...more: ArgumentsParameter<ViewArguments<ContainerOf<App, In>, Name>>
  ) => Promise<ViewValue<ContainerOf<App, In>, Name>>
}

/** Acts without a caller, and so may perform internal methods. */
export interface AsOperator<App = any, In extends string = string> {
  /** Returns a handle with the same rights for one room. */
  room: <Name extends string>(name: RoomName<App, Name>) => AsOperator<App, Name>
  /** Acts as any user. That user pays for the work. */
  as: (caller: string, claims?: Record<string, unknown>) => AsUser<App, In>
  /** Performs a public or internal method. */
  perform: Perform<Operated<KindOf<App, In>>>
  /** Yields the names of all rooms that start with `prefix`, in order. It includes sleeping rooms, and loads none. */
  rooms: <Prefix extends string = ''>(prefix?: Prefix) => AsyncGenerator<`${Prefix}${string}`, void>
  /** Runs one SQL statement on the tables of all rooms. It sees every call that has ended, at any node. `params` has the value of each `:name`. */
  sql: <Row = Record<string, any>>(sql: string, params?: Record<string, unknown>) => Promise<Row[]>
  /** Resolves with the whole state of the room. It includes every call that has ended, at any node. */
  state: () => Promise<StateOf<KindOf<App, In>>>
  /** Sends a signal with the caller `null`, for `ttl` milliseconds (10,000 by default, at most 60,000). `null` withdraws it. */
  publish: <Name extends SignalName<ContainerOf<App, In>>>(
    name: Name,
    value: SignalValue<ContainerOf<App, In>, Name> | null,
    options?: { ttl?: number },
  ) => Promise<void>
}

/** The second argument of `fetch`. The caller comes from a token that the node has verified. */
export type Context<App extends Application = any> = {
  /** The client's IP address, as the trusted proxies report it. */
  address: string
  /** Acts as any user, such as that of a cookie. The request's address pays, as for `asUser`. */
  as: (caller: string, claims?: Record<string, unknown>) => AsUser<App>
  asOperator: AsOperator<App>
} & (
  | { caller: string; claims: Record<string, any>; asUser: AsUser<App> }
  | { caller: null; claims: null; asUser: null }
)

/** The second argument of an effect's function. */
export interface EffectContext<App extends Application = any> {
  /** The effect's id in the state. */
  id: string
  /** The idempotency key for the receiver, which is the same for all attempts under all leaders. */
  key: string
  /** The room whose state lists the effect, or `null` if the container has no rooms. */
  room: string | null
  /** The number of this attempt. It counts from 1, and starts again under a new leader unless `run` got `attempts` or `progress`. */
  attempt: number
  /** Aborts at the timeout of the effect's kind (`effectTimeouts`, 30 seconds by default), when the effect is closed, when `progress` fails, and when the node stops leading. */
  signal: AbortSignal
  /** Sends a signal in the effect's room. It lasts until a second after the attempt, or for a minute. */
  publish: <Name extends SignalName<ContainerOf<App>>>(
    name: Name,
    value: SignalValue<ContainerOf<App>, Name> | null,
  ) => void
  /**
   * Passes any JSON to the mutation that the option `progress` of `run` names. The parts are committed in order, several at a time, and
   * before the effect's outcome. Throws if the effect lacks that option.
   */
  progress: (part: unknown) => void
  /** Reads the state and performs methods, without a caller. */
  asOperator: AsOperator<App>
}

/** The function for each kind of effect. `EffectFunction` in the module `conflux` lists what a function may return or throw. */
export type Effects<App extends Application = any> = Record<
  string,
  (args: any, context: EffectContext<App>) => unknown
>

/** The effects that a container lists, or the containers of a union. */
type ListedEffect<Kind> = Kind extends { effects: (state: any) => infer Listed }
  ? Listed[keyof Listed]
  : never
type EffectKind<Effect> = Effect extends { run: infer Run extends string } ? Exclude<Run, 'room'> : never
type EffectArguments<Effect, Kind> = Effect extends { run: infer Run; args?: infer Args }
  ? Kind extends Run
    ? Args
    : never
  : never

/** The mutations of a container, or those of the containers of a union. */
type Mutation<Kind> = Kind extends unknown
  ? {
      [Table in keyof Kind & ('mutations' | 'internalMutations')]: Kind[Table][keyof Kind[Table]]
    }[keyof Kind & ('mutations' | 'internalMutations')]
  : never

/** The effects that the context of a mutation declares, in the form of listed ones. */
type StartedEffect<Run> = Run extends (context: infer Context, ...args: any[]) => unknown
  ? Context extends conflux.MutationContext<any, any, infer Declared>
    ? string extends keyof Declared
      ? never
      : { [Kind in keyof Declared]: { run: Kind; args: Declared[Kind] } }[keyof Declared]
    : never
  : never

type EffectFunctions<App extends Application, Effect> = {
  [Kind in EffectKind<Effect>]: (args: EffectArguments<Effect, Kind>, context: EffectContext<App>) => unknown
}

/**
 * Like {@link Effects}, but it requires exactly the container's kinds of effect, and each function gets the type of its `args`. Use `Omit`
 * for the kinds that webhooks run.
 *
 * The kinds of `run` come from the third parameter of each `MutationContext`. If the container exports `effects`, only the kinds that this
 * function lists are required, and the type of their `run` must be a literal, such as `'mail'`.
 */
export type CheckedEffects<App extends Application> = [ListedEffect<KindOf<App>>] extends [never]
  ? EffectFunctions<App, StartedEffect<Mutation<KindOf<App>>>>
  : string extends EffectKind<ListedEffect<KindOf<App>>>
    ? "the container's `effects` must return a literal type for `run`, not string"
    : EffectFunctions<App, ListedEffect<KindOf<App>>> &
        Partial<EffectFunctions<App, StartedEffect<Mutation<KindOf<App>>>>>

/** Answers a request to the users' port. */
export type Fetch<App extends Application = any> = (
  request: Request,
  context: Context<App>,
) => Response | Promise<Response>

/** The starts of further paths that `fetch` serves, beside `/api/`, and the limit of a request's body. The default limit is 1 MiB. */
export type Routes = Record<`/${string}`, { bodyBytes?: number }>

/** The report of a failed function, as `onFailure` gets it. It has no arguments and no claims. */
export interface FailureReport {
  /** The 16 hexadecimal digits that a page gets as `error.id`, and the client of a route as the header `Conflux-Failure`. */
  id: string
  /** The time of the failure, in milliseconds since 1970. */
  time: number
  /** The name of the node that ran the function. */
  node: string
  /** The type of the function. `trouble` is a problem of the node, such as a crash of the server's process. */
  type: 'mutation' | 'view' | 'select' | 'signal' | 'timer' | 'effect' | 'route' | 'trouble'
  /** The function's name, as in `shop.buy`. For an effect it is the kind, and for a route it is the prefix. */
  function: string
  /** The room in which the function ran, if there is one. */
  room: string | null
  /** The user for whom the function ran, if there is one. */
  caller: string | null
  /** A new error with the name, the message and the stack of the original one. */
  error: Error
}

/**
 * Gets the reports of its own node, for example to send them to Sentry. A node that shuts down waits up to two seconds for a promise that it
 * returns. Its errors are only printed.
 */
export type OnFailure = (failure: FailureReport) => unknown

/** The exports of a file with server functions. */
export interface Server<App extends Application = any> {
  /** Answers the requests under `/api/`, and under the paths of `routes`. */
  fetch?: Fetch<App>
  /** Further paths that `fetch` serves, and the limits of their bodies. */
  routes?: Routes
  /** The function for each kind of effect. */
  effects?: Effects<App>
  /** The time limit of an attempt, in milliseconds, by kind. Default: 30,000. */
  effectTimeouts?: Record<string, number>
  /** Gets the report of each function that fails on this node. */
  onFailure?: OnFailure
  /** A default export, such as an application of Hono, can have these members in place of the module. */
  default?: object
}
