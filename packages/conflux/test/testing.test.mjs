import assert from 'node:assert/strict'
import { test } from 'node:test'
import { start } from 'conflux/testing'
import { APP, SERVER, load } from './chat.mjs'

const [app, server] = await Promise.all([APP, SERVER].map(load))
const DAY = 86_400_000

async function started(t, options) {
  t.mock.method(console, 'log', () => {})
  const site = await start(app, options)
  t.after(site.close)
  return { site, room: site.room('r'), anna: site.room('r').as('anna') }
}

test('users have their own rights, views and signals', async (t) => {
  const { room, anna } = await started(t)
  await assert.rejects(anna.perform('note', ['x']), { code: 'rejected', data: { code: 7 } })
  await assert.rejects(anna.perform('paid', [1]), { code: 'failed' })
  await assert.rejects(anna.signal('cursor', [1]), { code: 'rejected' })
  await anna.perform('join')
  await anna.perform('note', ['mine'])
  assert.deepEqual([await anna.query('note'), await room.as('ben').query('note')], ['mine', null])
  assert.deepEqual([await anna.signal('cursor', [1]), await anna.receives('cursor'), await room.as('ben').receives('cursor')], [1, true, false])
  await assert.rejects(anna.receives('typo'), /no signal "typo"/)
})

test('the clock stands still, and each timer runs at its own time', async (t) => {
  const { site, room, anna } = await started(t, { time: '2040-01-01' })
  const first = Date.parse('2040-01-01') + 400 * DAY
  await anna.perform('alarm', [400 * DAY])
  await site.advance(400 * DAY - 1)
  assert.deepEqual((await room.state()).rang, [])
  await site.advance(DAY + 1)
  assert.deepEqual([(await room.state()).rang, site.now()], [[first, first + 1000, first + 2000], first + DAY])
  await anna.perform('join', [], { requestId: 'after the sessions have expired' })
})

test('a test answers, fails, retries and outwaits effects', async (t) => {
  const { site, anna } = await started(t)
  for (const [nth, ms] of [0, 0, 0, DAY].entries()) await anna.perform('ask', ['mail', nth, ms])
  const [first, second, third] = site.effects('mail')
  assert.deepEqual(site.effects().map(({ args, room }) => [args, room]), [[0, 'r'], [1, 'r'], [2, 'r'], [3, 'r']])
  await first.answer({ id: 1 })
  await second.fail('bounced')
  await third.retry()
  await assert.rejects(first.answer(), /has ended already/)
  await site.advance(60_000)
  const again = site.effects().find(({ args }) => args === 2)
  assert.deepEqual([again.attempt, again.key], [2, third.key])
  await again.answer()
  await site.advance(DAY)
  assert.deepEqual([await anna.query('results'), site.effects()], [[{ result: { id: 1 } }, { error: 'bounced' }, { result: null }, { error: 'no result in time' }], []])
})

test('room effects and server functions run before a call resolves', async (t) => {
  const { site, anna } = await started(t, { server })
  await anna.perform('ask', ['room', { room: 'other', method: 'paid', args: [3] }])
  await anna.perform('ask', ['refuse', null])
  assert.deepEqual([(await site.room('other').state()).results, (await anna.query('results'))[1]], [[{ amount: 3 }], { error: 'no credit' }])
  assert.deepEqual([(await (await anna.fetch('/api/me')).json()).caller, (await (await site.fetch('/p/me')).json()).caller], ['anna', null])
  assert.equal((await site.fetch('/other')).status, 404)
})

test('one seed gives the same ids, and wrong options are refused', async (t) => {
  const ids = []
  for (const seed of [1, 1, 2]) {
    const { site, anna } = await started(t, { seed })
    await anna.perform('ask', ['mail', null])
    ids.push(site.effects()[0].id)
  }
  assert.deepEqual([ids[0] === ids[1], ids[0] === ids[2]], [true, false])
  await assert.rejects(start(app, { now: 1 }), /not an option/)
  await assert.rejects(start(app, { time: 'soon' }), /must be a date/)
  await assert.rejects(start({}), /"methods" is required/)
})
