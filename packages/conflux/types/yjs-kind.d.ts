/**
 * The kind of room that stores a Yjs document. Import it in a container. The guide is `docs/guide/texts.md`.
 *
 * @module conflux/yjs/kind
 */

import type { EffectOutcome, MutationContext, ViewContext } from '../index.js'

/** The right of a user: to change the document, only to read it, or neither. */
export type YjsRight = 'write' | 'read' | null

/** One update in the log, in base64, with the time of its call. A long update is in a blob. */
export type YjsEntry =
  | { time: number; text: string; blob?: undefined }
  | { time: number; blob: string; text?: undefined }

/** The compacted part of a document. `seq` and `time` are those of its last entry. */
export interface YjsBase {
  /** The number of entries that the base includes. */
  seq: number
  /** The time of the last of them. */
  time: number
  /** The key of the blob, or `null` before the first compaction. */
  blob: string | null
}

/** The stored document. Only the kind may change it. */
export interface YjsStored {
  /** The number of entries that were ever added. */
  seq: number
  /** The compacted part. */
  base: YjsBase
  /** The latest entries, in pages. */
  log: Record<string, YjsEntry[]>
  /** The base and the long updates. */
  blobs: Record<string, { chunks: string[]; size: number; isWhole: boolean }>
  /** The key of the blob of each unfinished upload, by `u` and the upload's id. */
  uploads?: Record<string, string>
  /** The characters of all whole blobs, and of the entries after the base. */
  size: number
  /** The characters of the other blobs. */
  unfinishedSize: number
  /** Whether a compaction is planned or running. */
  isCompacting: boolean
}

/** The part of a room's state that the kind uses. */
export interface YjsState<Derived = any> {
  /** The document, from its first update on. */
  yjs?: YjsStored
  /** The result of `derive` at the last compaction, or `null` if that function has failed. */
  derived?: Derived | null
}

/** The result of a compaction. It has the last chunk of the new base. */
export interface YjsCompaction extends YjsBase {
  /** The key of the new base. */
  blob: string
  /** The number of chunks that were staged. */
  index: number
  /** The last chunk. */
  text: string
  /** The JSON of the result of `derive`, if the server has that function. */
  derived?: string
}

/** The state of one `Awareness`. */
export interface YjsCursor {
  /** The Yjs id of its document. */
  client: number
  /** Its local state. */
  state: any
}

/** The options of {@link yjsKind}. */
export interface YjsKindOptions<State> {
  /** Returns the caller's right. It runs in mutations and in views, and may use `read` for a list of members in another room. */
  access: (
    context: Pick<ViewContext<State>, 'state' | 'caller' | 'claims' | 'room' | 'read' | 'reject'>,
  ) => YjsRight | undefined
  /** The size of the stored document, in characters of base64, above which only deletions and very short updates are accepted. Default: 16,000,000. */
  sizeMax?: number
}

type Call = MutationContext<YjsState, any, { yjsCompact: null }>
type Viewer = ViewContext<YjsState>

/** The container that {@link yjsKind} returns. The provider and the compaction use its members, and your own code does not need to. */
export interface YjsKind {
  /** An empty room. */
  initialState: YjsState
  /** The mutations with which a page adds an update, whole or in chunks. */
  mutations: {
    yjsPush: (call: Call, text: string) => void
    yjsUpload: (call: Call, id: string, index: number, text: string, remaining: number) => void
  }
  /** The steps of a compaction, and the removal of an unfinished blob. */
  internalMutations: {
    yjsDue: (call: Call) => void
    yjsStage: (call: Call, blob: string, index: number, text: string) => void
    yjsAbandoned: (call: Call, blob: string) => void
    yjsCompacted: (call: Call, outcome: EffectOutcome<YjsCompaction | null>) => void
  }
  /** The end of the log, and the queries with which a page catches up. */
  views: {
    yjsTail: (viewer: Viewer) => { user: string; right: 'write' | 'read'; seq: number; log: YjsStored['log'] }
    yjsAfter: (viewer: Viewer, seq: number, time: number) => { base: YjsBase | null; entries: YjsEntry[] }
    yjsBlob: (viewer: Viewer, key: string, from: number) => { chunks: string[]; next: number | null } | null
  }
  /** The cursors. */
  signals: {
    yjsAwareness: (viewer: Viewer, cursors: YjsCursor[] | null) => YjsCursor[] | null
  }
  /** Admits the readers and the writers to all signals of the room. */
  audience: (viewer: Viewer) => boolean
}

/** Returns the kind of room that stores one Yjs document. It can be spread into another kind, because its names start with `yjs`. */
export function yjsKind<State = any>(options: YjsKindOptions<State>): YjsKind

/** Adds an update in base64 to the room's document, from any mutation. It checks no right. The update must fit into a patch. */
export function addUpdate(call: MutationContext<any, any, any>, update: string): void
