import assert from 'node:assert/strict'
import path from 'node:path'
import { describe, test } from 'node:test'
import { start } from 'conflux/testing'
import { APP, SERVER, load } from './chat.mjs'
import { Programs } from './programs.mjs'

const server = await load(SERVER)
const DAY = 86_400_000

const FRAGILE = `
export const initialState = { seats: 0, due: null, at: 0 }
export const methods = { set: (_, fields) => fields, stamp: () => ({ at: Date.now() }), ring: () => missing, spin() { for (;;); } }
export const reduce = (state, action) => ({ ...state, ...action })
export const invariant = ({ seats }) => seats >= 0 || 'overbooked'
export const wake = ({ due }) => (due === null ? null : { time: due, method: 'ring' })
`

const fileOf = (t, source) => path.join(new Programs(t, { 'app.js': source }).directory, 'app.js')

async function started(t, formOf, options) {
  t.mock.method(console, 'log', () => {})
  const site = await start(await formOf(t, APP), options)
  t.after(site.close)
  return { site, room: site.room('r'), anna: site.room('r').as('anna') }
}

for (const [form, formOf] of Object.entries({
  'as a script': fileOf,
  'inside Node': (_, source) => load(source),
}))
  describe(form, () => {
    test('users have their own rights, views and signals', async (t) => {
      const { room, anna } = await started(t, formOf)
      await assert.rejects(anna.perform('note', ['x']), { code: 'rejected', data: { code: 7 } })
      await assert.rejects(anna.perform('paid', [1]), { code: 'failed' })
      await assert.rejects(anna.signal('cursor', [1]), { code: 'rejected' })
      await anna.perform('join')
      await anna.perform('note', ['mine'])
      assert.deepEqual([await anna.query('note'), await room.as('ben').query('note')], ['mine', null])
      assert.deepEqual(
        [
          await anna.signal('cursor', [1]),
          await anna.receives('cursor'),
          await room.as('ben').receives('cursor'),
        ],
        [1, true, false],
      )
      await assert.rejects(anna.receives('typo'), /no signal "typo"/)
    })

    test('the clock stands still, and each timer runs at its own time', async (t) => {
      const { site, room, anna } = await started(t, formOf, { time: '2040-01-01' })
      const first = Date.parse('2040-01-01') + 400 * DAY
      await anna.perform('alarm', [400 * DAY])
      await site.advance(400 * DAY - 1)
      assert.deepEqual((await room.state()).rang, [])
      await site.advance(DAY + 1)
      assert.deepEqual(
        [(await room.state()).rang, site.now()],
        [[first, first + 1000, first + 2000], first + DAY],
      )
      await anna.perform('join', [], { requestId: 'after the sessions have expired' })
    })

    test('a test answers, fails, retries and outwaits effects', async (t) => {
      const { site, anna } = await started(t, formOf)
      for (const [nth, ms] of [0, 0, 0, DAY].entries()) await anna.perform('ask', ['mail', nth, ms])
      const [first, second, third] = site.effects('mail')
      assert.deepEqual(
        site.effects().map(({ args, room }) => [args, room]),
        [
          [0, 'r'],
          [1, 'r'],
          [2, 'r'],
          [3, 'r'],
        ],
      )
      await first.answer({ id: 1 })
      await second.fail('bounced')
      await third.retry()
      await assert.rejects(first.answer(), /has ended already/)
      await site.advance(60_000)
      const again = site.effects().find(({ args }) => args === 2)
      assert.deepEqual([again.attempt, again.key], [2, third.key])
      await again.answer()
      await site.advance(DAY)
      assert.deepEqual(
        [await anna.query('results'), site.effects()],
        [[{ result: { id: 1 } }, { error: 'bounced' }, { result: null }, { error: 'no result in time' }], []],
      )
    })

    test('room effects and server functions run before a call resolves', async (t) => {
      const { site, anna } = await started(t, formOf, { server })
      await anna.perform('ask', ['room', { room: 'other', method: 'paid', args: [3] }])
      await anna.perform('ask', ['refuse', null])
      assert.deepEqual(
        [(await site.room('other').state()).results, (await anna.query('results'))[1]],
        [[{ amount: 3 }], { error: 'no credit' }],
      )
      assert.deepEqual(
        [
          (await (await anna.fetch('/api/me')).json()).caller,
          (await (await site.fetch('/p/me')).json()).caller,
        ],
        ['anna', null],
      )
      assert.equal((await site.fetch('/other')).status, 404)
    })

    test('one seed gives the same ids, and wrong options are refused', async (t) => {
      const ids = []
      for (const seed of [1, 1, 2]) {
        const { site, anna } = await started(t, formOf, { seed })
        await anna.perform('ask', ['mail', null])
        ids.push(site.effects()[0].id)
      }
      assert.deepEqual([ids[0] === ids[1], ids[0] === ids[2]], [true, false])
      await assert.rejects(start(await formOf(t, APP), { now: 1 }), /not an option/)
      await assert.rejects(start(await formOf(t, APP), { time: 'soon' }), /must be a date/)
    })

    test('only the test ends an effect that waits, and server functions have their timeouts', async (t) => {
      const { site, anna } = await started(t, formOf, {
        server: { effects: { slow: server.effects.slow }, effectTimeouts: { slow: 20 } },
      })
      t.mock.method(console, 'error', () => {})
      await anna.perform('ask', ['mail', null, DAY])
      await site.advance(DAY - 1)
      // This takes real time, in which the last millisecond of the day would pass.
      await anna.perform('ask', ['slow', null])
      assert.deepEqual([await anna.query('results'), site.effects().length], [[], 1])
      await site.advance(60_000)
      assert.deepEqual(await anna.query('results'), [{ error: 'no result in time' }, { result: ['effect'] }])
      server.effects.slow(null, { attempt: 2 }).length = 0
    })

    test('the published values are kept', async (t) => {
      const { site, room, anna } = await started(t, formOf, {
        server: {
          fetch: server.fetch,
          effects: {
            count(_, { publish }) {
              for (const n of [1, 2, 3]) publish('progress', n)
            },
          },
        },
      })
      await anna.perform('ask', ['count', null])
      await site.fetch('/api/publish?name=progress')
      assert.deepEqual(
        [room.published('progress'), site.room('other').published('progress'), site.rooms()],
        [[1, 2, 3, 'hello'], [], ['r']],
      )
    })

    test('a violated invariant and a failing timer fail their step, and Date is the clock of the test', async (t) => {
      const site = await start(await formOf(t, FRAGILE))
      t.after(site.close)
      await site.advance(DAY)
      await site.perform('stamp')
      assert.equal((await site.state()).at, site.now())
      await assert.rejects(site.perform('set', [{ seats: -1 }]), {
        code: 'failed',
        message: /invariant.*overbooked/,
      })
      await site.perform('set', [{ seats: 0, due: site.now() + 5 }])
      await assert.rejects(site.advance(10), { code: 'failed', message: /missing is not defined/ })
    })
  })

test('the reason of a failed view does not depend on its message', async (t) => {
  const views = `export const views = {
    spin() { for (;;); },
    wordy: ({ reject }) => reject('x'.repeat(2 << 20)),
    pretend() { throw new TypeError('it ran longer than 500ms and was stopped') },
  }`
  const site = await start(fileOf(t, FRAGILE + views))
  t.after(site.close)
  const reasonOf = (name) =>
    site
      .as('anna')
      .query(name)
      .catch(({ code, reason }) => [code, reason])
  assert.deepEqual(await reasonOf('spin'), ['failed', 'limit'])
  assert.deepEqual(await reasonOf('wordy'), ['failed', 'limit'])
  assert.deepEqual(await reasonOf('pretend'), ['failed', undefined])
  assert.deepEqual(await reasonOf('missing'), ['failed', 'unknown_view'])
})

test('a script has its limits, and an error in it is explained', async (t) => {
  const site = await start(fileOf(t, FRAGILE))
  t.after(site.close)
  await assert.rejects(site.perform('spin'), { code: 'failed', reason: 'limit' })
  await site.close()
  await assert.rejects(site.state(), { code: 'closed' })
  await assert.rejects(start(fileOf(t, `${FRAGILE}\nsetTimeout()`)), /app\.js:8: .*setTimeout is not defined/)
  await assert.rejects(start('missing.ts'), /missing\.ts: there is no such file/)
  await assert.rejects(start('app.ts', { server: 'server.ts' }), /must be a module/)
  await assert.rejects(start({}), /"methods" is required/)
})

test('a call waits for its effects, also if listing them is slow', async (t) => {
  const cluster = await start({
    rooms: true,
    initialState: {},
    mutations: {
      mail({ run }) {
        run('mail')
      },
    },
    ended() {
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 10)
      return false
    },
  })
  t.after(cluster.close)
  for (let count = 1; count <= 5; count++) {
    await cluster.room('a').perform('mail')
    assert.equal(cluster.effects('mail').length, count)
  }
})
