// Runs three `conflux node` processes with data directories, as you would on three machines.

import { execFile } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { freePort, launch, until } from 'conflux/testing'

const CONFLUX = fileURLToPath(new URL('bin/conflux.js', import.meta.resolve('conflux/package.json')))
export const ROOT = path.join(import.meta.dirname, '..')
const SECRETS = {
  BETTER_AUTH_SECRET: 'only for tests: 5d0c7a91e3b84f26a1c3',
  LINK_SECRET: 'only for tests: 9b2e64f0c1a7d5836e40',
}

/** `flags` and `env` are added to those of each node. `root` is the project's directory. */
export async function createCluster({ flags = [], env: variables = {}, root = ROOT } = {}) {
  const directory = mkdtempSync(path.join(tmpdir(), 'tracker-'))
  const addresses = await Promise.all(Array.from({ length: 9 }, async () => `127.0.0.1:${await freePort()}`))
  const peers = ['a', 'b', 'c'].map((id, i) => `${id}=${addresses[i]}`).join(',')

  const nodes = ['a', 'b', 'c'].map((id, i) => {
    const users = addresses[3 + i]
    const http = addresses[6 + i]
    const site = `http://${users}`
    let program
    async function start() {
      const args = [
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
        ...flags,
      ]
      const env = { ...SECRETS, FILES_DIRECTORY: path.join(directory, 'files'), SITES: site, ...variables }
      // The group includes the server's process, which a crash of the machine would end, too.
      program = launch(args, { cwd: root, env: { CONFLUX_OPEN_HTTP: '1', ...env }, group: true })
      await program.ready(`${site}/readyz`)
      await program.ready(`${site}/api/auth/ok`)
    }
    const status = () =>
      fetch(`http://${http}/status`)
        .then((response) => response.json())
        .catch(() => null)
    return { id, site, http, start, status, kill: () => program?.stop(), log: () => program?.log }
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
