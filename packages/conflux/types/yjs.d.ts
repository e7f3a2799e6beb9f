/**
 * A Yjs document in a room. Pages call {@link provide}, and the server file exports {@link yjsEffects}. The container uses
 * `conflux/yjs/kind`. The guide is `docs/guide/texts.md`.
 *
 * @module conflux/yjs
 */

import type { Doc } from 'yjs'
import type { AsOperator } from './server.js'
import type { ConfluxError, ViewStatus } from './users.js'

/** The members of an `Awareness` from `y-protocols/awareness` that the provider uses. */
export interface YjsAwareness {
  /** The document. */
  doc: Doc
  /** The Yjs id of this page. */
  clientID: number
  /** The state of each page. The provider adds the verified user to the states of other pages, as `caller`. */
  states: Map<number, Record<string, any>>
  /** When each state was last renewed. */
  meta: Map<number, { clock: number; lastUpdated: number }>
  /** Returns the state of this page. */
  getLocalState(): Record<string, any> | null
  /** Changes one field of that state. */
  setLocalStateField(field: string, value: any): void
  /** Adds a listener. */
  on(name: string, listener: (...args: any[]) => void): unknown
  /** Removes a listener. */
  off(name: string, listener: (...args: any[]) => void): unknown
  /** Runs the listeners. */
  emit(name: string, args: any[]): unknown
}

/** The options of {@link provide}. */
export interface ProvideOptions<Awareness extends YjsAwareness | undefined = YjsAwareness | undefined> {
  /** Shares cursors with the other pages. Its state must be JSON of at most 4 KiB. */
  awareness?: Awareness
  /** With `false`, the provider waits for its `connect`, which Lexical calls. Default: `true`. */
  connect?: boolean
  /** Writes the first content into an empty document. The room takes the result of only one page, and only if it has never had an update. */
  initial?: (doc: Doc) => unknown
  /** Receives each reason that edits are not saved, except a bad connection, and the reports of damaged updates. Default: `console.error`. */
  onError?: (error: Error) => void
}

/** The events of a provider, which are those of y-websocket and Hocuspocus. */
export interface ProviderEvents {
  /** The connection to the room has changed. */
  status: (event: { status: 'connecting' | 'connected' | 'disconnected' }) => void
  /** The property `synced` has changed. */
  sync: (isSynced: boolean) => void
  /** The property `synced` has become true. A listener that is added while it is true runs, too. */
  synced: (event: { state: true }) => void
  /** `isSaved()` has changed. `number` is 0 if all edits are saved, and otherwise 1. */
  unsyncedChanges: (event: { number: number }) => void
  /** Lexical listens to this event, which never occurs. */
  reload: (doc: Doc) => void
  /** The same holds for this event. Listen to the document instead. */
  update: (update: unknown) => void
}

/** Keeps a document and a room equal. It is the origin of the transactions that it applies. */
export interface Provider<Awareness extends YjsAwareness | undefined = YjsAwareness | undefined> {
  /** The option of the same name. Editors read it, and Lexical has its own type for the states. */
  readonly awareness: Awareness extends undefined
    ? undefined
    : Awareness & { getLocalState(): any; getStates(): Map<number, any> }
  /** The document. */
  readonly doc: Doc
  /** The same, as Hocuspocus names it. */
  readonly document: Doc
  /** Whether the provider is connected, and has caught up with the room since then. */
  readonly synced: boolean
  /** The same, as Hocuspocus names it. */
  readonly isSynced: boolean
  /** The opposite of `isSaved()`, as Hocuspocus names it. */
  readonly hasUnsyncedChanges: boolean
  /** Returns `loading` until the document has everything that the room had, and then the status of a view. It is `offline` after `disconnect`. */
  status: () => ViewStatus
  /** Returns the reason for the status `refused`. After `close`, a change of the user or the end of the room, that status is final. */
  error: () => ConfluxError | null
  /** Returns whether the user had the right to write when a node last said so. Without that right, edits wait in the document. */
  canWrite: () => boolean
  /** Returns whether the room is known to have all edits of the document. It also works after `close`. */
  isSaved: () => boolean
  /** Calls `listener` whenever `status`, `canWrite`, `isSaved` or `synced` has changed. Returns a function that unsubscribes. */
  subscribe: (listener: () => void) => () => void
  /** Adds a listener for an event. */
  on: <Name extends keyof ProviderEvents>(name: Name, listener: ProviderEvents[Name]) => void
  /** Adds a listener that runs at most once. */
  once: <Name extends keyof ProviderEvents>(name: Name, listener: ProviderEvents[Name]) => void
  /** Removes a listener of `on`. */
  off: <Name extends keyof ProviderEvents>(name: Name, listener: ProviderEvents[Name]) => void
  /** Connects the document again after `disconnect`, and sends the edits that were made meanwhile. */
  connect: () => void
  /** Stops receiving updates and sharing cursors. The edits so far are still sent, for as long as the client is open. */
  disconnect: () => void
  /** Like `disconnect`, but final. Destroying the document also does this. */
  close: () => void
  /** The same as `close`, as other providers name it. */
  destroy: () => void
  /** Changes one field of this page's state in the awareness. */
  setAwarenessField: (key: string, value: unknown) => void
  /** Waits until this page's edits are saved, and then saves the room's document as a version. Resolves with its id. Fails while the edits cannot be saved. */
  saveVersion: (name: string) => Promise<string>
  /** Resolves with a version as a document of its own, which no room stores. */
  readVersion: (id: string) => Promise<Doc>
  /** Changes the document so that it has the content of a version. That is an ordinary edit, which other pages get. */
  restoreVersion: (id: string) => Promise<void>
  /** Removes a version. */
  removeVersion: (id: string) => Promise<void>
}

/** Connects a document to a room of a page's client. The room's kind must come from `yjsKind`. */
export function provide<Awareness extends YjsAwareness | undefined = undefined>(
  room: { readonly name: string; view: Function; signals: Function },
  doc: Doc,
  options?: ProvideOptions<Awareness>,
): Provider<Awareness>

/** The options of {@link yjsEffects}. */
export interface YjsEffectsOptions {
  /** Returns JSON of at most 400,000 characters, such as the plain text. Each compaction stores it as `state.derived`. */
  derive?: (doc: Doc, room: string | null) => unknown
}

/** Returns the effect that compacts documents. Spread it into the `effects` of the server file. */
export function yjsEffects(options?: YjsEffectsOptions): {
  yjsCompact: (
    args: any,
    context: { asOperator: any; room: string | null; signal: AbortSignal },
  ) => Promise<unknown>
}

/** Resolves with a copy of the current document of `asOperator.room(name)`, or of the version with an id. */
export function loadDocument(room: Pick<AsOperator, 'state'>, options?: { version?: string }): Promise<Doc>

/** Edits a document so that it has the content of one of its own versions. The edit has this function as its origin. */
export function restoreDocument(doc: Doc, version: Doc): void
