// The network between a phone and the cluster.

import { once } from 'node:events'
import net from 'node:net'

const BAD_GATEWAY = 'HTTP/1.1 502 Bad Gateway\r\nConnection: close\r\nContent-Length: 0\r\n\r\n'

/** Returns a proxy to the node at `link.port`. The test can change its fields at any time. */
export async function createLink() {
  const sockets = new Set()
  const server = net.createServer((page) => {
    if (!link.isUp) return page.destroy()
    const node = net.connect(link.port, '127.0.0.1')
    let isWebSocket = false
    page.on('data', (bytes) => (isWebSocket ||= bytes.includes('Upgrade: websocket')))
    forward(page, node, (bytes) => {
      if (link.failing?.test(bytes.toString('latin1'))) page.end(BAD_GATEWAY)
      return page.writable
    })
    forward(node, page, () => !(isWebSocket && link.losesAnswers))
  })

  const later = (work) => (link.delayMs > 0 ? setTimeout(work, link.delayMs) : work())

  function forward(from, to, isDelivered) {
    sockets.add(from)
    from.setNoDelay(true)
    from.on('data', (bytes) => isDelivered(bytes) && later(() => to.write(bytes)))
    from.on('error', () => {})
    from.on('close', () => {
      sockets.delete(from)
      later(() => to.end())
    })
  }

  await once(server.listen(0, '127.0.0.1'), 'listening')
  const link = {
    site: `http://127.0.0.1:${server.address().port}`,
    port: 0,
    isUp: true,
    /** Whether sockets lose the node's messages. Tokens still arrive, because a page sends no call before it has checked its user. */
    losesAnswers: false,
    /** A pattern for the requests that the proxy itself answers with 502. */
    failing: null,
    /** The delay in each direction. */
    delayMs: 0,
    cut() {
      link.isUp = false
      link.losesAnswers = false
      for (const socket of sockets) socket.destroy()
    },
    close() {
      link.cut()
      server.close()
    },
  }
  return link
}
