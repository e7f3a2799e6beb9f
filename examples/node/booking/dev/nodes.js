// Starts `conflux node` once for each port, as you would on separate machines.

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { createRequire } from 'node:module'
import { createServer } from 'node:net'
import path from 'node:path'
import { setTimeout } from 'node:timers/promises'

/** The script that `npx conflux` runs. */
export const CONFLUX = path.join(
  createRequire(import.meta.url).resolve('conflux/package.json'),
  '../bin/conflux.js',
)
export const CONTAINER = path.join(import.meta.dirname, '../booking.js')

/**
 * Resolves once all nodes serve their page. The first node also serves operators, at `operatorPort`.
 *
 * @param {{ ports: number[], operatorPort: number, issuer: string, audience: string, www: string }} options
 */
export async function startNodes({ ports, operatorPort, issuer, audience, www }) {
  const peers = (await freePorts(ports.length)).map((port, i) => `node-${i + 1}=127.0.0.1:${port}`)
  const nodes = ports.map((port, i) =>
    spawn(
      process.execPath,
      [
        CONFLUX,
        'node',
        CONTAINER,
        '--id',
        `node-${i + 1}`,
        '--peers',
        peers.join(','),
        '--users',
        `127.0.0.1:${port}`,
        '--www',
        www,
        '--guests',
        '--issuer',
        `login=${issuer}`,
        '--audience',
        audience,
        ...(i === 0 ? ['--http', `127.0.0.1:${operatorPort}`] : []),
      ],
      { stdio: ['ignore', 'ignore', 'inherit'] },
    ),
  )
  const exits = nodes.map((node) => once(node, 'exit'))

  async function stop() {
    for (const node of nodes) node.kill()
    await Promise.all(exits)
  }

  for (const port of ports) {
    while (!(await fetch(`http://127.0.0.1:${port}/users.js`, { method: 'HEAD' }).catch(() => null))?.ok) {
      if (nodes.some((node) => node.exitCode !== null || node.signalCode !== null)) {
        await stop()
        throw new Error('a node exited at its start; its message is above')
      }
      await setTimeout(50)
    }
  }
  return { stop }
}

/** The system may give a port from 32768 on to another program before a node listens, or while it is down. */
let lastPort = 20_000 + (process.pid % 100) * 100

/** @returns {Promise<number>} */
async function freePort() {
  const port = ++lastPort
  const server = createServer().listen(port, '127.0.0.1')
  const error = await once(server, 'listening').then(
    () => null,
    (failure) => failure,
  )
  if (error?.code === 'EADDRINUSE') return freePort()
  if (error) throw error
  await once(server.close(), 'close')
  return port
}

/** @param {number} count */
export function freePorts(count) {
  return Promise.all(Array.from({ length: count }, freePort))
}
