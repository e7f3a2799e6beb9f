/**
 * Hooks for the client of `conflux/users`, for React 18 or later. The guide is `docs/guide/pages.md`.
 *
 * @module conflux/users/react
 */

import type { ReactElement, ReactNode } from 'react'
import type {
  Application,
  Client,
  ConfluxError,
  ContainerOf,
  HasRooms,
  Having,
  HavingSignal,
  MethodArguments,
  MethodName,
  MethodResult,
  OptionsParameter,
  Outbox,
  PerformOptions,
  Predict,
  PredictIn,
  QueryOptions,
  Signal,
  SignalArguments,
  SignalName,
  SignalOptions,
  SignalValue,
  ViewArguments,
  ViewName,
  ViewNeedsRoom,
  ViewOptions,
  ViewParameters,
  ViewSnapshot,
  ViewValue,
} from './users.js'

/**
 * Gives the hooks the types of the application's container:
 *
 *     declare module 'conflux/users/react' {
 *       interface Register { container: typeof app }
 *     }
 *
 * A page that works offline can add `waiting`, with the type of the option `methods` of `offline`.
 */
export interface Register {}

type App = Register extends { container: infer Own extends Application } ? Own : any
type Waiting = Register extends { waiting: infer Own } ? Own : any

/** Gives a client to all components inside. */
export function UsersProvider<Own extends Application>(props: {
  client: Client<Own>
  children?: ReactNode
}): ReactElement

/** Returns the client of the nearest `UsersProvider`. */
export function useClient(): Client<App, Waiting>

/** The snapshot of a view that has an `initial` value. It can have a value while it is `loading`. */
export type InitialSnapshot<Value = any> =
  | Exclude<ViewSnapshot<Value>, { status: 'loading' }>
  | { readonly status: 'loading'; readonly value: Value | undefined; readonly error: null }

/** The option with which a hook waits, such as for an argument. */
export interface Switch {
  /** With `false`, nothing runs or stays open, and the status is `loading`, without a value. Default: `true`. */
  enabled?: boolean
}

/**
 * Like the next form, with a value that a server has queried. The hook returns `initial` until the view is live or refused, or the user
 * changes. The guide is `docs/guide/nextjs.md`.
 */
export function useView<Name extends ViewName<ContainerOf<App>>, In extends string = string>(
  name: Name,
  args: Readonly<ViewArguments<ContainerOf<App>, Name>>,
  options: ViewOptions &
    Switch &
    Having<App, In, 'views', Name> &
    (ViewNeedsRoom<App, Name> extends true ? { room: string } : unknown) & {
      initial: ViewValue<ContainerOf<App>, Name> | undefined
    },
): InitialSnapshot<ViewValue<ContainerOf<App, In>, Name>>
/** Keeps a view open while the component is mounted. Arguments are compared as JSON. On a server, the status is `loading`. */
export function useView<
  Name extends ViewName<ContainerOf<App>>,
  In extends string = string,
  Given extends keyof ViewOptions | 'room' | 'enabled' = 'room',
>(
  name: Name,
  ...more:
    | ViewParameters<App, In, Name, ViewOptions & Switch, Given>
    | [args: Readonly<ViewArguments<ContainerOf<App>, Name>>, options: ViewOptions & { enabled: false }]
): ViewSnapshot<ViewValue<ContainerOf<App, In>, Name>>

/** The arguments of a select without the last one, which is its `Page`. */
type BeforePage<Args> = 0 extends 1 & App ? unknown[] : Args extends [...infer First, unknown] ? First : never

/** The members that {@link usePages} returns beside those of {@link useView}. */
export interface Paging {
  /** Whether rows follow those in `value`. */
  hasMore: boolean
  /** Asks for `size` more rows. `value` stays until they have arrived, and `isLoadingMore` is true meanwhile. */
  more: () => void
  /** Whether the rows that `more` asked for have yet to arrive. */
  isLoadingMore: boolean
  /** Why the rows that `more` asked for were refused. `value` then still has the earlier rows. */
  moreError: ConfluxError | null
  /** Whether rows were dropped from the start, because the list would have had more than 1,000 rows, or about 512 KiB. */
  hasEarlier: boolean
  /** Returns to the first page. */
  reset: () => void
}

/** Keeps the first rows of a select open, and lets the list grow. The select gets a `Page` after `args`. The default `size` is 50. */
export function usePages<
  Name extends ViewName<ContainerOf<App>>,
  In extends string = string,
  Given extends keyof ViewOptions | 'room' | 'size' | 'enabled' = 'room',
>(
  name: Name,
  args: Readonly<BeforePage<ViewArguments<ContainerOf<App>, Name>>>,
  ...more: OptionsParameter<
    ViewNeedsRoom<App, Name>,
    ViewOptions & Switch & Having<App, In, 'views', Name> & { size?: number },
    Given
  >
): ViewSnapshot<ViewValue<ContainerOf<App, In>, Name>> & Paging

/** Runs a view once, and again whenever the arguments or the user change, or `refresh` is called. It makes no user present. */
export function useQuery<
  Name extends ViewName<ContainerOf<App>>,
  In extends string = string,
  Given extends keyof QueryOptions | 'room' | 'enabled' = 'room',
>(
  name: Name,
  ...more:
    | ViewParameters<App, In, Name, QueryOptions & Switch, Given>
    | [args: Readonly<ViewArguments<ContainerOf<App>, Name>>, options: QueryOptions & { enabled: false }]
): Exclude<ViewSnapshot<ViewValue<ContainerOf<App, In>, Name>>, { status: 'offline' }> & {
  refresh: () => void
}

/**
 * Requests a route as the page's user, and returns the signed link that the route answers with, as a whole URL. It asks again whenever the
 * path or the user changes, or `refresh` is called. After an error, it also asks again when the client has reconnected.
 *
 * The error has the code `rejected` if the route refuses the request, `failed` if the
 * route or the node cannot serve it, and `unreachable` if there is no answer.
 */
export function useLink(path: string): Exclude<ViewSnapshot<string>, { status: 'offline' }> & {
  refresh: () => void
}

/**
 * Returns a function that performs a method with its arguments. `predict`, `predictIn` and `latest` get the same arguments, and return the client's
 * options of the same names. The function changes only with the room.
 */
export function usePerform<
  Name extends MethodName<ContainerOf<App>>,
  In extends string = string,
  Given extends keyof PerformOptions = 'room',
>(
  name: Name,
  ...more: OptionsParameter<
    HasRooms<App>,
    Having<App, In, 'methods', Name> & {
      predict?: (...args: MethodArguments<ContainerOf<App>, Name>) => Predict<ContainerOf<App>>
      timeout?: number
      warnOnLeave?: boolean
      latest?: (...args: MethodArguments<ContainerOf<App>, Name>) => string | number
      predictIn?: (...args: MethodArguments<ContainerOf<App>, Name>) => PredictIn<App>
    },
    Given
  >
): (...args: MethodArguments<ContainerOf<App, In>, Name>) => Promise<MethodResult<ContainerOf<App, In>, Name>>

/** The options of {@link useAction}. */
export interface ActionOptions {
  /** Lets a run begin while an earlier one is pending, such as for the next message of a chat. Default: `false`. */
  concurrent?: boolean
  /** Lists a failure under this name in {@link useFailures}, instead of passing a late one to the client's `onError`. It has no effect without a `UsersProvider`. */
  label?: string
  /** Receives each failure, also after the component has unmounted. Without it, the client's `onError` receives such a late failure. */
  onError?: (error: Error) => void
}

/** The result of {@link useAction}. */
export interface Action<Args extends unknown[] = []> {
  /**
   * Calls the function, and resolves when that has ended, even if it has failed. `run` stays the same for all renders.
   *
   * It does nothing while an earlier run is pending. It also does nothing for the second click of a double click or a double tap, wherever
   * the first click has landed, and while Enter is held. Call it directly in the event's handler, not after an `await`. If its first argument is a
   * `submit` event, it prevents the default.
   */
  run: (...args: Args) => Promise<void>
  /** Whether a run has begun and not ended. */
  isPending: boolean
  /** The last failure. The next run clears it, and so does the arrival of another user. */
  error: Error | null
}

/** Runs a function for a user's click, once, and keeps its state for display. It also works without a `UsersProvider`. */
export function useAction<Args extends unknown[]>(
  act: (...args: Args) => unknown,
  options?: ActionOptions,
): Action<Args>

/** The last failure of the actions that have this label. */
export interface Failure {
  /** The option `label` of the action. */
  readonly label: string
  /** The error that the action has thrown. */
  readonly error: Error
}

/**
 * Returns the failures of labelled actions, oldest first, and a function that removes one. A failure outlives its component.
 *
 * The next run with the same label removes it, and a change of the caller removes all. If an action fails after its user has left, the client's
 * `onError` instead receives an error whose `name` is `PreviousUserError`, and whose `cause` is the failure.
 */
export function useFailures(): { failures: readonly Failure[]; dismiss: (label: string) => void }

/** The result of {@link failuresOf}. */
export interface Failures {
  /** Removes the label's failure, calls `act`, and lists its failure. It never rejects. Unlike {@link useAction}, it ignores no call. */
  attempt: (label: string, act: () => unknown) => Promise<void>
  /** Lists a failure for the present caller, in place of the label's earlier one. */
  add: (label: string, error: Error) => void
  /** Removes the label's failure. */
  dismiss: (label: string) => void
}

/** Returns the functions that change the list of {@link useFailures}, for code outside a component. */
export function failuresOf(client: Client<any, any>): Failures

/** The result of {@link useDraft}. Its functions also work after the component has unmounted, and write for the user of their render. */
export interface Draft {
  /** The draft, or the saved text if there is none. */
  text: string
  /** Whether there is a draft. */
  isChanged: boolean
  /** Replaces the draft. A text that equals the saved one deletes the draft. */
  set: (text: string | ((text: string) => string)) => void
  /** Deletes the draft, unless it has changed since this render. Call it when `text` has been saved. */
  clear: () => void
}

/**
 * Keeps a text that the user has typed, so that it survives a reload. `saved` is the text while there is no draft, and is empty by default.
 *
 * - A draft belongs to the `caller` and the key, and all tabs share it. `client.signOut` deletes it.
 * - It is stored in `localStorage` without encryption, so never use it for a password. Without storage, it lasts as long as the client.
 * - A text that is typed before the caller is known is appended to that caller's draft, unless a signed-in user has left the page.
 * - On a server, there is no draft.
 */
export function useDraft(key: string, saved?: string): Draft

/** Returns the values that all senders have for a signal. There are none while the page is offline or not in the audience. */
export function useSignals<
  Name extends SignalName<ContainerOf<App>>,
  In extends string = string,
  Given extends 'room' = 'room',
>(
  name: Name,
  ...more: OptionsParameter<HasRooms<App>, HavingSignal<App, In, Name>, Given>
): readonly Signal<SignalValue<ContainerOf<App, In>, Name>>[]

/** Returns a function that sends a signal with its arguments. */
export function useSignal<
  Name extends SignalName<ContainerOf<App>>,
  In extends string = string,
  Given extends keyof SignalOptions | 'room' = 'room',
>(
  name: Name,
  ...more: OptionsParameter<HasRooms<App>, SignalOptions & HavingSignal<App, In, Name>, Given>
): (...args: SignalArguments<ContainerOf<App, In>, Name>) => void

/** Returns the user's id, or `null` until a node has signed the user in. */
export function useCaller(): string | null

/** Returns whether the application was deployed again since the page connected, and a function that reloads the page. */
export function useOutdated(): { isOutdated: boolean; reload: () => void }

/** Returns the calls that wait in the outbox, those that have failed, and a function that removes a failed one. */
export function useOutbox(): Pick<Outbox<App, Waiting>, 'waiting' | 'failed' | 'dismiss'>
