import type { DryRun, History, LogPage, LogQuery, PastState, StateDiff } from '../types/timeline.js'

/** An error with a machine-readable `code`. */
export class ConfluxError extends Error {
  constructor(message: string, code: string, more?: object)
  code: string
  status?: number
  index?: number
  requestId?: string
  firstTry?: string
  rejection?: { message: string, data?: unknown }
  /** For `not_held`: how far back the history reaches. */
  history?: History
}

/** The user as whom a call is made. Without `caller`, it is an operator's. */
export interface AsUser {
  caller?: string
  claims?: object
}

export type ClientEvent =
  | { type: 'change', index: number, action: any, origin: string, time: Date }
  | { type: 'reset', index: number, state: any }

export interface ClientOptions {
  token?: string
  room?: string
  timeout?: number
  onError?: (error: Error) => void
  background?: boolean
}

export interface Client {
  readonly addresses: URL[]
  perform(method: string, args?: any[], options?: number | ({ timeout?: number } & AsUser)): Promise<any>
  performWithIndex(method: string, args?: any[], timeout?: number, call?: { requestId?: string, firstTry?: string } & AsUser): Promise<{ index: number, action: any }>
  outcome(requestId: string, signal?: AbortSignal): Promise<{ index: number, action: any }>
  subscribe(callback: (event: ClientEvent) => void, options?: { from?: number | string }): () => void
  followState(callback: (committed: { index: number, state: any, isAnew: boolean }, keep: (state: any) => void) => void): () => void
  getState(): Promise<any>
  getStateWithIndex(signal?: AbortSignal, seen?: number): Promise<{ index: number, state: any }>
  getProvisionalState(): Promise<any>
  getElapsed(signal?: AbortSignal): Promise<number>
  history(): Promise<History>
  log(query?: LogQuery): Promise<LogPage>
  stateAt(index: number, options?: { room?: string }): Promise<PastState>
  diff(from: number, to: number, options?: { room?: string }): Promise<StateDiff>
  dryRun(method: string, args?: any[], options?: { room?: string } & AsUser): Promise<DryRun>
  close(): Promise<void>
}

/** Numbers the calls of one series. Each call must be decided before the next is sent. */
export class CallNumbers {
  next(): string
}

/** Deeply freezes a JSON value. */
export function frozen<Value>(value: Value): Value

/** Returns a frozen value equal to `next` that reuses every equal part of `last`. */
export function reusing<Value>(last: unknown, next: Value): Value

/** Applies a JSON patch to a frozen value. The result shares the unchanged parts. */
export function patched(value: any, patch: any[]): any

/** Creates a client for one cluster. */
export default function conflux(addresses?: string | URL | (string | URL)[], options?: ClientOptions): Client
