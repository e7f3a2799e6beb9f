// A Yjs document in a room: the guide's container on both hosts, and pages on a cluster with faults.
import assert from 'node:assert/strict'
import fs from 'node:fs'
import path from 'node:path'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { pathToFileURL } from 'node:url'
import { freePort, start } from 'conflux/testing'
import { loadDocument, provide, restoreDocument, yjsEffects } from 'conflux/yjs'
import { Awareness } from 'y-protocols/awareness'
import * as Y from 'yjs'
import { onBothHosts } from './hosts.mjs'
import { BY_NODE, Programs, blockOf, manualPage } from './programs.mjs'
import { startLink, startTrio, tokenFor } from './trio.mjs'
import { seededRandom } from './users-model/clock.mjs'
import { actAtRandom, historyOf, itemsOf, withYjs } from './yjs-support.mjs'

const GUIDE = manualPage('guide/texts.md')
const APP = blockOf(GUIDE, 'js')
const SERVER = blockOf(GUIDE, 'js', 1)
const ROOM = 'doc/1'
const FAST = ['--user-rate', '10000', '--address-rate', '100000']

const base64 = (update) => Buffer.from(update).toString('base64')
const codeOf = (doc) => doc.getText('code').toString()

const hasSecret = (value) =>
  JSON.stringify(value)
    .match(/[\w+/=]{8,}/g)
    .some((text) => Buffer.from(text, 'base64').includes('secret'))

/** Returns the update that an edit makes. */
function updateOf(doc, edit) {
  const before = Y.encodeStateVector(doc)
  edit(doc.getText('code'))
  return base64(Y.encodeStateAsUpdate(doc, before))
}

function project(t, app = APP) {
  const programs = new Programs(t, {
    'app.js': app,
    'server.js': SERVER,
    'package.json': '{"type":"module"}',
  })
  programs.link('conflux', 'yjs')
  return programs
}

onBothHosts((host) => {
  async function open(t, { app = APP, effects = yjsEffects({ derive: codeOf }) } = {}) {
    const file = pathToFileURL(path.join(project(t, app).directory, 'app.js'))
    const site = await start(host === 'script' ? file : await import(file), { server: { effects } })
    t.after(site.close)
    const anna = site.as('anna').room(ROOM)
    await anna.perform('share', ['anna', 'write'])
    return { site, anna, room: site.room(ROOM) }
  }

  test('a compaction keeps the text, and leaves two pages of the log and one blob', async (t) => {
    const logged = t.mock.method(console, 'error', () => {})
    const { site, anna, room } = await open(t)
    const doc = new Y.Doc()
    for (let round = 0; round < 3; round++) {
      for (let nth = 0; nth < 37; nth++)
        await anna.perform('yjsPush', [updateOf(doc, (text) => text.insert(0, 'a'))])
      await anna.perform('yjsPush', [updateOf(doc, (text) => text.insert(3, 'b'.repeat(30_000)))])
      await anna.perform('yjsPush', ['AQID'])
      await anna.perform('yjsUpload', [`unfinished${round}`, 0, 'AAAA', 4])
      await site.advance(600_000)
      const { yjs, derived, $conflux } = await room.state()
      assert.ok(derived === codeOf(doc) && codeOf(await loadDocument(room)) === derived)
      assert.deepEqual([yjs.unfinishedSize, yjs.uploads], [0, {}])
      assert.deepEqual([Object.keys(yjs.log).length, Object.keys(yjs.blobs)], [2, [yjs.base.blob]])
      assert.deepEqual(
        [yjs.base.seq, yjs.size, $conflux],
        [yjs.seq, yjs.blobs[yjs.base.blob].size, undefined],
      )
    }
    assert.equal(logged.mock.callCount(), 3)
  })

  test('a compaction leaves deleted content only in a version, which a reader cannot get', async (t) => {
    const { site, anna, room } = await open(t)
    const doc = new Y.Doc()
    await anna.perform('share', ['ben', 'read'])
    await anna.perform('yjsPush', [updateOf(doc, (text) => text.insert(0, 'a secret'))])
    const id = await anna.perform('yjsSaveVersion', ['Draft'])
    await room.perform('yjsStage', ['bfailed', 0, base64(Y.encodeStateAsUpdate(doc))])
    await anna.perform('yjsPush', [updateOf(doc, (text) => text.delete(1, 7))])
    // Two compactions are due by 4 s. On a busy machine, the leader may pause a room's own calls for a moment.
    await site.advance(5000)
    assert.deepEqual(await anna.query('yjsVersions'), [
      { id, name: 'Draft', time: site.now() - 5000, caller: 'anna' },
    ])
    const { base } = await anna.query('yjsVersion', [id])
    assert.ok(hasSecret(await anna.query('yjsBlob', [base.blob, 0])))
    const ben = site.as('ben').room(ROOM)
    assert.equal(await ben.query('yjsBlob', [base.blob, 0]), null)
    for (const [ask, name] of [
      [ben.query, 'yjsVersions'],
      [ben.query, 'yjsVersion'],
      [ben.perform, 'yjsSaveVersion'],
      [ben.perform, 'yjsRemoveVersion'],
    ])
      await assert.rejects(ask(name, [id]), /only read/)

    const restored = await loadDocument(room)
    restoreDocument(restored, await loadDocument(room, { version: id }))
    assert.equal(codeOf(restored), 'a secret')
    await room.perform('yjsRemoveVersion', [id])
    assert.equal(hasSecret(await room.state()), false)
  })

  test('the versions of a document have limits', async (t) => {
    const { anna } = await open(t, { app: APP.replace('yjsKind({', 'yjsKind({ sizeMax: 3000,') })
    for (const name of [7, null, 'n'.repeat(201)])
      await assert.rejects(anna.perform('yjsSaveVersion', [name]), /at most 200 characters/)
    for (const id of ['__proto__', 'toString', null])
      await assert.rejects(anna.perform('yjsRemoveVersion', [id]), /does not exist/)
    await anna.perform('yjsSaveVersion', ['empty'])
    await anna.perform('yjsPush', [updateOf(new Y.Doc(), (text) => text.insert(0, 'a'.repeat(1000)))])
    const [first] = [await anna.perform('yjsSaveVersion', ['1']), await anna.perform('yjsSaveVersion', ['2'])]
    await assert.rejects(anna.perform('yjsSaveVersion', ['3']), { data: { isFull: true } })
    await anna.perform('yjsRemoveVersion', [first])
    await anna.perform('yjsSaveVersion', ['3'])
    assert.deepEqual(
      (await anna.query('yjsVersions')).map(({ name }) => name),
      ['empty', '2', '3'],
    )
  })

  test('a server adds the first content only once', async (t) => {
    const app = APP.replace('yjsKind }', 'addFirstUpdate, yjsKind }').replace(
      '...text.mutations,',
      '...text.mutations, fill: addFirstUpdate,',
    )
    const { room } = await open(t, { app })
    const fill = () => room.perform('fill', [updateOf(new Y.Doc(), (text) => text.insert(0, 'Hello'))])
    assert.deepEqual([await fill(), await fill(), codeOf(await loadDocument(room))], [true, false, 'Hello'])
  })

  test('the next edit plans a compaction that was dropped, or that lies years ahead', async (t) => {
    const app = APP.replace(
      '...text.mutations,',
      `...text.mutations,
      drop({ state, cancel }) { for (const id of ['yjs', state.yjs.effect ?? '', 'yjs ' + Object.values(state.yjs.uploads)]) cancel(id) },
      postpone({ schedule, time }) { schedule('yjs', time + 1e11, 'yjsDue') },`,
    )
    const { yjsCompact } = yjsEffects({ derive: codeOf })
    const file = pathToFileURL(path.join(project(t, app).directory, 'app.js'))
    const site = await start(host === 'script' ? file : await import(file))
    t.after(site.close)
    const [anna, room] = [site.as('anna').room(ROOM), site.room(ROOM)]
    await anna.perform('share', ['anna', 'write'])
    const doc = new Y.Doc()
    const type = () => anna.perform('yjsPush', [updateOf(doc, (text) => text.insert(0, 'a'))])
    for (const [mutation, ms] of [
      ['drop', 0],
      ['drop', 2000],
      ['postpone', 0],
    ]) {
      await anna.perform('yjsUpload', ['unfinished', 0, 'AAAA', 4]).catch(() => {})
      await type()
      await site.advance(ms)
      await anna.perform(mutation)
      await type()
      await site.advance(2000)
      // An edit during the effect starts no second one.
      await type()
      await site.advance(10_000)
      const [effect, ...others] = site.effects('yjsCompact')
      await effect.answer(await yjsCompact(effect.args, { asOperator: site, room: ROOM }))
      const { derived, yjs } = await room.state()
      assert.deepEqual([derived, others, yjs.unfinishedSize], [codeOf(doc), [], mutation === 'drop' ? 0 : 4])
    }
  })

  test('a compaction removes only the entries that it has read', async (t) => {
    const doc = new Y.Doc()
    let isFirst = true
    const { yjsCompact } = yjsEffects()
    async function overtaken(args, context) {
      const result = await yjsCompact(args, context)
      for (let nth = isFirst ? 0 : 40; nth < 40; nth++)
        await context.asOperator
          .as('anna')
          .room(ROOM)
          .perform('yjsPush', [updateOf(doc, (text) => text.insert(0, 'late'))])
      isFirst = false
      return result
    }
    const { site, anna, room } = await open(t, { effects: { yjsCompact: overtaken } })
    await anna.perform('yjsPush', [updateOf(doc, (text) => text.insert(0, 'early'))])
    for (const baseSeq of [1, 41]) {
      await site.advance(2000)
      assert.deepEqual(
        [(await room.state()).yjs.base.seq, codeOf(await loadDocument(room))],
        [baseSeq, codeOf(doc)],
      )
    }
  })

  test('a reused id of an upload gives an old entry no other content', async (t) => {
    const { site, anna, room } = await open(t)
    const doc = new Y.Doc()
    async function upload(word) {
      const update = updateOf(doc, (text) => text.insert(0, word))
      await anna.perform('yjsUpload', ['12345678', 0, update.slice(0, 4), update.length - 4])
      // Another entry and a compaction come between the chunks.
      await anna.perform('yjsPush', [base64(Y.encodeStateAsUpdate(new Y.Doc()))])
      await site.advance(2000)
      await anna.perform('yjsUpload', ['12345678', 1, update.slice(4), 0])
    }
    await upload('old')
    const { base } = (await room.state()).yjs
    const { entries } = await anna.query('yjsAfter', [base.seq, base.time])
    await site.advance(2000)
    await upload('new')
    assert.equal(await anna.query('yjsBlob', [entries[0].blob, 0]), null)
    assert.equal(codeOf(await loadDocument(room)), 'newold')
  })

  test('a compaction waits for a pause, but for at most ten seconds', async (t) => {
    const { site, anna, room } = await open(t)
    const doc = new Y.Doc()
    const bases = []
    for (let second = 0; second < 12; second++) {
      await anna.perform('yjsPush', [updateOf(doc, (text) => text.insert(0, 'a'))])
      await site.advance(1000)
      bases.push((await room.state()).yjs.base.seq)
    }
    await site.advance(1000)
    assert.deepEqual([...bases, (await room.state()).yjs.base.seq], [...Array(9).fill(0), 10, 10, 10, 12])
  })

  test('no result of derive stops a compaction', async (t) => {
    t.mock.method(console, 'error', () => {})
    const nested = (depth) => (depth === 0 ? 1 : [nested(depth - 1)])
    const results = [
      2 ** 60,
      '😀'.slice(1),
      JSON.parse('{"__proto__":1}'),
      { ['😀'.slice(1)]: 1 },
      1n,
      '"'.repeat(199_000),
    ]
    results.push(...[100, 120, 124, 126, 128, 250, 254, 256].map(nested))
    let result
    const { site, anna, room } = await open(t, { effects: yjsEffects({ derive: () => result }) })
    const doc = new Y.Doc()
    for (result of results) {
      await anna.perform('yjsPush', [updateOf(doc, (text) => text.insert(0, 'a'))])
      await site.advance(2000)
      const { yjs } = await room.state()
      assert.equal(yjs.base.seq, yjs.seq)
    }
  })

  test('a reader cannot write, a stranger gets nothing, and a full document takes a deletion', async (t) => {
    const { site, anna } = await open(t, { app: APP.replace('yjsKind({', 'yjsKind({ sizeMax: 3000,') })
    const doc = new Y.Doc()
    await anna.perform('share', ['ben', 'read'])
    await anna.perform('yjsPush', [updateOf(doc, (text) => text.insert(0, 'a'.repeat(2000)))])
    const ben = site.as('ben').room(ROOM)
    await assert.rejects(ben.perform('yjsPush', ['AAAA']), /only read/)
    await assert.rejects(ben.perform('yjsUpload', ['12345678', 0, 'AAAA', 0]), /only read/)
    const carl = site.as('carl').room(ROOM)
    for (const [view, ...args] of [['yjsTail'], ['yjsAfter', 0, 0], ['yjsBlob', 'a0', 0]])
      await assert.rejects(carl.query(view, args), /may not open/)
    assert.deepEqual([await ben.receives('yjsAwareness'), await carl.receives('yjsAwareness')], [true, false])
    for (const text of [7, '', 'ä', null]) await assert.rejects(anna.perform('yjsPush', [text]), /base64/)
    await assert.rejects(anna.perform('yjsUpload', ['12345678', 1, 'AAAA', 0]), /has a gap/)
    await assert.rejects(anna.perform('yjsPush', ['B'.repeat(1000)]), { data: { isFull: true } })
    await assert.rejects(anna.perform('yjsUpload', ['12345678', 0, 'BBBB', 1000]), /is full/)
    // An unfinished upload takes none of the document's space.
    for (const id of ['unfinished1', 'unfinished2'])
      await anna.perform('yjsUpload', [id, 0, 'B'.repeat(200), 4])
    for (let nth = 0; nth < 8; nth++) await anna.perform('yjsPush', ['B'.repeat(400)])
    await assert.rejects(anna.perform('yjsPush', ['B'.repeat(400)]), /is full/)
    t.mock.method(console, 'error', () => {})
    await anna.perform('yjsPush', [updateOf(doc, (text) => text.delete(0, 2000))])
    await site.advance(2000)
    await anna.perform('yjsPush', [updateOf(doc, (text) => text.insert(0, 'b'.repeat(1000)))])
  })
})

/** Opens the document in a new page. */
function openPage(t, client, { yjs = { Y, provide, Awareness }, doc = new yjs.Y.Doc() } = {}) {
  const errors = []
  const awareness = new yjs.Awareness(doc)
  const provider = yjs.provide(client.room(ROOM), doc, { awareness, onError: (error) => errors.push(error) })
  t.after(() => doc.destroy())
  return { client, doc, provider, awareness, errors, Y: yjs.Y, text: doc.getText('code') }
}

test('pages follow their rights, their cursors and their user', async (t) => {
  const programs = project(t)
  const { users } = await programs.node(['--guests', '--server', 'server.js'], BY_NODE)
  const [anna, ben] = [programs.connect(users), programs.connect(users)]
  await Promise.all([anna.ready(), ben.ready()])
  const share = (client, right) => anna.room(ROOM).perform('share', [client.caller, right])
  await share(anna, 'write')
  await share(ben, 'read')

  const stored = new Y.Doc()
  stored.getText('code').insert(0, 'stored ')
  const writer = openPage(t, anna, { doc: stored })
  const reader = openPage(t, ben)
  assert.deepEqual([writer.provider.status(), writer.provider.isSaved()], ['loading', false])
  writer.awareness.setLocalState({ name: 'Anna', caller: 'forged' })
  await programs.until(
    () => codeOf(reader.doc) === 'stored ' && reader.awareness.getStates().get(stored.clientID)?.name,
  )
  assert.deepEqual(reader.awareness.getStates().get(stored.clientID), { name: 'Anna', caller: anna.caller })

  // A reader's edit waits until the reader may write.
  reader.text.insert(7, 'waited ')
  writer.text.insert(0, '1')
  await programs.until(() => codeOf(reader.doc) === '1stored waited ')
  assert.deepEqual(
    [codeOf(writer.doc), reader.provider.canWrite(), reader.provider.isSaved()],
    ['1stored ', false, false],
  )
  await share(ben, 'write')
  await programs.until(() => codeOf(writer.doc) === '1stored waited ' && reader.provider.isSaved())

  // A field that is too large keeps no other from being shared.
  reader.awareness.setLocalState({ shapes: 's'.repeat(5000), x: 1 })
  reader.awareness.setLocalStateField('x', 2)
  await programs.until(() => writer.awareness.getStates().get(reader.doc.clientID)?.x === 2)
  assert.match(
    reader.errors.pop().message,
    /"shapes" of the awareness is not shared, because it has 5002 bytes/,
  )

  await share(ben, null)
  const removedAt = Date.now()
  await programs.until(
    () =>
      reader.provider.status() === 'refused' &&
      [reader, writer].every(({ awareness }) => awareness.getStates().size === 1),
  )
  assert.ok(Date.now() - removedAt < 20_000, 'the cursor has only expired')
  writer.text.insert(0, 'secret')
  await programs.until(() => writer.provider.isSaved())
  await assert.rejects(ben.room(ROOM).query('yjsTail'), /may not open/)
  assert.deepEqual([codeOf(reader.doc), reader.provider.error().code], ['1stored waited ', 'rejected'])

  await share(ben, 'read')
  await programs.until(
    () => codeOf(reader.doc).startsWith('secret') && reader.awareness.getStates().size === 2,
  )

  // Two providers of one page have a cursor each, and the last edit before `close` is saved.
  const second = openPage(t, anna)
  await programs.until(() => reader.awareness.getStates().size === 3)
  writer.text.insert(0, 'last words '.repeat(10_000))
  writer.doc.destroy()
  await programs.until(
    () => codeOf(reader.doc).startsWith('last words') && reader.awareness.getStates().size === 2,
  )
  assert.ok(reader.awareness.getStates().has(second.doc.clientID))
  assert.deepEqual([...writer.errors, ...reader.errors], [])
  assert.throws(() => provide(anna.room(ROOM), new Y.Doc({ gc: false })), /gc: false/)
})

test('a cursor is renewed without the timers of its page', async (t) => {
  const programs = project(t)
  const { users } = await programs.node(['--guests'], BY_NODE)
  const client = programs.connect(users)
  await client.ready()
  await client.room(ROOM).perform('share', [client.caller, 'write'])
  const signal = t.mock.method(client, 'signal')
  const { awareness } = openPage(t, client)
  clearInterval(awareness['_checkInterval'])
  await programs.until(() => signal.mock.callCount() === 1)
  // A longer step would make the client give its socket up.
  const { now } = Date
  let ahead = 0
  t.mock.method(Date, 'now', () => now() + ahead)
  while (signal.mock.callCount() === 1) {
    assert.ok(ahead < 40_000, 'the signal has expired')
    ahead += 5000
    await client.room(ROOM).query('yjsTail')
    await sleep(ahead < 20_000 ? 0 : 2000)
  }
})

test('a slow compaction has a process of its own, whose failure harms no other room', async (t) => {
  const programs = project(t)
  programs.write({
    'server.js': `import { yjsEffects } from 'conflux/yjs'
      process.send?.('ready')
      const derive = (doc, room) => {
        if (room === 'doc/fatal') process.kill(process.pid, 'SIGKILL')
        return [doc.getArray('rows').length, process.pid]
      }
      export const effects = { ...yjsEffects({ derive }) }
      export const fetch = () => Response.json(process.pid)`,
  })
  const http = `127.0.0.1:${await freePort()}`
  const { users } = await programs.node(
    ['--guests', '--server', 'server.js', '--http', http, ...FAST],
    BY_NODE,
  )
  const serverPid = async () => (await fetch(`${users}/api/pid`)).json()
  const ask = async (route) => (await fetch(`http://${http}${route}`)).json()
  const pid = await serverPid()
  const client = programs.connect(users)
  await client.ready()
  for (const name of ['doc/fatal', 'doc/sheet']) {
    await client.room(name).perform('share', [client.caller, 'write'])
    const doc = new Y.Doc()
    doc.getArray('rows').push([new Y.Map()])
    doc.getArray('rows').insert(
      0,
      Array.from({ length: 60_000 }, (_, n) => new Y.Map([['n', n]])),
    )
    const provider = provide(client.room(name), doc)
    await programs.until(provider.isSaved)
    provider.close()
  }
  const [rows, otherPid] = await programs.until(
    async () => (await ask('/state?room=doc/sheet')).state.derived,
  )
  await programs.until(async () =>
    /the room \\"doc\/fatal\\" cannot be compacted: its process/.test(JSON.stringify(await ask('/status'))),
  )
  assert.deepEqual([rows, otherPid === pid, await serverPid()], [60_001, false, pid])
})

const SEEDS = process.env.YJS_SEEDS?.split('..').map(Number) ?? [0, 1]

for (let seed = SEEDS[0]; seed < SEEDS[1]; seed++) {
  test(`generated edits converge through kills, pastes, damaged updates and a restore (seed ${seed})`, async (t) => {
    const random = seededRandom(seed)
    const programs = project(t)
    const {
      nodes,
      urls,
      start: startNode,
      ready,
      leader,
    } = await startTrio(programs, { flags: ['--server', 'server.js', ...FAST] })
    const link = await startLink(programs, nodes[0].usersPort)
    const connect = (name, addresses = urls) => programs.connect(addresses, { token: tokenFor(name) })
    const owner = connect('owner')
    for (const name of ['owner', 'anna', 'ben', 'carl'])
      await owner.room(ROOM).perform('share', [`login:${name}`, 'write'])
    const pages = [
      openPage(t, connect('anna', urls.toReversed())),
      openPage(t, connect('ben'), { yjs: await withYjs('yjs-lowest') }),
      openPage(t, connect('carl', link.url)),
    ]

    for (const page of pages) page.history = historyOf(page.Y, page.doc)

    // Nothing deletes these marks, so each must be in the end result.
    const marks = []
    async function work(steps) {
      for (let step = 0; step < steps; step++) {
        const page = pages[Math.floor(random() * pages.length)]
        actAtRandom(page.Y, page.doc, page.history, random)
        marks.push(marks.length)
        page.doc.getArray('marks').push([marks.at(-1)])
        const choice = random()
        if (choice < 0.015) page.doc.getText('pastes').insert(0, 'p'.repeat(random() < 0.5 ? 5000 : 40_000))
        else if (choice < 0.04)
          void owner
            .room(ROOM)
            .perform('yjsPush', [base64(Uint8Array.of(1 + random() * 20, 1, 9))])
            .catch(() => {})
        else if (choice < 0.05) link.cut()
        else if (choice < 0.08) link.isCut = false
        await sleep(10)
      }
    }
    async function converge() {
      link.isCut = false
      const late = openPage(t, connect('owner'))
      const all = [...pages, late]
      await programs.until(() =>
        all.every((page) => page.provider.isSaved() && itemsOf(page.Y, page.doc) === itemsOf(Y, late.doc)),
      )
      assert.deepEqual(
        late.doc
          .getArray('marks')
          .toArray()
          .toSorted((one, other) => one - other),
        marks,
      )
      late.doc.destroy()
      late.client.close()
    }

    await work(100)
    programs.run('backup', 'early.backup', '--at', (await leader()).http)
    for (let kills = 0; kills < 2; kills++) {
      const working = work(150)
      await sleep(random() * 1000)
      const node = await leader()
      await node.child.stop()
      await working
      startNode(node)
      await ready()
    }
    await converge()
    await programs.until(async () => (await owner.room(ROOM).query('yjsAfter', [0, 0])).base?.seq > 0)

    // The pages send what the restored room lacks.
    link.cut()
    for (const node of nodes) await node.child.stop()
    fs.rmSync(path.join(programs.directory, 'a'), { recursive: true })
    const restored = programs.run('restore', 'early.backup', '--id', 'a', '--data', 'a')
    startNode(nodes[0], /(--release-effects) (\d+)/.exec(restored).slice(1))
    await ready([nodes[0]])
    await work(150)
    await converge()
    const { state } = await (await fetch(`http://${nodes[0].http}/state?room=${ROOM}`)).json()
    assert.equal(itemsOf(Y, await loadDocument({ state: () => state })), itemsOf(Y, pages[0].doc))
    const unexpected = pages
      .flatMap(({ errors }) => errors)
      .filter(({ message }) => !message.includes('is damaged'))
    assert.deepEqual(unexpected, [])
  })
}

test('a page notices a restore although the log has grown past its position', async (t) => {
  const programs = project(t)
  const { nodes, start: startNode, ready } = await startTrio(programs)
  const [node] = nodes
  const link = await startLink(programs, node.usersPort)
  const room = programs.connect(node.users, { token: tokenFor('anna') }).room(ROOM)
  await room.perform('share', ['login:anna', 'write'])
  programs.run('backup', 'empty.backup', '--at', node.http)
  const page = openPage(t, programs.connect(link.url, { token: tokenFor('anna') }))
  page.text.insert(0, 'lost')
  await programs.until(() => page.provider.isSaved())

  link.cut()
  for (const { child } of nodes) await child.stop()
  fs.rmSync(path.join(programs.directory, 'a'), { recursive: true })
  programs.run('restore', 'empty.backup', '--id', 'a', '--data', 'a')
  startNode(node)
  await ready([node])
  const other = new Y.Doc()
  for (const letter of 'xyz')
    await room.perform('yjsPush', [updateOf(other, (text) => text.insert(text.length, letter))])
  link.isCut = false
  await programs.until(async () => (await room.query('yjsTail')).seq === 4)
  assert.match(codeOf(page.doc), /^(?:lostxyz|xyzlost)$/)
  assert.deepEqual(page.errors, [])
})

test("a page sends no edit as its client's next user", async (t) => {
  const programs = project(t)
  const { urls } = await startTrio(programs)
  const owner = programs.connect(urls, { token: tokenFor('ben') }).room(ROOM)
  await owner.perform('share', ['login:ben', 'write'])
  for (const [right, status] of [
    ['read', 'ready'],
    [null, 'refused'],
    [null, 'loading'],
  ]) {
    await owner.perform('share', ['login:anna', right])
    let user = 'anna'
    const client = programs.connect(urls, { token: () => tokenFor(user) })
    const page = openPage(t, client)
    await programs.until(() => page.provider.status() === status)
    page.text.insert(0, "Anna's")
    user = 'ben'
    await client.reconnect()
    await programs.until(() => page.provider.error()?.code === 'unauthorized')
    assert.equal((await client.room(ROOM).query('yjsTail')).seq, 0)
  }
})
