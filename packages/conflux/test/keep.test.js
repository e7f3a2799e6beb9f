'use strict'
// The continuous backup of a node inside Node.

const assert = require('node:assert/strict')
const fs = require('node:fs')
const os = require('node:os')
const path = require('node:path')
const { test } = require('node:test')
const { until } = require('conflux/testing')
const conflux = require('..')

const first = {
  rooms: true,
  initialState: { notes: [] },
  methods: { note: (_, text) => ({ text }) },
  reduce: (state, { text }) => ({ notes: [...state.notes, text] }),
}
const second = {
  ...first,
  version: 2,
  previous: first,
  migrate: ({ notes }) => ({ notes: notes.map((note) => note.toUpperCase()) }),
}

function untilStatus(node, holds) {
  let status
  async function isReached() {
    status = await node.status()
    return holds(status)
  }
  return until(`a status with ${holds}`, isReached, { seen: () => status })
}

test('sleeping rooms are restored from before and after an upgrade', async (t) => {
  const directory = fs.mkdtempSync(path.join(os.tmpdir(), 'keep-'))
  const at = (name) => path.join(directory, name)
  fs.writeFileSync(at('key'), '0123456789abcdef'.repeat(4), { mode: 0o600 })
  const options = {
    id: 'a',
    clusterSize: 1,
    channel: { name: 'memory' },
    disk: at('a'),
    roomsAwake: 1,
    keep: at('bucket'),
    keepKeyFile: at('key'),
    keepEvery: 100,
  }
  let node = conflux({ ...first, ...options })
  t.after(() => node.close().then(() => fs.rmSync(directory, { recursive: true })))
  for (const room of ['x', 'y', 'z']) await node.perform('note', [room], { room, timeout: 60_000 })
  await untilStatus(node, ({ roomsAsleep, backup }) => roomsAsleep === 2 && backup.lag === 0)
  await node.close()
  const { time } = await conflux.readBackup({ ...first, ...options, room: 'x' })

  node = conflux({ ...second, ...options })
  await node.perform('note', ['new'], { room: 'z', timeout: 60_000 })
  await node.close()
  const read = async (more) =>
    conflux.readBackup({ ...second, ...options, ...more }).then(({ state }) => state.notes)
  assert.deepEqual(
    [await read({ room: 'z', time }), await read({ room: 'x' }), await read({ room: 'z' })],
    [['Z'], ['X'], ['Z', 'new']],
  )
  const { problems, compared } = await conflux.verifyBackup({ ...second, ...options, all: true })
  assert.ok(problems.length === 0 && compared.length > 0, problems.join())

  node = conflux({ ...second, ...options, disk: at('b') })
  await untilStatus(node, ({ notice }) => /call conflux.restore/.test(notice))
  await node.close()
  const { generation, time: restored } = await conflux.restore({ ...second, ...options, disk: at('b') })
  assert.ok(restored > time)
  node = conflux({ ...second, ...options, disk: at('b') })
  await untilStatus(node, ({ troubles }) =>
    troubles.some(
      ({ kind, problem }) => kind === 'backup' && problem.includes(`releaseEffects: ${generation}`),
    ),
  )
  await node.close()
  node = conflux({ ...second, ...options, disk: at('b'), releaseEffects: generation })
  await node.takeBase({ takeOver: true })
  assert.ok((await node.status()).backup.readBack > restored)
  await node.perform('note', ['again'], { room: 'y', timeout: 60_000 })
  assert.deepEqual(
    (await node.purge()).members.map(({ pending }) => pending),
    [null, null],
  )
  assert.deepEqual(await read({ room: 'y' }), ['Y', 'again'])
  await assert.rejects(read({ room: 'x', time: new Date(time) }), /the earliest time that can be restored/)
  assert.deepEqual(fs.readdirSync(directory).toSorted(), ['a', 'b', 'bucket', 'key'])
})

test('options that would keep nothing are refused', async () => {
  const options = { ...first, id: 'a', clusterSize: 1, channel: { name: 'memory' } }
  assert.throws(() => conflux({ ...options, keep: 'bucket' }), /keepKeyFile/)
  assert.throws(() => conflux({ ...options, keepFor: 60_000 }), /"keep" is required/)
  await assert.rejects(
    conflux.readBackup({ ...options, keep: 'bucket', keepKeyFile: 'key', time: Number.NaN }),
    /"time" must be/,
  )
})
