// Runs up to three `conflux node` processes with data directories, as you would on separate machines.

import { execFile } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { freePort, launch, until } from 'conflux/testing'

const CONFLUX = fileURLToPath(new URL('bin/conflux.js', import.meta.resolve('conflux/package.json')))
export const ROOT = path.join(import.meta.dirname, '..')

export async function createCluster(settings, ids = ['a', 'b', 'c']) {
  const directory = mkdtempSync(path.join(tmpdir(), 'workspace-'))
  const addresses = await Promise.all(Array.from({ length: 9 }, async () => `127.0.0.1:${await freePort()}`))
  const peers = ids.map((id, i) => `${id}=${addresses[i]}`).join(',')

  const nodes = ids.map((id, i) => {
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
        '--cluster-size',
        String(ids.length),
        '--data',
        path.join(directory, id),
        '--http',
        http,
        '--users',
        users,
        '--www',
        'dist',
        '--issuer',
        `app=workspace aud=workspace jwks=${site}/api/auth/jwks`,
        '--history',
        '1d',
        '--audit',
        // Chromium and three servers share the machine's cores with the nodes.
        '--election-timeout-min',
        '1s',
        '--election-timeout-max',
        '2s',
      ]
      const env = {
        SITE: site,
        BETTER_AUTH_SECRET: 'only for tests: 8f1c2b7e6d0a49358c41',
        FILES_DIRECTORY: path.join(directory, 'files'),
        ...settings,
      }
      // The group includes the server's process, which a crash of the machine would end, too.
      program = launch(args, { cwd: ROOT, env: { CONFLUX_OPEN_HTTP: '1', ...env }, group: true })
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
      (await promisify(execFile)(process.execPath, [CONFLUX, ...args, '--at', nodes[0].http])).stdout,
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
