// Server functions, signals and purges, on processes of the program and on nodes inside Node.
import assert from 'node:assert/strict'
import { createHash, randomBytes } from 'node:crypto'
import fs from 'node:fs'
import http from 'node:http'
import net from 'node:net'
import path from 'node:path'
import { describe, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import conflux from 'conflux'
import { filesWith, freePort } from 'conflux/testing'
import { APP, SERVER, load } from './chat.mjs'
import { BY_NODE, Programs } from './programs.mjs'
import { LOGIN, claimsOf, tokenOf } from './token.js'

const FILES = { 'app.js': APP, 'server.js': SERVER, key: LOGIN.secret }
const PAGE = 'https://app.example'
const SIGN_IN = [
  '--guests',
  '--issuer',
  `t=${LOGIN.url}`,
  '--audience',
  LOGIN.audience,
  '--issuer-key',
  'key',
]

const jsonOf = async (response) => (await response).json()
const valuesOf = (signals) => signals.get().map(({ value }) => value)

const allowed = ({ headers }) =>
  ['origin', 'methods', 'headers', 'credentials'].map((name) => headers.get(`access-control-allow-${name}`))

const answering = (text) => ({ 'text.ts': `export const text: string = ${text}` })

async function member(programs, address, name, options) {
  const client = programs.connect(address, { token: tokenOf(claimsOf(name)), ...options })
  await client.room('r').perform('join')
  return Object.assign(client.room('r'), { client })
}

const HOSTS = {
  async 'the program'(programs) {
    const operator = `127.0.0.1:${await freePort()}`
    const child = await programs.node(
      ['--server', 'server.js', '--http', operator, '--audit', '--origin', PAGE, ...SIGN_IN],
      { ...BY_NODE, GATE: path.join(programs.directory, 'gate') },
    )
    return { users: child.users, operator: `http://${operator}` }
  },
  async 'a node inside Node'(programs, t) {
    const server = await load(
      SERVER.replace('process.env.GATE', JSON.stringify(path.join(programs.directory, 'gate'))),
    )
    const node = conflux({
      ...(await load(APP)),
      server,
      id: 'a',
      clusterSize: 1,
      audit: true,
      check: false,
      channel: { name: 'memory', channelName: programs.directory },
    })
    t.after(() => node.close())
    const { port } = await node.listenForUsers({
      guests: true,
      origins: PAGE,
      issuer: `t=${LOGIN.url}`,
      audience: LOGIN.audience,
      issuerKey: path.join(programs.directory, 'key'),
    })
    return { users: `http://127.0.0.1:${port}`, operator: `http://127.0.0.1:${(await node.listen()).port}` }
  },
}

for (const [host, start] of Object.entries(HOSTS))
  test(`server functions and signals work in ${host}`, async (t) => {
    const programs = new Programs(t, FILES)
    const { users, operator } = await start(programs, t)
    const errors = []
    const [anna, ben] = await Promise.all(
      ['anna', 'ben'].map((name) =>
        member(programs, users, name, { onError: (error) => errors.push(error) }),
      ),
    )

    await t.test('only pages of the listed origins may read responses', async () => {
      const preflight = (origin) =>
        fetch(`${users}/api/throw`, {
          method: 'OPTIONS',
          headers: {
            origin,
            'access-control-request-method': 'PUT',
            'access-control-request-headers': 'authorization',
          },
        })
      assert.deepEqual(allowed(await preflight(PAGE)), [PAGE, 'PUT', 'authorization', 'true'])
      assert.deepEqual(allowed(await preflight('https://other.example')), [null, null, null, null])
      assert.equal(allowed(await fetch(`${users}/api/me`, { headers: { origin: PAGE } }))[0], PAGE)
      assert.equal(
        allowed(await fetch(`${users}/api/me`, { headers: { origin: 'https://other.example' } }))[0],
        null,
      )
    })

    await t.test('a response is cut off when its upload breaks', async () => {
      const socket = net.connect(new URL(users).port, '127.0.0.1')
      socket.write('POST /api/drip HTTP/1.1\r\nhost: x\r\ntransfer-encoding: chunked\r\n\r\n1\r\na\r\n')
      let response = ''
      socket
        .on('data', (part) => {
          response += part
        })
        .on('error', () => {})
      await programs.until(() => response.includes('drop'))
      socket.write('no length\r\n')
      await programs.until(() => socket.closed || response.endsWith('0\r\n\r\n'))
      socket.destroy()
      assert.doesNotMatch(response, /\r\n0\r\n\r\n$/)
    })

    await t.test('only a verified token sets the caller', async () => {
      const response = await anna.client.fetch('/api/me?x=1')
      assert.deepEqual(response.headers.getSetCookie(), ['a=1', 'b=2'])
      const { caller, claims, url } = await response.json()
      assert.deepEqual([caller, claims.sub, url], ['t:anna', 'anna', `${users}/api/me?x=1`])
      for (const headers of [
        {},
        { authorization: 'Bearer forged' },
        { authorization: 'Guest short' },
        { caller: 't:anna', 'x-conflux-caller': 't:anna' },
      ]) {
        assert.equal((await jsonOf(fetch(`${users}/p/me`, { headers }))).caller, null)
      }
      const forged = {
        authorization: `Bearer ${tokenOf(claimsOf('anna', { conflux_guest: 'guest:victim' }))}`,
      }
      assert.equal(
        (await jsonOf(fetch(`${users}/api/me`, { headers: forged }))).claims.conflux_guest,
        undefined,
      )
      const guest = programs.connect(users)
      await guest.ready()
      assert.equal((await jsonOf(guest.fetch('/api/me'))).caller, guest.caller)
      assert.equal((await fetch(`${users}/other`)).status, 404)
      const dots = await new Promise((resolve) => {
        http.get({ host: '127.0.0.1', port: new URL(users).port, path: '/api/big/%2E./hash' }, resolve)
      })
      assert.equal(dots.resume().statusCode, 400)
    })

    await t.test('client.fetch never goes out as the previous user of the page', async () => {
      let token = tokenOf(claimsOf('anna'))
      const client = programs.connect(users, { token: () => token })
      await client.ready()
      assert.equal((await jsonOf(client.fetch('/api/me'))).caller, 't:anna')
      token = null
      await assert.rejects(client.fetch('/api/me'), { code: 'unauthorized' })
      token = tokenOf(claimsOf('ben'))
      client.reconnect()
      assert.equal((await jsonOf(client.fetch('/api/me'))).caller, 't:ben')
    })

    await t.test('an odd value fails neither its attempt nor the process', async () => {
      t.mock.method(console, 'error', () => {})
      const carl = programs.connect(users, { token: tokenOf(claimsOf('carl')) }).room('odd')
      const results = carl.view('results')
      for (const kind of ['row', 'long']) await carl.perform('ask', [kind, null])
      await programs.until(() => results.get()?.length === 2)
      assert.deepEqual(
        results.get().find(({ result }) => result),
        { result: { at: '1970-01-01T00:00:00.000Z', text: '\ufffd', store: null } },
      )
      assert.match(results.get().find(({ error }) => error).error, /^x{100,4096}/)
    })

    await t.test('asUser has the rights of the user, and asOperator runs a request id once', async () => {
      assert.deepEqual(await jsonOf(anna.client.fetch('/api/note', { method: 'POST', body: 'héllo' })), {
        value: 'héllo',
      })
      const stranger = programs.connect(users, { token: tokenOf(claimsOf('eve')) })
      assert.deepEqual(await jsonOf(stranger.fetch('/api/note', { method: 'POST', body: 'x' })), {
        code: 'rejected',
        message: 'not a member',
        data: { code: 7 },
      })
      assert.match((await jsonOf(anna.client.fetch('/api/internal'))).message, /internal/)
      for (let nth = 0; nth < 2; nth++)
        assert.deepEqual(await jsonOf(fetch(`${users}/api/pay`)), { value: [{ amount: 5 }] })
    })

    await t.test('bodies stream unchanged, within the limit of their path', async () => {
      const body = randomBytes(5_000_000)
      const post = (to, sent = body) => fetch(users + to, { method: 'POST', body: sent, duplex: 'half' })
      assert.equal(
        await (await post('/api/big/hash')).text(),
        createHash('sha256').update(body).digest('hex'),
      )
      assert.ok(body.equals(Buffer.from(await (await post('/api/big/echo')).arrayBuffer())))
      const tooLarge = body.subarray(0, (1 << 20) + 1)
      for (const sent of [tooLarge, new Blob([tooLarge]).stream()])
        assert.equal(
          await post('/api/hash', sent).then(
            ({ status }) => status,
            () => 413,
          ),
          413,
        )
    })

    await t.test('a slow reader slows the function, and leaving cancels it', async () => {
      const response = await new Promise((resolve) => {
        http.get(`${users}/api/endless`, resolve)
      })
      for (let nth = 0; nth < 20; nth++) await fetch(`${users}/api/me`)
      response.destroy()
      // The stream is cancelled some time after the signal has aborted.
      const events = []
      await programs.until(async () => events.push(...(await jsonOf(fetch(`${users}/api/aborted`)))) === 2)
      const [first, sent] = events
      assert.equal(first, 'request')
      assert.ok(sent < 20_000_000, `${sent} bytes were produced`)
    })

    await t.test('an error reaches neither the client nor other requests', async () => {
      t.mock.method(console, 'error', () => {})
      for (const to of ['/api/throw', '/api/nothing', '/api/broken'])
        assert.deepEqual(await fetch(users + to).then(async (it) => [it.status, await it.text()]), [
          500,
          'Internal Server Error',
        ])
    })

    await t.test('effects publish, end, and are aborted at their timeout', async () => {
      const results = anna.view('results')
      const progress = ben.signals('progress')
      await anna.perform('ask', ['count', { to: 1000 }])
      await programs.until(() => progress.get()[0]?.value === 1000)
      assert.equal(progress.get()[0].caller, null)
      programs.write({ gate: '' })
      await programs.until(() => results.get().length === 2 && progress.get().length === 0)
      await anna.perform('ask', ['slow', null])
      await programs.until(() => results.get().length === 3)
      await anna.perform('ask', ['refuse', null])
      await programs.until(() => results.get().length === 4)
      assert.deepEqual(
        [results.get()[1].result.room, ...results.get().slice(2)],
        ['r', { result: ['effect'] }, { error: 'no credit' }],
      )
      assert.match((await jsonOf(fetch(`${users}/api/publish?name=typo`))).message, /no signal "typo"/)
      await fetch(`${users}/api/publish?name=progress`)
      await programs.until(() => progress.get()[0]?.value === 'hello')
    })

    await t.test('signals reach only the audience, and end with their time or page', async () => {
      const eve = programs
        .connect(users, { token: tokenOf(claimsOf('eve')), onError: (error) => errors.push(error) })
        .room('r')
      const cursors = ben.signals('cursor')
      const spied = eve.signals('cursor')
      await assert.rejects(spied.ready(), { code: 'rejected' })
      await assert.rejects(ben.signals('typo').ready(), { reason: 'unknown_signal' })
      eve.signal('cursor', [1])
      for (let x = 0; x <= 500; x++) anna.signal('cursor', [{ x }], { ttl: 60_000 })
      await programs.until(() => cursors.get()[0]?.value.x === 500 && errors.length === 1)
      assert.deepEqual(
        [cursors.get().map(({ caller }) => caller), spied.get(), errors[0].message],
        [['t:anna'], [], 'not a member'],
      )
      const log = await jsonOf(fetch(`${operator}/inspect/log?search=cursor`))
      const { signals, events } = await jsonOf(fetch(`${operator}/inspect/activity`))
      assert.deepEqual([log.calls, signals.find(({ name }) => name === 'cursor').value], [[], { x: 500 }])
      for (const text of ['GET /api/me 200', 'refuse in r, attempt 1: no credit'])
        assert.ok(
          events.some((event) => event.text === text),
          text,
        )
      await ben.perform('leave')
      assert.deepEqual([cursors.status(), cursors.get()], ['refused', []])
      await ben.perform('join')
      assert.deepEqual(valuesOf(cursors), [{ x: 500 }])
      anna.signal('cursor', ['x'.repeat(4095)])
      await programs.until(() => errors[1]?.reason === 'limit')
      anna.signal('cursor', [2], { ttl: 1000 })
      await programs.until(() => cursors.get().length === 0)
      anna.signal('cursor', [3], { ttl: 60_000 })
      await programs.until(() => valuesOf(cursors)[0] === 3)
      const closed = Date.now()
      anna.client.close()
      await programs.until(() => cursors.get().length === 0)
      assert.ok(Date.now() - closed < 50_000)
    })

    await t.test('the log of calls has their console and duration', async () => {
      const { calls } = await jsonOf(fetch(`${operator}/inspect/log?method=note`))
      assert.deepEqual(
        calls.map((call) => [
          call.console.length,
          /^noting.*t:(anna|eve)/.test(call.console[0]),
          typeof call.duration_us,
        ]),
        [
          [1, true, 'number'],
          [1, true, 'number'],
        ],
      )
    })
  })

describe('the process of --server', { concurrency: true }, () => {
  test('one that crashes, leaks, hangs or floods costs no call and no socket', async (t) => {
    const programs = new Programs(t, FILES)
    const operator = `127.0.0.1:${await freePort()}`
    const child = await programs.node(
      ['--server', 'server.js', '--server-memory', '256', '--http', operator, ...SIGN_IN],
      BY_NODE,
    )
    const anna = await member(programs, child.users, 'anna')
    const statuses = []
    anna.client.subscribe(() => statuses.push(anna.client.status()))
    const pid = () => programs.until(() => jsonOf(fetch(`${child.users}/api/me`)).then((me) => me.pid))
    for (const [fault, reason] of [
      ['crash', /ended with exit status: 3/],
      ['leak', /--server-memory is 256/],
      ['hang', /stopped answering/],
    ]) {
      const before = await pid()
      const answer = fetch(`${child.users}/api/${fault}`)
      await anna.perform('note', [fault])
      assert.equal((await answer).status, 502)
      assert.notEqual(await pid(), before)
      assert.match(child.log, reason)
      assert.throws(() => process.kill(before, 0), { code: 'ESRCH' })
    }
    await fetch(`${child.users}/api/flood`)
    await anna.perform('note', ['flood'])
    await fetch(`${child.users}/api/throw`)
    // The count of the omitted lines precedes the next line.
    await programs.until(() =>
      fetch(`${child.users}/api/print`).then(
        () => /lines were omitted/.test(child.log) && /the secret plan/.test(child.log),
      ),
    )
    assert.ok(child.log.split('\n').length < 10_000 && !child.log.includes('\u001b[2J'))
    assert.match(programs.run('status', '--at', operator), /a: server.js is running, crashes: 3/)
    assert.deepEqual(statuses, [])

    const last = await pid()
    fetch(`${child.users}/api/hang`).catch(() => {})
    await anna.perform('note', ['last'])
    await child.stop('SIGKILL')
    await programs.until(() => !fs.existsSync(`/proc/${last}/fd/1`))
  })

  test('it is refused without Node, with a broken file, and inside --www', (t) => {
    const programs = new Programs(t, {
      ...FILES,
      'broken.ts': 'export const = 1',
      'public/server.js': SERVER,
    })
    const refusal = async (flags, env) => {
      const child = programs.start(
        ['dev', 'app.js', '--devtools', 'off', '--users', '127.0.0.1:0', ...flags],
        { env },
      )
      await programs.until(() => child.status !== null)
      assert.equal(child.status, 2, child.log)
      return child.log
    }
    return Promise.all([
      refusal(['--server', 'server.js']).then((log) => assert.match(log, /run in Node.*npx conflux/)),
      refusal(['--server', 'broken.ts'], BY_NODE).then((log) => assert.match(log, /broken.ts:1: /)),
      refusal(['--server', 'public/server.js', '--www', 'public'], BY_NODE).then((log) =>
        assert.match(log, /is public/),
      ),
    ])
  })

  test('an imported file keeps its place, and SIGTERM leaves the process to its node', async (t) => {
    const place = 'export const place: string = `${process.pid} ${import.meta.url}`'
    const programs = new Programs(t, {
      ...FILES,
      'sub/place.ts': place,
      'server.js': "import { place } from './sub/place.ts'\nexport const fetch = () => new Response(place)",
    })
    const { users } = await programs.node(['--server', 'server.js', '--guests'], BY_NODE)
    const ask = async () => (await fetch(`${users}/api/`)).text()
    const first = await programs.until(async () => /^\d+ file:.*\/sub\/place.ts$/.exec(await ask())?.[0])
    process.kill(Number.parseInt(first), 'SIGTERM')
    assert.equal(await ask(), first)
  })

  test('files of --www precede the prefix /, and V8 knows --server-memory', async (t) => {
    const server =
      "import v8 from 'node:v8'\nexport const routes = { '/': {} }, fetch = () => Response.json(v8.getHeapStatistics().heap_size_limit >> 20)"
    const programs = new Programs(t, {
      ...FILES,
      'server.js': server,
      'www/index.html': 'index',
      'www/assets/a.js': 'script',
      'www/api/a.js': 'hidden',
    })
    const { users } = await programs.node(
      ['--server', 'server.js', '--server-memory', '400', '--www', 'www', '--guests'],
      BY_NODE,
    )
    await programs.until(async () => (await fetch(`${users}/readyz`)).ok)
    const [script, ...limits] = await Promise.all(
      ['/assets/a.js', '/', '/assets', '/assets/b.js', '/api/a.js'].map(async (to) =>
        (await fetch(users + to)).text(),
      ),
    )
    assert.equal(script, 'script')
    for (const limit of limits) assert.ok(limit >= 300 && limit < 500, limit)
  })

  test('a signal that reaches the program twice through the package is no impatience', async (t) => {
    const programs = new Programs(t, FILES)
    const child = await programs.node(['--guests'], BY_NODE)
    // A request that is under way delays the end.
    const socket = net.connect(new URL(child.users).port, '127.0.0.1').on('error', () => {})
    await new Promise((resolve) => {
      socket.write('GET /healthz HTTP/1.1\r\n', resolve)
    })
    await programs.connect(child.users).room('r').perform('join')
    child.kill('SIGTERM')
    await programs.until(() =>
      fetch(`${child.users}/healthz`).then(
        () => false,
        () => true,
      ),
    )
    child.kill('SIGTERM')
    socket.destroy()
    await programs.until(() => child.log.includes('a: exiting'))
    assert.doesNotMatch(child.log, /exiting immediately/)
  })

  test('a node is not ready until its server has loaded', async (t) => {
    const programs = new Programs(t, { ...FILES, 'server.js': "import 'missing'" })
    const child = await programs.node(['--server', 'server.js', '--guests'], BY_NODE)
    await programs.connect(child.users).room('r').perform('join')
    await programs.until(() => /cannot be loaded.*missing/.test(child.log))
    assert.equal((await fetch(`${child.users}/readyz`)).status, 503)
    programs.write({
      'server.js': `${SERVER}\nexport const route = {}`.replace('const routes', 'const unused'),
    })
    await programs.until(
      async () =>
        (await fetch(`${child.users}/readyz`)).ok &&
        /"route" has no effect. Did you mean "routes"/.test(child.log),
    )
  })

  test('dev --watch loads each edit, and shows an error until the next one', async (t) => {
    const programs = new Programs(t, {
      ...FILES,
      ...answering("'one'"),
      'server.ts':
        "import { text } from './text.ts'\nexport default { routes: { '/p/': {} }, fetch: () => new Response(text) }",
    })
    const { users } = await programs.serving(
      [
        'dev',
        'app.js',
        '--nodes',
        '1',
        '--watch',
        '--server',
        'server.ts',
        '--devtools',
        'off',
        '--users',
        '127.0.0.1:0',
      ],
      BY_NODE,
    )
    const answers = (shown) =>
      programs.until(async () => shown.test(await (await fetch(`${users}/p/`)).text()))
    for (const [text, shown] of [
      ["'one'", /^one$/],
      ["'two", /cannot be loaded: text.ts:1/],
      ['missing', /missing is not defined/],
      ["'three'", /^three$/],
    ]) {
      programs.write(answering(text))
      await answers(shown)
    }

    // The missing file appears in a folder that has no watched file.
    programs.write({ 'lib/other.ts': '', 'text.ts': "export { text } from './lib/mail.ts'" })
    await answers(/Could not resolve/)
    programs.write({ 'lib/mail.ts': "export const text = 'four'" })
    await answers(/^four$/)
  })
})

async function cluster(programs, flags = []) {
  const ids = ['a', 'b', 'c']
  const [listen, operator] = await Promise.all(
    [0, 1].map(() => Promise.all(ids.map(async () => `127.0.0.1:${await freePort()}`))),
  )
  const start = (nth) =>
    programs.serving(
      [
        'node',
        'app.js',
        '--id',
        ids[nth],
        '--cluster-size',
        '3',
        '--listen',
        `tcp://${listen[nth]}`,
        '--peers',
        ids
          .map((id, its) => `${id}=${listen[its]}`)
          .toSpliced(nth, 1)
          .join(),
        '--http',
        operator[nth],
        '--users',
        '127.0.0.1:0',
        '--data',
        ids[nth],
        '--audit',
        '--history',
        '1d',
        ...SIGN_IN,
        ...flags,
      ],
      BY_NODE,
    )
  return { nodes: await Promise.all([0, 1, 2].map(start)), operator, start }
}

describe('three processes', { concurrency: true }, () => {
  test('signals cross nodes, and a purge reaches a member that was down', async (t) => {
    const programs = new Programs(t, FILES)
    const { nodes, operator, start } = await cluster(programs)
    const [anna, carl] = await Promise.all([
      member(programs, nodes[0].users, 'anna'),
      member(programs, nodes[2].users, 'carl'),
    ])
    carl.signal('cursor', ['a-cursor'], { ttl: 60_000 })
    const cursors = anna.signals('cursor')
    await programs.until(() => valuesOf(cursors)[0] === 'a-cursor')
    const note = () =>
      programs.run(
        'perform',
        '--at',
        operator[0],
        '--room',
        'r',
        '--as',
        't:anna',
        '--request-id',
        'once',
        'note',
        '"erase-me"',
      )
    note()
    await anna.perform('leave')
    await programs.until(() =>
      filesWith(programs.directory, 'erase-me').some((file) => file.startsWith('c/history')),
    )
    await nodes[2].stop('SIGKILL')
    await anna.perform('join')
    await programs.until(() => cursors.status() === 'ready' && cursors.get().length === 0)
    assert.deepEqual(filesWith(programs.directory, 'a-cursor'), [])

    programs.write({ 'a/incident-0000000000000001': 'old' })
    assert.throws(() => programs.run('purge', '--at', operator[1]), {
      status: 1,
      stdout: /^a: purged\na: left .*incident-0+1.*\nb: purged\nc: not purged yet: it is down/,
    })
    programs.run('backup', '--at', operator[0], 'backup')
    assert.deepEqual([...new Set(filesWith(programs.directory, 'erase-me').map((file) => file[0]))], ['c'])
    assert.doesNotMatch(programs.run('log', '--at', operator[0]), /erase-me/)
    await start(2)
    await programs.until(() => filesWith(programs.directory, 'erase-me').length === 0)
    assert.throws(note, { status: 4, stderr: /no longer known/ })
    assert.equal(await anna.query('note'), null)

    await anna.perform('note', ['keep-me'])
    await nodes[0].stop('SIGTERM')
    await start(0)
    await programs.until(() => programs.run('log', '--at', operator[0]).includes('keep-me'))
  })

  test('an attempt is aborted when its node stops leading, and the next leader repeats it', async (t) => {
    const effects =
      "export const effects = { wait: (_, { signal }) => new Promise(() => { console.log('begun'); signal.onabort = () => console.log('aborted') }) }"
    const programs = new Programs(t, { ...FILES, 'server.js': effects })
    const { nodes, operator } = await cluster(programs, [
      '--server',
      'server.js',
      '--effect-timeout',
      'wait=1h',
    ])
    await (await member(programs, nodes[0].users, 'anna')).perform('ask', ['wait', null])
    const first = await programs.until(() => nodes.find(({ log }) => log.includes('server.js: begun')))
    await fetch(`http://${operator[0]}/transfer`, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: '{}',
    })
    await programs.until(
      () =>
        first.log.includes('server.js: aborted') &&
        nodes.some((node) => node !== first && node.log.includes('server.js: begun')),
    )
  })

  test('a declared timeout also holds for an attempt that began before the server functions had loaded', async (t) => {
    const effects = `await new Promise((resolve) => setTimeout(resolve, 1000))
export const effectTimeouts = { wait: 200 }
export const effects = { wait: () => new Promise(() => {}) }`
    const programs = new Programs(t, { ...FILES, 'server.js': effects })
    const flags = ['--server', 'server.js', '--data', 'data', ...SIGN_IN]
    const first = await programs.node(flags, BY_NODE)
    await (await member(programs, first.users, 'anna')).perform('ask', ['wait', null])
    await first.stop()
    const second = await programs.node(flags, BY_NODE)
    const [, limit] = await second.prints(/no answer within (\w+)/)
    assert.equal(limit, '200ms')
  })

  test('--forget-after erases in an idle cluster', async (t) => {
    const programs = new Programs(t, FILES)
    const { nodes } = await cluster(programs, ['--forget-after', '10s'])
    const anna = await member(programs, nodes[0].users, 'anna')
    await anna.perform('note', ['erase-me'])
    assert.notDeepEqual(filesWith(programs.directory, 'erase-me'), [])
    await anna.perform('note', ['keep-me'])
    await programs.until(() => filesWith(programs.directory, 'erase-me').length === 0)
    assert.equal(await anna.query('note'), 'keep-me')
  })

  test('--forget-after erases the outcomes from before a stop', async (t) => {
    const programs = new Programs(t, FILES)
    const operator = `127.0.0.1:${await freePort()}`
    const flags = ['--data', 'a', '--http', operator, '--forget-after', '10s', '--guests']
    const node = await programs.node(flags)
    programs.run('perform', '--at', operator, '--room', 'r', '--request-id', 'once', '--as', 'anna', 'join')
    programs.run(
      'perform',
      '--at',
      operator,
      '--room',
      'r',
      '--request-id',
      'twice',
      '--as',
      'anna',
      'note',
      '"erase-me"',
    )
    programs.run('perform', '--at', operator, '--room', 'r', '--as', 'anna', 'leave')
    await node.stop('SIGKILL')
    // This time must pass while the node is down.
    await sleep(8000)
    await programs.node(flags)
    await programs.until(() => filesWith(programs.directory, 'erase-me').length === 0)
  })
})

test('a node inside Node purges its disk, and refuses wrong server functions', async (t) => {
  const { directory } = new Programs(t)
  const options = {
    ...(await load(APP)),
    id: 'a',
    clusterSize: 1,
    disk: directory,
    history: '1d',
    check: false,
    channel: { name: 'memory', channelName: directory },
  }
  t.mock.method(console, 'log', () => {})
  for (const [server, message] of [
    [{ fetch: 1 }, /"fetch" must be a function/],
    [{ effects: { room() {} } }, /built in/],
    [{ fetch() {}, routes: { 'files/*': {} } }, /start of a path/],
  ]) {
    assert.throws(() => conflux({ ...options, server }), message)
  }
  const node = conflux(options)
  t.after(() => node.close())
  for (const [method, args] of [
    ['join', []],
    ['note', ['erase-me']],
    ['leave', []],
  ])
    await node.room('r').perform(method, args, { caller: 'anna', requestId: method })
  assert.deepEqual((await node.purge()).members, [{ name: 'a', pending: null, left: [] }])
  assert.deepEqual(filesWith(directory, 'erase-me'), [])
  await assert.rejects(node.stateAt(2, { room: 'r' }), { code: 'not_held' })
  await node.close()
})
