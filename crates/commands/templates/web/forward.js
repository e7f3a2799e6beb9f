// A plugin for `npm run dev`. It puts the nodes behind Vite's address, so that URLs, cookies and routes work as they do after `npm start`.
import { once } from 'node:events'
import { request } from 'node:http'
import { connect } from 'node:net'
import { pipeline } from 'node:stream'
import { setTimeout as sleep } from 'node:timers/promises'

/** Resolves with a connection to the first node that runs. It waits for nodes that are starting. @param {number[]} ports */
async function connectToAny(ports) {
  for (const end = Date.now() + 30_000; Date.now() < end; await sleep(100)) {
    for (const port of ports) {
      const socket = connect({ port, host: '127.0.0.1', noDelay: true })
      if (await once(socket, 'connect').then(() => true, () => false)) return socket
    }
  }
  throw new Error(`no node runs at the ports ${ports.join(', ')}`)
}

/** @param {number[]} ports those of the nodes @returns {import('vite').Plugin} */
export function forwardTo(ports) {
  /**
   * Answers a request by a route of the server, or leaves it to the page.
   *
   * @param {import('vite').Connect.IncomingMessage} incoming @param {import('node:http').ServerResponse} outgoing @param {(error?: unknown) => void} next
   */
  async function route(incoming, outgoing, next) {
    const socket = await connectToAny(ports)
    const { method, originalUrl: path, rawHeaders: headers } = incoming
    const forwarded = request({ method, path, headers, createConnection: () => socket }, (answer) => {
      if (answer.headers['conflux-route'] === 'none') return next()
      outgoing.writeHead(answer.statusCode ?? 502, answer.rawHeaders).flushHeaders()
      return pipeline(answer, outgoing, () => {})
    })
    forwarded.on('error', (error) => outgoing.headersSent || next(error))
    outgoing.on('close', () => socket.destroy())
    incoming.pipe(forwarded)
  }

  /** @param {import('node:http').IncomingMessage} incoming @param {import('node:stream').Duplex} page @param {Buffer} rest */
  async function upgrade({ url, headers }, page, rest) {
    // Vite has a socket of its own.
    if (url?.split('?')[0] !== '/socket') return
    page.on('error', () => {})
    const socket = await connectToAny(ports)
    socket.write(`GET ${url} HTTP/1.1\r\n${Object.entries(headers).map(([name, value]) => `${name}: ${value}\r\n`).join('')}\r\n`)
    socket.write(rest)
    pipeline(page, socket, page, () => page.destroy())
  }

  return {
    name: 'conflux',
    // The returned function runs after Vite has added its files, and before it adds index.html for all other paths.
    configureServer: ({ httpServer, middlewares }) => () => {
      httpServer?.on('upgrade', (incoming, page, rest) => upgrade(incoming, page, rest).catch(() => page.destroy()))
      middlewares.use((incoming, outgoing, next) => route(incoming, outgoing, next).catch(next))
    },
  }
}
