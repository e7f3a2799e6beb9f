// Upgrades a cluster that runs version 1, which has one container for all rooms, in the middle of a game.

import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { test } from 'node:test'
import { promisify } from 'node:util'
import { until } from 'conflux/testing'
import { CONFLUX, ROOT, createCluster } from './cluster.js'

test('a running game continues after the upgrade to kinds of room', async (t) => {
  const cluster = await createCluster({
    hook: 'http://127.0.0.1:9/hook',
    secret: `whsec_${randomBytes(32).toString('base64')}`,
    app: 'test/version-1/app.ts',
  })
  t.after(cluster.stop)
  await Promise.all(cluster.nodes.map((node) => node.start()))
  const at = cluster.nodes.flatMap(({ http }) => ['--at', `http://${http}`])
  const conflux = async (...args) =>
    (await promisify(execFile)(process.execPath, [CONFLUX, ...args, ...at], { cwd: ROOT })).stdout
  const perform = (user, room, ...call) => conflux('perform', ...call, '--as', user, '--room', room)
  const state = async () => JSON.parse(await conflux('state')).state

  await perform('anna', 'jade-fox', 'sit', '"Anna"')
  await perform('ben', 'jade-fox', 'sit', '"Ben"')
  await perform('anna', 'jade-fox', 'deal')
  const before = await until('the listing', async () =>
    state().then((rooms) => rooms.lobby?.tables[0].isPlaying && rooms),
  )

  await conflux('upgrade', 'app.ts')
  const leader = await cluster.leader()
  await leader.kill()
  await leader.start()
  const after = await state()
  assert.deepEqual(Object.keys(after).toSorted(), ['lobby', 'table/jade-fox'])
  assert.deepEqual(after.lobby, { tables: before.lobby.tables })
  assert.equal('tables' in after['table/jade-fox'], false)
  // A turn may have run out meanwhile, which adds a card.
  for (const [nth, { hand }] of before['jade-fox'].seats.entries())
    assert.deepEqual(after['table/jade-fox'].seats[nth].hand.slice(0, hand.length), hand)
  assert.equal(await conflux('rooms', '--kind', 'table'), 'table/jade-fox\n')

  await assert.rejects(perform('anna', 'jade-fox', 'leave'), /there is no kind of room "jade-fox"/)
  await perform('anna', 'table/jade-fox', 'leave')
  await until('the new listing', async () => (await state()).lobby.tables[0].players.join() === 'Ben')
})
