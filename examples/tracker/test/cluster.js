// Runs three `conflux node` processes with data directories, as you would on three machines.

import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'

const CONFLUX = fileURLToPath(new URL('bin/conflux.js', import.meta.resolve('conflux/package.json')))
const ROOT = path.join(import.meta.dirname, '..')

/** Polls until `condition` returns a truthy value, and returns it. */
export async function until(what, condition) {
  for (const deadline = Date.now() + 60_000; Date.now() < deadline; await setTimeout(50)) {
    const value = await condition()
    if (value) return value
  }
  throw new Error(`timed out waiting for ${what}`)
}

/** The system may give a port from 32768 on to another program before a node listens, or while it is down. */
let lastPort = 20_000 + (process.pid % 100) * 100

async function freePort() {
  const port = ++lastPort
  const server = createServer().listen(port, '127.0.0.1')
  if (
    await once(server, 'listening').then(
      () => false,
      () => true,
    )
  )
    return freePort()
  await once(server.close(), 'close')
  return port
}

/** Starts a program in its own process group, so that `kill` also ends its children. */
function run(program, args, env) {
  const child = spawn(program, args, {
    cwd: ROOT,
    detached: true,
    stdio: ['pipe', 'pipe', 'pipe'],
    env: { ...process.env, ...env },
  })
  const closed = once(child, 'close')
  const running = {
    log: '',
    isRunning: () => child.exitCode === null && child.signalCode === null,
    async kill() {
      if (running.isRunning()) process.kill(-child.pid, 'SIGKILL')
      await closed
    },
    until: (what, condition) =>
      until(what, () =>
        running.isRunning() ? condition() : Promise.reject(new Error(`${program} exited:\n${running.log}`)),
      ),
  }
  for (const stream of [child.stdout, child.stderr])
    stream.on('data', (text) => {
      running.log += text
    })
  return running
}

const isUp = (url) =>
  fetch(url).then(
    (response) => response.ok,
    () => false,
  )

export async function createCluster() {
  const directory = mkdtempSync(path.join(tmpdir(), 'tracker-'))
  const addresses = await Promise.all(Array.from({ length: 9 }, async () => `127.0.0.1:${await freePort()}`))
  const peers = ['a', 'b', 'c'].map((id, i) => `${id}=${addresses[i]}`).join(',')

  const nodes = ['a', 'b', 'c'].map((id, i) => {
    const [users, http] = [addresses[3 + i], addresses[6 + i]]
    const site = `http://${users}`
    let running
    async function start() {
      running = run(
        process.execPath,
        [
          CONFLUX,
          'node',
          'app.ts',
          '--server',
          'server.ts',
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
          '--www',
          'dist',
          '--issuer',
          `user=tracker aud=tracker jwks=${site}/api/auth/jwks`,
          // Chromium and three servers share the machine's cores with the nodes.
          '--election-timeout-min',
          '1s',
          '--election-timeout-max',
          '2s',
        ],
        {
          FILES_DIRECTORY: path.join(directory, 'files'),
          SITES: site,
          BETTER_AUTH_SECRET: 'only for tests: 5d0c7a91e3b84f26a1c3',
        },
      )
      await running.until(
        `node ${id} to serve`,
        async () => (await isUp(`${site}/readyz`)) && isUp(`${site}/api/auth/ok`),
      )
    }
    const status = () =>
      fetch(`http://${http}/status`)
        .then((response) => response.json())
        .catch(() => null)
    return { id, site, http, start, status, kill: () => running?.kill(), log: () => running?.log }
  })

  return {
    nodes,
    directory,
    conflux: async (...args) =>
      (
        await promisify(execFile)(process.execPath, [
          CONFLUX,
          ...args,
          '--at',
          nodes.map((node) => node.http).join(','),
        ])
      ).stdout,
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
