// Reads a version in a page, and returns a document to a version.
import * as Y from 'yjs'
import { ConfluxError } from '../users/conflux-error.js'
import { download, numbered } from './transfer.js'
import { RoomCopy, encoded, load, updatesOf } from './updates.js'

/** @typedef {import('../../types/yjs-kind.js').YjsKind['views']} Views */
/** @typedef {import('../../types/users.js').Room} Room */

/** A version that is still in the log is read again this often if a compaction comes in between. */
const TRIES = 5

/** @param {Room} room @param {string} id */
export async function fetchVersion(room, id) {
  for (let tries = 0; tries < TRIES; tries++) {
    /** @type {ReturnType<Views['yjsVersion']>} */
    const { seq: last, base } = await room.query('yjsVersion', [id])
    const copy = new RoomCopy()
    for (let parts = await download(room, [base]); parts.length > 0;) {
      copy.add(parts)
      if (copy.seq === last) return copy.load()
      const { seq, time } = copy
      /** @type {ReturnType<Views['yjsAfter']>} */
      const { entries } = await room.query('yjsAfter', [seq, time])
      parts = await download(room, numbered(entries.slice(0, last - seq), seq))
    }
  }
  throw new ConfluxError(
    `the version ${id} of ${room.name} has changed while it was read: try again`,
    'failed',
  )
}

/**
 * Replays on a copy of the version everything that has happened since, and lets Yjs undo it. That works for all of Yjs's types, and
 * leaves the unchanged parts in place, together with the cursors and the concurrent edits in them.
 *
 * @type {typeof import('../../types/yjs.js').restoreDocument}
 */
export function restoreDocument(doc, version) {
  const copy = load(new Y.Doc({ gc: false }), [encoded(version)])
  // The undo ignores a root without a type. Any type will do, because the items are restored as they are.
  const roots = Array.from(doc.share.keys(), (name) => copy.getMap(name))
  if (roots.length === 0) return
  const history = new Y.UndoManager(roots, { ignoreRemoteMapChanges: true })
  load(copy, [encoded(doc)])
  for (const update of updatesOf(copy, () => history.undo())) Y.applyUpdate(doc, update, restoreDocument)
}
