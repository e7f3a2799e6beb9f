// Runs three `conflux node` processes with data directories, as you would on three machines.

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { createRequire } from 'node:module'
import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { setTimeout } from 'node:timers/promises'

/** The script that `npx conflux` runs. */
export const CONFLUX = path.join(
  createRequire(import.meta.url).resolve('conflux/package.json'),
  '../bin/conflux.js',
)
export const ROOT = path.join(import.meta.dirname, '..')

/** Polls until `condition` returns a truthy value, and returns it. @template T @param {string} what @param {() => T} condition */
export async function until(what, condition) {
  for (const deadline = Date.now() + 60_000; Date.now() < deadline; await setTimeout(25)) {
    const value = await condition()
    if (value) return value
  }
  throw new Error(`timed out waiting for ${what}`)
}

/** @param {{ hook: string, secret: string, app?: string }} options the webhook's address and secret, and the container */
export async function createCluster({ hook, secret, app = 'app.ts' }) {
  const directory = mkdtempSync(path.join(tmpdir(), 'cards-'))
  const addresses = await freeAddresses(9)
  const peers = ['a', 'b', 'c'].map((id, i) => `${id}=${addresses[i]}`).join(',')

  const nodes = ['a', 'b', 'c'].map((id, i) => {
    const [users, http] = [addresses[3 + i], addresses[6 + i]]
    let kill = async () => {}
    const status = () =>
      fetch(`http://${http}/status`)
        .then((response) => response.json())
        .catch(() => null)

    async function start() {
      // The script starts the program as its child, so a crash must end the process group.
      const child = spawn(
        process.execPath,
        [
          CONFLUX,
          'node',
          app,
          '--id',
          id,
          '--peers',
          peers,
          '--data',
          path.join(directory, id),
          '--http',
          http,
          '--users',
          users,
          '--guests',
          '--www',
          'dist',
          '--effect',
          `result=${hook}`,
        ],
        {
          cwd: ROOT,
          detached: true,
          stdio: ['ignore', 'ignore', 'pipe'],
          env: { ...process.env, CONFLUX_EFFECT_SECRET: secret },
        },
      )
      let log = ''
      child.stderr.on('data', (text) => {
        log += text
      })
      const closed = once(child, 'close')
      const isRunning = () => child.exitCode === null && child.signalCode === null
      kill = async () => {
        if (isRunning()) process.kill(-Number(child.pid), 'SIGKILL')
        await closed
      }
      await until(`node ${id} to know a leader`, async () => {
        if (!isRunning()) throw new Error(`node ${id} exited:\n${log}`)
        return (await status())?.leader
      })
    }

    return { id, page: `http://${users}/`, http, status, start, kill: () => kill() }
  })

  return {
    nodes,
    leader: () =>
      until('a leader', async () => {
        const statuses = await Promise.all(nodes.map((node) => node.status()))
        return nodes.find((_, i) => statuses[i]?.role === 'leader' && statuses[i].quorum)
      }),
    async stop() {
      await Promise.all(nodes.map((node) => node.kill()))
      rmSync(directory, { recursive: true })
    },
  }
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
function freeAddresses(count) {
  return Promise.all(Array.from({ length: count }, async () => `127.0.0.1:${await freePort()}`))
}
