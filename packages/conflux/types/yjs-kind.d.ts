/**
 * The kind of room that stores a Yjs document. Import it in a container. The guide is `docs/guide/texts.md`.
 *
 * @module conflux/yjs/kind
 */

import type { EffectOutcome, MutationContext, ViewContext } from '../index.js'

/** The right of a user: to change the document, only to read it, or neither. */
export type YjsRight = 'write' | 'read' | null

/** One update in the log, in base64, with the time of its call. A long update is in a blob. Once the base has it, `blob` is empty. */
export type YjsEntry =
  | { time: number; text: string; blob?: undefined }
  | { time: number; blob: string; text?: undefined }

/** A named version of a document, as the view `yjsVersions` lists it. */
export interface YjsVersion {
  /** Identifies the version. */
  id: string
  /** Its name, which need not be unique. */
  name: string
  /** When it was saved, in milliseconds since 1970. */
  time: number
  /** The user who has saved it, or `null` for a timer or the server. */
  caller: string | null
}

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
  /** Distinguishes the document from an earlier one in a room of the same name. */
  id?: string
  /** The number of entries that were ever added. */
  seq: number
  /** The compacted part. */
  base: YjsBase
  /** The latest entries, in pages. */
  log: Record<string, YjsEntry[]>
  /** The base, the versions and the long updates. */
  blobs: Record<string, { chunks: string[]; size: number; isWhole: boolean }>
  /** The key of the blob of each unfinished upload, by `u` and the upload's id. */
  uploads?: Record<string, string>
  /** The characters of the base, and of the entries after it. */
  size: number
  /** The characters of the unfinished blobs. */
  unfinishedSize: number
  /** The id of the effect of the last compaction, which may have ended. */
  effect?: string
  /** The versions by their ids. A version has its `blob` once the base has reached its `seq`. */
  versions?: Record<string, Omit<YjsVersion, 'id'> & { seq: number; size: number; blob: string | null }>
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
  /** The size of the stored document, in characters of base64, above which only deletions and very short updates are accepted. All versions together may have the same size. Default: 16,000,000. */
  sizeMax?: number
}

type Call = MutationContext<YjsState, any, { yjsCompact: { size: number } }>
type Viewer = ViewContext<YjsState>

/** The container that {@link yjsKind} returns. Your own code needs only the members for versions. */
export interface YjsKind {
  /** An empty room. */
  initialState: YjsState
  /** The mutations with which a page adds an update, whole or in chunks, and those that save and remove a version. */
  mutations: {
    yjsPush: (call: Call, text: string, documentId?: string | null) => void
    yjsUpload: (
      call: Call,
      id: string,
      index: number,
      text: string,
      remaining: number,
      documentId?: string | null,
    ) => void
    yjsSaveVersion: (call: MutationContext<any, any, any>, name: string) => string
    yjsRemoveVersion: (call: MutationContext<any, any, any>, id: string) => void
  }
  /** The steps of a compaction, and the removal of an unfinished blob. */
  internalMutations: {
    yjsDue: (call: Call) => void
    yjsStage: (call: Call, blob: string, index: number, text: string) => void
    yjsAbandoned: (call: Call, blob?: string) => void
    yjsCompacted: (call: Call, outcome: EffectOutcome<YjsCompaction | null>) => void
  }
  /** The end of the log, the queries with which a page catches up, and the versions, from the oldest on. */
  views: {
    yjsTail: (viewer: Viewer) => {
      user: string
      right: 'write' | 'read'
      id: string
      seq: number
      log: YjsStored['log']
    }
    yjsAfter: (viewer: Viewer, seq: number, time: number) => { base: YjsBase | null; entries: YjsEntry[] }
    yjsBlob: (viewer: Viewer, key: string, from: number) => { chunks: string[]; next: number | null } | null
    yjsVersions: (viewer: Viewer) => YjsVersion[]
    yjsVersion: (viewer: Viewer, id: string) => { seq: number; base: YjsBase }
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

/** Like {@link addUpdate}, but only if the document has never had an update. Returns whether it has added this one. */
export function addFirstUpdate(call: MutationContext<any, any, any>, update: string): boolean
