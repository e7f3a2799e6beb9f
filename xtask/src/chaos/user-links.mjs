// The network between one page and the nodes. A `WebSocket` cannot stop reading, so its bytes pass through a TCP proxy.
import { once } from 'node:events'
import { connect, createServer } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'

/** @typedef {import('node:net').Socket} Socket */

export class Links {
  /** The page's latest connection. `held` has the bytes that the node gets late. @type {{ page: Socket, node: Socket, held: Buffer[] | null } | null} */
  #current = null

  /** Returns an address that leads to a node's port on loopback. @param {number} port */
  async open(port) {
    const server = createServer({ noDelay: true }, (page) => {
      const node = connect({ host: '127.0.0.1', port, noDelay: true })
      const link = (this.#current = { page, node, held: /** @type {Buffer[] | null} */ (null) })
      // `close` follows every error.
      for (const socket of [page, node]) socket.on('error', () => {}).unref()
      page.on('data', (chunk) => (link.held ? link.held.push(chunk) : node.write(chunk)))
      page.on('close', () => link.held ?? node.destroy())
      node.on('close', () => page.end())
      node.pipe(page)
    })
    await once(server.listen(0, '127.0.0.1').unref(), 'listening')
    return `http://127.0.0.1:${/** @type {import('node:net').AddressInfo} */ (server.address()).port}`
  }

  /** Stops reading from the node until `until` resolves. @param {Promise<unknown>} until */
  async stopReading(until) {
    if (this.#current === null) return
    const { page, node } = this.#current
    node.unpipe(page)
    await until
    if (page.writable) node.pipe(page)
  }

  /** Passes only 100 kbit/s to the page until `until` resolves. @param {Promise<unknown>} until */
  async slowDown(until) {
    if (this.#current === null) return
    const { page, node } = this.#current
    const trickle = setInterval(() => page.write(node.read(Math.min(node.readableLength, 250)) ?? ''), 20)
    await this.stopReading(until)
    clearInterval(trickle)
  }

  /**
   * Breaks the connection, so that the page moves to the next node. The last answers are lost. The old node gets the last calls
   * late, often after their repeats.
   */
  async cut() {
    const link = this.#current
    if (link === null) return
    link.node.unpipe(link.page).resume()
    await sleep(60)
    const held = (link.held = /** @type {Buffer[]} */ ([]))
    await sleep(60)
    link.page.destroy()
    setTimeout(() => link.node.end(Buffer.concat(held)), Math.random() * 500).unref()
  }
}
