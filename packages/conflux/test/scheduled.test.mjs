// Tests the work that has no caller: that somebody hears of its failure, that it ends when it should, and that mistakes get a message.
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { freePort } from 'conflux/testing'
import { onBothHosts, startOn } from './hosts.mjs'
import { Programs } from './programs.mjs'
import { seededRandom } from './users-model/clock.mjs'

const MINUTE = 60_000

const APP = `export const rooms = true
export const initialState = { done: [], isBroken: true }
export const mutations = {
  plan({ schedule, time }, timers) {
    for (const [id, after, mutation, ...args] of timers) schedule(id, time + after, mutation, [id, ...args])
  },
  send: ({ run, elapsed }, done, after = 1e9) => run('mail', null, { done, until: elapsed + after }),
  stop({ cancel }, id) { cancel(id) },
  ask: ({ pending }, id) => pending(id),
  askInOneCall({ schedule, run, cancel, pending, time }) {
    schedule('new', time + 5, 'note', ['new'])
    const effect = run('mail')
    const before = [pending('new').time - time, pending(effect)]
    cancel('new')
    cancel(effect)
    return [...before, pending('new'), pending(effect)]
  },
  sendAndAsk({ state, run }) { return (state.effect = run('mail', null, { done: 'askOfEffect' })) },
  repair({ state }) { state.isBroken = false },
  timeAsUntil({ run, time }) { run('mail', null, { until: time + 60_000 }) },
}
export const internalMutations = {
  note({ state, cancel, schedule, time }, id, cancelled, moved) {
    state.done.push(id)
    if (cancelled) cancel(cancelled)
    if (moved) schedule(moved, time + 1e9, 'note', [moved])
  },
  askOfTimer({ state, pending }, id, other) { state.done.push([pending(id), pending(other) !== null]) },
  askOfEffect({ state, pending }) { state.done.push(pending(state.effect)) },
  refusing: ({ reject }) => reject('too late'),
  failing({ state }, id) { state.done.push(state.isBroken ? NaN : id) },
}
export const views = { done: ({ state }) => state.done }`

onBothHosts((host) => {
  const roomOf = async (t) => {
    const site = await startOn(t, host, APP)
    return { site, room: site.room('room'), done: async () => (await site.room('room').state()).done }
  }

  test('pending finds a timer or an effect until its own mutation runs', async (t) => {
    const { site, room, done } = await roomOf(t)
    assert.equal(await room.perform('ask', ['toString']), null)
    assert.deepEqual(await room.perform('askInOneCall'), [5, { kind: 'mail' }, null, null])
    await room.perform('plan', [
      [
        ['a', MINUTE, 'askOfTimer', 'b'],
        ['b', MINUTE, 'askOfTimer', 'a'],
      ],
    ])
    const effect = await room.perform('sendAndAsk')
    assert.deepEqual(await room.perform('ask', ['a']), { time: site.now() + MINUTE })
    assert.deepEqual(await room.perform('ask', [effect]), { kind: 'mail' })
    await site.effects('mail')[0].answer(null)
    await site.advance(MINUTE)
    assert.deepEqual(await done(), [null, [null, true], [null, false]])
  })

  test('timers of one instant run as if one after the other', async (t) => {
    const { site } = await roomOf(t)
    for (let seed = 0; seed < 4; seed++) {
      const random = seededRandom(seed)
      const other = () => (random() < 0.05 ? `t${Math.floor(random() * 300)}` : null)
      const timers = Array.from({ length: 300 }, (_, nth) => [`t${nth}`, MINUTE, 'note', other(), other()])
      const gone = new Set()
      const expected = []
      for (const [id, , , cancelled, moved] of timers) {
        if (gone.has(id)) continue
        expected.push(id)
        gone.add(cancelled).add(moved)
      }
      const room = site.room(`room-${seed}`)
      await room.perform('plan', [timers])
      await site.advance(MINUTE)
      assert.deepEqual((await room.state()).done, expected, `seed ${seed}`)
    }
  })

  test('a test waits for all due timers of a container without rooms, however long they take', async (t) => {
    const site = await startOn(t, host, APP.replace('export const rooms = true', ''))
    await site.perform('plan', [Array.from({ length: 1500 }, (_, nth) => [`t${nth}`, 10, 'note'])])
    await site.advance(10)
    assert.equal((await site.state()).done.length, 1500)
  })

  test('a test hears of a timer that fails, but not of a rejection', async (t) => {
    const { site, room, done } = await roomOf(t)
    await room.perform('plan', [
      [
        ['a', 1, 'refusing'],
        ['b', 2, 'note'],
        ['c', 2, 'failing'],
        ['d', 2, 'note'],
      ],
    ])
    await site.advance(1)
    await assert.rejects(site.advance(1), /room "room": the timer "c" has failed in the mutation failing/)
    assert.deepEqual(await done(), ['b', 'd'])
  })

  test('a test hears of a mutation that fails for an outcome', async (t) => {
    const { site, room } = await roomOf(t)
    await room.perform('send', ['failing'])
    await assert.rejects(
      site.effects('mail')[0].answer(1),
      /room "room": an effect is stuck .* failing stored NaN/,
    )
  })

  test('a failing timer is repeated less and less often', async (t) => {
    const { site, room, done } = await roomOf(t)
    await room.perform('plan', [[['a', 1, 'failing']]])
    await assert.rejects(site.advance(1), /"a" has failed in the mutation failing, .* after a minute/)
    const pauses = []
    for (let nth = 0; nth < 8; nth++) {
      const pause = (await room.state()).$conflux.timers.a.time - site.now()
      pauses.push(pause / MINUTE)
      await site.advance(pause).catch((error) => assert.match(error.message, /has failed/))
    }
    assert.deepEqual(pauses, [1, 2, 4, 8, 16, 32, 60, 60])
    await room.perform('repair')
    await site.advance(60 * MINUTE)
    assert.deepEqual(await done(), ['a'])
  })

  test('cancel and until abort a running attempt', async (t) => {
    const { site, room, done } = await roomOf(t)
    const id = await room.perform('send', ['note'])
    assert.equal(site.effects().length, 1)
    await room.perform('stop', [id])
    assert.deepEqual([site.effects(), await done()], [[], []])

    await room.perform('send', ['note', 1000])
    await site.advance(999)
    assert.equal(site.effects().length, 1)
    await site.advance(1)
    assert.deepEqual(site.effects(), [])
    assert.deepEqual((await done()).map(Object.keys), [['error']])
  })

  test('a time of the wall clock is refused as until', async (t) => {
    const { room } = await roomOf(t)
    await assert.rejects(room.perform('timeAsUntil'), /`until` in milliseconds of `elapsed`/)
  })
})

async function startNode(t) {
  const programs = new Programs(t, { 'app.js': APP })
  const http = `127.0.0.1:${await freePort()}`
  const node = await programs.node(['--data', 'data', '--http', http, '--guests'])
  /** Returns all output of a command, whatever its exit status. */
  async function operate(...args) {
    const command = programs.start([...args, '--at', http])
    await command.ended
    return command.log
  }
  return { programs, node, operate }
}

test('the log and the status name the mutation of a timer that has ended with an error', async (t) => {
  const { node, operate } = await startNode(t)
  await operate('perform', '--room', 'room', 'plan', '[["job", 0, "refusing"]]')
  const problem = /the timer "job" was removed, because its mutation refusing has rejected: too late/
  await node.prints(problem)
  assert.match(await operate('status'), problem)
})

test('an upgrade that would strand a timer says so', async (t) => {
  const { programs, operate } = await startNode(t)
  await operate('perform', '--room', 'room', 'plan', '[["job", 1e9, "note"]]')
  programs.write({
    'renamed.js': APP.replace('note({', 'remember({'),
    'wake.js': `${APP}\nexport const wake = () => null`,
  })
  assert.match(await operate('upgrade', 'renamed.js', '--dry-run'), /timer.*note|note.*timer/)
  assert.match(await operate('upgrade', 'wake.js', '--dry-run'), /timers would never fire/)
})
