// Reads a room's document in a server function, and folds its log into a new base.
import * as Y from 'yjs'
import { messageOf, randomHex } from '../connection.js'
import { copied } from '../values.js'
import { CHUNK_LENGTH_MAX, entryAt, storedIn } from '../yjs-kind.js'
import { fromBase64, toBase64 } from './base64.js'
import { RoomCopy, checkYjs } from './room-copy.js'

/** @typedef {import('../../types/yjs-kind.js').YjsStored} Stored */
/** @typedef {import('../../types/yjs-kind.js').YjsEntry} Entry */

/** One compaction folds at most this many entries, so that the mutation that removes them stays quick. */
const ENTRIES_MAX = 10_000

/** The effect's result has the last chunk and the derived value, and both must fit into one patch. */
const DERIVED_LENGTH_MAX = 400_000

/** A damaged update takes as long as loading the document. One compaction therefore stops after this time, and the next one continues. */
const WORK_MS_MAX = 2000

/** Other requests and effects of the process get a turn after this time. */
const TURN_MS = 20

/**
 * Applies the log to the base. Resolves with the document, the number of its last entry, and why entries were dropped.
 *
 * @param {Stored} yjs @param {{ entriesMax: number, workMsMax: number }} limits
 */
async function folded({ seq: last, base, log, blobs }, { entriesMax, workMsMax }) {
  const textOf = (/** @type {string} */ blob) => blobs[blob].chunks.join('')
  const copy = new RoomCopy(base.blob === null ? undefined : fromBase64(textOf(base.blob)))
  const dropped = []
  const began = performance.now()
  let turnBegan = began
  let { seq } = base
  while (
    seq < Math.min(last, base.seq + entriesMax) &&
    (seq === base.seq || performance.now() - began < workMsMax)
  ) {
    seq += 1
    const entry = /** @type {Entry} */ (entryAt(log, seq))
    try {
      copy.add(fromBase64(entry.text ?? textOf(entry.blob)))
    } catch (error) {
      dropped.push(`update ${seq}: ${messageOf(error)}`)
    }
    if (performance.now() - turnBegan < TURN_MS) continue
    await nextTurn()
    turnBegan = performance.now()
  }
  return { doc: copy.doc, seq, dropped }
}

/** Unlike a timer, this also works while a test has replaced the timers. */
function nextTurn() {
  const { port1, port2 } = new MessageChannel()
  return new Promise((resolve) => {
    port1.addEventListener('message', resolve)
    port1.start()
    port2.postMessage(null)
  }).finally(() => port1.close())
}

/** @type {typeof import('../../types/yjs.js').loadDocument} */
export async function loadDocument(room) {
  checkYjs()
  const { doc } = await folded(storedIn(await room.state()), { entriesMax: Infinity, workMsMax: Infinity })
  return doc
}

/**
 * Returns the JSON of the result of `derive`. A failure must not stop the compaction, so it gives `null`.
 *
 * @param {() => unknown} derive
 * @param {string} place
 */
async function derivedBy(derive, place) {
  try {
    // A preview may end in half of a character.
    const json = JSON.stringify((await derive()) ?? null, (_, value) =>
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
    console.error('conflux: derive has failed for the document%s:', place, error)
    return 'null'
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
      if (yjs.seq === yjs.base.seq) return null

      const { doc, seq, dropped } = await folded(yjs, { entriesMax: ENTRIES_MAX, workMsMax: WORK_MS_MAX })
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
