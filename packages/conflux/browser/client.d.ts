/**
 * A plain HTTP client for browsers and Node, which each node serves as `/client.js`. Its default export returns a {@link Client}. The guide
 * is `docs/guide/browsers.md`.
 *
 * @module /client.js
 */

import type { DryRun, History, LogPage, LogQuery, PastState, StateDiff } from '../types/timeline.js'

/** An error with a machine-readable `code`. */
export class ConfluxError extends Error {
  constructor(message: string, code: string, more?: object)
  /** Why the call failed. `docs/reference/http.md` lists the codes of the node. */
  code: string
  /** The HTTP status of the node's answer, if there was one. */
  status?: number
  /** For `never_proposed` and `unknown`: why the cluster does not run the call now, if a node has said so. */
  reason?: 'held' | 'overloaded'
  /** With the reason `held`: the id of the hold. */
  hold?: string
  /** For the code `failed`: the id by which `conflux failures` finds the report. */
  id?: string
  /** For a rejection: the index of the state that the method saw. */
  index?: number
  /** For an `unknown` outcome: pass it to `outcome`, or to `performWithIndex` to repeat the call safely. */
  requestId?: string
  /** For an `unknown` outcome: pass it to `performWithIndex` together with `requestId`. */
  firstTry?: string
  /** For a rejection: the method's message and data. */
  rejection?: { message: string; data?: unknown }
  /** For `not_held`: how far back the history reaches. */
  history?: History
}

/** The user as whom a call is made. Without `caller`, it is an operator's. */
export interface AsUser {
  /** The id of the user. A `caller` that is present must be a string. */
  caller?: string
  /** The claims of the user. */
  claims?: object
}

/** An event of `subscribe`: a committed action, or the state from which to continue after actions were missed. */
export type ClientEvent =
  | { type: 'change'; index: number; action: any; origin: string; time: Date }
  | { type: 'reset'; index: number; state: any }

/** The options of a client. */
export interface ClientOptions {
  /** A bearer token for the node's HTTP API. */
  token?: string
  /** For a container with rooms: the room of the client. Actions then have the form `{ room, action }`, and `followState` is refused. */
  room?: string
  /** The timeout of performs and reads, in milliseconds. Default: 10,000. */
  timeout?: number
  /** Is called when the client cannot follow the cluster. Default: `console.error`. */
  onError?: (error: Error) => void
  /** Follows the cluster even while the page is hidden. Default: false. */
  background?: boolean
}

/** A client of one cluster. */
export interface Client {
  /** The addresses of the nodes. */
  readonly addresses: URL[]
  /** Performs a method. Resolves with the committed action, a mutation's result, or `null`. `options` is a timeout in milliseconds, or an object. */
  perform(method: string, args?: any[], options?: number | ({ timeout?: number } & AsUser)): Promise<any>
  /**
   * Performs a method, and resolves with the action and its index. To repeat a call, pass `requestId` and `firstTry` of its `unknown`
   * error: see `docs/reference/http.md`.
   */
  performWithIndex(
    method: string,
    args?: any[],
    timeout?: number,
    call?: { requestId?: string; firstTry?: string } & AsUser,
  ): Promise<{ index: number; action: any; result?: any }>
  /** Resolves with the action and the index of an earlier perform. */
  outcome(requestId: string, signal?: AbortSignal): Promise<{ index: number; action: any; result?: any }>
  /** Calls back with each committed action, or with a reset. Returns a function that unsubscribes. */
  subscribe(callback: (event: ClientEvent) => void, options?: { from?: number | string }): () => void
  /** Calls back with the committed state and its index, at first and after each change. Returns a function that unsubscribes. */
  followState(
    callback: (committed: { index: number; state: any; isAnew: boolean }, keep: (state: any) => void) => void,
  ): () => void
  /** Resolves with the node's committed state. */
  getState(): Promise<any>
  /** Resolves with the node's committed state and its index. */
  getStateWithIndex(signal?: AbortSignal, seen?: number): Promise<{ index: number; state: any }>
  /** Resolves with the node's provisional state. */
  getProvisionalState(): Promise<any>
  /** Resolves with how long the cluster has served, in milliseconds. */
  getElapsed(signal?: AbortSignal): Promise<number>
  /** Resolves with how far back the node's history reaches. */
  history(): Promise<History>
  /** Resolves with the newest decided calls that match the query. `room` defaults to the client's room. */
  log(query?: LogQuery): Promise<LogPage>
  /**
   * Resolves with the state after the action with this index. `room` defaults to the client's room. Rejects with `not_held` if the node
   * does not retain the state.
   */
  stateAt(index: number, options?: { room?: string }): Promise<PastState>
  /** Resolves with the differences between the states at two indexes. `room` defaults to the client's room. */
  diff(from: number, to: number, options?: { room?: string }): Promise<StateDiff>
  /** Resolves with what a method would answer now, even if that is a rejection. Nothing is committed. `room` defaults to the client's room. */
  dryRun(method: string, args?: any[], options?: { room?: string } & AsUser): Promise<DryRun>
  /** Disconnects. */
  close(): Promise<void>
}

/**
 * Numbers the calls of one series. Each call must be decided before the next is sent.
 *
 * @internal
 */
export class CallNumbers {
  next(): string
}

/**
 * Deeply freezes a JSON value.
 *
 * @internal
 */
export function frozen<Value>(value: Value): Value

/**
 * Returns a frozen value equal to `next` that reuses every equal part of `last`.
 *
 * @internal
 */
export function reusing<Value>(last: unknown, next: Value): Value

/**
 * Applies a JSON patch to a frozen value. The result shares the unchanged parts.
 *
 * @internal
 */
export function patched(value: any, patch: any[]): any

/** Creates a client for one cluster. `addresses` defaults to the node that served the module. */
export default function conflux(addresses?: string | URL | (string | URL)[], options?: ClientOptions): Client
