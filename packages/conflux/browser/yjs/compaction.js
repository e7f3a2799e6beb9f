// Reads a room's document in a server function, and folds its log into a new base.
import * as Y from 'yjs'
import { messageOf, randomHex } from '../connection.js'
import { copied } from '../values.js'
import { CHUNK_LENGTH_MAX, entryAt, lastToFold, storedIn, versionIn } from '../yjs-kind.js'
import { encoded, load } from './updates.js'

/** @typedef {import('../../types/yjs-kind.js').YjsStored} Stored */
/** @typedef {import('../../types/yjs-kind.js').YjsEntry} Entry */
/** @typedef {import('../../types/yjs.js').YjsEffectsOptions['derive']} Derive */

/** One compaction folds at most this many entries, so that the mutation that removes them stays quick. */
const ENTRIES_MAX = 10_000

/** The effect's result has the last chunk and the derived value, and both must fit into one patch. */
const DERIVED_LENGTH_MAX = 400_000

/** A room with more characters than this is read only in a slot, so that few such states are in memory at once. */
const SMALL_LENGTH_MAX = 1_000_000

/** The signals of the attempts that have a slot. A compaction in a process of its own needs one, too. @type {Set<AbortSignal>} */
const slots = new Set()
const SLOTS_MAX = 2

/** The limits of that process. Empty nested types need the most memory for a character. @param {number} length */
const limitsFor = (length) => ({
  memoryMb: 512 + Math.ceil(length / 5000),
  ms: 30_000 + Math.ceil(length / 100),
})

/** The time limit of an attempt, which also stages the base. */
const ATTEMPT_MS = 900_000

/** Returns the updates from a base up to an entry. @param {Stored} yjs @param {Stored['base']} base @param {number} last */
function updatesIn({ log, blobs }, base, last) {
  const entries = Array.from({ length: last - base.seq }, (_, nth) => entryAt(log, base.seq + 1 + nth))
  /** @type {{ text?: string, blob?: string | null }[]} */
  const parts = [base, .../** @type {Entry[]} */ (entries)]
  return parts.flatMap(({ text, blob }) => (blob ? blobs[blob].chunks.join('') : (text ?? [])))
}

/** @type {typeof import('../../types/yjs.js').loadDocument} */
export async function loadDocument(room, { version: id } = {}) {
  const yjs = storedIn(await room.state())
  const wanted = id === undefined ? yjs : versionIn(yjs, id)
  if (wanted === undefined) throw new RangeError(`the document has no version ${JSON.stringify(id)}`)
  return load(new Y.Doc(), updatesIn(yjs, wanted.base, wanted.seq))
}

/** @param {string | null} room */
const placeOf = (room) =>
  room === null ? 'the document' : `the document of the room ${JSON.stringify(room)}`

/** @param {string[]} texts */
function folded(texts) {
  /** @type {string[]} */
  const damages = []
  const doc = load(new Y.Doc(), texts, (error) => damages.push(messageOf(error)))
  return { doc, text: encoded(doc), damages }
}

/**
 * Returns the JSON of the result of `derive`. A failure must not stop the compaction, so it gives `null`.
 *
 * @param {NonNullable<Derive>} derive @param {Y.Doc} doc @param {string | null} room
 */
async function derivedBy(derive, doc, room) {
  try {
    // A preview may end in half of a character.
    const json = JSON.stringify((await derive(doc, room)) ?? null, (_, value) =>
      typeof value === 'string' ? value.toWellFormed() : value,
    )
    if (json.length > DERIVED_LENGTH_MAX)
      throw new RangeError(
        `its result has ${json.length} characters of JSON; at most ${DERIVED_LENGTH_MAX} are allowed`,
      )
    // This throws for a value that the state of a room cannot hold.
    copied({ state: { derived: JSON.parse(json) } }, 'room')
    return json
  } catch (error) {
    console.error('conflux: derive has failed for %s:', placeOf(room), error)
    return 'null'
  }
}

/** Resolves with the result of `work`, or with `null` if no slot is free. The room then asks again. @template T @param {AbortSignal} signal @param {() => Promise<T>} work */
async function inSlot(signal, work) {
  if (slots.has(signal)) return work()
  if (slots.size >= SLOTS_MAX) return null
  slots.add(signal)
  signal.addEventListener('abort', () => slots.delete(signal))
  return work().finally(() => slots.delete(signal))
}

/** @type {typeof import('../../types/yjs.js').yjsEffects} */
export function yjsEffects({ derive, ...unknown } = {}) {
  if (Object.keys(unknown).length > 0 || !['undefined', 'function'].includes(typeof derive))
    throw new TypeError('yjsEffects takes { derive }, which is a function of a document')

  /** @param {ReturnType<typeof folded>} result @param {string | null} room */
  async function finished({ doc, text, damages }, room) {
    if (damages.length > 0)
      console.error('conflux: %d updates of %s were damaged: %s', damages.length, placeOf(room), damages[0])
    return { text, derived: derive && (await derivedBy(derive, doc, room)) }
  }

  /** Only the process of a server file has this. @type {InstanceType<typeof import('../../bin/server-jobs.js').Jobs> | undefined} */
  const jobs = /** @type {any} */ (globalThis)[Symbol.for('conflux.jobs')]
  const runInProcess = jobs?.add(({ texts, room }) => finished(folded(texts), room))

  /** Resolves with the new base and the derived value, or with `null`. @param {string[]} texts @param {string | null} room @param {AbortSignal} signal */
  async function fold(texts, room, signal) {
    if (jobs === undefined || runInProcess === undefined) return finished(folded(texts), room)
    const quick = jobs.ifQuick(() => folded(texts))
    if (quick !== undefined) return finished(quick, room)
    const limits = limitsFor(texts.reduce((sum, text) => sum + text.length, 0))
    return inSlot(signal, () => runInProcess({ texts, room }, { ...limits, signal }))
  }

  /** @param {any} handle @param {string | null} room @param {AbortSignal} signal */
  async function compact(handle, room, signal) {
    const yjs = storedIn(await handle.state())
    const seq = Math.min(lastToFold(yjs), yjs.base.seq + ENTRIES_MAX)
    const result = seq > yjs.base.seq ? await fold(updatesIn(yjs, yjs.base, seq), room, signal) : null
    if (result === null) return null

    // Each attempt has its own key, so that two attempts cannot mix their chunks.
    const blob = `b${randomHex(8)}`
    const { text, derived } = result
    const last = Math.ceil(text.length / CHUNK_LENGTH_MAX) - 1
    const chunk = (/** @type {number} */ index) =>
      text.slice(index * CHUNK_LENGTH_MAX, (index + 1) * CHUNK_LENGTH_MAX)
    for (let index = 0; index < last; index++) await handle.perform('yjsStage', [blob, index, chunk(index)])
    const { time } = /** @type {Entry} */ (entryAt(yjs.log, seq))
    return { seq, time, blob, index: last, text: chunk(last), ...(derive && { derived }) }
  }

  /** @type {ReturnType<typeof yjsEffects>['yjsCompact']} */
  async function yjsCompact(args, { asOperator, room, signal }) {
    const work = () => compact(room === null ? asOperator : asOperator.room(room), room, signal)
    try {
      return await (args?.size > SMALL_LENGTH_MAX ? inSlot(signal, work) : work())
    } catch (cause) {
      // The node shows this message in its trouble.
      throw new Error(`${placeOf(room)} cannot be compacted: ${messageOf(cause)}`, { cause })
    }
  }
  return { yjsCompact: Object.assign(yjsCompact, { [Symbol.for('conflux.timeout')]: ATTEMPT_MS }) }
}
