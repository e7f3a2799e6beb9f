// Starts Vite for the page, and three nodes with a prompt. Arguments go to `conflux dev`.
import { spawn } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { createServer } from 'vite'

const [usersPort, operatorsPort] = [Number(process.env.USERS_PORT ?? 3000), Number(process.env.NODES_PORT ?? 8001)]
process.env.VITE_NODES = [0, 1, 2].map((nth) => `http://127.0.0.1:${usersPort + nth}`).join(',')

const vite = await createServer({ clearScreen: false, server: { watch: { ignored: ['**/data/**', '**/files/**'] } } })
await vite.listen()
const page = new URL(vite.resolvedUrls?.local[0] ?? '')
console.log(`the page: ${page}`)

const nodes = spawn(process.execPath, [
  fileURLToPath(new URL('bin/conflux.js', import.meta.resolve('conflux/package.json'))),
  'dev', 'app.ts', '--server', 'server.ts', '--watch', '--users', `127.0.0.1:${usersPort}`, '--http', `127.0.0.1:${operatorsPort}`,
  '--origin', `http://localhost:${page.port},http://127.0.0.1:${page.port}`, ...process.argv.slice(2),
], { stdio: 'inherit' })

// A terminal sends Ctrl+C to the nodes, too.
process.on('SIGINT', () => process.stdin.isTTY || nodes.kill('SIGINT'))
process.on('SIGTERM', () => nodes.kill())
process.on('exit', () => nodes.kill())
nodes.on('exit', (code) => process.exit(code ?? 1))
