// The kind of room that stores a Yjs document. It is bundled with the container, so it imports nothing, and it decodes no update.
//
//     base          log
//     [ blob ]      p3: [ entry, entry, ... ]   p4: [ entry, ... ]      an entry has a short update, or the key of a blob
//         ^ base.seq                                       ^ seq
//
// The document is the base, and then the entries after `base.seq`. The log is divided into pages, so that the view can return its last
// two pages without copying them, and a keystroke is one small patch. A compaction replaces the base, and removes the entries before it.
// A version is an earlier base: a compaction stops at the entry at which a version was saved, and that version keeps the blob.

/** @typedef {import('../types/yjs-kind.js').YjsStored} Stored */
/** @typedef {import('../types/yjs-kind.js').YjsEntry} Entry */
/** @typedef {import('../types/yjs-kind.js').YjsCompaction} Compaction */
/** @typedef {import('../types/yjs-kind.js').YjsState} State */
/** @typedef {import('../index.js').MutationContext<State, any, any>} Call */
/** @typedef {import('../index.js').ViewContext<State>} Viewer */

/** The number of entries in a page of the log. It is part of the stored format. */
const PAGE_ENTRIES = 8

/** A longer update becomes a blob, so that the view stays small. */
const INLINE_LENGTH_MAX = 4000

/** A full document still takes an update of this length, up to twice its limit, so that a small edit can accompany a deletion. */
const SHORT_LENGTH_MAX = 400

/** Matches an update that only deletes: its first byte, which counts the writers of new items, is 0. */
const ONLY_DELETES = /^A[A-P]/

/** The length of a chunk of a base. The node would warn of a much longer patch. A page's chunks must fit into a message, and are shorter. */
export const CHUNK_LENGTH_MAX = 200_000

/** A query returns about this many characters, and at most one more chunk or entry. */
const ANSWER_LENGTH = 400_000

/** An entry counts as at least this many characters of an answer, which bounds the time of a query. */
const ENTRY_LENGTH_MIN = 200

/** A blob that gets no chunk for this long is removed. */
const UPLOAD_MS = 600_000

/** A compaction waits until the document has been quiet for this long, or until its oldest new entry is as old as `BUSY_MS_MAX`. */
const QUIET_MS = 2000
const BUSY_MS_MAX = 10_000

/** It also waits a millisecond for this many characters of the base. A room thus logs about 20 KB of bases a second. */
const BASE_LENGTH_PER_MS = 20

/** An ended room stays until its effects have ended, so a compaction that keeps failing must end, too. */
const COMPACTION_MS_MAX = 3_600_000

const SIZE_MAX = 16_000_000

const VERSIONS_MAX = 200
const NAME_LENGTH_MAX = 200
const NO_VERSION = 'This version does not exist.'

/** A page passes this in place of the document's id to add the first content. */
export const IF_EMPTY = 'if empty'

const BASE64 = /^[A-Za-z0-9+/=]+$/

/** @returns {Stored} */
const emptyDocument = () => ({
  seq: 0,
  base: { seq: 0, time: 0, blob: null },
  log: {},
  blobs: {},
  size: 0,
  unfinishedSize: 0,
})

/** @param {State} state */
export const storedIn = (state) => state.yjs ?? emptyDocument()

/** @param {Call} call */
function draftOf({ state }) {
  state.yjs ??= emptyDocument()
  return state.yjs
}

/** Returns the number of the page that has an entry. Entries count from 1. @param {number} seq */
const pageOf = (seq) => Math.floor((seq - 1) / PAGE_ENTRIES)

/** @param {Stored['log']} log @param {number} seq @returns {Entry | undefined} */
export const entryAt = (log, seq) => log[`p${pageOf(seq)}`]?.[(seq - 1) % PAGE_ENTRIES]

/**
 * Returns whether a position is in the room's history. After a restore, an entry with the same number has another time.
 *
 * @param {Stored} yjs
 * @param {number} seq
 * @param {number} time
 */
const isOnLog = ({ base, log }, seq, time) =>
  seq >= base.seq && (seq === base.seq ? base : entryAt(log, seq))?.time === time

/**
 * Returns whether a timer runs within some time. One that was set before the cluster's time was corrected may lie years ahead.
 *
 * @param {Call} call @param {string} id @param {number} ms
 */
const isDueWithin = (call, id, ms) => (call.pending(id)?.time ?? Infinity) <= call.time + ms

/** @param {Stored} yjs */
function pauseOf({ base, blobs }) {
  const baseLength = base.blob === null ? 0 : blobs[base.blob].size
  return Math.max(QUIET_MS, Math.ceil(baseLength / BASE_LENGTH_PER_MS))
}

/** @param {Call} call @param {Stored} yjs @param {number} pause */
function planCompaction(call, yjs, pause) {
  if (isDueWithin(call, 'yjs', pause)) return
  if (yjs.effect !== undefined && call.pending(yjs.effect) !== null) return
  call.schedule('yjs', call.time + pause, 'yjsDue', [])
}

/**
 * Returns the last entry that the next compaction may fold.
 *
 * @param {Stored} yjs
 */
export function lastToFold({ seq, base, versions = {} }) {
  const waiting = Object.values(versions).filter((version) => version.seq > base.seq)
  return Math.min(seq, ...waiting.map((version) => version.seq))
}

/** @param {Call} call @param {Entry} entry */
function append(call, entry) {
  const yjs = draftOf(call)
  const seq = yjs.seq + 1
  yjs.seq = seq
  if (seq === 1) yjs.id = call.uuid()
  const page = `p${pageOf(seq)}`
  if ((seq - 1) % PAGE_ENTRIES === 0) yjs.log[page] = [entry]
  else yjs.log[page].push(entry)
  yjs.size += entry.text?.length ?? 0
  planCompaction(call, yjs, pauseOf(yjs))
}

/**
 * Adds a chunk to a blob. Returns `false`, and does nothing, unless the blob has exactly the chunks before it.
 *
 * @param {Call} call @param {string} key @param {number} index @param {string} text @param {boolean} isLast
 */
function addChunk(call, key, index, text, isLast) {
  const yjs = draftOf(call)
  if (index === 0) yjs.blobs[key] ??= { chunks: [], size: 0, isWhole: false }
  const blob = yjs.blobs[key]
  if (blob === undefined || blob.isWhole || blob.chunks.length !== index) return false
  blob.chunks.push(text)
  blob.size += text.length
  blob.isWhole = isLast
  yjs.unfinishedSize += text.length
  if (isLast) {
    yjs.unfinishedSize -= blob.size
    yjs.size += blob.size
  }
  if (!isLast) call.schedule(`yjs ${key}`, call.time + UPLOAD_MS, 'yjsAbandoned', [key])
  else if (index > 0) call.cancel(`yjs ${key}`)
  return true
}

/**
 * Returns the key of an upload's blob. The key has the log's length at the first chunk, so that a later upload with the same id gets
 * another key. Otherwise a page that is behind could fetch the later content for the earlier entry.
 *
 * @param {Stored} yjs
 * @param {string} upload `u` and the id
 */
function blobOfUpload({ uploads, seq }, upload) {
  return uploads?.[upload] ?? `${upload}-${seq}`
}

/** @param {Stored} yjs @param {string} blob the key of any blob that is finished or abandoned */
function forgetUpload({ uploads }, blob) {
  const [upload] = blob.split('-')
  if (uploads?.[upload] === blob) delete uploads[upload]
}

/** Removes the unfinished blobs that have no timer, or that `isObsolete` selects. @param {Call} call @param {(key: string) => boolean} [isObsolete] */
function removeAbandoned(call, isObsolete = () => false) {
  const yjs = storedIn(call.state)
  if (yjs.unfinishedSize === 0) return
  for (const [key, { isWhole, size }] of Object.entries(yjs.blobs)) {
    if (isWhole || (isDueWithin(call, `yjs ${key}`, UPLOAD_MS) && !isObsolete(key))) continue
    call.cancel(`yjs ${key}`)
    yjs.unfinishedSize -= size
    delete yjs.blobs[key]
    forgetUpload(yjs, key)
  }
}

/** Deletes a whole blob, unless it is the base or a version. @param {Stored} yjs @param {string | null} key */
function releaseBlob({ base, blobs, versions = {} }, key) {
  const isUsed = [base, ...Object.values(versions)].some(({ blob }) => blob === key)
  if (key !== null && !isUsed) delete blobs[key]
}

/** @param {Pick<Call, 'reject'>} call @param {unknown} text */
function checkText(call, text) {
  // Other characters would take more bytes than the limits expect.
  if (typeof text !== 'string' || !BASE64.test(text)) call.reject('An update must be a text in base64.')
}

/** @param {Call} call @param {number} length @param {number} limit */
function checkSpace(call, length, limit) {
  if (storedIn(call.state).size + length > limit) call.reject('The document is full.', { isFull: true })
}

/** @type {typeof import('../types/yjs-kind.js').addUpdate} */
export function addUpdate(given, text) {
  const call = /** @type {Call} */ (given)
  checkText(call, text)
  addChecked(call, text)
}

/** @type {typeof import('../types/yjs-kind.js').addFirstUpdate} */
export function addFirstUpdate(call, text) {
  const isEmpty = storedIn(call.state).seq === 0
  if (isEmpty) addUpdate(call, text)
  return isEmpty
}

/** @param {Call} call @param {string} text */
function addChecked(call, text) {
  const { time } = call
  if (text.length <= INLINE_LENGTH_MAX) {
    append(call, { time, text })
    return
  }
  const blob = `a${draftOf(call).seq}`
  for (let index = 0; index * CHUNK_LENGTH_MAX < text.length; index++) {
    const end = (index + 1) * CHUNK_LENGTH_MAX
    addChunk(call, blob, index, text.slice(index * CHUNK_LENGTH_MAX, end), end >= text.length)
  }
  append(call, { time, blob })
}

/**
 * Makes a compaction's blob the base, unless the room's history has changed since it was read.
 *
 * @param {Call} call
 * @param {Compaction} compaction
 */
function replaceBase(call, { seq, time, blob, index, text, derived }) {
  const yjs = storedIn(call.state)
  const isCurrent = seq > yjs.base.seq && seq <= lastToFold(yjs) && isOnLog(yjs, seq, time)
  if (!isCurrent || !addChunk(call, blob, index, text, true)) return
  const earlier = yjs.base
  yjs.base = { seq, time, blob }
  if (earlier.blob !== null) yjs.size -= yjs.blobs[earlier.blob].size
  releaseBlob(yjs, earlier.blob)
  for (let compacted = earlier.seq + 1; compacted <= seq; compacted++) {
    const entry = /** @type {Entry} */ (entryAt(yjs.log, compacted))
    yjs.size -= entry.blob === undefined ? entry.text.length : yjs.blobs[entry.blob].size
    if (entry.blob !== undefined) delete yjs.blobs[entry.blob]
  }
  // A page finds its position by the times of the view's entries. Their updates must go, because they have deleted content.
  const firstKept = Math.min(pageOf(seq + 1), pageOf(yjs.seq) - 1)
  for (let page = firstKept - 1; yjs.log[`p${page}`] !== undefined; page--) delete yjs.log[`p${page}`]
  for (let compacted = Math.max(0, firstKept) * PAGE_ENTRIES + 1; compacted <= seq; compacted++) {
    const page = yjs.log[`p${pageOf(compacted)}`]
    const position = (compacted - 1) % PAGE_ENTRIES
    page[position] = { time: page[position].time, blob: '' }
  }
  for (const version of Object.values(yjs.versions ?? {}))
    if (version.seq === seq) Object.assign(version, { blob, size: yjs.blobs[blob].size })
  if (derived !== undefined) call.state.derived = JSON.parse(derived)
}

/**
 * Returns the first items of a list that fit into one answer.
 *
 * @template T @param {number} count @param {(nth: number) => T} itemAt @param {(item: T) => number} lengthOf
 */
function answerOf(count, itemAt, lengthOf) {
  const items = []
  for (let length = 0; items.length < count && length < ANSWER_LENGTH;) {
    const item = itemAt(items.length)
    items.push(item)
    length += Math.max(lengthOf(item), ENTRY_LENGTH_MIN)
  }
  return items
}

/** @param {Stored} yjs */
const sizeOfVersions = ({ versions = {} }) => Object.values(versions).reduce((sum, { size }) => sum + size, 0)

/**
 * Returns the last entry of a version, and the base from which it is read, or `undefined`. Until a compaction has reached the version, it
 * also needs entries of the log. A deploy that has gone back to 0.1.14 may have lost its blob.
 *
 * @param {Stored} yjs @param {string} id
 */
export function versionIn({ base, blobs, versions = {} }, id) {
  if (!Object.hasOwn(versions, id)) return undefined
  const { seq, blob } = versions[id]
  if (seq > base.seq) return { seq, base }
  return seq === 0 || (blob !== null && blob in blobs) ? { seq, base: { seq, time: 0, blob } } : undefined
}

/** @type {typeof import('../types/yjs-kind.js').yjsKind} */
export function yjsKind(options) {
  const { access, sizeMax = SIZE_MAX, ...unknown } = options ?? {}
  if (typeof access !== 'function' || Object.keys(unknown).length > 0)
    throw new TypeError("yjsKind takes { access, sizeMax }, where access returns 'write', 'read' or null")
  if (!(sizeMax > 0)) throw new TypeError(`yjsKind takes sizeMax as a number of characters, not ${sizeMax}`)

  /** @param {Call | Viewer} context */
  function rightOf(context) {
    const right = access(/** @type {any} */ (context)) ?? null
    if (right === 'write' || right === 'read' || right === null) return right
    throw new TypeError(`access of yjsKind must return 'write', 'read' or null, not ${String(right)}`)
  }

  /** Returns the caller's right, or rejects a caller who has none. @param {Call | Viewer} context */
  const admit = (context) => rightOf(context) ?? context.reject('You may not open this document.')

  /** @param {Call | Viewer} context */
  function admitWriter(context) {
    if (admit(context) !== 'write') context.reject('You may only read this document.')
  }

  /**
   * Rejects an update unless the caller may add it. Returns `false` for a first content that comes too late.
   *
   * @param {Call} call @param {string} text @param {string | null} [documentId] that of the document for which the update was made
   */
  function admitUpdate(call, text, documentId = null) {
    admitWriter(call)
    checkText(call, text)
    const { seq, id = '' } = storedIn(call.state)
    if (documentId === IF_EMPTY) return seq === 0
    if (documentId !== null && (seq === 0 || documentId !== id)) call.reject('This document was deleted.')
    return true
  }

  /** @type {import('../types/yjs-kind.js').YjsKind} */
  const kind = {
    initialState: {},
    mutations: {
      yjsPush(call, text, documentId) {
        if (!admitUpdate(call, text, documentId)) return
        if (!ONLY_DELETES.test(text))
          checkSpace(call, text.length, text.length > SHORT_LENGTH_MAX ? sizeMax : 2 * sizeMax)
        addChecked(call, text)
      },
      yjsUpload(call, id, index, text, remaining, documentId) {
        if (!admitUpdate(call, text, documentId)) return
        if (!(Number.isSafeInteger(remaining) && remaining >= 0))
          call.reject('The remaining length must be a whole number.')
        if (typeof id !== 'string' || !/^\w{8,40}$/.test(id))
          call.reject('The id of an upload has 8 to 40 letters or digits.')
        if (index === 0) removeAbandoned(call)
        const yjs = draftOf(call)
        const upload = `u${id}`
        const blob = blobOfUpload(yjs, upload)
        const { blobs, unfinishedSize } = yjs
        checkSpace(call, (blobs[blob]?.size ?? 0) + text.length + remaining, sizeMax)
        // The base that a compaction stages may take half of this.
        if (unfinishedSize + text.length > 2 * sizeMax)
          call.reject('The document has too many unfinished uploads.')
        if (!addChunk(call, blob, index, text, remaining === 0))
          call.reject('The upload has a gap.', { next: blobs[blob]?.chunks.length ?? 0 })
        if (remaining === 0) {
          forgetUpload(yjs, blob)
          append(call, { time: call.time, blob })
        } else {
          yjs.uploads ??= {}
          yjs.uploads[upload] = blob
        }
      },
      yjsSaveVersion(call, name) {
        // A timer or an effect has no caller.
        if (call.caller !== null) admitWriter(call)
        if (typeof name !== 'string' || name.length > NAME_LENGTH_MAX)
          call.reject(`The name of a version is a text of at most ${NAME_LENGTH_MAX} characters.`)
        const yjs = draftOf(call)
        yjs.versions ??= {}
        const { seq, base, size, versions } = yjs
        if (Object.keys(versions).length >= VERSIONS_MAX || sizeOfVersions(yjs) + size > sizeMax)
          call.reject('The document has no space for another version. Remove one first.', { isFull: true })
        const id = call.uuid()
        const { time, caller } = call
        versions[id] = { name, time, caller, seq, size, blob: seq === base.seq ? base.blob : null }
        return id
      },
      yjsRemoveVersion(call, id) {
        if (call.caller !== null) admitWriter(call)
        const { versions = {} } = storedIn(call.state)
        if (!Object.hasOwn(versions, id)) call.reject(NO_VERSION)
        const { blob } = versions[id]
        delete versions[id]
        releaseBlob(draftOf(call), blob)
      },
    },
    internalMutations: {
      yjsDue(call) {
        const yjs = draftOf(call)
        const timeOf = (/** @type {number} */ number) => entryAt(yjs.log, number)?.time ?? 0
        const due = Math.min(timeOf(yjs.seq) + QUIET_MS, timeOf(yjs.base.seq + 1) + BUSY_MS_MAX)
        // After the cluster's time was set back, an entry may lie far in the future.
        if (due > call.time && due <= call.time + QUIET_MS) {
          call.schedule('yjs', due, 'yjsDue', [])
          return
        }
        // 0.1.14 stored this flag.
        Reflect.deleteProperty(yjs, 'isCompacting')
        const size = yjs.size + yjs.unfinishedSize + sizeOfVersions(yjs)
        const until = call.elapsed + COMPACTION_MS_MAX
        yjs.effect = call.run('yjsCompact', { size }, { done: 'yjsCompacted', until })
      },
      yjsStage(call, blob, index, text) {
        checkText(call, text)
        if (!/^b\w+$/.test(blob)) call.reject('The key of a base begins with b.')
        if (storedIn(call.state).seq === 0) call.reject('This document was deleted.')
        if (!addChunk(call, blob, index, text, false)) call.reject('The staged base has a gap.')
      },
      yjsAbandoned: (call) => removeAbandoned(call),
      yjsCompacted(call, outcome) {
        if (outcome?.result) replaceBase(call, outcome.result)
        // The staged base of a failed attempt also has deleted content.
        removeAbandoned(call, (key) => key.startsWith('b'))
        const yjs = storedIn(call.state)
        // A compaction without a result has logged no base, so the next one need not wait long.
        if (yjs.seq > yjs.base.seq) planCompaction(call, yjs, outcome?.result ? pauseOf(yjs) : QUIET_MS)
      },
    },
    views: {
      yjsTail(viewer) {
        const right = admit(viewer)
        const { id = '', seq, log } = storedIn(viewer.state)
        const last = `p${pageOf(seq)}`
        const previous = `p${pageOf(seq) - 1}`
        return {
          user: viewer.caller,
          right,
          id,
          seq,
          log: { [previous]: log[previous] ?? [], [last]: log[last] ?? [] },
        }
      },
      yjsAfter(viewer, seq, time) {
        admit(viewer)
        const yjs = storedIn(viewer.state)
        if (!Number.isSafeInteger(seq) || !isOnLog(yjs, seq, time)) return { base: yjs.base, entries: [] }
        const entryOf = (/** @type {number} */ nth) => /** @type {Entry} */ (entryAt(yjs.log, seq + 1 + nth))
        return { base: null, entries: answerOf(yjs.seq - seq, entryOf, ({ text }) => text?.length ?? 0) }
      },
      yjsBlob(viewer, key, from) {
        admit(viewer)
        const { base, blobs } = storedIn(viewer.state)
        // An earlier base is a version, and has content that was deleted since.
        if (key !== base.blob && String(key).startsWith('b') && rightOf(viewer) !== 'write') return null
        if (!Object.hasOwn(blobs, key) || !blobs[key].isWhole || !(Number.isInteger(from) && from >= 0))
          return null
        const { chunks } = blobs[key]
        const taken = answerOf(
          chunks.length - from,
          (nth) => chunks[from + nth],
          (chunk) => chunk.length,
        )
        // In Node 26.15, optimized code gets the last comparison wrong if it repeats the condition of a loop just before it.
        const next = from + taken.length
        return { chunks: taken, next: next < chunks.length ? next : null }
      },
      yjsVersions(viewer) {
        admitWriter(viewer)
        const versions = Object.entries(storedIn(viewer.state).versions ?? {})
        return versions.map(([id, { name, time, caller }]) => ({ id, name, time, caller }))
      },
      yjsVersion(viewer, id) {
        admitWriter(viewer)
        return versionIn(storedIn(viewer.state), id) ?? viewer.reject(NO_VERSION)
      },
    },
    signals: {
      yjsAwareness(viewer, value) {
        // A user who has lost the right may still withdraw a cursor.
        if (value !== null) admit(viewer)
        return value
      },
    },
    audience: (viewer) => rightOf(viewer) !== null,
  }
  return kind
}
