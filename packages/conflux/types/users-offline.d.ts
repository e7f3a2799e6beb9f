/**
 * Lets a page open with its last values, and keep its calls until they have taken effect exactly once. A users' port also serves this
 * module as `/users-offline.js`. The guide is `docs/guide/offline.md`.
 *
 * @module conflux/users/offline
 */

import type {
  Application,
  Container,
  ContainerOf,
  Kinds,
  MethodArguments,
  MethodName,
  Offline,
  Predict,
  PredictIn,
  ViewName,
} from './users.js'

/** The predictions of a call that may wait. They are functions of its arguments, because they must work after a reload. */
export interface MethodOptions<Args extends unknown[] = any[], Kind extends Container = any, App = any> {
  /** Returns the changes to the views of the call's room. */
  predict?: (...args: Args) => Predict<Kind>
  /** Returns the changes to the views of other rooms. */
  predictIn?: (...args: Args) => PredictIn<App>
}

type MethodsOf<App, Kind extends Container, Prefix extends string> = {
  [Name in MethodName<Kind> as `${Prefix}${Name}`]?: MethodOptions<MethodArguments<Kind, Name>, Kind, App>
}

type KindName<App extends Kinds> = keyof App['rooms'] & string

type Merged<Union> = (Union extends unknown ? (all: Union) => void : never) extends (all: infer All) => void
  ? All
  : never

/**
 * The mutations and methods that may wait. With kinds of room, a name is `kind/method`. Declare them with
 * `satisfies WaitingMethods<typeof app>`, so that `connect` can take their type.
 */
export type WaitingMethods<App> = 0 extends 1 & App
  ? Record<string, MethodOptions>
  : App extends Kinds
    ? Merged<{ [Kind in KindName<App>]: MethodsOf<App, ContainerOf<App, Kind>, `${Kind}/`> }[KindName<App>]>
    : MethodsOf<App, ContainerOf<App>, ''>

/**
 * The name of a view or a select whose values can be stored. With kinds of room, it is `kind/view`.
 *
 * @group Helper types
 */
export type StoredView<App> = 0 extends 1 & App
  ? string
  : App extends Kinds
    ? { [Kind in KindName<App>]: `${Kind}/${ViewName<ContainerOf<App, Kind>>}` }[KindName<App>]
    : ViewName<ContainerOf<App>>

declare const storage: unique symbol

/** A place for the outbox and the stored values. {@link database} and {@link keyValue} return one. */
export interface OfflineStorage {
  /** Marks the type. No value has this property. */
  readonly [storage]: true
}

/** The contents of a file that `conflux contract` has written. */
export interface Contract {
  /** The version of the file's format. */
  readonly format: number
  /** The shapes of the views and the selects. */
  readonly views: object
}

/** The options of {@link offline}. */
export interface OfflineOptions<App = any> {
  /**
   * Returns an id of the device's user, `null` for a guest, or `undefined` while the user is not known. It chooses the stored data, and
   * must answer at once and without a network. The client calls it at `reconnect` and `enqueue`, and whenever it tries to connect.
   */
  user: () => string | null | undefined
  /**
   * The JSON that `conflux contract` writes. The page shows a stored value only if it fits the shape of its view there, so stored values
   * survive a deploy. See `docs/reference/contracts.md`.
   */
  contract?: Contract
  /**
   * Stored values belong to one version. Change it when a value gets a new meaning. Unless the contract has the complete types of all
   * stored views, it is required, and must change whenever the shape of such a view does.
   */
  version?: string
  /** The views and selects whose last values are stored. */
  views?: readonly StoredView<App>[]
  /**
   * For some of those views, the value on which predictions start while the device has none, such as `[]` for a list that was created
   * offline. Until a waiting call has a prediction for such a view, its value stays `undefined`.
   */
  fallbacks?: { [Name in StoredView<App>]?: unknown }
  /** The mutations and methods that `enqueue` accepts, with their predictions. */
  methods?: WaitingMethods<App>
  /** Default: `database()`. */
  storage?: OfflineStorage
}

/** Returns the option `offline` of `connect`. With `offline<typeof app>()`, TypeScript checks the names and the predictions. */
export function offline<App extends Application = any>(options: OfflineOptions<App>): Offline

/** Returns a storage in an IndexedDB database, which all tabs share. Two applications on one origin need two names. Default: `conflux`. */
export function database(name?: string): OfflineStorage

/** The methods that {@link keyValue} needs. Each may return a promise. */
export interface KeyValueStore {
  /** Returns a key's text, or `null` if it has none. */
  getItem(key: string): string | null | undefined | PromiseLike<string | null | undefined>
  /** Stores a text. */
  setItem(key: string, text: string): unknown
  /** Deletes a key. */
  removeItem(key: string): unknown
}

/** Returns a storage in a store that only this process uses, such as React Native's AsyncStorage. */
export function keyValue(store: KeyValueStore): OfflineStorage
