// Tests the check of Yjs updates, with the lowest and the highest supported version. It relies on internals of Yjs.
import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { seededRandom } from './users-model/clock.mjs'
import { VERSIONS, editAtRandom, withYjs } from './yjs-support.mjs'
import { manualPage } from './programs.mjs'

const contentOf = (doc) =>
  JSON.stringify([
    doc.getText('code').toDelta(),
    doc.getXmlFragment('tree').toString(),
    Object.entries(doc.getMap('map').toJSON()).toSorted(),
  ])

for (const name of VERSIONS) {
  const { Y, RoomCopy, version } = await withYjs(name)

  /** Returns the log of three writers who edit concurrently, and their documents once they have all of it. */
  function honestLog(random, length) {
    const log = []
    const writers = [1, 2, 3].map((id) => {
      const doc = Object.assign(new Y.Doc(), { clientID: id })
      doc.on('update', (update, origin) => origin === 'log' || log.push(update))
      return {
        doc,
        seen: 0,
        undo: new Y.UndoManager([doc.getText('code'), doc.getXmlFragment('tree')], { captureTimeout: 0 }),
      }
    })
    const catchUp = (writer) => {
      while (writer.seen < log.length) Y.applyUpdate(writer.doc, log[writer.seen++], 'log')
    }
    while (log.length < length) {
      const writer = writers[Math.floor(random() * 3)]
      if (random() < 0.3) catchUp(writer)
      if (random() < 0.1) writer.undo.undo()
      else editAtRandom(Y, writer.doc, random)
    }
    while (writers.some(({ seen }) => seen < log.length)) writers.forEach(catchUp)
    return { log, docs: writers.map(({ doc }) => doc) }
  }

  /** Applies a log, with a compaction before the update at `compactAt`. Returns the copy and the positions that it has dropped. */
  function replay(log, compactAt) {
    let copy = new RoomCopy()
    const shown = new Y.Doc()
    const dropped = []
    for (const [nth, update] of log.entries()) {
      if (nth === compactAt) copy = new RoomCopy(Y.encodeStateAsUpdate(copy.doc))
      let change = null
      try {
        change = copy.add(update)
      } catch {
        dropped.push(nth)
      }
      if (change) Y.applyUpdate(shown, change)
    }
    return { copy, shown, dropped }
  }

  describe(`Yjs ${version}`, () => {
    test('the reference names this version', () =>
      assert.ok(manualPage('reference/texts.md').includes(`with ${version}`)))

    test('no honest update is dropped', () => {
      for (let seed = 0; seed < 60; seed++) {
        const random = seededRandom(seed)
        const { log, docs } = honestLog(random, 120)
        const { copy, dropped } = replay(log, Math.floor(random() * log.length))
        assert.deepEqual(dropped, [], `seed ${seed}`)
        for (const doc of docs) {
          assert.equal(contentOf(doc), contentOf(copy.doc), `seed ${seed}`)
          assert.equal(copy.missingFrom(doc), null, `seed ${seed}`)
        }
      }
    })

    test('an early page, a late page and the next base agree after a damaged update', () => {
      let drops = 0
      for (let seed = 0; seed < 1500; seed++) {
        const random = seededRandom(seed)
        const { log } = honestLog(random, 12)
        const stranger = Object.assign(new Y.Doc(), { clientID: 9 })
        const at = 1 + Math.floor(random() * (log.length - 1))
        for (const update of log.slice(0, at)) Y.applyUpdate(stranger, update)
        const before = Y.encodeStateVector(stranger)
        for (let nth = 0; nth < 3; nth++) editAtRandom(Y, stranger, random)
        const damaged = Y.encodeStateAsUpdate(stranger, before)
        // The first bytes have the writer's id. A writer who takes the id of another can displace that one's edits.
        for (let nth = random() * 3; nth >= 0; nth--)
          damaged[3 + Math.floor(random() * (damaged.length - 3))] = random() * 256
        log.splice(at, 0, damaged)

        const early = replay(log, -1)
        const late = replay(log, at + Math.round(random()))
        assert.deepEqual(late.dropped, early.dropped, `seed ${seed}`)
        assert.ok(
          early.dropped.every((nth) => nth === at),
          `seed ${seed}: ${early.dropped}`,
        )
        const loaded = new RoomCopy(Y.encodeStateAsUpdate(late.copy.doc)).doc
        for (const doc of [early.shown, loaded])
          assert.equal(
            doc.getText('code').toString(),
            early.copy.doc.getText('code').toString(),
            `seed ${seed}`,
          )
        drops += early.dropped.length
      }
      assert.ok(drops > 300, `${drops} updates were dropped`)
    })

    test('the difference has exactly the new deletions', () => {
      const page = new Y.Doc()
      const text = page.getText('code')
      text.insert(0, 'ab'.repeat(500))
      for (let at = 0; at < 400; at++) text.delete(at, 1)
      const copy = new RoomCopy(Y.encodeStateAsUpdate(page))
      // This extends a deleted range.
      text.delete(399, 2)
      const missing = copy.missingFrom(page)
      copy.add(missing)
      assert.deepEqual([missing.length < 30, contentOf(copy.doc)], [true, contentOf(page)])
    })

    test('the difference leaves out the edits that wait for others', () => {
      const writer = new Y.Doc()
      const updates = []
      writer.on('update', (update) => updates.push(update))
      for (const letter of 'ab') writer.getText('code').insert(0, letter)
      const page = new Y.Doc()
      Y.applyUpdate(page, updates[1])
      page.getText('code').insert(0, 'own')
      const copy = new RoomCopy()
      copy.add(copy.missingFrom(page))
      assert.equal(copy.doc.getText('code').toString(), 'own')
      Y.applyUpdate(page, updates[0])
      assert.equal(page.getText('code').length, 5)
    })
  })
}
