// A network between a browser and a node, which a test can cut and measure.
import net from 'node:net'

/** Returns a proxy to a node's address. `attempts` has the time of each connection that arrived while it was down. */
export async function networkTo(programs, address) {
  const sockets = new Set()
  const server = net.createServer((page) => {
    if (!network.isUp) {
      network.attempts.push(Date.now())
      page.destroy()
      return
    }
    const node = net.connect(new URL(address).port, '127.0.0.1')
    let bytes = 0
    node.on('data', ({ length }) => {
      network.bytes += length
      bytes += length
      if (bytes > network.connectionBytesMax) node.destroy()
    })
    for (const [from, to] of [
      [page, node],
      [node, page],
    ]) {
      sockets.add(from)
      from.setNoDelay(true).pipe(to)
      from.on('error', () => {})
      from.on('close', () => {
        sockets.delete(from)
        to.end()
      })
    }
  })
  const network = {
    site: `http://127.0.0.1:${await programs.listen(server)}`,
    isUp: true,
    attempts: [],
    /** The number of bytes that the node has sent. */
    bytes: 0,
    /** A connection breaks once the node has sent this many bytes on it. */
    connectionBytesMax: Infinity,
    cut() {
      network.isUp = false
      for (const socket of sockets) socket.destroy()
    },
  }
  return network
}
