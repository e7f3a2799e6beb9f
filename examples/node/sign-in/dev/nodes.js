// Starts `conflux node` once for each port, as you would on separate machines.

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { createRequire } from 'node:module'
import path from 'node:path'
import { freePort, until } from 'conflux/testing'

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
  const firstPeerPort = await freePort(ports.length)
  const peers = ports.map((_, i) => `node-${i + 1}=127.0.0.1:${firstPeerPort + i}`)
  const nodes = ports.map((port, i) =>
    spawn(
      process.execPath,
      [
        CONFLUX,
        'node',
        CONTAINER,
        '--id',
        `node-${i + 1}`,
        '--in-memory',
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

  /** @param {number} port */
  async function serves(port) {
    if (nodes.some((node) => node.exitCode !== null || node.signalCode !== null))
      throw new Error('a node exited at its start; its message is above')
    const response = await fetch(`http://127.0.0.1:${port}/users.js`, { method: 'HEAD' }).catch(() => null)
    return response?.ok
  }

  try {
    for (const port of ports) await until(`the node at the port ${port}`, () => serves(port))
  } catch (error) {
    await stop()
    throw error
  }
  return { stop }
}
