'use strict'

const { once } = require('node:events')
const net = require('node:net')

/** The system may give a port from 32768 on to another program before a node listens, or while it is down. */
const [FIRST_PORT, BLOCK_PORTS, BLOCKS] = [20_000, 100, 100]

let [nextBlock, nextPort, blockEnd] = [process.pid, 0, 0]
let queue = Promise.resolve(0)

/** Returns a server on the port, or null if it is in use. @param {number} port */
async function listen(port) {
  const server = net.createServer().listen(port, '127.0.0.1')
  const error = await once(server, 'listening').then(
    () => null,
    (failure) => failure,
  )
  if (error && error.code !== 'EADDRINUSE') throw error
  return error ? null : server
}

/** Test files run at the same time, so each process claims blocks of ports by listening on their first one. @returns {Promise<number>} */
async function findPort() {
  if (nextPort === blockEnd) {
    const first = FIRST_PORT + (nextBlock++ % BLOCKS) * BLOCK_PORTS
    if ((await listen(first))?.unref()) [nextPort, blockEnd] = [first + 1, first + BLOCK_PORTS]
    return findPort()
  }
  const port = nextPort++
  const server = await listen(port)
  if (!server) return findPort()
  await once(server.close(), 'close')
  return port
}

const freePort = () => (queue = queue.then(findPort))

module.exports = { freePort }
