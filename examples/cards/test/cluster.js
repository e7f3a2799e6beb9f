// Runs three `conflux node` processes with data directories, as you would on three machines.

import { mkdtempSync, rmSync } from 'node:fs'
import { createRequire } from 'node:module'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { freePort, launch, until } from 'conflux/testing'

/** The script that `npx conflux` runs. */
export const CONFLUX = path.join(
  createRequire(import.meta.url).resolve('conflux/package.json'),
  '../bin/conflux.js',
)
export const ROOT = path.join(import.meta.dirname, '..')

/** @param {{ hook: string, secret: string }} options the webhook's address and secret */
export async function createCluster({ hook, secret }) {
  const directory = mkdtempSync(path.join(tmpdir(), 'cards-'))
  const addresses = await Promise.all(Array.from({ length: 9 }, async () => `127.0.0.1:${await freePort()}`))
  const peers = ['a', 'b', 'c'].map((id, i) => `${id}=${addresses[i]}`).join(',')

  const nodes = ['a', 'b', 'c'].map((id, i) => {
    const users = addresses[3 + i]
    const http = addresses[6 + i]
    /** @type {import('conflux/testing').Program | undefined} */
    let program
    const status = () =>
      fetch(`http://${http}/status`)
        .then((response) => response.json())
        .catch(() => null)

    async function start() {
      const args = [
        'node',
        'app.ts',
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
      ]
      program = launch(args, { cwd: ROOT, env: { CONFLUX_EFFECT_SECRET: secret, CONFLUX_OPEN_HTTP: '1' } })
      await program.until(`node ${id} to know a leader`, async () => (await status())?.leader)
    }

    return { id, page: `http://${users}/`, http, status, start, kill: () => program?.stop() }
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
