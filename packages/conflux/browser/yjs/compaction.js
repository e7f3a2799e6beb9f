// Reads a room's document in a server function, and folds its log into a new base.
import * as Y from 'yjs'
import { messageOf, randomHex } from '../connection.js'
import { CHUNK_LENGTH_MAX, entryAt, storedIn } from '../yjs-kind.js'
import { fromBase64, toBase64 } from './base64.js'
import { RoomCopy, checkYjs } from './room-copy.js'

/** @typedef {import('../../types/yjs-kind.js').YjsStored} Stored */
/** @typedef {import('../../types/yjs-kind.js').YjsEntry} Entry */

/** One compaction folds at most this many entries, so that the mutation that removes them stays quick. */
const ENTRIES_MAX = 10_000

/** The effect's result has the last chunk and the derived value, and both must fit into one patch. */
const DERIVED_LENGTH_MAX = 400_000

/** Returns the document up to an entry. @param {Stored} yjs @param {number} last @param {(seq: number, error: unknown) => void} onDropped */
function documentOf({ base, log, blobs }, last, onDropped) {
  const textOf = (/** @type {string} */ blob) => blobs[blob].chunks.join('')
  const copy = new RoomCopy(base.blob === null ? undefined : fromBase64(textOf(base.blob)))
  for (let seq = base.seq + 1; seq <= last; seq++) {
    const entry = /** @type {Entry} */ (entryAt(log, seq))
    try {
      copy.add(fromBase64(entry.text ?? textOf(entry.blob)))
    } catch (error) {
      onDropped(seq, error)
    }
  }
  return copy.doc
}

/** @type {typeof import('../../types/yjs.js').loadDocument} */
export async function loadDocument(room) {
  checkYjs()
  const yjs = storedIn(await room.state())
  return documentOf(yjs, yjs.seq, () => {})
}

/** Returns the result of `derive` as JSON. A failure must not stop the compaction, so it gives `null`. @param {() => unknown} derive @param {string} place */
async function derivedBy(derive, place) {
  try {
    const json = JSON.stringify((await derive()) ?? null)
    if (json.length > DERIVED_LENGTH_MAX)
      throw new RangeError(
        `its result has ${json.length} characters of JSON; at most ${DERIVED_LENGTH_MAX} are allowed`,
      )
    return JSON.parse(json)
  } catch (error) {
    console.error('conflux: derive has failed for the document%s:', place, error)
    return null
  }
}

/** @type {typeof import('../../types/yjs.js').yjsEffects} */
export function yjsEffects({ derive, ...unknown } = {}) {
  if (Object.keys(unknown).length > 0 || !['undefined', 'function'].includes(typeof derive))
    throw new TypeError('yjsEffects takes { derive }, which is a function of a document')
  checkYjs()
  return {
    async yjsCompact(_, { asOperator, room: name }) {
      const room = name === null ? asOperator : asOperator.room(name)
      const place = name === null ? '' : ` of the room ${JSON.stringify(name)}`
      const yjs = storedIn(await room.state())
      const seq = Math.min(yjs.seq, yjs.base.seq + ENTRIES_MAX)
      if (seq === yjs.base.seq) return null

      /** @type {string[]} */
      const dropped = []
      const doc = documentOf(yjs, seq, (number, error) =>
        dropped.push(`update ${number}: ${messageOf(error)}`),
      )
      if (dropped.length > 0)
        console.error(
          'conflux: %d damaged updates of the document%s were dropped; the first is %s',
          dropped.length,
          place,
          dropped[0],
        )
      const base = Y.encodeStateAsUpdate(doc)
      // The log stays unless the new base loads.
      const loaded = new RoomCopy(base).doc
      const derived = derive && (await derivedBy(() => derive(loaded, name), place))

      // Each attempt has its own key, so that two attempts cannot mix their chunks.
      const blob = `b${randomHex(8)}`
      const text = toBase64(base)
      const last = Math.ceil(text.length / CHUNK_LENGTH_MAX) - 1
      const chunk = (/** @type {number} */ index) =>
        text.slice(index * CHUNK_LENGTH_MAX, (index + 1) * CHUNK_LENGTH_MAX)
      for (let index = 0; index < last; index++) await room.perform('yjsStage', [blob, index, chunk(index)])
      const { time } = /** @type {Entry} */ (entryAt(yjs.log, seq))
      return { seq, time, blob, index: last, text: chunk(last), ...(derive && { derived }) }
    },
  }
}
