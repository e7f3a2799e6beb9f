// Starts Vite for the page, and three nodes with a prompt. Arguments go to `conflux dev`.
import { execFile, spawn } from 'node:child_process'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import { createServer } from 'vite'

const port = Number(process.env.NODES_PORT ?? 8001)
process.env.VITE_NODES = [port, port + 1, port + 2].map((its) => `http://127.0.0.1:${its}`).join(',')

const vite = await createServer({ clearScreen: false })
await vite.listen()
const page = new URL(vite.resolvedUrls?.local[0] ?? '')

const conflux = fileURLToPath(new URL('bin/conflux.js', import.meta.resolve('conflux/package.json')))
const origins = `http://localhost:${page.port},http://127.0.0.1:${page.port}`
const options = ['--watch', '--http', `127.0.0.1:${port}`, '--cors', origins, ...process.argv.slice(2)]
const nodes = spawn(process.execPath, [conflux, 'dev', 'src/app.ts', ...options], { stdio: 'inherit' })

// A terminal sends Ctrl+C to the nodes, too.
process.on('SIGINT', () => process.stdin.isTTY || nodes.kill('SIGINT'))
process.on('exit', () => nodes.kill())
nodes.on('exit', (code) => process.exit(code ?? 1))

// The page has the whole state, so it needs the token that the nodes create when they start.
const isReady = () =>
  fetch(`http://127.0.0.1:${port}/readyz`).then(
    (response) => response.ok,
    () => false,
  )
while (!(await isReady())) await sleep(100)
const askForToken = [conflux, 'token', '--at', `127.0.0.1:${port}`]
// Nodes that were started with --open-http have no token.
const { stdout: token } = await promisify(execFile)(process.execPath, askForToken).catch(() => ({
  stdout: '',
}))
if (token !== '') page.hash = `token=${token.trim()}`
console.log(`the page: ${page}`)
