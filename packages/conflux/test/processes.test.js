'use strict'

const assert = require('node:assert/strict')
const { fork } = require('node:child_process')
const { once } = require('node:events')
const fs = require('node:fs')
const http = require('node:http')
const os = require('node:os')
const path = require('node:path')
const { after, test } = require('node:test')
const { freePort } = require('conflux/testing')
const conflux = require('..')
const { opened } = require('./cluster')
const { words } = require('./words')

/** @type {Set<import('node:child_process').ChildProcess>} */
const running = new Set()
after(() => running.forEach((child) => child.kill('SIGKILL')))

/** A node in a process of its own. Each of its functions gives a promise. @param {any} options @returns {any} */
function started(options) {
  const child = fork(path.join(__dirname, 'fixtures', 'process.js'), [JSON.stringify(options)])
  running.add(child)
  /** @type {Map<number, [(answer: any) => void, (error: any) => void]>} */
  const asked = new Map()
  child.on('message', (/** @type {any} */ [number, error, answer]) => {
    const [resolve, reject] = asked.get(number) ?? []
    if (error === null) resolve?.(answer)
    else reject?.(error)
  })
  let last = 0
  const ask =
    (/** @type {string} */ name) =>
    (/** @type {any[]} */ ...args) =>
      new Promise((resolve, reject) => {
        last += 1
        asked.set(last, [resolve, reject])
        child.send([last, name, args], (error) => {
          if (error) reject(error)
        })
      })
  const kill = async () => {
    child.kill('SIGKILL')
    await once(child, 'exit')
    running.delete(child)
  }
  return new Proxy(
    {},
    { get: (_, name) => (name === 'then' ? undefined : name === 'kill' ? kill : ask(String(name))) },
  )
}

test('TCP processes with disks lose nothing when all are killed', async () => {
  const directory = fs.mkdtempSync(path.join(os.tmpdir(), 'conflux-'))
  const ports = await Promise.all(['a', 'b', 'c'].map(async (id) => [id, `127.0.0.1:${await freePort()}`]))
  const peers = Object.fromEntries(ports)
  const start = () =>
    ports.map(([id, listen]) => {
      const { [id]: _, ...others } = peers
      return started({
        id,
        clusterSize: 3,
        channel: { name: 'tcp', listen, peers: others },
        disk: path.join(directory, id),
      })
    })
  let nodes = start()
  assert.equal(await nodes[0].perform('append', ['one']), 'one')
  await nodes[1].perform('append', ['two'])
  const { leader } = await nodes[0].status()
  const led = ports.findIndex(([id]) => id === leader)
  await nodes[led].kill()
  await nodes[(led + 1) % 3].perform('append', ['three'])
  await Promise.all(nodes.filter((_, i) => i !== led).map((node) => node.kill()))
  nodes = start()
  assert.deepEqual(await nodes[led].linearizableState(), ['one', 'two', 'three'])
  await Promise.all(nodes.map((node) => node.kill()))
  fs.rmSync(directory, { recursive: true })
})

test('nodes connect through an application server, and a busy leader stays', async () => {
  const server = conflux.attachRelay(http.createServer((_, response) => response.end('a page')))
  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
  const url = `http://127.0.0.1:${/** @type {import('node:net').AddressInfo} */ (server.address()).port}`
  const channel = { name: 'socket.io', host: url, channel: 'words' }
  const nodes = ['a', 'b', 'c'].map((id) => started({ id, clusterSize: 3, channel }))
  await nodes[0].perform('append', ['one'])
  assert.equal(await (await fetch(url)).text(), 'a page')
  const before = await nodes[0].status()
  const leader = nodes[['a', 'b', 'c'].indexOf(before.leader)]
  // Far longer than an election timeout.
  await leader.hang(3000)
  const now = await nodes[0].status()
  assert.deepEqual([now.leader, now.term], [before.leader, before.term])
  assert.deepEqual(await nodes[1].linearizableState(), ['one'])
  await Promise.all(nodes.map((node) => node.kill()))
  server.closeAllConnections()
  server.close()
})

test('a node serves over HTTP', async () => {
  const node = opened({ ...words, id: 'a', clusterSize: 1, channel: { name: 'memory', channelName: 'http' } })
  const { host, port, token } = await node.listen()
  const at = `http://${host}:${port}`
  const headers = { 'content-type': 'application/json', authorization: `Bearer ${token}` }
  const answer = await fetch(`${at}/perform`, {
    method: 'POST',
    body: '{"method":"append","args":["one"]}',
    headers,
  })
  assert.equal(answer.status, 200)
  // The answer and the state reach this thread by different ways.
  assert.deepEqual(await node.linearizableState(), ['one'])
  assert.match(await (await fetch(`${at}/state`, { headers })).text(), /"state":\["one"\]/)
  await assert.rejects(node.listen({ host: '0.0.0.0' }), {
    message: /can be reached from other machines: give a file of tokens/,
  })
  await node.close()
  await assert.rejects(fetch(at))
})
