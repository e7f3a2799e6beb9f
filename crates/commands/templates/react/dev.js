// Starts Vite for the page, and three nodes with a prompt. Arguments go to `conflux dev`.
import { spawn } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { createServer } from 'vite'

const port = Number(process.env.NODES_PORT ?? 8001)
process.env.VITE_NODES = [port, port + 1, port + 2].map((its) => `http://127.0.0.1:${its}`).join(',')

const vite = await createServer({ clearScreen: false })
await vite.listen()
const page = new URL(vite.resolvedUrls?.local[0] ?? '')
console.log(`the page: ${page}`)

const conflux = fileURLToPath(new URL('bin/conflux.js', import.meta.resolve('conflux/package.json')))
const origins = `http://localhost:${page.port},http://127.0.0.1:${page.port}`
// Every program on this machine can open the page, and the page has the whole state. So the nodes ask for no token.
const access = ['--http', `127.0.0.1:${port}`, '--cors', origins, '--open-http']
const options = ['--watch', ...access, ...process.argv.slice(2)]
const nodes = spawn(process.execPath, [conflux, 'dev', 'src/app.ts', ...options], { stdio: 'inherit' })

// A terminal sends Ctrl+C to the nodes, too.
process.on('SIGINT', () => process.stdin.isTTY || nodes.kill('SIGINT'))
process.on('exit', () => nodes.kill())
nodes.on('exit', (code) => process.exit(code ?? 1))
