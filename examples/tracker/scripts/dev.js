// Starts Vite for the page, and three nodes with a prompt. Arguments go to `conflux dev`.
import { spawn } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { createServer } from 'vite'

const usersPort = Number(process.env.USERS_PORT ?? 3000)
const operatorsPort = Number(process.env.NODES_PORT ?? 8001)
const sites = [0, 1, 2].map((nth) => `http://127.0.0.1:${usersPort + nth}`)
process.env.VITE_NODES = sites.join(',')

// The session's cookie belongs to the page's address, so Vite forwards those routes.
const vite = await createServer({
  clearScreen: false,
  server: { proxy: { '/api/auth/': sites[0] }, watch: { ignored: ['**/data/**', '**/files/**'] } },
})
await vite.listen()
const page = new URL(vite.resolvedUrls?.local[0] ?? '')
console.log(`the page: ${page}`)
const origins = `http://localhost:${page.port},http://127.0.0.1:${page.port}`

const nodes = spawn(
  process.execPath,
  [
    fileURLToPath(new URL('bin/conflux.js', import.meta.resolve('conflux/package.json'))),
    'dev',
    'app.ts',
    '--server',
    'server.ts',
    '--watch',
    '--users',
    `127.0.0.1:${usersPort}`,
    '--http',
    `127.0.0.1:${operatorsPort}`,
    '--origin',
    origins,
    '--issuer',
    `user=tracker aud=tracker jwks=${sites[0]}/api/auth/jwks`,
    ...process.argv.slice(2),
  ],
  {
    stdio: 'inherit',
    env: {
      SITES: origins,
      BETTER_AUTH_SECRET: 'for development only: 5d0c7a91e3b84f26a1',
      LINK_SECRET: 'for development only: 9b2e64f0c1a7d5836e',
      ...process.env,
    },
  },
)

// A terminal sends Ctrl+C to the nodes, too.
process.on('SIGINT', () => process.stdin.isTTY || nodes.kill('SIGINT'))
process.on('SIGTERM', () => nodes.kill())
process.on('exit', () => nodes.kill())
nodes.on('exit', (code) => process.exit(code ?? 1))
