// The kind of room that stores a Yjs document. It is bundled with the container, so it imports nothing, and it decodes no update.
//
//     base          log
//     [ blob ]      p3: [ entry, entry, ... ]   p4: [ entry, ... ]      an entry has a short update, or the key of a blob
//         ^ base.seq                                       ^ seq
//
// The document is the base, and then the entries after `base.seq`. The log is divided into pages, so that the view can return its last
// two pages without copying them, and a keystroke is one small patch. A compaction replaces the base, and removes the pages before it.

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

/** A compaction waits until the document has been quiet for this long, or until its oldest new entry has the second age. */
const QUIET_MS = 2000
const BUSY_MS_MAX = 10_000

/** It also waits a millisecond for this many characters of the base. A room thus logs about 20 KB of bases a second. */
const BASE_LENGTH_PER_MS = 20

const SIZE_MAX = 16_000_000

const BASE64 = /^[A-Za-z0-9+/=]+$/

/** @returns {Stored} */
const emptyDocument = () => ({
  seq: 0,
  base: { seq: 0, time: 0, blob: null },
  log: {},
  blobs: {},
  size: 0,
  unfinishedSize: 0,
  isCompacting: false,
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

/** @param {Call} call @param {Stored} yjs */
function planCompaction(call, yjs) {
  if (yjs.isCompacting) return
  yjs.isCompacting = true
  const baseLength = yjs.base.blob === null ? 0 : yjs.blobs[yjs.base.blob].size
  const pause = Math.max(QUIET_MS, baseLength / BASE_LENGTH_PER_MS)
  call.schedule('yjs', call.time + pause, 'yjsDue', [])
}

/** @param {Call} call @param {Entry} entry */
function append(call, entry) {
  const yjs = draftOf(call)
  const seq = yjs.seq + 1
  yjs.seq = seq
  const page = `p${pageOf(seq)}`
  if ((seq - 1) % PAGE_ENTRIES === 0) yjs.log[page] = [entry]
  else yjs.log[page].push(entry)
  yjs.size += entry.text?.length ?? 0
  planCompaction(call, yjs)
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

/** @param {Stored} yjs @param {string} key */
function removeBlob(yjs, key) {
  const blob = yjs.blobs[key]
  if (blob === undefined) return
  if (blob.isWhole) yjs.size -= blob.size
  else yjs.unfinishedSize -= blob.size
  delete yjs.blobs[key]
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
  const yjs = draftOf(call)
  const isCurrent = seq > yjs.base.seq && isOnLog(yjs, seq, time)
  if (!isCurrent || !addChunk(call, blob, index, text, true)) return
  if (yjs.base.blob !== null) removeBlob(yjs, yjs.base.blob)
  for (let compacted = yjs.base.seq + 1; compacted <= seq; compacted++) {
    const entry = /** @type {Entry} */ (entryAt(yjs.log, compacted))
    if (entry.blob === undefined) yjs.size -= entry.text.length
    else removeBlob(yjs, entry.blob)
  }
  // The pages of the view stay, so that a client that is a little behind need not load the base.
  const firstKept = Math.min(pageOf(seq + 1), pageOf(yjs.seq) - 1)
  for (let page = firstKept - 1; yjs.log[`p${page}`] !== undefined; page--) delete yjs.log[`p${page}`]
  yjs.base = { seq, time, blob }
  if (derived !== undefined) call.state.derived = JSON.parse(derived)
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

  /** @param {Call} call @param {string} text */
  function admitText(call, text) {
    if (admit(call) !== 'write') call.reject('You may only read this document.')
    checkText(call, text)
  }

  /** @type {import('../types/yjs-kind.js').YjsKind} */
  const kind = {
    initialState: {},
    mutations: {
      yjsPush(call, text) {
        admitText(call, text)
        if (!ONLY_DELETES.test(text))
          checkSpace(call, text.length, text.length > SHORT_LENGTH_MAX ? sizeMax : 2 * sizeMax)
        addChecked(call, text)
      },
      yjsUpload(call, id, index, text, remaining) {
        admitText(call, text)
        if (!(Number.isSafeInteger(remaining) && remaining >= 0))
          call.reject('The remaining length must be a whole number.')
        if (typeof id !== 'string' || !/^\w{8,40}$/.test(id))
          call.reject('The id of an upload has 8 to 40 letters or digits.')
        const yjs = draftOf(call)
        const upload = `u${id}`
        const blob = blobOfUpload(yjs, upload)
        const { blobs, unfinishedSize } = yjs
        checkSpace(call, (blobs[blob]?.size ?? 0) + text.length + remaining, sizeMax)
        // The base that a compaction stages may take half of this.
        if (unfinishedSize + text.length > 2 * sizeMax)
          call.reject('The document has too many unfinished uploads.')
        if (!addChunk(call, blob, index, text, remaining === 0))
          call.reject('The upload has a gap. Send the update again.')
        if (remaining === 0) {
          forgetUpload(yjs, blob)
          append(call, { time: call.time, blob })
        } else {
          yjs.uploads ??= {}
          yjs.uploads[upload] = blob
        }
      },
    },
    internalMutations: {
      yjsDue(call) {
        const { seq, base, log } = storedIn(call.state)
        const timeOf = (/** @type {number} */ number) => entryAt(log, number)?.time ?? 0
        const due = Math.min(timeOf(seq) + QUIET_MS, timeOf(base.seq + 1) + BUSY_MS_MAX)
        // After the cluster's time was set back, an entry may lie far in the future.
        if (due > call.time && due <= call.time + QUIET_MS) call.schedule('yjs', due, 'yjsDue', [])
        else call.run('yjsCompact', null, { done: 'yjsCompacted' })
      },
      yjsStage(call, blob, index, text) {
        checkText(call, text)
        if (!/^b\w+$/.test(blob)) call.reject('The key of a base begins with b.')
        if (!addChunk(call, blob, index, text, false)) call.reject('The staged base has a gap.')
      },
      yjsAbandoned(call, blob) {
        if (storedIn(call.state).blobs[blob]?.isWhole !== false) return
        const yjs = draftOf(call)
        removeBlob(yjs, blob)
        forgetUpload(yjs, blob)
      },
      yjsCompacted(call, outcome) {
        const yjs = draftOf(call)
        if (outcome?.result) replaceBase(call, outcome.result)
        yjs.isCompacting = false
        if (yjs.seq > yjs.base.seq) planCompaction(call, yjs)
      },
    },
    views: {
      yjsTail(viewer) {
        const right = admit(viewer)
        const { seq, log } = storedIn(viewer.state)
        const last = `p${pageOf(seq)}`
        const previous = `p${pageOf(seq) - 1}`
        return {
          user: viewer.caller,
          right,
          seq,
          log: { [previous]: log[previous] ?? [], [last]: log[last] ?? [] },
        }
      },
      yjsAfter(viewer, seq, time) {
        admit(viewer)
        const yjs = storedIn(viewer.state)
        if (!Number.isSafeInteger(seq) || !isOnLog(yjs, seq, time)) return { base: yjs.base, entries: [] }
        const entries = []
        for (let next = seq + 1, length = 0; next <= yjs.seq && length < ANSWER_LENGTH; next++) {
          const entry = /** @type {Entry} */ (entryAt(yjs.log, next))
          entries.push(entry)
          length += Math.max(entry.text?.length ?? 0, ENTRY_LENGTH_MIN)
        }
        return { base: null, entries }
      },
      yjsBlob(viewer, key, from) {
        admit(viewer)
        const { blobs } = storedIn(viewer.state)
        if (!Object.hasOwn(blobs, key) || !blobs[key].isWhole || !(Number.isInteger(from) && from >= 0))
          return null
        const { chunks } = blobs[key]
        const taken = []
        let next = from
        for (let length = 0; next < chunks.length && length < ANSWER_LENGTH; next++) {
          taken.push(chunks[next])
          length += Math.max(chunks[next].length, ENTRY_LENGTH_MIN)
        }
        return { chunks: taken, next: next < chunks.length ? next : null }
      },
    },
    signals: {
      yjsAwareness(viewer, value) {
        admit(viewer)
        return value
      },
    },
    audience: (viewer) => rightOf(viewer) !== null,
  }
  return kind
}
