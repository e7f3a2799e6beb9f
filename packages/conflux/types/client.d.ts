/**
 * A Redux store that follows a cluster, for trusted pages and for Node. A node also serves this module as `/store.js`. The guide is
 * `docs/guide/browsers.md`.
 *
 * @module conflux/client
 */

import type { Mutated } from './users.js'

type Functions = Record<string, (...args: any[]) => unknown>

/** The methods of a store that was given none: any name, with any arguments. Only `any` lets a typed store pass as a plain `Store`. */
type AnyMethods = any

/** The methods' signatures for callers, without the context parameter. */
type WithoutContext<Methods extends Functions> = {
  [Name in keyof Methods]: Methods[Name] extends (context: any, ...args: infer Args) => infer Result
    ? (...args: Args) => Result
    : never
}

/** The mutations' signatures for callers. */
type Mutating<Mutations extends Functions> = {
  [Name in keyof Mutations]: Mutations[Name] extends (context: any, ...args: infer Args) => infer Result
    ? (...args: Args) => Mutated<Result>
    : never
}

/** The action that a method returns or the result of a mutation, with `null` in place of nothing. */
type ActionOf<Method extends (...args: any[]) => unknown> = 0 extends 1 & ReturnType<Method>
  ? any
  : [ReturnType<Method>] extends [Mutated<infer Value>]
    ? Value extends void
      ? null
      : Value
    : Exclude<ReturnType<Method>, undefined | void | Error> | null

declare global {
  interface SymbolConstructor {
    /** As Redux and RxJS declare it. */
    readonly observable: symbol
  }
}

/** Why a call or a read failed. */
export class ConfluxError extends Error {
  constructor(message: string, code: string, more?: object)
  /**
   * `unreachable`, `closed`, `invalid`, or a code of the HTTP API, such as `rejected`, `failed`, `unknown_method`, `never_proposed` or
   * `unknown`. `docs/reference/http.md` lists those.
   */
  code: string
  /** The HTTP status of the node's answer, if there was one. */
  status?: number
  /** For `never_proposed` and `unknown`: why the cluster does not run the call now, if a node has said so. */
  reason?: 'held' | 'overloaded'
  /** With the reason `held`: the id of the hold. */
  hold?: string
  /** For a rejection: the index of the state that the method saw. */
  index?: number
  /** For an `unknown` outcome: pass it to `perform` to repeat the call safely. */
  requestId?: string
  /** For a rejection: the method's message and data. */
  rejection?: { message: string; data?: unknown }
  /** For a rejection: the method's data. */
  data?: unknown
}

/** The options of {@link connect}. */
export interface Options<State = any, Methods extends Functions = Functions> {
  /** The container's reducer. With `methods`, it predicts the effect of a perform. */
  reduce?: (state: any, action: any, world: any) => State | void
  /** The container's methods. They also give `perform` its types. */
  methods?: Methods
  /** The container's mutations. They predict their own effect, and give `perform` its types. */
  mutations?: Functions
  /** The container's initial state. It is shown until the cluster's state arrives. Required if the methods take a context. */
  initialState?: State
  /** For a container with rooms: the room whose state the store has, and in which it performs. */
  room?: string
  /** A bearer token for the node's HTTP API. See `docs/reference/http.md`. */
  token?: string | undefined
  /** The class of sockets. Default: the global one. Without one, or with `null`, the store uses only HTTP. */
  WebSocket?: (new (url: string) => unknown) | null
  /** The timeout of performs and reads, in milliseconds. Default: 10,000. */
  timeout?: number
  /** Is called when the store cannot follow the cluster. Default: `console.error`. */
  onError?: (error: Error) => void
  /** The name of the store in the Redux DevTools extension; `false` disables the integration. */
  devTools?: string | false
  /** Connects at the first `subscribe`, `perform` or `ready`, so that rendering on a server opens no connection. Default: false. */
  lazy?: boolean
  /** Follows the cluster even while the page is hidden. Default: false. */
  background?: boolean
  /** Lets the browser ask before the user leaves the page while a call is unsent, or has had no answer for two seconds. Default: true. */
  warnOnLeave?: boolean
}

/** A timeout in milliseconds, or an object of options. */
export type PerformOptions = number | { timeout?: number; requestId?: string }

/** A call in the form of a Redux action: `type` is the method, and `payload` its only argument. */
export type Call<Methods extends Functions = AnyMethods> = {
  [Name in keyof Methods & string]: {
    type: Name
    args?: Parameters<Methods[Name]>
    payload?: Parameters<Methods[Name]>[0]
  }
}[keyof Methods & string]

/** The store's states as an observable, for libraries such as RxJS. */
export interface Observable<State> {
  /** Passes each state to the observer. */
  subscribe(observer: { next?: (state: State) => void }): { unsubscribe(): void }
  /** Returns this observable. */
  [Symbol.observable](): Observable<State>
}

/** A Redux store with the state of a cluster. */
export interface Store<State = any, Methods extends Functions = AnyMethods> {
  /** Resolves once the cluster's state has arrived. */
  ready(): Promise<void>
  /** Returns the committed state, with the predicted effects of this store's pending calls. */
  getState: () => State
  /** Returns the initial state of this store, which server-side rendering also uses. */
  getInitialState: () => State
  /** Calls `listener`, without arguments, whenever the state has changed. Returns a function that unsubscribes. */
  subscribe: (listener: () => void) => () => void
  /** Performs a method. Resolves to its action, to a mutation's result, or to `null`. A failed call rejects with a {@link ConfluxError}. */
  perform: <Name extends keyof Methods & string>(
    name: Name,
    ...more: [] extends Parameters<Methods[Name]>
      ? [args?: Parameters<Methods[Name]>, options?: PerformOptions]
      : [args: Parameters<Methods[Name]>, options?: PerformOptions]
  ) => Promise<ActionOf<Methods[Name]>>
  /**
   * Performs a method, or calls a thunk. `{ type, payload }` performs the method `type` with one argument, and `{ type, args }` performs it
   * with an array of arguments. For a thunk, it resolves with the result of `thunk(dispatch, getState)`.
   */
  dispatch: {
    <Result>(
      thunk: (dispatch: Store<State, Methods>['dispatch'], getState: () => State) => Result,
    ): Promise<Awaited<Result>>
    (call: Call<Methods>): Promise<any>
  }
  /** Uses another reducer for predictions. */
  replaceReducer: (reduce: (state: any, action: any, world: any) => any) => void
  /** Returns the store's states as an observable. */
  [Symbol.observable](): Observable<State>
  /** Closes the connection once the pending calls are answered. */
  close(): Promise<void>
}

type Addresses = string | URL | readonly (string | URL)[]

/**
 * Connects to a cluster, and returns a store. `addresses` is the URL of a node, or an array of URLs. In `/store.js`, it defaults to the
 * node that served the module. With `initialState`, methods get a context before their arguments.
 */
export function connect<State, Mutations extends Functions, Methods extends Functions = {}>(
  addresses: Addresses | undefined,
  options: Options<State, Methods> & { initialState: State; mutations: Mutations },
): Store<State, WithoutContext<Methods> & Mutating<Mutations>>
/** Returns a store for a container without mutations. */
export function connect<State, Methods extends Functions>(
  addresses: Addresses | undefined,
  options: Options<State, Methods> & { initialState: State; methods: Methods },
): Store<State, WithoutContext<Methods>>
/** Returns a store for a container without `initialState`, whose methods get no context. */
export function connect<State, Methods extends Functions>(
  addresses: Addresses | undefined,
  options: Options<State, Methods> & { initialState?: undefined; methods: Methods; reduce: Function },
): Store<State, Methods>
/** Returns a store whose `perform` accepts any name and any arguments. */
export function connect<State = any>(addresses?: Addresses, options?: Options<State>): Store<State>
