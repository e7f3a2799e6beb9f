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
  /** Receives the errors of pushes, which are repeated, and the reports of damaged updates. Default: `console.error`. */
  onError?: (error: Error) => void
}

/** Keeps a document and a room equal. It is the origin of the transactions that it applies. */
export interface Provider<Awareness extends YjsAwareness | undefined = YjsAwareness | undefined> {
  /** The option of the same name. Editors read it. */
  readonly awareness: Awareness
  /** Returns `loading` until the document has everything that the room had, and then the status of a view. */
  status: () => ViewStatus
  /** Returns the reason for the status `refused`. After `close` or a change of the user, that status is final. */
  error: () => ConfluxError | null
  /** Returns whether the user had the right to write when a node last said so. Without that right, edits wait in the document. */
  canWrite: () => boolean
  /** Returns whether the room is known to have all edits of the document. */
  isSaved: () => boolean
  /** Calls `listener` whenever `status`, `canWrite` or `isSaved` has changed. Returns a function that unsubscribes. */
  subscribe: (listener: () => void) => () => void
  /** Stops the provider. If its status is `ready`, the client still sends the edits that are not saved. Destroying the document also does this. */
  close: () => void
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
  yjsCompact: (args: unknown, context: { asOperator: any; room: string | null }) => Promise<unknown>
}

/** Resolves with a copy of the current document of `asOperator.room(name)`. */
export function loadDocument(room: Pick<AsOperator, 'state'>): Promise<Doc>
