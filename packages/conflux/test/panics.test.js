'use strict'
// Plants a panic in each kind of entry, task and callback of the native part.

const assert = require('node:assert/strict')
const { spawnSync } = require('node:child_process')
const fs = require('node:fs')
const os = require('node:os')
const path = require('node:path')
const { test } = require('node:test')
const { Realm, plantPanic } = require('../lib/native').load()
const { realm } = require('../lib/realm')
const { cluster, opened } = require('./cluster')

const counter = {
  initialState: { n: 0 },
  methods: { add: () => ({}) },
  reduce: (/** @type {any} */ { n }) => ({ n: n + 1 }),
  views: { count: (/** @type {any} */ { state }) => state.n },
}

/** Plants a panic, and returns what its error must match. @param {string} place */
function planted(place) {
  plantPanic(place)
  return new RegExp(`planted in ${place}`)
}

test('every export catches panics', () => {
  const source = fs.readFileSync(path.join(__dirname, '../../../crates/napi/src/exports.rs'), 'utf8')
  const attributes = [...source.matchAll(/#\[napi(.*)\]\n\s*(?:pub )?fn (\w+)/g)]
  assert.ok(attributes.length >= 14)
  assert.deepEqual(
    attributes.filter(([, options]) => !options.includes('catch_unwind')).map((match) => match[2]),
    [],
  )
  const expected = planted('new')
  assert.throws(() => new Realm(() => {}), expected)
})

test('a panic fails one call or request, and the node serves', async () => {
  const [node] = cluster(counter, ['a'])
  await node.perform('add')
  /** @type {Record<string, () => Promise<unknown>>} */
  const requests = {
    perform: () => node.perform('add'),
    starting: () => node.perform('add'),
    deciding: () => node.perform('add'),
    ask: () => node.status(),
    answering: () => node.status(),
    viewing: () => node.view('count', [], { caller: 'anna' }),
    relaying: () =>
      realm.asked(
        (ticket) => realm.native.relay(ticket, {}),
        (port) => port,
      ),
    recovering: () =>
      realm.asked(
        (ticket) => realm.native.recover(0, ticket, '{}'),
        (answer) => answer,
      ),
  }
  for (const [place, request] of Object.entries(requests)) {
    const before = node.getState().n
    const expected = planted(place)
    await assert.rejects(request(), expected)
    await node.perform('add')
    assert.equal(node.getState().n, before + 1, place)
  }
  plantPanic('provisional')
  assert.deepEqual(node.getProvisionalState(), node.getState())
  const message = planted('awaiting')
  await assert.rejects(node.perform('add'), { code: 'unknown', message })
  await node.perform('add')
  plantPanic('closing')
  await node.close()
})

test('a panic in the tasks of a node ends only that node', async () => {
  let expected = planted('opening')
  await assert.rejects(cluster(counter, ['a'])[0].ready(), expected)
  expected = planted('performing')
  assert.match(await cluster(counter, ['a'])[0].stopped(), expected)
  await cluster(counter, ['a'])[0].perform('add')
})

test('a panic at the end of a thread does not abort the process', () => {
  for (const place of ['cleanup', 'finalize']) {
    const inWorker = `const native = require(${JSON.stringify(require.resolve('../lib/native'))}).load()
      new native.Realm(() => {}); native.plantPanic('${place}')`
    const program = `new (require('node:worker_threads').Worker)(${JSON.stringify(inWorker)}, { eval: true })`
    const { status, stderr } = spawnSync(process.execPath, ['-e', program], {
      encoding: 'utf8',
      cwd: os.tmpdir(),
    })
    assert.match(stderr, new RegExp(`planted in ${place}`))
    assert.equal(status, 0)
  }
})

test('a node that cannot apply an entry writes an incident, and says how to continue', async (t) => {
  t.mock.method(console, 'error', () => {})
  const root = fs.mkdtempSync(path.join(os.tmpdir(), 'conflux-panics-'))
  for (const cause of ['reducer', 'applying']) {
    let isBad = false
    const [a, b] = ['a', 'b'].map((id) =>
      opened({
        ...counter,
        id,
        clusterSize: 2,
        channel: { name: 'memory', channelName: cause },
        code: 'the same',
        check: false,
        disk: path.join(root, cause, id),
        reduce: (/** @type {any} */ { n }) =>
          id === 'b' && isBad ? assert.fail('planted in reducer') : { n: n + 1 },
      }),
    )
    await b.perform('add')
    if ((await a.status()).leader === 'b') await b.transferLeadership('a')
    await b.linearizableState()
    if (cause === 'reducer') isBad = true
    else plantPanic(cause)
    a.perform('add').catch(() => {})
    // The leader, too, reduces some of its batches again.
    const why = await Promise.race([a.stopped(), b.stopped()])
    const [, file] = /planted in .* recorded in (\S+): .* To continue: /s.exec(why) ?? assert.fail(why)
    assert.ok(fs.statSync(file).size > 0)
    await Promise.all([a.close(), b.close()])
  }
  fs.rmSync(root, { recursive: true })
})
