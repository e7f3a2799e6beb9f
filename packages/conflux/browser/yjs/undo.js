// Makes all copies of a document show the result of an undo in the order that its author sees.
//
// If an undo restores a parent whose content an earlier undo had restored, and an edit had split, Yjs may give an item origins that are
// not its neighbors. Other copies then order it differently: "worXld" becomes "ldworX". The update of an undo is encoded after its
// transaction, so its items can still get the origins that ordinary insertions would have. Nothing is dropped, and the time is linear.
import * as Y from 'yjs'

/** @param {Y.Transaction} transaction */
export function correctOrigins({ doc: { store, clientID }, origin, beforeState }) {
  const start = beforeState.get(clientID) ?? 0
  if (!(origin instanceof Y.UndoManager) || Y.getState(store, clientID) === start) return
  const isNew = (/** @type {Y.Item | null} */ item) => item?.id.client === clientID && item.id.clock >= start
  const structs = store.clients.get(clientID) ?? []
  for (const first of structs.slice(Y.findIndexSS(structs, start))) {
    if (!(first instanceof Y.Item) || first.parentSub !== null || isNew(first.left)) continue
    // The origins of an item are the nearest older items on both sides. These items have not met the right one yet.
    /** @type {Y.Item[]} */
    const open = []
    let item = /** @type {Y.Item | null} */ (first)
    for (; item !== null && isNew(item); item = item.right) {
      const { id } = item
      while ((open.at(-1)?.id.clock ?? 0) > id.clock) Object.assign(open.pop() ?? {}, { rightOrigin: id })
      item.origin = (open.at(-1) ?? first.left)?.lastId ?? null
      open.push(item)
    }
    for (const waiting of open) waiting.rightOrigin = item?.id ?? null
  }
}
