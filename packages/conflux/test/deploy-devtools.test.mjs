// `npm run deploy -- devtools`, with stand-ins for `ssh` and the nodes.
import assert from 'node:assert/strict'
import { once } from 'node:events'
import fs from 'node:fs'
import http from 'node:http'
import net from 'node:net'
import os from 'node:os'
import path from 'node:path'
import { json, text } from 'node:stream/consumers'
import { test } from 'node:test'
import { serveDevtools } from '../deploy/devtools.js'
import { Machine } from '../deploy/machine.js'
import { fileToSend } from '../deploy/sent-files.js'

/** Starts a stand-in for a node, which answers with what it has received. It also stands in for its machine. */
async function standIn(t, id, { isOld = false, isReady = true } = {}) {
  const node = { id, token: `secret-of-${id}`, isOld, paths: [], streams: [] }
  node.server = http.createServer(async (request, response) => {
    const { url, headers } = request
    node.paths.push(url)
    const hasToken = headers.authorization === `Bearer ${node.token}`
    const role = node.isOld ? 'admin' : headers['conflux-role']
    if (url === '/inspect/access') return response.end(JSON.stringify({ role: hasToken ? role : null }))
    if (url === '/readyz') return response.writeHead(isReady ? 200 : 503).end('{}')
    if (url === '/devtools/') return response.end(JSON.stringify({ hasToken }))
    if (!hasToken) return response.writeHead(401).end('{}')
    if (url === '/subscribe') {
      node.streams.push(response)
      return response.flushHeaders()
    }
    response.end(JSON.stringify({ id, role, site: headers['conflux-site'], body: await text(request) }))
  })
  await once(node.server.listen(0, '127.0.0.1'), 'listening')
  node.port = node.server.address().port
  node.stop = () => node.server.close().closeAllConnections()
  t.after(node.stop)
  return Object.assign(node, {
    stayConnected() {},
    attempt: () => ({ stdout: `token=${node.token}` }),
    tunnel: () => net.connect(node.port, '127.0.0.1'),
  })
}

async function open(t, machines, role) {
  t.mock.method(console, 'log', () => {})
  const { server, link } = await serveDevtools(machines, 'shop.example', role)
  t.after(() => server.close().closeAllConnections())
  const { origin, hash } = new URL(link)
  const token = hash.replace('#token=', '')
  async function send(route, headers, body) {
    const method = body === undefined ? 'GET' : 'POST'
    const options = { method, headers: { authorization: `Bearer ${token}`, ...headers } }
    return (await once(http.request(origin + route, options).end(body), 'response'))[0]
  }
  async function ask(...request) {
    const response = await send(...request)
    return { status: response.statusCode, ...(await json(response)) }
  }
  return { link, origin, token, send, ask }
}

test('the proxy sets the role and the site, whatever the browser sends', async (t) => {
  const node = await standIn(t, 'a')
  for (const role of ['read', 'admin']) {
    const { ask, link } = await open(t, [node], role)
    const headers = { 'conflux-role': 'admin', 'conflux-site': 'other', connection: 'conflux-role' }
    const expected = { status: 200, id: 'a', role, site: 'shop.example', body: 'é' }
    assert.deepEqual(await ask('/perform', headers, 'é'), expected)
    assert.ok(!link.includes(node.token))
  }
})

test('other users and other pages get no data', async (t) => {
  const node = await standIn(t, 'a')
  const { ask, origin, token } = await open(t, [node], 'admin')
  for (const [status, headers] of [
    [401, { authorization: '' }],
    [401, { authorization: `Bearer ${'0'.repeat(token.length)}` }],
    [403, { host: 'other.example' }],
    [403, { origin: 'http://127.0.0.1:1' }],
    [403, { 'sec-fetch-site': 'same-site' }],
  ])
    assert.equal((await ask('/state', headers)).status, status, JSON.stringify(headers))
  assert.ok(!node.paths.includes('/state'))
  assert.deepEqual(await ask('/devtools/', { authorization: '' }), { status: 200, hasToken: false })
  assert.equal((await ask('/state', { origin, 'sec-fetch-site': 'same-origin' })).status, 200)
})

test('a node that ignores the role serves no read-only session', async (t) => {
  const old = await standIn(t, 'a', { isOld: true })
  await assert.rejects(open(t, [old], 'read'), /a: its release cannot make a session read-only/)
  assert.equal((await (await open(t, [old], 'admin')).ask('/state')).id, 'a')

  const node = await standIn(t, 'b')
  const { ask } = await open(t, [old, node], 'read')
  assert.equal((await ask('/state')).id, 'b')
  Object.assign(node, { isOld: true, token: 'after-going-back' })
  assert.match((await ask('/state')).error.message, /has restarted/)
  assert.match((await ask('/state')).error.message, /b: its release cannot/)
})

test('the link outlasts the restart and the loss of a node', async (t) => {
  const nodes = [await standIn(t, 'a', { isReady: false }), await standIn(t, 'b')]
  const { ask } = await open(t, nodes, 'read')
  nodes[1].token = 'after-the-restart'
  assert.equal((await ask('/state')).status, 503)
  assert.equal((await ask('/state')).id, 'b')
  nodes[1].stop()
  assert.equal((await ask('/state')).status, 502)
  assert.equal((await ask('/state')).id, 'a')
})

test('events arrive at once, and their stream ends with its reader', async (t) => {
  const node = await standIn(t, 'a')
  const events = await (await open(t, [node], 'read')).send('/subscribe')
  node.streams[0].write('data: 1\n\n')
  assert.equal(String(await once(events, 'data')), 'data: 1\n\n')
  events.destroy()
  await once(node.streams[0], 'close')
})

test('a request for a socket is forwarded as an ordinary one', async (t) => {
  const node = await standIn(t, 'a')
  node.server.on('upgrade', (_, socket) => socket.destroy())
  const { ask } = await open(t, [node], 'read')
  const upgrade = { connection: 'upgrade', upgrade: 'websocket' }
  assert.equal((await ask('/socket', { ...upgrade, authorization: '' })).status, 401)
  assert.equal((await ask('/socket', upgrade)).role, 'read')
})

test('requests share a tunnel through ssh, which reports its errors', async (t) => {
  const node = await standIn(t, 'a')
  const directory = fs.mkdtempSync(path.join(os.tmpdir(), 'conflux-deploy-'))
  const { PATH } = process.env
  const machine = () => new Machine({ id: 'a', ssh: '127.0.0.1', address: '127.0.0.1' }, directory)
  const relay = `const to = net.connect(${node.port}, "127.0.0.1"); process.stdin.pipe(to).on("close", process.exit).pipe(process.stdout)`
  const ssh = `#!/bin/sh
case "$*" in
  -G*) ;;
  *'-W 127.0.0.1:8001'*)
    [ ! -e "$0.forbids" ] || { echo 'administratively prohibited' >&2; exit 255; }
    echo >> "$0.tunnels"
    exec '${process.execPath}' -e '${relay}' ;;
  *locked*) echo locked; cat ;;
  *) cat > /dev/null; printf 'Welcome\\ntoken=${node.token}' ;;
esac`
  fs.writeFileSync(path.join(directory, 'ssh'), ssh, { mode: 0o755 })
  process.env.PATH = `${directory}${path.delimiter}${PATH}`
  const machines = [machine(), machine()]
  t.after(() => {
    for (const each of machines) each.unlock()
    process.env.PATH = PATH
    fs.rmSync(directory, { recursive: true })
  })

  const { ask } = await open(t, [machines[0]], 'read')
  const body = 'x'.repeat(1 << 20)
  assert.equal((await ask('/sql', {}, body)).body, body)
  assert.equal((await ask('/state')).role, 'read')
  assert.equal(fs.readFileSync(path.join(directory, 'ssh.tunnels'), 'utf8'), '\n')

  fs.writeFileSync(path.join(directory, 'ssh.forbids'), '')
  await assert.rejects(open(t, [machines[1]], 'read'), /through SSH: administratively prohibited/)
})

const positionIn = async (...words) => (await fileToSend(words))?.position

test('`run edit` sends the patch, and no other argument', async () => {
  const file = import.meta.filename
  assert.equal(await positionIn('edit', '--room', file, '--reason', file, file), 5)
  assert.equal(await positionIn('edit', file, '--reason', 'why'), 1)
  assert.equal(await positionIn('edit', '--reason=why', '--dry-run', file), 3)
  assert.equal(await positionIn('edit', '--undo', '7', '--reason', file), undefined)
  assert.equal(await positionIn('failures', file), undefined)
})
