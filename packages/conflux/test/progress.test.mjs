// Tests the options `attempts` and `progress` of `run`. `streaming.test.mjs` has them in a cluster, with the guide's recipe.
import assert from 'node:assert/strict'
import path from 'node:path'
import { test } from 'node:test'
import { setImmediate as settle } from 'node:timers/promises'
import { pathToFileURL } from 'node:url'
import { start } from 'conflux/testing'
import { scheduledCall } from '../lib/mutations.js'
import { Progress } from '../lib/progress.js'
import { onBothHosts, startOn } from './hosts.mjs'
import { Programs } from './programs.mjs'
import { seededRandom } from './users-model/clock.mjs'

const APP = `export const rooms = true
export const initialState = { parts: [], begun: [], outcomes: [] }
export const mutations = {
  ask: ({ run }, options) => run('reply', 'the question', { done: 'ended', ...options }),
  stop({ cancel }, id) { cancel(id) },
}
export const internalMutations = {
  grew({ state, reject }, { attempt, parts }, args) {
    if (parts.includes('forbidden')) reject('not that word')
    if (parts.includes('bug')) state.parts = NaN
    if (parts.length === 0) {
      state.parts = []
      state.begun.push([attempt, args])
    }
    state.parts.push?.(...parts)
  },
  idle() {},
  ended({ state }, outcome) { state.outcomes.push({ ...outcome, seen: state.parts.length }) },
}
export const views = { parts: ({ state }) => state.parts }`

const MINUTE = 60_000

onBothHosts((host) => {
  async function withFunction(t, reply, source = APP) {
    const app = pathToFileURL(path.join(new Programs(t, { 'app.mjs': source }).directory, 'app.mjs'))
    t.mock.method(console, 'error', () => {})
    t.mock.method(console, 'log', () => {})
    const site = await start(host === 'script' ? app : await import(app), { server: { effects: { reply } } })
    t.after(site.close)
    return site
  }

  test('each attempt begins with a call without parts', async (t) => {
    const site = await startOn(t, host, APP)
    const room = site.room('room')
    await room.perform('ask', [{ progress: 'grew' }])
    const [first] = site.effects()
    await first.progress('a', { b: 1 })
    assert.deepEqual((await room.state()).parts, ['a', { b: 1 }])
    await first.retry()
    await site.advance(MINUTE)
    await assert.rejects(first.progress('late'), /has ended already/)
    const [second] = site.effects()
    await second.progress('c')
    await second.answer('fine')
    const { parts, begun, outcomes } = await room.state()
    assert.deepEqual([parts, begun.flat()], [['c'], [1, 'the question', 2, 'the question']])
    assert.deepEqual(outcomes, [{ result: 'fine', seen: 1 }])
  })

  test('the last attempt ends the effect with its error', async (t) => {
    const site = await startOn(t, host, APP)
    await site.room('room').perform('ask', [{ attempts: 2 }])
    await site.effects()[0].retry('busy')
    await site.advance(MINUTE)
    await site.effects()[0].retry('still busy')
    const error = 'no result after 2 attempts; the last attempt failed: still busy'
    assert.deepEqual((await site.room('room').state()).outcomes, [{ error, seen: 0 }])
    await site.advance(MINUTE)
    assert.deepEqual(site.effects(), [])
  })

  test('all parts are committed before the outcome, and later ones are ignored', async (t) => {
    let late
    const site = await withFunction(t, async (_, { progress }) => {
      for (let nth = 0; nth < 3000; nth++) {
        progress(`${nth}`.padEnd(200))
        if (nth % 500 === 0) await settle()
      }
      late = progress
    })
    const room = site.room('room')
    await room.perform('ask', [{ progress: 'grew' }])
    late('late')
    await site.advance(MINUTE)
    const { parts, outcomes } = await room.state()
    assert.deepEqual(parts.map(Number), [...Array(3000).keys()])
    assert.deepEqual(outcomes, [{ result: null, seen: 3000 }])
  })

  test('a character that is split between two parts stays whole', async (t) => {
    const site = await withFunction(t, (_, { progress }) =>
      'a😀b'.split('').forEach((half) => progress(half)),
    )
    await site.room('room').perform('ask', [{ progress: 'grew' }])
    assert.equal((await site.room('room').state()).parts.join(''), 'a😀b')
  })

  test('a character stays whole in a field of typed parts, with other parts in between', async (t) => {
    const site = await withFunction(t, (_, { progress }) => {
      progress({ type: 'text', text: 'a\ud83d' })
      progress({ type: 'tool', text: 'x', found: [undefined] })
      progress({ type: 'text', text: '\ude00b' })
    })
    await site.room('room').perform('ask', [{ progress: 'grew' }])
    assert.deepEqual((await site.room('room').state()).parts, [
      { type: 'text', text: 'a' },
      { type: 'tool', text: 'x', found: [null] },
      { type: 'text', text: '😀b' },
    ])
  })

  test('a part that is not JSON ends the effect without another attempt', async (t) => {
    t.mock.method(console, 'error', () => {})
    let attempts = 0
    const site = await withFunction(t, (_, { progress }) => {
      attempts += 1
      progress({ type: 'tool-error', error: new Error('private') })
    })
    await site.room('room').perform('ask', [{ progress: 'grew', attempts: 3 }])
    await site.advance(MINUTE)
    assert.match((await site.room('room').state()).outcomes[0].error, /progress got an instance of Error/)
    assert.equal(attempts, 1)
  })

  test('a mutation that stores nothing does not end the attempt', async (t) => {
    const site = await withFunction(
      t,
      (_, { progress }) => progress('a'),
      APP.replace('export const rooms = true', ''),
    )
    await site.perform('ask', [{ progress: 'idle' }])
    assert.deepEqual((await site.state()).outcomes, [{ result: null, seen: 0 }])
  })

  test('a rejected part ends the effect, and a failed one ends only the attempt', async (t) => {
    const site = await startOn(t, host, APP)
    const room = site.room('room')
    await room.perform('ask', [{ progress: 'grew' }])
    await site.effects()[0].progress('bug')
    assert.deepEqual(site.effects(), [])
    await site.advance(MINUTE)
    await site.effects()[0].progress('forbidden')
    await site.advance(MINUTE)
    assert.deepEqual(
      [site.effects(), (await room.state()).outcomes],
      [[], [{ error: 'not that word', seen: 0 }]],
    )
  })

  test('a cancelled effect takes no more parts', async (t) => {
    const site = await startOn(t, host, APP)
    const room = site.room('room')
    const id = await room.perform('ask', [{ progress: 'grew' }])
    const [attempt] = site.effects()
    await attempt.progress('a')
    await room.perform('stop', [id])
    await assert.rejects(attempt.progress('b'), /has ended already/)
    assert.deepEqual((await room.state()).parts, ['a'])
  })

  test('mistakes get a message', async (t) => {
    const errors = []
    const site = await withFunction(t, (_, { progress }) => {
      for (const part of [undefined, 'x'.repeat(300_000)]) {
        try {
          progress(part)
        } catch ({ message }) {
          errors.push(message)
        }
      }
    })
    const room = site.room('room')
    await assert.rejects(room.perform('ask', [{ attempts: 0 }]), /`attempts` as a whole number from 1/)
    await assert.rejects(room.perform('ask', [{ progress: 'grow' }]), /unknown mutation "grow"/)
    await room.perform('ask', [{ progress: 'grew' }])
    await room.perform('ask', [{ attempts: 1 }])
    assert.match(errors[0], /progress got undefined/)
    assert.match(errors[1], /pass at most 262144 at a time/)
    assert.match(errors[2], /pass run the option \{ progress/)
  })

  test('neither a user nor an operator can make the call of an attempt', async (t) => {
    const site = await startOn(t, host, APP)
    const id = await site.room('room').perform('ask', [{ progress: 'grew' }])
    for (const handle of [site, site.as('anna')])
      await assert.rejects(handle.room('room').perform('(attempt)', [id, 1, ['forged']]), {
        code: 'unknown_method',
      })
  })
})

// `crates/script/tests/it/mutations.rs` has this test for scripts.
test('inside Node, only the last attempt can add parts', () => {
  const schedule = { effects: { id: { attempt: 2, progress: 'grew', args: null } } }
  const accepted = (parts) =>
    [1, 2, 3].filter((attempt) => scheduledCall(schedule, '(attempt)', ['id', attempt, parts], 0))
  assert.deepEqual([accepted([]), accepted(['a'])], [[3], [2]])
})

test('the queue keeps the order, one call under way, and the pause', async () => {
  for (let seed = 0; seed < 3; seed++) {
    const random = seededRandom(seed)
    const calls = []
    let isUnderWay = false
    const queue = new Progress(async (parts) => {
      assert.ok(!isUnderWay && JSON.stringify(parts).length <= (256 << 10) + 2)
      isUnderWay = true
      calls.push(parts)
      for (let turns = random() * 5; turns > 0; turns--) await settle()
      isUnderWay = false
    }, assert.ifError)
    const began = performance.now()
    const added = []
    for (let nth = 0; nth < 2000; nth++) {
      added.push(`${nth}`.padEnd(random() < 0.01 ? 100_000 : 1))
      queue.add(added.at(-1))
      if (random() < 0.5) await settle()
    }
    assert.ok(calls.length <= 2 + (performance.now() - began) / 90, `seed ${seed}: ${calls.length} calls`)
    queue.close()
    await queue.flush()
    assert.ok(calls.flat().join() === added.join(), `seed ${seed}`)
  }
})
