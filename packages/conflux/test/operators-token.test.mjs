// The default access of the operators' port, the node that a command finds, and the defaults of `conflux node`.
import assert from 'node:assert/strict'
import { once } from 'node:events'
import fs from 'node:fs'
import { createServer } from 'node:http'
import path from 'node:path'
import { test } from 'node:test'
import { fileURLToPath } from 'node:url'
import conflux from 'conflux'
import { freePort, launch } from 'conflux/testing'
import { WebSocket } from 'ws'
import { built } from '../lib/native.js'
import { launchBrowser } from './devtools.mjs'
import { BY_NODE, Programs, TIMEOUT_MS } from './programs.mjs'

// The helpers open the ports.
delete process.env.CONFLUX_OPEN_HTTP

const WAIT = { timeout: TIMEOUT_MS }
const ALONE = ['--id', 'a', '--cluster-size', '1', '--listen', '127.0.0.1:0']

const appWith = (secret) => `export const initialState = { notes: ['${secret}'] }
export const mutations = { note({ state }, text) { state.notes.push(text) } }`

const configWith = (http) => `app = "app.js"
id = "a"
in-memory = true
cluster-size = 1
listen = "127.0.0.1:0"
http = "${http}"
`

/** A user with a home of its own, in which `files` are written. */
function userWith(t, files = {}) {
  const programs = new Programs(t, { 'app.js': appWith('private'), ...files })
  const started = []
  t.after(() => Promise.all(started.map((program) => program.stop())))

  function start(args, { folder = '.', env, program } = {}) {
    const cwd = path.join(programs.directory, folder)
    started.push(launch(args, { program, cwd, env: { HOME: programs.directory, ...env } }))
    return started.at(-1)
  }

  async function run(args, options) {
    const program = start(args, options)
    await program.ended
    return program
  }

  /** Starts a node, and waits until it serves. */
  async function serve(args, options) {
    const node = start(['node', ...args], options)
    const [, link] = await node.prints(/devtools: (\S+)\n/, WAIT)
    const { origin, hash, port } = new URL(link)
    await node.ready(`${origin}/readyz`, WAIT)
    return { node, link, origin, port: Number(port), token: hash.replace('#token=', '') }
  }

  const serveAlone = (flags = [], options) =>
    serve(['app.js', ...ALONE, '--in-memory', '--http', '127.0.0.1:0', ...flags], options)
  const secrets = path.join(programs.directory, '.local/state/conflux')
  return { programs, secrets, start, run, serve, serveAlone }
}

const statusOf = async (url, token) =>
  (await fetch(url, { headers: token ? { authorization: `Bearer ${token}` } : {} })).status

async function newPage(t) {
  const browser = await launchBrowser()
  t.after(() => browser.close())
  return browser.newPage()
}

/** Listens as another program would. Returns the headers `Authorization` that it receives. */
async function listenAt(t, port, host) {
  const received = []
  const server = createServer((request, response) => {
    received.push(request.headers.authorization)
    response.writeHead(404).end()
  })
  await once(server.listen(port, host), 'listening')
  t.after(() => server.close().closeAllConnections())
  return received
}

test('a node with default access', async (t) => {
  const user = userWith(t, { 'calls.jsonl': '{"method": "note", "args": ["imported"]}\n' })
  const { node, link, origin, port, token } = await user.serveAlone()

  await t.test('refuses every route but the public ones without a token', async () => {
    const { paths } = await (await fetch(`${origin}/openapi.json`)).json()
    const answered = []
    for (const [route, methods] of Object.entries(paths)) {
      for (const method of Object.keys(methods)) {
        const response = await fetch(`${origin}${route}`, { method: method.toUpperCase() })
        assert.doesNotMatch(
          route === '/openapi.json' || route.endsWith('.js') ? '' : await response.text(),
          /private/,
        )
        if (response.status !== 401) answered.push(route)
      }
    }
    const expected = [
      '/client.js',
      '/healthz',
      '/inspect/access',
      '/openapi.json',
      '/readyz',
      '/socket',
      '/store.js',
    ]
    assert.deepEqual(answered.toSorted(), expected)
    assert.match(await (await fetch(`${origin}/state`)).text(), /`conflux token` prints/)
    assert.equal(await statusOf(`${origin}/state`, 'f'.repeat(token.length)), 401)
  })

  await t.test('refuses a socket without a token', async () => {
    const socket = new WebSocket(`ws://127.0.0.1:${port}/socket`)
    await once(socket, 'open')
    socket.send(JSON.stringify({ type: 'hello', page: 'p'.repeat(32), sent: 0 }))
    const [message] = await once(socket, 'message')
    socket.terminate()
    assert.equal(JSON.parse(message).code, 'unauthorized')
  })

  await t.test('serves the commands of its user', async () => {
    const imported = await user.run(['import', 'calls.jsonl', '--at', origin])
    assert.equal(imported.status, 0, imported.log)
    for (const at of [origin, `localhost:${port}`, `${port}`])
      assert.match((await user.run(['state', '--at', at])).log, /\["private","imported"\]/)
    assert.equal((await user.run(['token', '--at', origin])).stdout, `${token}\n`)
    assert.equal(await statusOf(`${origin}/state`, token), 200)
  })

  await t.test('keeps the token where only its user can read it', async () => {
    const file = path.join(user.secrets, `127.0.0.1-${port}.token`)
    assert.ok(node.log.includes(`with the token in ${file}\n`), node.log)
    assert.deepEqual(
      [user.secrets, file].map((it) => fs.statSync(it).mode & 0o777),
      [0o700, 0o600],
    )
    const other = userWith(t)
    const refused = await other.run(['state', '--at', origin])
    assert.deepEqual([refused.status, refused.stdout], [2, ''])
    assert.match(refused.log, /pass a token with --token-file/)
    assert.equal((await other.run(['state', '--at', origin, '--token-file', file])).status, 0)
  })

  await t.test('shows a monitor only the metrics', async () => {
    const monitor = fs.readFileSync(path.join(user.secrets, 'metrics.token'), 'utf8').trim()
    const statuses = ['metrics', 'status', 'state'].map((route) => statusOf(`${origin}/${route}`, monitor))
    assert.deepEqual(await Promise.all(statuses), [200, 401, 401])
  })

  await t.test('has another token than a second node', async () => {
    const second = await user.serveAlone()
    assert.equal(await statusOf(`${second.origin}/state`, token), 401)
    for (const at of [origin, second.origin]) assert.equal((await user.run(['state', '--at', at])).status, 0)
    await second.node.stop('SIGTERM')
    assert.ok(!fs.existsSync(path.join(user.secrets, `127.0.0.1-${second.port}.token`)))
  })

  await t.test('prints a link that opens the devtools', async (subtest) => {
    const page = await newPage(subtest)
    const shows = (text) => page.waitForFunction((it) => document.body.innerText.includes(it), WAIT, text)
    await page.goto(`${origin}/devtools/`)
    await shows('This node needs a token')
    await page.goto(link)
    await shows('role: admin')
    assert.doesNotMatch(await page.evaluate(() => location.href), /token/)
  })

  await t.test('has its token sent to no other address', async () => {
    const received = await listenAt(t, port, '127.0.0.2')
    await user.run(['state', '--at', `127.0.0.2:${port}`])
    assert.deepEqual(new Set(received), new Set([undefined]))
  })

  await t.test('has its token sent to no program that takes its port', async () => {
    await node.stop('SIGKILL')
    const received = await listenAt(t, port, '127.0.0.1')
    await user.run(['state', '--at', origin])
    assert.deepEqual(new Set(received), new Set([undefined]))
  })
})

test('a node and a command agree without any variable', async (t) => {
  const { programs } = userWith(t)
  const bare = (args) => programs.start(['-i', built('conflux'), ...args], { program: 'env' })
  const node = bare(['node', 'app.js', ...ALONE, '--in-memory', '--http', '127.0.0.1:0'])
  const [, origin] = await node.prints(/serves (\S+),/, WAIT)
  await node.ready(`${origin}/readyz`, WAIT)
  const state = bare(['state', '--at', origin])
  assert.equal(await state.ended, 0, state.log)
  await node.stop('SIGTERM')
})

test('a log that other users can read gets no token', async (t) => {
  const user = userWith(t)
  const command = [built('conflux'), 'node', 'app.js', ...ALONE, '--in-memory', '--http', '127.0.0.1:0']
  async function linkIn(name, umask) {
    const node = user.start(['-c', `umask ${umask}; exec "$@" 2>${name}`, 'sh', ...command], {
      program: 'sh',
    })
    const file = path.join(user.programs.directory, name)
    const [, link] = await node.until(
      () => fs.existsSync(file) && /devtools: (.+)\n/.exec(fs.readFileSync(file, 'utf8')),
      WAIT,
    )
    await node.stop('SIGTERM')
    return link
  }
  assert.match(await linkIn('enclosed.log', '022'), /#token=/)
  fs.chmodSync(user.programs.directory, 0o755)
  assert.match(await linkIn('private.log', '077'), /#token=/)
  // Only the folders above the test's directory decide whether others can reach this file.
  const isReachable = fs.realpathSync(user.programs.directory).startsWith('/tmp/conflux-programs-')
  if (isReachable)
    assert.match(await linkIn('shared.log', '022'), /devtools\/ \(`conflux token` prints its token\)$/)
})

test('a directory for secrets that others can enter is reported', async (t) => {
  const user = userWith(t)
  const { origin } = await user.serveAlone()
  fs.chmodSync(user.secrets, 0o750)
  const node = ['node', 'app.js', ...ALONE, '--in-memory', '--http', '127.0.0.1:0']
  for (const args of [['state', '--at', origin], ['token', '--at', origin], node]) {
    const { status, log } = await user.run(args)
    assert.equal(status, 2, log)
    assert.ok(log.includes(user.secrets) && log.includes('chmod -R go='), log)
  }
})

test('a flag or a variable opens the port', async (t) => {
  const user = userWith(t)
  const opened = [user.serveAlone(['--open-http']), user.serveAlone([], { env: { CONFLUX_OPEN_HTTP: '1' } })]
  for (const { origin, token } of await Promise.all(opened))
    assert.deepEqual([await statusOf(`${origin}/state`), token], [200, ''])
  const closed = await user.serveAlone([], { env: { CONFLUX_OPEN_HTTP: '0' } })
  assert.equal(await statusOf(`${closed.origin}/state`), 401)
})

test('a node inside Node needs the token that listen returns', async (t) => {
  const node = conflux({
    id: 'a',
    clusterSize: 1,
    channel: { name: 'memory', channelName: 'token' },
    initialState: { notes: ['private'] },
    mutations: { note() {} },
  })
  t.after(() => node.close())
  const { port, token } = await node.listen()
  await node.linearizableState()
  const url = `http://127.0.0.1:${port}/state`
  assert.deepEqual([await statusOf(url), await statusOf(url, token)], [401, 200])
  const state = launch(['state', '--at', `${port}`])
  assert.equal(await state.ended, 0, state.log)
})

test('dev needs its token, and serves the commands of its project', async (t) => {
  const user = userWith(t, { 'conflux.toml': configWith(`127.0.0.1:${await freePort()}`) })
  const dev = user.start(['dev', 'app.js', '--nodes', '1', '--devtools', '127.0.0.1:0'])
  const [, link, origin, token] = await dev.prints(/devtools: ((\S+)\/devtools\/#token=(\S+))\n/, WAIT)
  for (const url of [`${origin}/nodes/a/state`, `${origin}/dev/cluster`])
    assert.deepEqual([await statusOf(url), await statusOf(url, token)], [401, 200])
  const kill = {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: '{"op":"kill","node":"a"}',
  }
  assert.equal((await fetch(`${origin}/dev/control`, kill)).status, 401)

  const state = await user.run(['state'])
  assert.match(state.log, /asking the nodes of `conflux dev`/)
  assert.match(state.stdout, /private/)

  const page = await newPage(t)
  await page.goto(link)
  await page.waitForFunction(() => document.title.startsWith('app.js'), WAIT)
})

test("a command asks its project's node, and never another project's", async (t) => {
  const [first, second] = [`127.0.0.1:${await freePort()}`, `127.0.0.1:${await freePort()}`]
  const user = userWith(t, {
    'shop/app.js': appWith('of the shop'),
    'shop/conflux.toml': configWith(first),
    'shop/src/.keep': '',
    'blog/app.js': appWith('of the blog'),
    'blog/conflux.toml': configWith(second),
    'copy/app.js': appWith('of the copy'),
    'copy/conflux.toml': configWith(first),
    'portless/conflux.toml': 'app = "app.js"\n',
    'broken/conflux.toml': 'htpp = "127.0.0.1:1"\n',
  })
  const stateIn = (folder) => user.run(['state'], { folder })
  await Promise.all(['shop', 'blog'].map((folder) => user.serve([], { folder })))
  assert.match((await stateIn('shop/src')).log, /of the shop/)
  assert.match((await stateIn('blog')).log, /of the blog/)

  const reasons = { copy: /belongs to the project in \S+shop/, portless: /has no `http`/, broken: /htpp/ }
  for (const [folder, reason] of Object.entries(reasons)) {
    const { status, stdout, log } = await stateIn(folder)
    assert.deepEqual([status, stdout], [2, ''], log)
    assert.match(log, reason)
  }
  await user.serve(['--http', '127.0.0.1:0'], { folder: 'copy' })
  assert.match((await stateIn('copy')).log, /of the copy/)
})

test('a command avoids a node that another folder has started in any way', async (t) => {
  const ports = [await freePort(), await freePort(), await freePort()]
  const user = userWith(t, {
    'shop/app.js': appWith('of the shop'),
    'shop/prod.toml': configWith(`127.0.0.1:${ports[1]}`),
    'shop/main.cjs': `require(${JSON.stringify(fileURLToPath(new URL('..', import.meta.url)))})({
      id: 'a', clusterSize: 1, channel: { name: 'memory' }, initialState: {}, mutations: { note() {} },
    }).listen({ port: ${ports[2]} }).then(() => console.log('listening'))`,
    'shop/inside/conflux.toml': configWith(`127.0.0.1:${ports[0]}`),
    ...Object.fromEntries(ports.map((port) => [`${port}/conflux.toml`, configWith(`127.0.0.1:${port}`)])),
  })
  const inNode = user.start(['main.cjs'], { folder: 'shop', program: process.execPath })
  await Promise.all([
    user.serve(['app.js', ...ALONE, '--in-memory', '--http', `127.0.0.1:${ports[0]}`], { folder: 'shop' }),
    user.serve(['--config', 'shop/prod.toml']),
    inNode.prints(/listening/, WAIT),
  ])
  for (const port of ports) {
    const { status, log } = await user.run(['perform', 'note', '"stray"'], { folder: `${port}` })
    assert.equal(status, 2, log)
    assert.match(log, /belongs to the project in \S+shop:/)
  }
  assert.match((await user.run(['state'], { folder: 'shop/inside' })).log, /\["of the shop"\]/)
})

test("the deploy refuses to open the operators' port", async (t) => {
  const deploy = { site: 'https://shop.example', machines: { a: 'root@127.0.0.1' }, keep: false }
  const project = { 'deploy.json': JSON.stringify(deploy), 'conflux.toml': 'app = "app.js"\n' }
  const read = `import(${JSON.stringify(import.meta.resolve('../deploy/project.js'))}).then((it) => it.readProject())`
  for (const [files, reason] of [
    [{ '.env': 'CONFLUX_OPEN_HTTP=1\n' }, /move CONFLUX_OPEN_HTTP to .env.development/],
    [{ 'conflux.toml': 'app = "app.js"\nopen-http = true\n' }, /remove open-http from conflux.toml/],
  ]) {
    const { log } = await userWith(t, { ...project, ...files }).run(['-e', read], {
      program: process.execPath,
    })
    assert.match(log, reason)
  }
})

test('a node refuses settings that would lose or split its state', async (t) => {
  const user = userWith(t)
  const peers = `b=127.0.0.1:${await freePort()},c=127.0.0.1:${await freePort()}`
  for (const [flags, reason] of [
    [[], /--data is missing: .* or pass --in-memory/],
    [['--check'], /--data is missing/],
    [['--in-memory', '--data', 'data'], /cannot be used with/],
    [['--in-memory', '--peers', peers], /--cluster-size is 1: /],
  ]) {
    const { status, log } = await user.run(['node', 'app.js', ...ALONE, ...flags])
    assert.equal(status, 2, log)
    assert.match(log, reason)
  }
})

test('the server file of a node runs in production mode by default', async (t) => {
  const server = 'console.log(`mode: ${process.env.NODE_ENV}.`)\nexport const effects = { mail() {} }'
  const user = userWith(t, { 'server.js': server })
  const node = ['node', 'app.js', ...ALONE, '--in-memory']
  const dev = ['dev', 'app.js', '--nodes', '1', '--devtools', 'off']
  for (const [args, NODE_ENV, expected] of [
    [node, undefined, 'production'],
    [node, 'staging', 'staging'],
    [dev, undefined, 'undefined'],
  ]) {
    const program = user.start([...args, '--server', 'server.js'], { env: { ...BY_NODE, NODE_ENV } })
    assert.equal((await program.prints(/mode: (\w+)\./, WAIT))[1], expected)
    await program.stop('SIGTERM')
  }
})
