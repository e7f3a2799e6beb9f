'use strict'
// Passes connections of nodes from an HTTP server of the application to a relay in this process.

const http = require('node:http')
const net = require('node:net')
const { checkNames, shown, wrong } = require('./error')
const { realm } = require('./realm')

/** The header that only nodes send. */
const NODE_HEADER = 'conflux-node'

const LOOPBACK = new net.BlockList()
LOOPBACK.addSubnet('127.0.0.0', 8)
LOOPBACK.addAddress('::1', 'ipv6')

/**
 * Lets nodes meet at an `http.Server`: they get the channel `{ name: 'relay', url: 'ws://HOST:PORT/ROOM' }`. The server's other
 * upgrades, those of a Socket.IO application say, are left alone.
 *
 * @param {import('node:http').Server} server
 * @param {{ rooms?: Record<string, string>, insecure?: boolean }} [options] `rooms` has a token for each room. Without any, the relay
 *   admits the nodes of this user on this machine, or with `insecure` all nodes
 */
function attachRelay(server, options = {}) {
  checkNames('attachRelay', options, ['rooms', 'insecure'])
  const { rooms = {}, insecure = false } = options
  if (typeof insecure !== 'boolean')
    wrong('insecure', `must be true or false, not ${shown('insecure', insecure)}`)
  for (const [room, token] of Object.entries(rooms)) {
    if (typeof token !== 'string')
      wrong(`rooms.${room}`, 'must be the token of that room: a string of at least 16 bytes')
  }
  /** @type {Promise<number>} */
  const relay = realm.asked(
    (ticket) => realm.native.relay(ticket, rooms, insecure),
    (port) => port,
  )
  relay.catch((error) => server.emit('error', error))
  server.on('upgrade', (request, socket, head) => {
    if (request.headers[NODE_HEADER] === undefined) {
      // With a listener for upgrades, the server leaves all of them to it, also those that it would answer as any request.
      if (server.listenerCount('upgrade') === 1)
        answerPlainly(server, request, /** @type {net.Socket} */ (socket))
      return
    }
    socket.on('error', () => socket.destroy())
    relay.then(
      (port) => {
        const onward = net.connect(port, '127.0.0.1')
        onward.on('error', () => socket.destroy())
        onward.on('close', () => socket.destroy())
        socket.on('close', () => onward.destroy())
        onward.setNoDelay(true)
        let text = `${request.method} ${request.url} HTTP/1.1\r\n`
        for (let i = 0; i < request.rawHeaders.length; i += 2)
          text += `${request.rawHeaders[i]}: ${request.rawHeaders[i + 1]}\r\n`
        // The relay sees only this process. It takes the user's own credential only from a direct, local connection.
        if (!isLocal(request.socket)) text += 'Forwarded: for=unknown\r\n'
        onward.write(`${text}\r\n`)
        onward.write(head)
        socket.pipe(onward).pipe(socket)
      },
      () => socket.destroy(),
    )
  })
  server.on('close', () =>
    relay.then(
      (port) => realm.native.endRelay(port),
      () => {},
    ),
  )
  return server
}

/** @param {net.Socket} socket */
function isLocal({ remoteAddress }) {
  return (
    remoteAddress !== undefined && LOOPBACK.check(remoteAddress, net.isIPv6(remoteAddress) ? 'ipv6' : 'ipv4')
  )
}

/** @param {import('node:http').Server} server @param {http.IncomingMessage} request @param {net.Socket} socket */
function answerPlainly(server, request, socket) {
  const response = new http.ServerResponse(request)
  response.shouldKeepAlive = false
  response.assignSocket(socket)
  response.on('finish', () => socket.end())
  server.emit('request', request, response)
}

module.exports = { attachRelay }
