// The users' port in the field: slow pages, many views, failures, deploys, TLS and proxies.
import assert from 'node:assert/strict'
import { createHmac, randomBytes } from 'node:crypto'
import { once } from 'node:events'
import http from 'node:http'
import https from 'node:https'
import net from 'node:net'
import path from 'node:path'
import { describe, test } from 'node:test'
import { setImmediate as settle } from 'node:timers/promises'
import { WebSocket } from 'ws'
import { cluster } from './cluster.js'
import { Programs } from './programs.mjs'

const APP = `export const rooms = true
export const initialState = { count: 0, text: '', outbox: {} }
export const methods = {
  crash: ({ state }) => state.secret.name,
  loop() { for (;;); },
  add: (_, text = '') => ({ text }),
  mail: ({ uuid }) => ({ mail: uuid() }),
}
export const internal = { sent: (_, id) => ({ sent: id }) }
export const effects = (state) => state.outbox
export const views = {
  broken: ({ state }) => state.secret.name,
  count: ({ state }) => state.count,
  text: ({ state }, times = 1) => state.text.repeat(times),
  echo: (_, value) => value,
}
export function reduce(state, { text = '', mail, sent }) {
  state.count += 1
  state.text += text
  if (mail) state.outbox[mail] = { run: 'mail', args: {}, method: 'sent' }
  if (sent) delete state.outbox[sent]
}
`
const NATIVE = {
  initialState: 0,
  methods: { crash: ({ state }) => state.secret.name },
  views: { all: () => 0 },
  reduce: (state) => state,
}
const UNLIMITED = ['--guests', '--user-rate', '100000', '--address-rate', '100000']

/** Returns a class of sockets that records frames. While `link.isHeld`, the page gets none until `link.deliver`. */
function tapped(change = (text) => text) {
  const link = {
    received: [],
    held: [],
    isHeld: false,
    sockets: 0,
    deliver: () => link.held.splice(0).forEach((run) => run()),
  }
  link.WebSocket = class extends WebSocket {
    number = ++link.sockets

    send(text) {
      super.send(change(text))
    }

    emit(type, data, isBinary) {
      if (type === 'message')
        link.received.push(isBinary ? { type: 'binary', bytes: data.byteLength } : JSON.parse(data))
      return type === 'message' && link.isHeld
        ? link.held.push(() => super.emit(type, data, isBinary))
        : super.emit(type, data, isBinary)
    }
  }
  link.count = (type) => link.received.filter((message) => message.type === type).length
  return link
}

const errorOf = (promise) =>
  promise.then(
    () => assert.fail('it succeeded'),
    (error) => error,
  )

describe("the users' port", { concurrency: 2 }, () => {
  test('a page that has not taken an update gets only the newest state after it', async (t) => {
    const programs = new Programs(t, { 'app.js': APP })
    const link = tapped()
    const { users } = await programs.node(UNLIMITED)
    const slow = programs.connect(users, { WebSocket: link.WebSocket })
    const other = programs.connect(users).room('a')
    await slow.ready()
    link.isHeld = true
    const count = slow.room('a').view('count')
    const shown = []
    count.subscribe(() => shown.push(count.get()))
    await programs.until(() => link.count('update') === 1)
    for (let i = 0; i < 20; i++) await other.perform('add')
    link.isHeld = false
    link.deliver()
    await programs.until(() => count.get() === 20)
    assert.deepEqual(shown, [0, 20])
  })

  test('a large view arrives in confirmed parts, compressed if the page can read that', async (t) => {
    const programs = new Programs(t, { 'app.js': APP })
    const { users } = await programs.node(UNLIMITED)
    const text = `${randomBytes(20_000).toString('hex')}${'😀"é'.repeat(2000)}`
    await programs.connect(users).room('a').perform('add', [text])
    for (const [type, link] of [
      ['binary', tapped()],
      ['part', tapped((hello) => hello.replace(',"deflate"', ''))],
    ]) {
      const client = programs.connect(users, { WebSocket: link.WebSocket })
      await client.ready()
      await programs.until(() => link.count('ping') > 0)
      link.isHeld = true
      const view = client.room('a').view('text', [10])
      await programs.until(() => link.count(type) >= 2)
      await programs.connect(users).room('b').perform('add')
      assert.ok(link.count(type) <= 4, `${link.count(type)} parts are unconfirmed`)
      link.isHeld = false
      link.deliver()
      assert.equal(await view.ready(), text.repeat(10))
      assert.ok(
        link.sockets === 1 && (type === 'part' || link.count(type) < 35),
        `${link.count(type)} parts on ${link.sockets} sockets`,
      )
    }
    const old = tapped((hello) => hello.replace(/,"features":.*]/, ''))
    assert.equal(
      await programs.connect(users, { WebSocket: old.WebSocket }).room('a').view('text', [10]).ready(),
      text.repeat(10),
    )
    assert.equal(old.count('end'), 0)
  })

  test('1,000 views that keep changing stay within the default rate', async (t) => {
    const programs = new Programs(t, { 'app.js': APP })
    const node = await programs.node(['--guests'])
    const client = programs.connect(node.users)
    await client.ready()
    let views = []
    for (let frame = 1; frame <= 60; frame++) {
      views.forEach((view) => view.close())
      views = Array.from({ length: 1000 }, (_, row) => client.room(`room ${row}`).view('echo', [frame * row]))
      await (frame % 3 === 0 ? client.room('a').perform('add') : settle())
    }
    assert.deepEqual(
      await Promise.all(views.map((view) => view.ready())),
      views.map((_, row) => 60 * row),
    )
    assert.doesNotMatch(node.log, /user_rate/)
  })

  for (const audit of [[], ['--audit']]) {
    test(`each kind of failure has a reason that reveals no secret ${audit}`, async (t) => {
      const programs = new Programs(t, { 'app.js': APP })
      const link = tapped()
      const { users } = await programs.node([
        ...UNLIMITED,
        '--rooms-max',
        '2',
        '--room-bytes-max',
        '1000',
        ...audit,
      ])
      const client = programs.connect(users, { WebSocket: link.WebSocket })
      await client.room('a').perform('add', ['x'.repeat(100)])
      await programs.until(() =>
        client
          .room('full')
          .perform('add', ['x'.repeat(2000)])
          .then(
            () => false,
            (error) => error.reason === 'room_full',
          ),
      )
      for (const [room, method, reason] of [
        ['a', 'crash', undefined],
        ['third', 'add', 'too_many_rooms'],
        ...['sent', 'renamed'].flatMap((name) => [
          ['a', name, 'unknown_method'],
          ['full', name, 'unknown_method'],
          [undefined, name, 'room_required'],
        ]),
        [undefined, 'add', 'room_required'],
        ['a', 'loop', 'limit'],
      ]) {
        const error = await errorOf(client.perform(method, [], { room }))
        assert.deepEqual([error.code, error.reason], ['failed', reason], `${method} in ${room}`)
      }
      for (const [room, view, reason] of [
        ['a', 'broken', undefined],
        ['a', 'renamed', 'unknown_view'],
        [undefined, 'count', 'room_required'],
        ['a', 'text', 'limit'],
      ]) {
        assert.equal((await errorOf(client.view(view, [11_000], { room }).ready())).reason, reason, view)
      }
      assert.doesNotMatch(JSON.stringify(link.received), /"message"|app\.js/)
    })
  }

  test('in dev a page gets the real error, and is outdated only by a new page', async (t) => {
    const programs = new Programs(t, { 'app.js': APP, 'public/index.html': 'one' })
    const { users } = await programs.serving([
      'dev',
      'app.js',
      '--watch',
      '--devtools',
      'off',
      '--users',
      '127.0.0.1:0',
      '--www',
      'public',
      ...UNLIMITED,
    ])
    const client = programs.connect(users)
    assert.match((await errorOf(client.room('a').perform('crash'))).message, /TypeError.*app\.js:4/)
    assert.match((await errorOf(client.room('a').view('broken').ready())).at, /app\.js:12/)
    const count = client.room('a').view('count')
    await count.ready()
    assert.equal(client.isOutdated(), false)
    const changed = new Promise((resolve) =>
      count.subscribe(() => count.get() === 1 && resolve(client.isOutdated())),
    )
    programs.write({ 'app.js': APP.replace('=> state.count', '=> state.count + 1') })
    assert.equal(await changed, false)

    const second = programs.connect(users)
    await second.ready()
    programs.write({ 'public/index.html': 'two' })
    const third = programs.connect(users)
    await third.room('a').perform('add')
    await second.room('a').perform('add')
    assert.deepEqual([second.isOutdated(), third.isOutdated()], [true, false])
  })

  test('inside Node, errors are revealed only on request', async (t) => {
    const programs = new Programs(t)
    const [node] = cluster(NATIVE, ['a'])
    for (const revealErrors of [false, true]) {
      const client = programs.connect(
        `http://127.0.0.1:${(await node.listenForUsers({ guests: true, revealErrors })).port}`,
      )
      assert.equal((await errorOf(client.perform('crash'))).message.includes('TypeError'), revealErrors)
      assert.equal((await errorOf(client.room('a').perform('crash'))).reason, 'no_rooms')
    }
  })

  test('the port speaks TLS, and follows a renewed certificate', async (t) => {
    const programs = new Programs(t, { 'app.js': APP })
    for (const folder of ['old', 'new']) programs.run('tls', 'init', folder, '--names', 'localhost')
    const files = {
      cert: path.join(programs.directory, 'old/localhost.pem'),
      key: path.join(programs.directory, 'old/localhost-key.pem'),
    }
    const node = await programs.node([
      '--guests',
      '--users-cert',
      files.cert,
      '--users-key',
      files.key,
      '--origin',
      'capacitor://localhost',
    ])
    const inside = `https://127.0.0.1:${(await cluster(NATIVE, ['a'])[0].listenForUsers({ guests: true, tls: files })).port}`
    const trusting = (folder) => ({
      ca: programs.read(`${folder}/ca.pem`),
      servername: 'localhost',
      agent: false,
    })
    const areReady = async (folder) =>
      (
        await Promise.all(
          [node.users, inside].map(
            (address) =>
              new Promise((resolve) => {
                https
                  .get(`${address}/readyz`, trusting(folder), (response) =>
                    resolve(response.resume().statusCode),
                  )
                  .on('error', resolve)
              }),
          ),
        )
      ).every((status) => status === 200)
    class AppSocket extends WebSocket {
      constructor(url) {
        super(url, { ...trusting('old'), origin: 'capacitor://localhost' })
      }
    }
    const room = programs.connect(node.users, { WebSocket: AppSocket }).room('a')
    await room.perform('add')
    programs.write({ 'old/localhost.pem': programs.read('new/localhost.pem') })
    await programs.until(async () => node.log.includes('keeps its certificate') && (await areReady('old')))
    programs.write({ 'old/localhost-key.pem': programs.read('new/localhost-key.pem') })
    node.kill('SIGHUP')
    await programs.until(() => areReady('new'))
    await room.perform('add')
  })

  test('a webhook passes a proxy, trusts a private authority, and has a signature for each secret', async (t) => {
    const keys = [randomBytes(32), randomBytes(32)]
    const programs = new Programs(t, {
      'app.js': APP,
      secrets: keys.map((key) => `whsec_${key.toString('base64')}\r\n`).join(''),
    })
    programs.run('tls', 'init', '.', '--names', 'mail.invalid')
    const receiver = https.createServer({
      cert: programs.read('mail.invalid.pem'),
      key: programs.read('mail.invalid-key.pem'),
    })
    const port = await programs.listen(receiver)
    const proxy = http.createServer()
    const tunnel = once(proxy, 'connect')
    const received = once(receiver, 'request')
    proxy.on('connect', (_, socket) => {
      socket.on('error', () => {}).write('HTTP/1.1 200 OK\r\n\r\n')
      socket.pipe(net.connect(port, '127.0.0.1').on('error', () => {})).pipe(socket)
    })
    const env = {
      HTTPS_PROXY: `http://me:pw@127.0.0.1:${await programs.listen(proxy)}`,
      NO_PROXY: '',
      SSL_CERT_FILE: 'ca.pem',
    }
    const { users } = await programs.node(
      ['--guests', '--effect', 'mail=https://mail.invalid/hook', '--effect-secret-file', 'secrets'],
      env,
    )
    await programs.connect(users).room('a').perform('mail')
    const [[{ url, headers }], [request]] = await Promise.all([tunnel, received])
    assert.deepEqual([url, headers['proxy-authorization']], ['mail.invalid:443', `Basic ${btoa('me:pw')}`])
    const text = `${request.headers['webhook-id']}.${request.headers['webhook-timestamp']}.${Buffer.concat(await request.toArray())}`
    assert.equal(
      request.headers['webhook-signature'],
      keys.map((key) => `v1,${createHmac('sha256', key).update(text).digest('base64')}`).join(' '),
    )
  })
})
