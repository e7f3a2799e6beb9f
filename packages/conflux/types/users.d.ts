/**
 * One user's views and calls, in a browser or in Node. A users' port also serves this module as `/users.js`. {@link connect} returns a
 * {@link Client}. The guide is `docs/guide/pages.md`.
 *
 * @module conflux/users
 */

type Functions = Record<string, (...args: any[]) => unknown>

/** The parts of a container that users can reach. Its `internal` methods are not among them. */
export interface Container {
  /** The methods that users may call. */
  methods: Functions
  /** The views that users may open. */
  views: Functions
}

/** An application with kinds of room. The part of a room's name before the first `/` selects the container. */
export interface Kinds {
  /** The container of each kind. */
  rooms: Record<string, Writing>
}

/** A container that has methods, mutations or both. */
type Writing = { methods: Functions } | { mutations: Functions } | { internalMutations: Functions }

/** A container that may have only selects in place of views. */
interface Selecting {
  selects: Record<string, { sql: unknown }>
}

/** A container that admits users. */
type Admitting = Writing & ({ views: Functions } | Selecting)

/** The exports of a container's module, as in `connect<typeof app>()`. */
export type Application = Admitting | Kinds

declare const result: unique symbol

/**
 * Marks the value that a mutation returns, as opposed to the action of a method.
 *
 * @group Helper types
 */
export interface Mutated<Value> {
  /** Carries the type of the result. No value has this property. */
  readonly [result]: Value
}

/**
 * The methods that a container exports as `Methods`, together with the mutations that it exports as `Mutations`.
 *
 * @group Helper types
 */
export type Calls<Kind, Methods extends string, Mutations extends string> = (Kind extends Record<
  Methods,
  infer Table extends Functions
>
  ? Table
  : {}) &
  (Kind extends Record<Mutations, infer Table extends Functions>
    ? {
        [Name in keyof Table]: (
          context: any,
          ...args: Arguments<Table[Name]>
        ) => Mutated<ReturnType<Table[Name]>>
      }
    : {})

declare const row: unique symbol

/**
 * A piece of a select's SQL. `{ name: text }` is left out if the parameter `name` is `null` or missing. With `{ name: { value: text } }`,
 * the parameter chooses a text.
 */
export type SqlPart = string | Readonly<Record<string, string | Readonly<Record<string, string>> | undefined>>

/** Gives a select the types of its rows and of its arguments. Without this annotation, a row is any object. */
export interface Select<Row = Record<string, any>, Args extends unknown[] = []> {
  /** One statement, a list of its parts, or several statements by name. `params` then returns the name as `statement`. */
  sql: string | readonly SqlPart[] | Record<string, string>
  /** By default, the SQL sees only the rows of the select's own room. */
  rooms?: 'all'
  /** Runs like a view. It rejects a user who may not ask, and otherwise returns the parameters of the SQL. */
  params?: (viewer: any, ...args: Args) => object | false | null | undefined
  /** Admits every user to a select without `params`. */
  public?: boolean
  /** Declares that the SQL reads a whole table on purpose. */
  scans?: boolean
  /** Carries the type of the rows. No value has this property. */
  readonly [row]?: Row
}

/** The last argument that `usePages` gives to a select. It asks for the first `limit` rows that follow the row `after`. */
export interface Page<Row = Record<string, any>> {
  /** The largest number of rows to return. */
  limit: number
  /** The row after which the page begins, or `null` for the start of the list. */
  after: Row | null
}

type RowOf<Declared> = typeof row extends keyof Declared
  ? NonNullable<Declared[typeof row]>
  : Record<string, any>
type ParamsOf<Declared> = 'params' extends keyof Declared ? Arguments<NonNullable<Declared['params']>> : []

/** Pages use a select as they use a view. */
type AsViews<Selects> = {
  [Name in keyof Selects]: (viewer: any, ...args: ParamsOf<Selects[Name]>) => RowOf<Selects[Name]>[]
}

type ViewsOf<Kind> = (Kind extends Selecting ? AsViews<Kind['selects']> : {}) &
  (Kind extends { views: infer Views extends Functions } ? Views : {})

/** A kind without views admits no users. */
type Reachable<Kind> = Kind extends Admitting
  ? [Calls<Kind, 'methods', 'mutations'>, ViewsOf<Kind>] extends [
      infer Methods extends Functions,
      infer Views extends Functions,
    ]
    ? { methods: Methods; views: Views; signals: Signals<Kind> }
    : never
  : { methods: {}; views: {} }

type KindName<Name extends string> = Name extends `${infer Kind}/${string}` ? Kind : Name

/**
 * The names that a room may have. A plain `string`, such as `'table/' + id`, is checked only by the node.
 *
 * @group Helper types
 */
export type RoomName<App, Name extends string> = IfTyped<
  App,
  App extends Admitting
    ? Name
    : App extends Kinds
      ? string extends Name
        ? Name
        : KindName<Name> extends keyof App['rooms']
          ? Name
          : `${keyof App['rooms'] & string}/${string}`
      : never,
  Name
>

/**
 * The container of the room `Name`. For a plain `string`, it is that of any kind.
 *
 * @group Helper types
 */
export type ContainerOf<App, Name extends string = string> = IfTyped<
  App,
  App extends Admitting
    ? Reachable<App>
    : App extends Kinds
      ? Reachable<
          App['rooms'][KindName<Name> extends keyof App['rooms'] ? KindName<Name> : keyof App['rooms']]
        >
      : never,
  any
>

/** The parameters after the context. */
type Arguments<Run> = Run extends (context: any, ...args: infer Args) => unknown ? Args : never

/** A value that is frozen, with everything in it. */
type Frozen<Value> = Value extends object ? { readonly [Key in keyof Value]: Frozen<Value[Key]> } : Value

/** A view that returns nothing has the value `null`. */
type Returned<Run> = Run extends (...args: any[]) => infer Value ? (Value extends void ? null : Value) : never

/** Gives `Typed` for a known container, and `Untyped` for `any`. */
type IfTyped<App, Typed, Untyped> = 0 extends 1 & App ? Untyped : Typed

// Each of these distributes over a union of containers.
type Member<Table, Name> = Table extends unknown ? (Name extends keyof Table ? Table[Name] : never) : never
type Names<Table> = Table extends unknown ? keyof Table & string : never

/**
 * The names of a container's public methods.
 *
 * @group Helper types
 */
export type MethodName<App extends Container> = Names<App['methods']>
/**
 * The arguments of a method, without its context.
 *
 * @group Helper types
 */
export type MethodArguments<App extends Container, Name extends string> = IfTyped<
  App,
  Arguments<Member<App['methods'], Name>>,
  any[]
>
/**
 * The value with which `perform` resolves: the result of a mutation, and nothing for a method.
 *
 * @group Helper types
 */
export type MethodResult<App extends Container, Name extends string> = IfTyped<
  App,
  ResultOf<Member<App['methods'], Name>>,
  any
>
type ResultOf<Run> = Run extends (...args: any[]) => infer Returned
  ? IfTyped<Returned, Returned extends Mutated<infer Value> ? Value : void, void>
  : never
/**
 * The names of a container's views.
 *
 * @group Helper types
 */
export type ViewName<App extends Container> = Names<App['views']>
/**
 * The arguments of a view, without its context.
 *
 * @group Helper types
 */
export type ViewArguments<App extends Container, Name extends string> = IfTyped<
  App,
  Arguments<Member<App['views'], Name>>,
  any[]
>
/**
 * The value of a view.
 *
 * @group Helper types
 */
export type ViewValue<App extends Container, Name extends string> = IfTyped<
  App,
  Returned<Member<App['views'], Name>>,
  any
>

type Signals<App> = App extends { signals: infer Table } ? Table : {}
/**
 * The names of a container's signals.
 *
 * @group Helper types
 */
export type SignalName<App extends Container> = IfTyped<App, Names<Signals<App>>, string>
/**
 * The arguments of a signal, without its context.
 *
 * @group Helper types
 */
export type SignalArguments<App extends Container, Name extends string> = IfTyped<
  App,
  Arguments<Member<Signals<App>, Name>>,
  any[]
>
/**
 * The value of a signal.
 *
 * @group Helper types
 */
export type SignalValue<App extends Container, Name extends string> = IfTyped<
  App,
  NonNullable<Returned<Member<Signals<App>, Name>>>,
  any
>

/** The latest value of one sender. */
export interface Signal<Value = any> {
  /** Identifies the sender: one page, or one publisher of the application. */
  readonly id: string
  /** The user who sent it, or `null` for the application. */
  readonly caller: string | null
  /** The value that the signal's function returned. */
  readonly value: Value
}

/** A subscription to a signal. It has no values unless its status is `ready`. */
export interface SignalView<Value = any> extends Omit<View<readonly Signal<Value>[]>, 'get'> {
  /** Returns the latest value of each sender. */
  get: () => readonly Signal<Value>[]
}

/** The options for sending a signal. */
export interface SignalOptions {
  /** For how many milliseconds the value lasts, up to 60,000. Default: 10,000. */
  ttl?: number
}

/**
 * The parameter for an array of arguments. It is optional if the array may be empty.
 *
 * @group Helper types
 */
export type ArgumentsParameter<Args extends unknown[], More extends unknown[] = []> = [] extends Args
  ? [args?: Readonly<Args>, ...More]
  : [args: Readonly<Args>, ...More]

/**
 * The `code` of a {@link ConfluxError}.
 *
 * | code | meaning |
 * |-|-|
 * | `rejected` | The method or the view rejected, with `message` and perhaps `data`. |
 * | `failed` | The call has no effect. `reason` names the cause, unless the cause is a bug in the container. |
 * | `unknown` | The call was sent and has no answer. It takes effect before all later calls, or never. |
 * | `never_proposed` | The call has no effect. It could not run in time, or its `reason` names an {@link Obstacle}. |
 * | `unauthorized` | The node refused the token or the guest. The call has no effect. |
 * | `closed` | The client or the view is closed. The call has no effect. |
 * | `invalid` | An argument or an option is wrong. Nothing was sent. |
 * | `timeout` | A query got no answer in time. |
 * | `storage` | The outbox cannot be stored, because the storage is broken or full. The call has no effect. |
 * | `unreachable` | No node accepts the connection, and the client keeps trying. Only `onError` gets this code. |
 * | `ended` | The room of a Yjs document has ended, so its provider has stopped. |
 */
export type ErrorCode =
  | 'rejected'
  | 'failed'
  | 'unknown'
  | 'never_proposed'
  | 'unauthorized'
  | 'closed'
  | 'invalid'
  | 'timeout'
  | 'storage'
  | 'unreachable'
  | 'ended'

/**
 * The `reason` of a {@link ConfluxError}.
 *
 * | reason | meaning |
 * |-|-|
 * | `unknown_method` | No public method has this name and takes these arguments. |
 * | `unknown_view`, `unknown_signal` | The container has no view or signal of this name. |
 * | `unknown_kind` | The room's name does not start with a kind of room. |
 * | `room_required` | The container has rooms, and the page named none. |
 * | `no_rooms` | The page named a room, and the container has none. |
 * | `room_full` | The room exceeds `--room-bytes-max`. |
 * | `too_many_rooms` | The call would create a room beyond `--rooms-max`. |
 * | `limit` | The call or view exceeds a limit of time, memory, size or open views. |
 * | `behind` | The node's tables cannot answer a select now. An open select gets its value once they can. |
 * | `forgotten` | A call from the outbox was rejected or has failed, and its answer was lost more than five minutes ago. |
 */
export type FailureReason =
  | 'unknown_method'
  | 'unknown_view'
  | 'unknown_signal'
  | 'unknown_kind'
  | 'room_required'
  | 'no_rooms'
  | 'room_full'
  | 'too_many_rooms'
  | 'limit'
  | 'behind'
  | 'forgotten'

/** Why the cluster does not run a call now. */
export interface Obstacle {
  /** `held`: an operator or an import holds the call's room, or a room that the call reaches. `overloaded`: the call could not have run in time. */
  readonly reason: 'held' | 'overloaded'
  /** With the reason `held`: the id of the hold, as `conflux rooms --holds` lists it. */
  readonly hold?: string
}

/** Why a call, a view or the connection failed. */
export class ConfluxError extends Error {
  constructor(message: string, code: ErrorCode, more?: object)
  /** The outcome of the call. */
  code: ErrorCode
  /** For a rejection: the data that came with the message. */
  data?: unknown
  /** For the codes `failed` and `invalid`: the kind of failure. A bug in the container has none. For `never_proposed` and `unknown`: the obstacle, if there is one. */
  reason?: FailureReason | Obstacle['reason']
  /** With the reason `held`: the id of the hold. */
  hold?: string
  /** For the code `failed`: the 16 hexadecimal digits by which an operator finds the report. `message` ends with them, too. */
  id?: string
  /** In `conflux dev` and with `revealErrors`: the file and line at which the container failed. `message` then has the real error. */
  at?: string
}

type Token = string | null | undefined

/** A token that a node has refused, and the node's reason. */
export interface Refusal {
  /** The token that was refused. */
  token: string
  /** The node's reason. */
  message: string
}

declare const offline: unique symbol

/** The result of `offline` from `conflux/users/offline`. */
export interface Offline {
  /** Marks the type. No value has this property. */
  readonly [offline]: true
}

/** A call in the outbox, with the method `Name`. */
export interface CallOf<Name extends string = string, Args = readonly any[]> {
  /** Identifies the call until the page is reloaded, for example as a key in a list. */
  readonly id: number
  /** The call's room, if it has one. */
  readonly room: string | undefined
  /** The name of the mutation or the method. */
  readonly method: Name
  /** The arguments. */
  readonly args: Args
  /** Why the call waits although a node has got it. Only the first waiting call can have an obstacle, and the others wait behind that call. */
  readonly obstacle?: Obstacle
}

/** The call that is listed as `name` or as `kind/name`. */
type ListedCall<App, Listed> = Listed extends `${infer Kind}/${infer Name}`
  ? CallOf<Name, Readonly<MethodArguments<ContainerOf<App, Kind>, Name>>>
  : Listed extends string
    ? CallOf<Listed, Readonly<MethodArguments<ContainerOf<App>, Listed>>>
    : never

/**
 * A call in the outbox. `Waiting` is the type of the option `methods` of `offline`. With it, this is a union in which a test of `method`
 * gives `args` its type.
 */
export type OutboxCall<App = any, Waiting = any> = IfTyped<Waiting, ListedCall<App, keyof Waiting>, CallOf>

/** A call from the outbox that has not succeeded. */
export type FailedCall<App = any, Waiting = any> = OutboxCall<App, Waiting> & {
  /** The reason. With the code `unknown`, the call may have taken effect. */
  readonly error: ConfluxError
}

/**
 * The names that `enqueue` accepts in the room `In`.
 *
 * @group Helper types
 */
export type WaitingName<Waiting, In extends string = string> = IfTyped<
  Waiting,
  WithoutKind<keyof Waiting & string, KindName<In>>,
  string
>
type WithoutKind<Listed, Kind extends string> = Listed extends `${infer Own}/${infer Name}`
  ? Own extends Kind
    ? Name
    : never
  : Listed

/** The stored calls of the current user, from all tabs. Each array is the same until its calls change. */
export interface Outbox<App = any, Waiting = any> {
  /** The calls without an answer, in order. */
  readonly waiting: readonly OutboxCall<App, Waiting>[]
  /** The calls that have not succeeded. They stay until they are dismissed. */
  readonly failed: readonly FailedCall<App, Waiting>[]
  /** Calls `listener` whenever one of the two lists has changed. Returns a function that unsubscribes. */
  subscribe: (listener: () => void) => () => void
  /** Removes a call from `failed`. */
  dismiss: (call: FailedCall) => Promise<void>
  /** Deletes the current user's calls and stored values from the device. `client.signOut` does that, too. */
  forget: () => Promise<void>
}

/** The options of {@link connect}. */
export interface Options {
  /**
   * The user's token, or a function that returns it, perhaps as a promise. `null` means a guest, but a signed-in page becomes a guest only
   * by `reconnect`.
   *
   * The client calls the function at each connect, before it sends a call, and whenever the user may have changed. After a refusal,
   * the function gets a {@link Refusal}, and should bypass its cache. See `docs/guide/sign-in.md`.
   */
  token?: string | ((refusal?: Refusal) => Token | PromiseLike<Token>) | undefined
  /** The class of sockets. Default: the global one. */
  WebSocket?: new (url: string) => unknown
  /**
   * The secret that identifies a guest, of 32 to 256 bytes. Default: a random one, kept in `localStorage` if possible. Beside a token, the
   * secret proves the id that the user had as a guest.
   */
  guest?: string | undefined
  /** The timeout of performs and queries, in milliseconds. Default: 30,000. */
  timeout?: number
  /** Receives connection errors, the errors of the outbox's failed calls, and errors thrown by `token`, `predict` and listeners. Default: `console.error`. */
  onError?: (error: Error) => void
  /** Connects at first use, so that rendering on a server opens no connection. */
  lazy?: boolean
  /**
   * Lets the browser ask before the user leaves the page while a `perform` is unsent, has lost its socket, or has had no answer for two
   * seconds. Calls of the outbox survive, and cause no warning. Default: `true`.
   */
  warnOnLeave?: boolean
  /** Stores values and calls on the device. See `docs/guide/offline.md`. */
  offline?: Offline
}

/**
 * Maps the name of each view that a call changes to a function that returns the view's next value. A function may run many times, and must
 * not change `value`.
 */
export type Predict<App extends Container = any> = {
  [Name in ViewName<App>]?: (
    value: ViewValue<App, Name>,
    viewArgs: ViewArguments<App, Name>,
  ) => Frozen<ViewValue<App, Name>>
}

/** Predictions by room, for a call that changes other rooms by `also`. A computed key is a plain `string`, so each room accepts the views of any kind. */
export type PredictIn<App = any> = Record<string, Predict<ContainerOf<App>>>

/** The option that names a room. */
export interface RoomOption {
  /** For a container with rooms: the room's name, of 1 to 128 bytes without control characters. */
  room?: string | undefined
}

/** The options for opening a view. */
export interface ViewOptions {
  /** With `false`, the view does not make the user present in its room. Default: `true`. */
  presence?: boolean
  /**
   * With `true`, the view's first value includes everything that any node has shown before, such as a value that a server has rendered.
   * Such a view is not shared with equal ones, and `peek` does not find it. Default: `false`.
   */
  fresh?: boolean
}

/** The options of a query. */
export interface QueryOptions {
  /** How long to wait for the answer, in milliseconds. Default: the timeout of the client. */
  timeout?: number
}

/** The options of a call. */
export interface PerformOptions<App extends Container = any, Whole = any> extends RoomOption {
  /** Changes the views of the call's room, and the selects without a room, at once, until the cluster's views include the call or the call ends. */
  predict?: Predict<App>
  /** Like `predict`, for the views of other rooms. */
  predictIn?: PredictIn<Whole>
  /**
   * Replaces an unsent call that has the same key, name and room, unless a call without a key follows that one. Both calls then have this
   * call's outcome. Use it for a call that overwrites the earlier one, such as a move to a position.
   */
  latest?: string | number
  /** Pass `false` for a call that the user would not miss. Leaving the page and `signOut` then do not ask about it. Default: the client's option. */
  warnOnLeave?: boolean
  /** How long to wait for the answer, in milliseconds. Default: the timeout of the client. */
  timeout?: number
}

/**
 * The status, value and error of a view at one moment. An offline view keeps its last value, if it had one. A refused view stays open, and
 * may get a value later.
 */
export type ViewSnapshot<Value = any> =
  | { readonly status: 'loading'; readonly value: undefined; readonly error: null }
  | { readonly status: 'ready'; readonly value: Value; readonly error: null }
  | { readonly status: 'offline'; readonly value: Value | undefined; readonly error: null }
  | { readonly status: 'refused'; readonly value: undefined; readonly error: ConfluxError }

/** The status of a view: `loading`, `ready`, `offline` or `refused`. */
export type ViewStatus = ViewSnapshot['status']

/**
 * The status of a client: `loading`, `ready`, `offline`, `refused` or `closed`. A `refused` client keeps asking its token function, and
 * becomes `ready` once a node accepts a token.
 */
export type ClientStatus = ViewStatus | 'closed'

/** An open view, whose value the node keeps current. */
export interface View<Value = any> {
  /** Returns the frozen value, with the predictions of pending calls. Unchanged parts keep their identity. */
  get: () => Value | undefined
  /** Returns the status of the view. */
  status: () => ViewStatus
  /** Returns the reason for the status `refused`. */
  error: () => ConfluxError | null
  /** Calls `listener` whenever the value, the status or the error has changed. Returns a function that unsubscribes. */
  subscribe: (listener: () => void) => () => void
  /** Resolves to the value once the status is `ready`. Rejects if the view is refused or closed. */
  ready: () => Promise<Value>
  /** Closes the view. */
  close: () => void
}

/** One room of a cluster. It shares the client's socket and order of calls, and needs no closing. */
export interface Room<App extends Container = any, Whole = any, Waiting = string> {
  /** The name of the room. */
  readonly name: string
  /** The client that has returned this handle. */
  readonly client: Pick<Client, 'caller' | 'hasLostUser' | 'status' | 'subscribe'>
  /** Opens a view of this room, like {@link Client.view}. */
  view: <Name extends ViewName<App>>(
    name: Name,
    ...more: ArgumentsParameter<ViewArguments<App, Name>, [options?: ViewOptions]>
  ) => View<ViewValue<App, Name>>
  /** Runs a view of this room once, like {@link Client.query}. */
  query: <Name extends ViewName<App>>(
    name: Name,
    ...more: ArgumentsParameter<ViewArguments<App, Name>, [options?: QueryOptions]>
  ) => Promise<ViewValue<App, Name>>
  /** Performs a method in this room, like {@link Client.perform}. */
  perform: <Name extends MethodName<App>>(
    name: Name,
    ...more: ArgumentsParameter<
      MethodArguments<App, Name>,
      [options?: Omit<PerformOptions<App, Whole>, 'room'>]
    >
  ) => Promise<MethodResult<App, Name>>
  /** Stores a call in this room, like {@link Client.enqueue}. */
  enqueue: <Name extends MethodName<App> & Waiting>(
    name: Name,
    ...more: ArgumentsParameter<MethodArguments<App, Name>>
  ) => Promise<void>
  /** Sends a signal in this room, like {@link Client.signal}. */
  signal: <Name extends SignalName<App>>(
    name: Name,
    ...more: ArgumentsParameter<SignalArguments<App, Name>, [options?: SignalOptions]>
  ) => void
  /** Subscribes to a signal of this room, like {@link Client.signals}. */
  signals: <Name extends SignalName<App>>(name: Name) => SignalView<SignalValue<App, Name>>
}

/**
 * The option `room`, restricted to the kinds that have a method or view. An intersection would infer `table/${id}` as `string`.
 *
 * @group Helper types
 */
export interface Having<App, In extends string, Table extends 'methods' | 'views', Name extends string> {
  /** For a container with rooms: the room's name, of 1 to 128 bytes without control characters. */
  room?:
    | IfTyped<
        App,
        Name extends Names<ContainerOf<App, In>[Table]> ? RoomName<App, In> : `a room whose kind has ${Name}`,
        In
      >
    | undefined
}

/**
 * The option `room`, restricted to the kinds that have a signal.
 *
 * @group Helper types
 */
export interface HavingSignal<App, In extends string, Name extends string> {
  /** For a container with rooms: the room's name. */
  room?:
    | IfTyped<
        App,
        Name extends SignalName<ContainerOf<App, In>> ? RoomName<App, In> : `a room whose kind has ${Name}`,
        In
      >
    | undefined
}

/**
 * Whether a call needs the option `room`.
 *
 * @group Helper types
 */
export type HasRooms<App> = IfTyped<App, [App] extends [{ rooms: true } | Kinds] ? true : false, false>

/** The names of the selects that may be for all rooms. */
type SelectsOfAll<Kind> = Kind extends { selects: infer Selects }
  ? { [Name in keyof Selects]: 'rooms' extends keyof Selects[Name] ? Name : never }[keyof Selects]
  : never

/**
 * Whether the view `Name` needs the option `room`. A select over all rooms may do without it.
 *
 * @group Helper types
 */
export type ViewNeedsRoom<App, Name> = [Name] extends [
  SelectsOfAll<App extends Kinds ? App['rooms'][keyof App['rooms']] : App>,
]
  ? false
  : HasRooms<App>

/**
 * The parameter for options, which must have `room` if `IsNeeded` is true. TypeScript infers `Given` from the keys of the argument, so
 * that a value whose type has an optional `room` is accepted.
 *
 * @group Helper types
 */
export type OptionsParameter<IsNeeded, Known, Given extends PropertyKey> = IsNeeded extends true
  ? [
      options:
        | (Known & { [Key in Given]?: unknown } & ('room' extends Given ? unknown : { room: string }))
        | undefined,
    ]
  : [options?: Known]

/**
 * The parameters for an array of arguments and for options, as in {@link OptionsParameter}.
 *
 * @group Helper types
 */
export type RoomParameters<
  Args extends unknown[],
  IsNeeded,
  Known,
  Given extends PropertyKey,
> = IsNeeded extends true
  ? [args: Readonly<Args> | ([] extends Args ? undefined : never), ...OptionsParameter<true, Known, Given>]
  : ArgumentsParameter<Args, [options?: Known]>

/**
 * The arguments and the options of the view `Name` in the room `In`.
 *
 * @group Helper types
 */
export type ViewParameters<
  App,
  In extends string,
  Name extends string,
  More,
  Given extends PropertyKey = 'room',
> = RoomParameters<
  ViewArguments<ContainerOf<App>, Name>,
  ViewNeedsRoom<App, Name>,
  More & Having<App, In, 'views', Name>,
  Given
>

/**
 * One user's connection to a cluster.
 *
 * The node states its limits for open views and for the size of a message when it signs the user in. A view or call that exceeds a limit
 * gets the error `invalid`, with the `reason` `limit`. Such a view is `refused`, and opens once it fits.
 */
export interface Client<App extends Application = any, Waiting = any> {
  /** The user's id, or `null` until a node has signed the user in. With the option `offline`, a returning user has it before that. */
  readonly caller: string | null
  /** The stored calls. Without the option `offline`, there are none. */
  readonly outbox: Outbox<App, Waiting>
  /** Returns the status of the connection. */
  status: () => ClientStatus
  /** Returns whether the application was deployed again since this client first connected. */
  isOutdated: () => boolean
  /** Returns whether a signed-in user has left this client, or may have. What a server has rendered may belong to that user. */
  hasLostUser: () => boolean
  /**
   * Returns the time by the node's wall clock, in milliseconds since 1970. Compare it with a `time` that a method has stored. It lags by the
   * network's delay. Until a node has signed the user in, it is the device's own time.
   */
  now: () => number
  /** Calls `listener` whenever the status, the caller, `isOutdated` or `hasLostUser` has changed. Returns a function that unsubscribes. */
  subscribe: (listener: () => void) => () => void
  /** Resolves once the user is signed in. Rejects if the user is refused or the client is closed. */
  ready: () => Promise<void>
  /**
   * Opens a view. Equal views count once towards the node's limit, which is 1,024 by default. A view beyond it is `refused` until another
   * closes. Invalid arguments throw at once.
   */
  view: <
    Name extends ViewName<ContainerOf<App>>,
    In extends string = string,
    Given extends keyof ViewOptions | 'room' = 'room',
  >(
    name: Name,
    ...more: ViewParameters<App, In, Name, ViewOptions, Given>
  ) => View<ViewValue<ContainerOf<App, In>, Name>>
  /** Runs a view once, after all earlier calls of this client, unless an {@link Obstacle} stops those in the outbox. It makes no user present, and counts as an open view while it runs. */
  query: <
    Name extends ViewName<ContainerOf<App>>,
    In extends string = string,
    Given extends keyof QueryOptions | 'room' = 'room',
  >(
    name: Name,
    ...more: ViewParameters<App, In, Name, QueryOptions, Given>
  ) => Promise<ViewValue<ContainerOf<App, In>, Name>>
  /** Returns the views, calls and signals of one room. This sends nothing. A name such as `table/${id}` gives them the types of its kind. */
  room: <In extends string>(
    name: RoomName<App, In>,
  ) => Room<ContainerOf<App, In>, App, WaitingName<Waiting, In>>
  /** Returns the state of a view if it is open, without opening it. */
  peek: <
    Name extends ViewName<ContainerOf<App>>,
    In extends string = string,
    Given extends keyof ViewOptions | 'room' = 'room',
  >(
    name: Name,
    ...more: ViewParameters<App, In, Name, ViewOptions, Given>
  ) => ViewSnapshot<ViewValue<ContainerOf<App, In>, Name>> | undefined
  /** Performs a mutation or a method, after all earlier calls of this client. It passes the outbox's calls in other rooms if an {@link Obstacle} stops them. Resolves once the views include its effect, with a mutation's result. */
  perform: <
    Name extends MethodName<ContainerOf<App>>,
    In extends string = string,
    Given extends keyof PerformOptions = 'room',
  >(
    name: Name,
    ...more: RoomParameters<
      MethodArguments<ContainerOf<App>, Name>,
      HasRooms<App>,
      Omit<PerformOptions<ContainerOf<App>, App>, 'room'> & Having<App, In, 'methods', Name>,
      Given
    >
  ) => Promise<MethodResult<ContainerOf<App, In>, Name>>
  /**
   * Stores a call in the outbox, from which it takes effect exactly once and in order. Resolves once it is stored. The method must be
   * listed in the option `offline`.
   */
  enqueue: <
    Name extends MethodName<ContainerOf<App>> & WaitingName<Waiting>,
    In extends string = string,
    Given extends 'room' = 'room',
  >(
    name: Name,
    ...more: RoomParameters<
      MethodArguments<ContainerOf<App>, Name>,
      HasRooms<App>,
      Having<App, In, 'methods', Name>,
      Given
    >
  ) => Promise<void>
  /** Sends a signal. Only the latest of each room and name counts. `onError` gets a refusal. */
  signal: <
    Name extends SignalName<ContainerOf<App>>,
    In extends string = string,
    Given extends keyof SignalOptions | 'room' = 'room',
  >(
    name: Name,
    ...more: RoomParameters<
      SignalArguments<ContainerOf<App>, Name>,
      HasRooms<App>,
      SignalOptions & HavingSignal<App, In, Name>,
      Given
    >
  ) => void
  /** Subscribes to the values that all senders have for a signal, including this page. It counts as an open view. */
  signals: <Name extends SignalName<ContainerOf<App>>, In extends string = string>(
    name: Name,
    options?: HavingSignal<App, In, Name>,
  ) => SignalView<SignalValue<ContainerOf<App, In>, Name>>
  /**
   * Requests a route of the server functions from the node that the client is connected to. The request is made as the user to whom a call
   * would belong. If the token no longer proves that user, this rejects with `unauthorized`.
   */
  fetch: (path: string, init?: RequestInit) => Promise<Response>
  /** Connects as the user of the next token, who may be a guest. Settles like `ready`. Later calls are the new user's, and earlier ones never are. */
  reconnect: () => Promise<void>
  /**
   * Signs the user out, in three steps:
   *
   * 1. It calls `confirm` with whether the user has unanswered calls, waiting or failed calls in the outbox, or drafts. If the answer is
   *    `false`, it resolves with `false`. By default, the browser's dialog asks if there are any. Without that dialog, the answer is then `false`.
   * 2. It waits for `endSession`, which must throw unless the provider has ended the session. An error rejects, and nothing is deleted.
   * 3. It deletes the user's drafts, outbox and stored values from the device, calls `reconnect`, and resolves with `true`.
   *
   * If the client has never had a `caller`, the drafts are those of the device's last user. Without `window.confirm`, as in React Native, the default answer is no.
   */
  signOut: (
    endSession: () => unknown,
    options?: { confirm?: (hasUnsaved: boolean) => boolean | Promise<boolean> },
  ) => Promise<boolean>
  /** Closes the socket at once. Unanswered calls end as `unknown` if they were sent, and otherwise as `closed`. */
  close: () => void
}

/**
 * Connects a user to the users' ports of one or more nodes, or to the page's origin. A type import of the container gives the client its
 * types, and keeps the container's code out of the page:
 *
 *     import type * as app from './app.js'
 *     const client = connect<typeof app>('http://127.0.0.1:3000')
 *
 * `Waiting` is the type of the option `methods` of `offline`. With it, `enqueue` accepts only those methods, and the calls in the outbox
 * have their types.
 */
export function connect<App extends Application = any, Waiting = any>(
  addresses?: string | URL | readonly (string | URL)[],
  options?: Options,
): Client<App, Waiting>
