/**
 * The client with which a web server asks as one of its users, over HTTP. {@link connect} returns an {@link HttpClient}, which has the
 * types and the errors of a page's client. The guide is `docs/guide/nextjs.md`.
 *
 * @module conflux/users/http
 */

import type {
  Application,
  ArgumentsParameter,
  Client,
  Container,
  ContainerOf,
  HasRooms,
  Having,
  MethodArguments,
  MethodName,
  MethodResult,
  QueryOptions,
  Room,
  RoomName,
  RoomParameters,
} from './users.js'

export { ConfluxError } from './users.js'

type Token = string | null | undefined

/** The options of {@link connect}. */
export interface HttpOptions {
  /** The user's token, or a function that returns it. Without a token, the client is a guest, and a call needs `guest`. */
  token?: Token | (() => Token | PromiseLike<Token>)
  /** The secret that identifies a guest, of 32 to 256 ASCII characters. Without it and without a token, the client can only read. */
  guest?: string | undefined
  /** A secret of the nodes' `--web-key-file`. With it, the requests do not count against the limits of the web server's address. */
  key?: string | undefined
  /** The visitor's IP address, whose limits the requests count against. It needs `key`. */
  address?: string | null | undefined
  /** How long a query or a call is tried, in milliseconds. Default: 30,000. The most is 240,000. */
  timeout?: number
}

/** The queries and calls of one room. */
export interface HttpRoom<App extends Container = any> extends Pick<Room<App>, 'name' | 'query'> {
  /** Performs a method in this room, like {@link HttpClient.perform}. */
  perform: <Name extends MethodName<App>>(
    name: Name,
    ...more: ArgumentsParameter<MethodArguments<App, Name>, [options?: QueryOptions]>
  ) => Promise<MethodResult<App, Name>>
}

/** Acts as one user. It keeps no connection of its own, and needs no closing. Requests that overlap have no order. */
export interface HttpClient<App extends Application = any> {
  /** Runs a view on a state that includes every call that has ended, at any node. */
  query: Client<App>['query']
  /** Performs a mutation or a method. It tries all nodes with one request id, so the call takes effect at most once. */
  perform: <
    Name extends MethodName<ContainerOf<App>>,
    In extends string = string,
    Given extends 'room' | 'timeout' = 'room',
  >(
    name: Name,
    ...more: RoomParameters<
      MethodArguments<ContainerOf<App>, Name>,
      HasRooms<App>,
      QueryOptions & Having<App, In, 'methods', Name>,
      Given
    >
  ) => Promise<MethodResult<ContainerOf<App, In>, Name>>
  /** Returns the queries and calls of one room. This sends nothing. */
  room: <In extends string>(name: RoomName<App, In>) => HttpRoom<ContainerOf<App, In>>
  /** Requests a route of the server functions as this user. It makes one try, and follows no redirect, so that the key stays secret. */
  fetch: (path: string, init?: RequestInit) => Promise<Response>
}

/** Returns a client that asks the users' ports of one or more nodes as one user. This sends nothing. */
export function connect<App extends Application = any>(
  addresses: string | URL | readonly (string | URL)[],
  options?: HttpOptions,
): HttpClient<App>
