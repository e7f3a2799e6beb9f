// `onFailure`, and the reports of routes, effects and crashes.
import assert from 'node:assert/strict'
import path from 'node:path'
import { describe, test } from 'node:test'
import conflux from 'conflux'
import { freePort, start } from 'conflux/testing'
import { placeOf } from '../lib/decision.js'
import { describeThrown, errorOfReport } from '../lib/thrown.js'
import { BY_NODE, Programs, blockOf, manualPage } from './programs.mjs'

const APP = `export const rooms = true, initialState = {}, views = { none: () => null }
export const mutations = {
  buy({ state }) { state.cart.count += 1 },
  send({ run }) { run('mail') },
}`

const SERVER = `export const effects = { mail() { throw new RangeError('no postage') } }
export function fetch(request) {
  const { pathname } = new URL(request.url)
  if (pathname === '/api/crash') setTimeout(() => { throw new Error('outside') })
  if (pathname.startsWith('/api/throw')) throw new TypeError('bad route')
  return new Response('', { status: Number(pathname.slice(5)) || 200 })
}
`

const PRINT = `console.log('got', JSON.stringify({ ...failure, error: failure.error.stack }))`

/** Starts a node whose `onFailure` prints each failure, and then runs `more`. */
async function nodeWith(t, more, flags = []) {
  const hook = `export async function onFailure(failure) { ${PRINT}; ${more} }`
  const programs = new Programs(t, { 'app.js': APP, 'server.js': SERVER + hook })
  const node = await programs.node(['--server', 'server.js', '--guests', ...flags], BY_NODE)
  await programs.until(() => node.log.includes('passes failures to onFailure'))
  const received = () => [...node.log.matchAll(/: got (.*)\n/g)].map(([, json]) => JSON.parse(json))
  async function reportOf(type) {
    await programs.until(() => received().some((it) => it.type === type))
    return received().find((it) => it.type === type)
  }
  return { programs, node, received, reportOf, client: programs.connect(node.users) }
}

const errorOf = (promise) => promise.then(assert.fail, (error) => error)
const messageOf = (thrown) => describeThrown(thrown).message

describe('onFailure', { concurrency: 2 }, () => {
  test('routes, effects and crashes are reported with their stacks', async (t) => {
    const operator = `127.0.0.1:${await freePort()}`
    const { node, client, reportOf } = await nodeWith(t, '', ['--http', operator])
    await client.room('shop').perform('send')
    const effect = await reportOf('effect')
    assert.deepEqual([effect.function, effect.room, effect.node], ['mail', 'shop', 'a'])
    assert.match(effect.error, /^RangeError: no postage\n {4}at .*\(\.\/server\.js:1:\d+\)$/)

    const thrown = await client.fetch('/api/throw/invented?key=secret')
    const route = await reportOf('route')
    assert.deepEqual(
      [route.id, route.function, route.caller],
      [thrown.headers.get('conflux-failure'), '/api/', client.caller],
    )
    assert.match(route.error, /^TypeError: bad route \(GET \/api\/throw\/invented\)\n.*server\.js:5:/)

    const hasId = async (status) =>
      (await fetch(`${node.users}/api/${status}`)).headers.has('conflux-failure')
    assert.deepEqual([await hasId(200), await hasId(403), await hasId(503)], [false, false, true])
    const { functions } = await (await fetch(`http://${operator}/inspect/functions`)).json()
    const routes = functions.filter(({ type }) => type === 'route')
    assert.deepEqual(
      routes.map((it) => [it.function, it.done, it.rejected, it.failed]),
      [['/api/', 1, 1, 2]],
    )

    await fetch(`${node.users}/api/crash`)
    const crash = await reportOf('trouble')
    assert.equal(crash.function, 'server')
    assert.match(crash.error, /^Error: outside\n.*server\.js:4:/)
  })

  test('its errors are only printed, and a call that hangs delays no other', async (t) => {
    const more = `if (failure.type === 'route') await new Promise(() => {})
      Promise.reject(new Error('not awaited')); throw new Error('awaited')`
    const { programs, node, client, received } = await nodeWith(t, more)
    await client.fetch('/api/throw')
    await errorOf(client.room('shop').perform('buy'))
    await programs.until(() => node.log.match(/onFailure failed: Error: (?:not )?awaited/g)?.length === 2)
    assert.deepEqual(
      received().map(({ type }) => type),
      ['route', 'mutation'],
    )
    assert.doesNotMatch(node.log, /is down/)
  })

  test('a hook that ends its process gets no report twice, and causes no loop', async (t) => {
    const { programs, node, client, received } = await nodeWith(t, 'process.exit(1)')
    const first = await errorOf(client.room('shop').perform('buy'))
    await programs.until(() => node.log.match(/passes failures to onFailure/g).length === 3)
    const second = await errorOf(client.room('shop').perform('buy'))
    await programs.until(() => received().length >= 3)
    assert.deepEqual(
      received()
        .slice(0, 3)
        .map(({ id, type }) => (type === 'trouble' ? type : id)),
      [first.id, 'trouble', second.id],
    )
  })

  test('a node that shuts down waits for a slow call', async (t) => {
    const more = `await new Promise((resolve) => setTimeout(resolve, 600)); console.log('sent')`
    const { programs, node, client } = await nodeWith(t, more)
    await errorOf(client.room('shop').perform('buy'))
    client.close()
    node.kill('SIGTERM')
    await programs.until(() => node.log.includes('a: exiting'))
    assert.match(node.log, /server\.js: sent/)
  })

  test("under dev, the manual's example gets the report from the leader", async (t) => {
    const example = blockOf(manualPage('reference/failures.md').split('## `onFailure`\n')[1], 'js')
    const programs = new Programs(t, { 'app.js': APP, 'server.js': example })
    const flags = ['--nodes', '3', '--server', 'server.js', '--users', '127.0.0.1:0', '--devtools', 'off']
    const dev = await programs.serving(['dev', 'app.js', ...flags], BY_NODE)
    const { id } = await errorOf(programs.connect(dev.users).room('shop').perform('buy'))
    await programs.until(() => dev.log.includes(`${id}: the mutation buy failed`))
  })

  test('a test has the report when its call throws', async (t) => {
    const programs = new Programs(t, { 'app.js': APP })
    const failures = []
    const server = { onFailure: (failure) => failures.push(failure) }
    await using app = await start(path.join(programs.directory, 'app.js'), { server })
    await errorOf(app.as('anna').room('shop').perform('buy'))
    const [{ type, room, caller, error }] = failures
    assert.deepEqual([failures.length, type, room, caller], [1, 'mutation', 'shop', 'anna'])
    assert.match(error.stack, /app\.js:3:/)
  })

  test('a node inside Node delivers its reports before it closes', async (t) => {
    const failures = []
    const node = conflux({
      initialState: {},
      mutations: {
        buy({ state }) {
          state.cart.count += 1
        },
      },
      server: { onFailure: (failure) => failures.push(failure) },
      id: 'a',
      clusterSize: 1,
      channel: { name: 'memory', channelName: t.name },
    })
    await errorOf(node.perform('buy', []))
    await node.close()
    assert.deepEqual(
      failures.map((it) => [it.function, it.error instanceof Error]),
      [['buy', true]],
    )
  })
})

test('the lines of a message never become frames', () => {
  const thrown = describeThrown(
    new Error('no user\n    at invented (/invented.js:1:1)', { cause: new TypeError('why') }),
  )
  assert.match(thrown.message, /; caused by TypeError: why$/)
  assert.match(thrown.stack, /^[^\n]*failure-hook\.test\.mjs:\d+:\d+\)$/)
  const frames = errorOfReport(thrown).stack.split('\n').slice(1)
  assert.equal(frames.length, 1)
  assert.match(placeOf(new Error('no user\n    at invented (/invented.js:1:1)')), /failure-hook\.test\.mjs/)
})

test('a report describes thrown objects, and causes of any type', () => {
  assert.match(
    messageOf({ message: 'declined', card: '4242' }),
    /^threw an object with the message "declined",/,
  )
  assert.match(messageOf({ code: 402, card: '4242' }), /^threw an object with the keys code, card,/)
  assert.equal(messageOf(new Error('no', { cause: 'why' })), 'Error: no; caused by why')
  assert.equal(
    messageOf(new TypeError('fetch failed', { cause: new AggregateError([new Error('refused')]) })),
    'TypeError: fetch failed; caused by AggregateError; caused by Error: refused',
  )
  const endless = new Error('again')
  endless.cause = endless
  assert.equal(messageOf(endless).split('; caused by ').length, 4)
})

test("a container's report becomes an error with its own name", () => {
  const error = errorOfReport({ message: 'buy: TypeError: no cart', stack: 'buy (src/app.ts:3)' })
  assert.equal(error.stack, 'TypeError: no cart\n    at buy (./src/app.ts:3:1)')
  for (const [message, head] of [
    ['buy: PaymentDeclined: no funds', 'PaymentDeclined: no funds'],
    ['Buy: TypeError: no cart', 'TypeError: no cart'],
    ['room "stock/a:7": take: TypeError: no cart', 'TypeError: no cart'],
  ])
    assert.equal(errorOfReport({ message, stack: null }).stack, head)
})

test('a value whose properties throw is still described', () => {
  const { proxy, revoke } = Proxy.revocable({}, {})
  revoke()
  assert.deepEqual(describeThrown(proxy), { message: 'threw a value that cannot be read', stack: null })
})
