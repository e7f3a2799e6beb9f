// Tests the provider against plain Yjs, with the lowest and the highest supported version, in a world without sockets.
import assert from 'node:assert/strict'
import fs from 'node:fs'
import { describe, test } from 'node:test'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { manualPage } from './programs.mjs'
import { seededRandom } from './users-model/clock.mjs'
import {
  VERSIONS,
  actAtRandom,
  contentOf,
  editAtRandom,
  historyOf,
  itemsOf,
  withYjs,
} from './yjs-support.mjs'
import { World } from './yjs-world.mjs'

const SEEDS = process.env.YJS_MODEL_SEEDS?.split('..').map(Number) ?? [0, 120]

const codeOf = (doc) => doc.getText('code').toString()

for (const name of VERSIONS) {
  const { Y, provide, loadDocument, restoreDocument, yjsEffects, version } = await withYjs(name)

  /** Returns a world, and functions for it. The test controls the timers. */
  function worldOf(t, options = {}) {
    t.mock.timers.reset()
    t.mock.timers.enable({ apis: ['setTimeout'] })
    const world = new World({ effects: yjsEffects(), ...options })
    const settle = (isDone) => world.settle((ms) => t.mock.timers.tick(ms), isDone)
    function open(user, { doc = new Y.Doc(), client = world.connect(user), ...more } = {}) {
      const errors = []
      const provider = provide(client, doc, { onError: (error) => errors.push(error), ...more })
      return { client, doc, provider, errors, text: doc.getText('code') }
    }
    const stored = (loading) => loadDocument({ state: () => world.state }, loading)
    async function compact() {
      while (world.state.yjs.base.seq < world.state.yjs.seq) {
        assert.ok(world.pending.size > 0, 'a compaction is planned')
        await world.compactFurther()
      }
    }
    /** Resolves with the result of work that needs messages. */
    async function settled(work) {
      work.catch(() => {})
      await settle()
      return work
    }
    return { world, settle, settled, open, stored, compact }
  }

  /** Applies an update without the tidying of formats, which would be a further update that no other copy gets. */
  function receive(doc, update) {
    doc.transact((transaction) => {
      Y.applyUpdate(doc, update)
      transaction.local = true
    })
    return doc
  }

  const copyOf = (doc) => receive(new Y.Doc(), Y.encodeStateAsUpdate(doc))

  /** Lets three pages edit through faults. */
  async function runSeed(t, seed) {
    const random = seededRandom(seed)
    const pick = (list) => list[Math.floor(random() * list.length)]
    const { world, settle, open, stored, compact } = worldOf(t)
    const updates = []
    const pages = ['anna', 'ben', 'carl'].slice(0, 1 + (seed % 3)).map((user, nth) => {
      const page = open(user, { doc: Object.assign(new Y.Doc(), { clientID: nth + 1 }) })
      page.doc.on('update', (update, origin) => origin === page.provider || updates.push(update))
      return Object.assign(page, { history: historyOf(Y, page.doc) })
    })

    let backup
    for (let step = 0; step < 150; step++) {
      const { client, doc, provider, history } = pick(pages)
      const choice = random()
      if (choice < 0.4) actAtRandom(Y, doc, history, random)
      else if (choice < 0.41) doc.getText('pastes').insert(0, 'p'.repeat(pick([5000, 80_000])))
      else if (choice < 0.44) client.cut(random() < 0.5)
      else if (choice < 0.52) client.isOnline = true
      else if (choice < 0.6) await world.compactFurther()
      else if (choice < 0.61) provider.disconnect()
      else if (choice < 0.66) provider.connect()
      else if (choice < 0.68) world.rights[client.caller] = pick(['read', null, 'write', 'write'])
      else if (choice < 0.69 && world.state.yjs?.seq > 0) backup ??= world.state
      else if (choice < 0.7 && backup !== undefined) {
        world.replace(backup)
        if (random() < 0.5) {
          world.cluster = `restored ${step}`
          for (const other of world.clients) other.cut()
        }
      } else if (choice < 0.72) t.mock.timers.tick(1000)
      else client.deliver()
      await nextTurn()
      if (backup === undefined && provider.isSaved()) {
        const room = await stored()
        const before = itemsOf(Y, room)
        Y.applyUpdate(room, Y.encodeStateAsUpdate(doc))
        assert.ok(itemsOf(Y, room) === before, `seed ${seed}: the room lacks an edit at the step ${step}`)
      }
    }

    world.rights = {}
    for (const { client, provider } of pages) {
      client.isOnline = true
      provider.connect()
    }
    await settle()
    pages[0].doc.getText('pastes').insert(0, 'end')
    await settle()
    await compact()
    const late = open('dora')
    late.doc.on('update', (update, origin) => origin === late.provider || updates.push(update))
    await settle()

    const plain = new Y.Doc()
    for (const update of updates) receive(plain, update)
    const docs = [late.doc, await stored(), ...pages.map(({ doc }) => doc)]
    for (const doc of docs) assert.ok(itemsOf(Y, doc) === itemsOf(Y, plain), `seed ${seed}: an edit is lost`)
    for (const { provider, errors } of [late, ...pages]) {
      const unexpected = errors.filter(({ message }) => !/could not write/.test(message))
      assert.deepEqual([provider.isSaved(), provider.synced, unexpected], [true, true, []], `seed ${seed}`)
    }
    assert.equal(world.clients.flatMap(({ views }) => Array.from(views)).length, pages.length + 1)
    for (const doc of docs) assert.equal(contentOf(doc), contentOf(plain), `seed ${seed}`)
  }

  describe(`Yjs ${version}`, () => {
    test('the reference and the peer dependency name this version', () => {
      assert.ok(manualPage('reference/texts.md').includes(`with ${version}`))
      const { peerDependencies } = JSON.parse(fs.readFileSync(new URL('../package.json', import.meta.url)))
      if (name === 'yjs-lowest') assert.equal(peerDependencies.yjs, `^${version}`)
    })

    test('generated edits, undos and faults end as they do in plain Yjs', async (t) => {
      for (let seed = SEEDS[0]; seed < SEEDS[1]; seed++) await runSeed(t, seed)
    })

    test('a generated document returns to each of its versions', () => {
      for (let seed = SEEDS[0]; seed < SEEDS[1]; seed++) {
        const random = seededRandom(seed)
        const doc = new Y.Doc()
        const versions = []
        for (let round = 0; round < 6; round++) {
          for (let step = 0; step < 15; step++) editAtRandom(Y, doc, random)
          versions.push(copyOf(doc))
          const other = copyOf(doc)
          doc.once('update', (update) => Y.applyUpdate(other, update))
          const wanted = versions[Math.floor(random() * versions.length)]
          restoreDocument(doc, wanted)
          for (const copy of [doc, other]) assert.equal(contentOf(copy), contentOf(wanted), `seed ${seed}`)
        }
      }
    })

    test("generated undos in one paragraph have the author's order in other copies, unlike in plain Yjs", (t) => {
      const { open } = worldOf(t)
      const diverged = { plain: 0, provided: 0 }
      for (let seed = SEEDS[0]; seed < SEEDS[1] + 1000; seed++) {
        for (const kind of ['plain', 'provided']) {
          const random = seededRandom(seed)
          const below = (count) => Math.floor(random() * count)
          const [doc, other] = [new Y.Doc(), new Y.Doc()]
          if (kind === 'provided') open('anna', { doc, connect: false })
          doc.on('update', (update) => receive(other, update))
          const tree = doc.getXmlFragment('tree')
          tree.push([new Y.XmlText('hello world')])
          const history = historyOf(Y, doc)
          for (let step = 0; step < 16; step++) {
            const [text, choice] = [tree.get(0), random()]
            if (text === undefined || choice < 0.25) history.undo()
            else if (choice < 0.35) history.redo()
            else if (choice < 0.5) tree.delete(0, 1)
            else if (choice < 0.75 || text.length < 4)
              text.insert(below(text.length + 1), 'XYZ'.slice(below(3)))
            else text.delete(below(text.length - 3), 3)
          }
          if ([other, copyOf(doc)].some((copy) => contentOf(copy) !== contentOf(doc))) diverged[kind] += 1
        }
      }
      t.diagnostic(JSON.stringify(diverged))
      assert.equal(diverged.provided, 0)
      assert.ok(diverged.plain > 0, 'Yjs no longer needs undo.js')
    })

    test('an undo of a paragraph with a restored word is saved', async (t) => {
      const { settle, open, stored } = worldOf(t)
      const { doc, provider, errors } = open('anna')
      const tree = doc.getXmlFragment('tree')
      tree.push([new Y.XmlElement('p')])
      tree.get(0).push([new Y.XmlText('hello')])
      const history = historyOf(Y, doc)
      for (const step of [
        () => tree.get(0).get(0).delete(1, 3),
        () => history.undo(),
        () => tree.get(0).get(0).insert(2, 'XY'),
        () => tree.delete(0, 1),
        () => history.undo(),
      ]) {
        step()
        await settle()
      }
      assert.deepEqual([contentOf(await stored()), provider.isSaved(), errors], [contentOf(doc), true, []])
    })

    test('a damaged update is reported, and hides no later one', async (t) => {
      t.mock.method(console, 'error', () => {})
      const { world, settle, open, compact } = worldOf(t)
      const [anna, ben] = [open('anna'), open('ben')]
      world.perform('carl', 'yjsPush', ['AQID'])
      await settle()
      anna.text.insert(0, 'later')
      await settle()
      await compact()
      const late = open('dora')
      await settle()
      assert.deepEqual([codeOf(ben.doc), codeOf(late.doc), late.errors], ['later', 'later', []])
      assert.match(ben.errors.join(), /update of doc\/1 is damaged/)
    })

    test('a page that has only stored content sends nothing', async (t) => {
      const { settle, open } = worldOf(t)
      const anna = open('anna')
      anna.text.insert(0, 'ab'.repeat(500))
      await settle()
      for (let at = 0; at < 400; at++) anna.text.delete(at, 1)
      await settle()
      const again = open('anna', { doc: copyOf(anna.doc) })
      await settle()
      assert.deepEqual([again.provider.isSaved(), again.client.asked.includes('yjsPush')], [true, false])
    })

    test("a reader's edit inside an observer is unsaved, but not the tidying of formats", async (t) => {
      const { world, settle, open, stored } = worldOf(t)
      world.rights.carl = 'read'
      const [anna, ben, reader] = [open('anna'), open('ben'), open('carl')]
      anna.text.insert(0, 'hello')
      await settle()
      let tidyings = 0
      reader.doc.on('update', (_, origin) => (tidyings += origin === null))
      for (const { text } of [anna, ben]) text.format(0, 5, { bold: true })
      await settle()
      assert.deepEqual([tidyings > 0, reader.provider.isSaved()], [true, true])

      reader.text.observe(() => reader.doc.getMap('map').set('seen', true))
      anna.text.insert(0, '!')
      await settle()
      assert.equal(reader.provider.isSaved(), false)
      world.rights = {}
      await settle()
      assert.deepEqual([reader.provider.isSaved(), (await stored()).getMap('map').get('seen')], [true, true])
    })

    test("another provider's edit that has waited for one of the room is sent", async (t) => {
      for (const change of [(text) => text.insert(3, ' two'), (text) => text.delete(0, 1)]) {
        const { settle, open, stored } = worldOf(t)
        const [near, far] = [open('anna'), open('ben')]
        await settle()
        const peer = new Y.Doc()
        const updates = []
        peer.on('update', (update) => updates.push(update))
        peer.getText('code').insert(0, 'one')
        change(peer.getText('code'))
        Y.applyUpdate(near.doc, updates[1], 'peer')
        Y.applyUpdate(far.doc, updates[0], 'peer')
        await settle()
        assert.equal(codeOf(await stored()), codeOf(peer))
      }
    })

    test('no page and no stored copy brings an ended document back', async (t) => {
      for (const isReused of [false, true]) {
        const { world, settle, open, stored } = worldOf(t)
        const [idle, offline, typing, closed] = ['anna', 'ben', 'carl', 'dora'].map((user) => open(user))
        idle.text.insert(0, 'secret')
        await settle()
        offline.client.cut()
        const [early, late] = [copyOf(idle.doc), Y.encodeStateAsUpdate(idle.doc)]
        typing.text.insert(0, 'more')
        closed.text.insert(0, 'p'.repeat(100_000))
        closed.doc.destroy()
        await nextTurn()
        world.replace({})
        if (isReused) open('eve').text.insert(0, 'new')
        await settle()
        offline.client.isOnline = true
        const pages = [idle, offline, typing, open('anna', { doc: early }), open('anna')]
        await settle()
        Y.applyUpdate(pages.at(-1).doc, late, 'y-indexeddb')
        await settle()
        assert.deepEqual(
          [codeOf(await stored()), world.state.yjs?.seq],
          isReused ? ['new', 1] : ['', undefined],
        )
        for (const { provider, errors } of pages)
          assert.deepEqual(
            [provider.status(), provider.error().code, provider.isSaved(), errors],
            ['refused', 'ended', false, [provider.error()]],
          )
      }
    })

    test('a copy fills another room, and an empty room of a restored cluster', async (t) => {
      const { world, settle, open, stored } = worldOf(t)
      const anna = open('anna', { initial: (doc) => doc.getText('code').insert(0, 'kept') })
      await settle()
      world.replace({})
      world.cluster = 'restored'
      anna.client.cut()
      anna.client.isOnline = true
      await settle()
      assert.equal(codeOf(await stored()), 'kept')
      anna.provider.close()
      world.replace({})
      open('anna', { doc: copyOf(anna.doc), client: Object.assign(world.connect('anna'), { name: 'doc/2' }) })
      await settle()
      assert.equal(codeOf(await stored()), 'kept')
    })

    test('an export of an ended document can fill the same room again', async (t) => {
      const { world, settle, open, stored } = worldOf(t)
      const anna = open('anna')
      anna.text.insert(0, 'kept')
      await settle()
      const exported = Y.encodeStateAsUpdate(anna.doc)
      anna.provider.close()
      world.replace({})
      const first = open('anna', { initial: (doc) => Y.applyUpdate(doc, exported) })
      await settle()
      const pages = [first, open('ben'), open('anna', { doc: copyOf(first.doc) })]
      for (const { text } of pages) text.insert(0, '!')
      await settle()
      assert.deepEqual([codeOf(await stored()).replaceAll('!', '').length, first.text.length], [4, 7])
      for (const { provider, errors } of pages) assert.deepEqual([provider.isSaved(), errors], [true, []])
    })

    test('a document that ends while it loads gets no first content', async (t) => {
      const { world, settle, open, compact } = worldOf(t)
      open('anna').text.insert(0, 'secret')
      await settle()
      await compact()
      const { client, provider } = open('ben', { initial: (doc) => doc.getText('code').insert(0, 'first') })
      await settle(() => client.asked.length > 0)
      world.replace({})
      await settle()
      assert.deepEqual([world.state, provider.error().code], [{}, 'ended'])
    })

    test('a page goes on under the container of 0.1.14, and a version that it has lost cannot be restored', async (t) => {
      const { world, settle, settled, open, stored, compact } = worldOf(t)
      const { text, provider } = open('anna')
      text.insert(0, 'a')
      const id = await settled(provider.saveVersion('lost'))
      const { yjsTail } = world.kind.views
      const { versions } = world.state.yjs
      delete world.state.yjs.versions
      for (const view of [(viewer) => ({ ...yjsTail(viewer), id: undefined }), yjsTail]) {
        world.kind.views.yjsTail = view
        text.insert(0, 'a')
        await settle()
        await compact()
      }
      world.state.yjs.versions = versions
      await assert.rejects(settled(provider.restoreVersion(id)), /does not exist/)
      assert.deepEqual([codeOf(await stored()), provider.isSaved()], ['aaa', true])
    })

    test('a paste whose last answer is lost is not sent again', async (t) => {
      const { world, settle, open } = worldOf(t)
      const { client, text, provider } = open('anna')
      await settle()
      text.insert(0, 'p'.repeat(100_000))
      await settle(() => client.asked.length === 3)
      client.cut(true)
      client.isOnline = true
      await settle()
      assert.deepEqual(
        [provider.isSaved(), world.state.yjs.seq, world.state.yjs.unfinishedSize],
        [true, 1, 0],
      )
    })

    test('a full document refuses a version, and is saved once its user has deleted other text', async (t) => {
      const { settle, open, stored, compact } = worldOf(t, { sizeMax: 100_000 })
      const { text, provider, errors } = open('anna')
      text.insert(0, 'p'.repeat(74_000))
      await settle()
      text.insert(0, 'q'.repeat(2000))
      const refused = assert.rejects(provider.saveVersion('full'), /is full/)
      await settle(() => errors.length > 0)
      await refused
      text.delete(2000, 74_000)
      await settle(() => errors.length > 2)
      await compact()
      await settle()
      assert.deepEqual([provider.isSaved(), codeOf(await stored()).length], [true, 2000])
    })

    test('a mark from another tab does not end a document whose view is behind', async (t) => {
      const { settle, open } = worldOf(t)
      const [anna, tab] = [open('anna'), open('anna')]
      await settle()
      tab.client.isOnline = false
      anna.doc.on('update', (update) => Y.applyUpdate(tab.doc, update, 'channel'))
      anna.text.insert(0, 'new')
      await settle()
      tab.client.isOnline = true
      await settle()
      assert.deepEqual([tab.provider.synced, tab.provider.isSaved(), tab.errors], [true, true, []])
    })

    test('a closed provider resumes its upload after an outage, one call at a time', async (t) => {
      const { settle, open, stored } = worldOf(t)
      const { client, doc, text, provider, errors } = open('anna')
      await settle()
      text.insert(0, 'p'.repeat(360_000 - 100))
      await settle(() => client.asked.length === 4)
      text.insert(0, 'caption')
      client.cut(true)
      provider.close()
      await settle()
      assert.deepEqual([provider.isSaved(), client.asked.length], [false, 4])
      client.isOnline = true
      await settle()
      assert.deepEqual([codeOf(await stored()) === codeOf(doc), provider.isSaved(), errors], [true, true, []])
      // Ten chunks, one repeat and the caption. The page has not fetched its own upload.
      assert.deepEqual([client.asked.length, client.views.size], [12, 0])
      text.insert(0, 'too late')
      assert.equal(provider.isSaved(), false)
    })

    test('a provider that is closed while it loads sends its edits, and a reader hears of their loss', async (t) => {
      const { world, settle, open, stored } = worldOf(t)
      world.rights = { ben: 'read', carl: null }
      const pages = ['anna', 'ben', 'carl'].map((user) => open(user))
      for (const { text, client, doc } of pages) {
        text.insert(0, client.caller)
        doc.destroy()
      }
      await settle()
      assert.equal(codeOf(await stored()), 'anna')
      assert.deepEqual(
        pages.map(({ errors, client }) => [errors.map(({ code }) => code), client.views.size]),
        [
          [[], 0],
          [['rejected'], 0],
          [['rejected'], 0],
        ],
      )
    })

    test('a full document is saved once its user has deleted the paste', async (t) => {
      const { settle, open, stored } = worldOf(t, { sizeMax: 100_000 })
      const { text, provider, errors } = open('anna')
      await settle()
      text.insert(0, 'p'.repeat(200_000))
      await settle(() => errors.length > 0)
      assert.deepEqual([provider.isSaved(), errors[0].data], [false, { isFull: true }])
      text.delete(0, 200_000)
      text.insert(0, 'short')
      await settle()
      assert.deepEqual([provider.isSaved(), codeOf(await stored())], [true, 'short'])
    })

    test('the events follow connect, an outage and disconnect', async (t) => {
      const { settle, open, stored } = worldOf(t)
      const { provider, client, text, errors } = open('anna', { connect: false })
      const events = []
      for (const event of ['status', 'sync', 'synced'])
        provider.on(event, (value) => events.push(value.status ?? `${event} ${value.state ?? value}`))
      async function after(act) {
        act()
        await settle()
        return events.splice(0)
      }
      const connected = ['connected', 'synced true', 'sync true']
      assert.deepEqual([await after(() => {}), provider.status(), client.views.size], [[], 'offline', 0])
      assert.deepEqual(await after(provider.connect), ['connecting', ...connected])
      assert.deepEqual(await after(() => provider.once('synced', () => events.push('late'))), ['late'])
      assert.deepEqual(await after(() => client.cut()), ['connecting', 'sync false'])
      assert.deepEqual(await after(() => (client.isOnline = true)), connected)
      assert.deepEqual(await after(provider.disconnect), ['disconnected', 'sync false'])
      await after(() => text.insert(0, 'meanwhile'))
      assert.deepEqual(
        [provider.hasUnsyncedChanges, codeOf(await stored()), client.views.size],
        [true, '', 0],
      )
      assert.deepEqual(await after(provider.connect), ['connecting', ...connected])
      assert.deepEqual([provider.hasUnsyncedChanges, codeOf(await stored())], [false, 'meanwhile'])
      await after(provider.disconnect)
      text.insert(0, 'lost')
      await after(provider.destroy)
      assert.match(errors.join(), /closed while it was disconnected/)
    })

    test('pages that open an empty document at once add its first content once', async (t) => {
      for (const first of ['Hello', 'p'.repeat(100_000)]) {
        const { world, settle, open } = worldOf(t)
        const initial = (doc) => doc.getText('code').insert(0, first)
        const pages = ['anna', 'ben', 'carl'].map((user) => open(user, { initial }))
        const lengths = []
        for (const { provider, text } of pages) provider.on('synced', () => lengths.push(text.length))
        await settle()
        assert.deepEqual(lengths, Array(3).fill(first.length))
        pages[0].text.delete(0, first.length)
        await settle()
        const late = open('dora', { initial })
        await settle()
        assert.equal(codeOf(late.doc), '')

        world.replace({})
        world.rights.eve = 'read'
        const promoted = open('eve', { initial })
        await settle()
        world.rights = {}
        await settle()
        assert.equal(promoted.text.length, first.length)
      }
    })

    test('a version can be read before and after its compaction, and restored beside an edit', async (t) => {
      const { world, settle, settled, open, stored, compact } = worldOf(t)
      const [anna, ben] = [open('anna'), open('ben')]
      await settle()
      const saved = []
      for (const word of ['one', ' two', ' p'.repeat(5000)]) {
        anna.text.insert(anna.text.length, word)
        saved.push([await settled(anna.provider.saveVersion(word.slice(0, 9))), codeOf(anna.doc)])
      }
      anna.text.delete(0, 3)
      for (let round = 0; round < 2; round++) {
        for (const [id, code] of saved) {
          assert.equal(codeOf(await settled(ben.provider.readVersion(id))), code)
          assert.equal(codeOf(await stored({ version: id })), code)
        }
        await compact()
      }

      ben.client.cut()
      ben.text.insert(2, '!')
      await settled(anna.provider.restoreVersion(saved[1][0]))
      await assert.rejects(ben.provider.saveVersion('offline'), /is offline/)
      ben.client.isOnline = true
      await settle()
      assert.deepEqual([codeOf(anna.doc), codeOf(ben.doc)], ['one t!wo', 'one t!wo'])

      for (const [id] of saved) await settled(anna.provider.removeVersion(id))
      await compact()
      const { blobs, base, size } = world.state.yjs
      assert.deepEqual([Object.keys(blobs), size], [[base.blob], blobs[base.blob].size])
      await assert.rejects(settled(anna.provider.readVersion(saved[0][0])), /does not exist/)
    })
  })
}
