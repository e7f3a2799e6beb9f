'use strict'
// A node on the same machine joins a cluster only with its key, which is by default that of the cluster's user.

const assert = require('node:assert/strict')
const { once } = require('node:events')
const fs = require('node:fs')
const http = require('node:http')
const os = require('node:os')
const path = require('node:path')
const { test } = require('node:test')
const { freePort, launch } = require('conflux/testing')
const conflux = require('..')
const { words } = require('./words')

const KEY = 'the key that two users share'
const TOKEN = 'the token of the room'

/** Runs a node in a process with a home directory of its own, and so with another key, as another user has. */
function stranger(t, options, before = '') {
  const home = fs.mkdtempSync(path.join(os.tmpdir(), 'conflux-home-'))
  const source = `
    const conflux = require(${JSON.stringify(require.resolve('..'))})
    const { words } = require(${JSON.stringify(require.resolve('./words'))})
    ${before}
    const node = conflux({ ...words, ...${JSON.stringify(options)} })
    node.ready().then(() => console.log('open'))
    setInterval(() => node.getState().length > 0 && console.log('has', ...node.getState()), 50)`
  const program = launch(['-e', source], {
    program: process.execPath,
    env: { HOME: home, USERPROFILE: home },
  })
  t.after(async () => {
    await program.stop()
    fs.rmSync(home, { recursive: true })
  })
  return program
}

/** Opens a cluster of one node in this process, with a private word. */
async function owner(t, channel) {
  const node = conflux({ ...words, id: 'a', clusterSize: 1, channel })
  t.after(() => node.close())
  await node.perform('append', ['private'], 60_000)
  return node
}

/** Starts a web server with a relay, and returns the address of a room. */
async function relay(t, options) {
  const server = conflux.attachRelay(http.createServer(), options).listen(0, '127.0.0.1')
  t.after(() => server.close())
  await once(server, 'listening')
  return `ws://127.0.0.1:${server.address().port}/words`
}

const tcp = async (more) => ({ name: 'tcp', listen: `127.0.0.1:${await freePort()}`, ...more })
const attach = (options) => () => conflux.attachRelay(http.createServer(), options)
const learner = (channel) => ({ id: 'x', learner: true, channel })

test('nodes of two users refuse each other over TCP, and both log why', async (t) => {
  const channel = await tcp()
  const first = stranger(t, { id: 'a', clusterSize: 1, channel })
  await first.prints(/open/)
  const second = stranger(t, learner(await tcp({ peers: { a: channel.listen } })))
  await first.prints(/was not accepted: the two nodes have different cluster keys/)
  await second.prints(/refuses this node: the two nodes have different cluster keys/)
})

test('nodes of two users connect over TCP with a shared key', async (t) => {
  const channel = await tcp({ clusterKey: KEY })
  await owner(t, channel)
  await stranger(t, learner(await tcp({ peers: { a: channel.listen }, clusterKey: KEY }))).prints(
    /has private/,
  )
})

test("an attached relay admits its user's node, and no other user's", async (t) => {
  const channel = { name: 'relay', url: await relay(t) }
  const node = await owner(t, channel)
  await stranger(t, learner(channel)).prints(/401 Unauthorized: .* only the nodes of its own user/)
  assert.deepEqual((await node.status()).learners, [])
})

test('an attached relay logs a refusal of a connection that is not local', async (t) => {
  const port = await freePort()
  // The server reports a remote address, as for a node on another machine.
  const server = `conflux
    .attachRelay(require('node:http').createServer())
    .on('connection', (socket) => Object.defineProperty(socket, 'remoteAddress', { value: '192.0.2.1' }))
    .listen(${port}, '127.0.0.1')`
  const program = stranger(t, learner({ name: 'relay', url: `ws://127.0.0.1:${port}/words` }), server)
  await program.prints(/the relay has refused a node: .* no node from another machine or through a proxy/)
})

test('an attached relay admits other users with a token, or if it is insecure', async (t) => {
  for (const options of [{ rooms: { words: TOKEN } }, { insecure: true }]) {
    const channel = {
      name: 'relay',
      url: await relay(t, options),
      token: options.rooms?.words,
      clusterKey: KEY,
    }
    await owner(t, channel)
    await stranger(t, learner(channel)).prints(/has private/)
  }
})

test('an attached relay refuses a misspelt option and a missing token', () => {
  assert.throws(attach({ room: { words: TOKEN } }), /"room" is not an option of attachRelay/)
  assert.throws(attach({ rooms: { words: undefined } }), /"rooms.words" must be the token/)
})
