// Tests upgrade.ts with rooms that version 1 has written while no effect could finish. In them:
//
// - `workspace/acme` has a pending reply to Anna, an open digest for Ben, an unsent image of Anna, and a message of Eve.
// - Eve has deleted her account, but her erasure has not reached the workspace yet.
// - `workspace/closed` has ended, and exists only for the effect that removes its image.

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'
import { start } from 'conflux/testing'
import * as app from '../app.ts'
import { DAY, accountRoom, callerOf } from '../rules.ts'

const recorded = JSON.parse(readFileSync(new URL('version-1.json', import.meta.url), 'utf8'))
const ACME = 'workspace/acme'
const CLOSED = 'workspace/closed'
const EVE = accountRoom(callerOf('eve'))

/** Adds a mutation that gives a room the state that an upgrade would. */
function withLoad(kind) {
  function load({ state }, old) {
    Object.assign(state, kind.migrate(old, 1))
  }
  return { ...kind, internalMutations: { ...kind.internalMutations, load } }
}

/** Starts the application with migrated rooms, which have not been carried over. */
async function migrated(t, oldRooms = recorded.rooms) {
  const rooms = { account: withLoad(app.rooms.account), workspace: withLoad(app.rooms.workspace) }
  const cluster = await start({ rooms }, { time: recorded.time })
  t.after(cluster.close)
  for (const [room, state] of Object.entries(oldRooms)) await cluster.room(room).perform('load', [state])
  await cluster.advance(1000)
  async function carryOver() {
    for (const room of cluster.rooms()) await cluster.room(room).perform('carryOver')
  }
  return { cluster, acme: cluster.room(ACME), carryOver }
}

test('carryOver starts each open effect once', async (t) => {
  const { cluster, acme, carryOver } = await migrated(t)
  await carryOver()
  await carryOver()
  const open = Object.values(recorded.rooms).flatMap(({ outbox }) => Object.values(outbox))
  for (const kind of ['reply', 'digest', 'operate', 'removeFile']) {
    assert.deepEqual(
      cluster.effects(kind).map(({ args }) => args),
      [open.find(({ run }) => run === kind).args],
    )
  }

  await cluster.effects('reply')[0].answer('Because.')
  assert.equal((await acme.state()).messages.at(-1).text, 'Because.')
  await cluster.effects('removeFile')[0].answer(null)
  await cluster.advance(5000)
  assert.ok(!cluster.rooms().includes(CLOSED))
})

test('carryOver sets the timers for their old times', async (t) => {
  const { cluster, acme, carryOver } = await migrated(t)
  await carryOver()
  const { digestAt, uploads } = recorded.rooms[ACME]
  const advanceTo = (time) => cluster.advance(time - cluster.now())

  await advanceTo(digestAt - 1)
  assert.equal((await acme.state()).$conflux.timers.digest.time, digestAt)
  await advanceTo(digestAt)
  assert.equal((await acme.state()).$conflux?.timers.digest, undefined)
  await advanceTo(uploads[0].until - 1)
  assert.deepEqual((await acme.state()).uploads, [uploads[0].id])
  await advanceTo(uploads[0].until)
  assert.deepEqual((await acme.state()).files, {})
  await advanceTo(recorded.time + DAY)
  assert.equal((await cluster.room(EVE).state()).closedUntil, null)
})

test('carryOver continues an erasure that has begun', async (t) => {
  const erasing = { ...recorded.rooms[ACME], erasing: [callerOf('eve')] }
  const { cluster, acme, carryOver } = await migrated(t, { [ACME]: erasing })
  assert.match(JSON.stringify(await acme.state()), /secret/)
  await carryOver()
  await cluster.advance(1000)
  assert.doesNotMatch(JSON.stringify(await acme.state()), /secret/)
})

// A test cluster would finish the erasure before anyone could see the effect, so this test calls the mutation directly.
test('carryOver drops a question that still waits for its erasure', () => {
  const { migrate, internalMutations } = app.rooms.workspace
  function effectsWith(erasing) {
    const state = migrate({ ...structuredClone(recorded.rooms[ACME]), erasing }, 1)
    const started = []
    internalMutations.carryOver({
      state,
      time: 0,
      elapsed: 0,
      run: (name) => started.push(name),
      schedule() {},
    })
    return started
  }
  assert.ok(effectsWith([callerOf('eve')]).includes('reply'))
  assert.ok(!effectsWith([callerOf('eve'), callerOf('anna')]).includes('reply'))
})

test('carryOver drops the effects of users who were erased meanwhile', async (t) => {
  const { cluster, acme, carryOver } = await migrated(t)
  for (const name of ['anna', 'ben']) await acme.perform('erase', [callerOf(name)])
  await cluster.advance(1000)
  await carryOver()
  assert.deepEqual([cluster.effects('reply'), cluster.effects('digest')], [[], []])
  assert.doesNotMatch(JSON.stringify(await acme.state()), /why|anna|ben/)
})
