'use strict'
// Likely mistakes in the options of a node inside Node are errors.

const assert = require('node:assert/strict')
const fs = require('node:fs')
const os = require('node:os')
const path = require('node:path')
const { test } = require('node:test')
const { freePort, start } = require('conflux/testing')
const { cluster, opened } = require('./cluster')

const app = { initialState: { n: 0 }, mutations: { add: ({ state }) => (state.n += 1) } }
const single = (options) => cluster({ ...app, ...options }, ['a'])[0]
const refused = (options, message) => assert.throws(() => single(options), { code: 'invalid', message })

test('a node has no disk only if no option was meant to name one', async (t) => {
  t.mock.method(process, 'emitWarning', () => {})
  for (const disk of [undefined, null, '', true, { path: 'data' }])
    refused({ disk }, /"disk" is .*disk: false/)
  for (const options of [
    { disc: 'state' },
    { dsik: 'state' },
    { data: 'state' },
    { dataDir: undefined },
    { DATA_DIR: '/var/lib/app' },
    { storage: { path: 'state' } },
    { where: './state' },
  ])
    refused(options, /has no data directory; did you mean "disk"/)
  refused({ channel: { name: 'memory', disk: 'state' } }, /"disk" is not an option of the channel memory/)
  assert.equal(await single({ disk: false, BASE_PATH: '/api' }).perform('add'), 1)
})

test('a misspelt or misplaced option is refused', async () => {
  for (const [options, meant] of [
    [{ invariants: () => true }, 'invariant'],
    [{ veiws: {} }, 'views'],
    [{ rooms_max: 5 }, 'roomsMax'],
    [{ learners: true }, 'learner'],
    [{ clusterKey: 'a secret of all nodes' }, 'channel.clusterKey'],
  ])
    refused(options, new RegExp(`is not an option; did you mean "${meant}"`))
  refused({ channel: { name: 'tcp', listen: '127.0.0.1:0', peer: {} } }, /"peer" is not an option/)
  await assert.rejects(start({ ...app, invariants: () => true }), /did you mean "invariant"/)
})

test('an option of the wrong type is refused', () => {
  for (const options of [
    { invariant: true },
    { migrate: {} },
    { rooms: 'true' },
    { audit: 'true' },
    { moved: 'false' },
    { history: 7 },
    { keep: { bucket: 'shop' } },
    { server: { fecth() {} } },
  ])
    refused(options, new RegExp(`^conflux: "${Object.keys(options)[0]}" (must|has neither)`))
})

test('helpers of the container are only warnings', async (t) => {
  const warn = t.mock.method(process, 'emitWarning', () => {})
  const helpers = { ROOMS_MAX: 5, History: {}, _internal: {}, table() {}, take() {}, mode: 'fast', data: [1] }
  assert.equal(await single({ ...helpers, history: false }).perform('add'), 1)
  assert.equal(warn.mock.callCount(), Object.keys(helpers).length)
})

test('only a member may have a cluster size that is no majority of its peers', async (t) => {
  const disk = fs.mkdtempSync(path.join(os.tmpdir(), 'conflux-size-'))
  t.after(() => fs.rmSync(disk, { recursive: true }))
  const peers = { a: `127.0.0.1:${await freePort()}`, b: `127.0.0.1:${await freePort()}` }
  const open = (more) =>
    opened({ ...app, id: 'a', clusterSize: 1, disk, channel: { name: 'tcp', listen: peers.a, ...more } })
  await assert.rejects(open({ peers }).ready(), {
    code: 'invalid',
    message: /clusterSize is 1: .* Set it to 2/,
  })
  for (const [more, n] of [
    [{}, 1],
    [{ peers }, 2],
  ]) {
    const node = open(more)
    assert.equal(await node.perform('add'), n)
    await node.close()
  }
})
