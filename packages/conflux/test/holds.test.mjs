// The clients while `conflux rooms --hold` holds a room of a real node, and the HTTP clients against scripted refusals.
import assert from 'node:assert/strict'
import http from 'node:http'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { connect as connectStore } from 'conflux/client'
import { freePort } from 'conflux/testing'
import { connect as connectHttp } from 'conflux/users/http'
import { keyValue, offline } from 'conflux/users/offline'
import { provide } from 'conflux/yjs'
import { WebSocket } from 'ws'
import * as Y from 'yjs'
import createClient from '../browser/client.js'
import { BY_NODE, Programs, blockOf, manualPage } from './programs.mjs'

const LISTS = `
export const rooms = true
export const initialState = { items: [] }
export const mutations = {
  add({ state }, item) { state.items.push(item) },
  forward({ also }, room, item) { also(room, 'add', [item]) },
}
export const views = { items: ({ state }) => state.items }
`

/** Starts a node. Its `hold` resolves with the fields that an error has for that hold. */
async function start(t, { app = LISTS, flags = [] } = {}) {
  const programs = new Programs(t, { 'app.js': app, 'package.json': '{"type":"module"}' })
  programs.link('conflux', 'yjs')
  const operators = `127.0.0.1:${await freePort()}`
  const { users } = await programs.node(['--guests', '--http', operators, ...flags], BY_NODE)
  const rooms = (...args) => programs.run('rooms', '--at', operators, ...args)
  const hold = (prefix) => {
    rooms('--hold', '--prefix', prefix)
    const [id] = rooms('--holds').match(/\b[0-9a-f]{8}\b/)
    return { reason: 'held', hold: id }
  }
  const release = (held) => rooms('--release', held.hold)
  return { programs, users, operators, hold, release }
}

const refusalBy = (held) => ({ code: 'never_proposed', message: new RegExp(`hold ${held.hold}`), ...held })

function withOutbox() {
  const texts = new Map()
  const storage = keyValue({
    getItem: (key) => texts.get(key) ?? null,
    setItem: (key, text) => void texts.set(key, text),
    removeItem: (key) => void texts.delete(key),
  })
  return { offline: offline({ storage, user: () => null, methods: { add: {} } }) }
}

test('the calls of a page for a held room fail, and its others run in order', async (t) => {
  const { programs, users, hold, release } = await start(t)
  const client = programs.connect(users)
  const [acme, free] = [client.room('acme'), client.room('free')]
  const held = hold('acme')
  await Promise.all([
    free.perform('add', [1]),
    assert.rejects(acme.perform('add', ['lost']), refusalBy(held)),
    free.perform('add', [2]),
    assert.rejects(free.perform('forward', ['acme', 'lost']), refusalBy(held)),
    free.perform('add', [3]),
  ])
  assert.deepEqual(await free.query('items'), [1, 2, 3])

  release(held)
  await acme.perform('add', ['kept'])
  assert.deepEqual(await acme.query('items'), ['kept'])
})

test('a page with a held call in its outbox works in other rooms', async (t) => {
  const { programs, users, hold, release } = await start(t)
  const client = programs.connect(users, withOutbox())
  const [acme, behind, free] = ['acme', 'behind', 'free'].map((name) => client.room(name))
  const view = free.view('items')
  await view.ready()
  const held = hold('acme')
  await acme.enqueue('add', [1])
  await behind.enqueue('add', [2])
  await free.perform('add', [3])
  assert.deepEqual([view.get(), await free.query('items'), await behind.query('items')], [[3], [3], []])
  const [{ room, method, obstacle }] = client.outbox.waiting
  assert.deepEqual([room, method, obstacle], ['acme', 'add', held])
  await assert.rejects(behind.perform('add', ['lost']), refusalBy(held))

  release(held)
  await programs.until(() => client.outbox.waiting.length === 0)
  assert.deepEqual([await acme.query('items'), await behind.query('items')], [[1], [2]])
  assert.deepEqual(client.outbox.failed, [])
})

test("a node names the hold of an outbox's call that is older than the request ids", async (t) => {
  const { programs, users, hold, release } = await start(t, { flags: ['--request-id-time', '1s'] })
  const client = programs.connect(users, withOutbox())
  const acme = client.room('acme')
  await client.room('free').perform('add', [1])
  const held = hold('acme')
  await acme.enqueue('add', [2])
  // Request ids expire after a second, and nothing reports when they have.
  await sleep(3000)
  const error = await acme.perform('add', ['lost'], { timeout: 10_000 }).catch((thrown) => thrown)

  release(held)
  assert.deepEqual(await acme.query('items'), [2])
  assert.deepEqual([error.code, error.reason, error.hold], ['never_proposed', held.reason, held.hold])
})

test("a web server's call for a held room names the hold", async (t) => {
  const { users, hold } = await start(t)
  const client = connectHttp(users, { guest: 'g'.repeat(32) })
  const held = hold('acme')
  await assert.rejects(client.room('acme').perform('add', [1]), refusalBy(held))
})

for (const [transport, Socket] of [
  ['socket', WebSocket],
  ['HTTP', null],
]) {
  test(`a store's call for a held room names the hold (${transport})`, async (t) => {
    const { operators, hold, release } = await start(t)
    const store = connectStore(`http://${operators}`, { WebSocket: Socket, room: 'acme' })
    t.after(() => store.close())
    await store.ready()
    const held = hold('acme')
    await assert.rejects(store.perform('add', ['lost']), refusalBy(held))
    release(held)
    await store.perform('add', ['kept'])
    assert.deepEqual(store.getState().items, ['kept'])
  })
}

test('an HTTP client ends at an obstacle, unless an overload follows a lost answer', async (t) => {
  const held = { reason: 'held', hold: 'a1b2c3d4' }
  const overloaded = { reason: 'overloaded' }
  const lost = { code: 'unknown' }
  let errors = []
  const server = http.createServer((request, response) => {
    if (request.url === '/time') return response.end('{}')
    const error = { code: 'never_proposed', message: 'no', ...errors.shift() }
    response.writeHead(error.code === 'unknown' ? 504 : 503).end(JSON.stringify({ error }))
  })
  const url = `http://127.0.0.1:${await new Programs(t).listen(server)}`
  for (const client of [connectHttp(url, { guest: 'g'.repeat(32) }), createClient(url)]) {
    for (const [answers, code] of [
      [[held], 'never_proposed'],
      [[overloaded], 'never_proposed'],
      [[lost, overloaded, held], 'unknown'],
    ]) {
      errors = [...answers]
      await assert.rejects(client.perform('add', []), { code, ...answers.at(-1) })
    }
  }
})

test('a Yjs provider reports a hold, and saves its edits after the release', async (t) => {
  const { programs, users, hold, release } = await start(t, {
    app: blockOf(manualPage('guide/texts.md'), 'js'),
  })
  const client = programs.connect(users)
  await client.ready()
  const room = client.room('doc/1')
  await room.perform('share', [client.caller, 'write'])
  const errors = []
  const [doc, copy] = [new Y.Doc(), new Y.Doc()]
  const provider = provide(room, doc, { onError: (error) => errors.push(error) })
  t.after(provider.close)
  await programs.until(() => provider.synced && provider.isSaved())

  const held = hold('doc/')
  doc.getText('code').insert(0, 'one')
  await assert.rejects(provider.saveVersion('first'), refusalBy(held))
  doc.getText('code').insert(3, ' two')
  await programs.until(() => errors.length >= 2)
  assert.deepEqual([errors[0].hold, provider.status(), provider.isSaved()], [held.hold, 'ready', false])

  release(held)
  t.after(provide(room, copy).close)
  await programs.until(() => copy.getText('code').toString() === 'one two' && provider.isSaved())
})
