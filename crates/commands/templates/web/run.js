// `dev` starts Vite and three nodes. `start` builds the page and starts the node of conflux.toml. Further arguments go to conflux.
import { spawn } from 'node:child_process'
import { existsSync, readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { parseEnv } from 'node:util'
import { build, createServer } from 'vite'
import { forwardTo } from './forward.js'

const [command, ...more] = process.argv.slice(2)
const mode = command === 'dev' ? 'development' : 'production'
const { env } = process

// These are the files that Vite reads. It would take a `$` in a secret for the start of a variable.
for (const file of [`.env.${mode}.local`, `.env.${mode}`, '.env.local', '.env'].filter((name) => existsSync(name))) {
  for (const [name, value] of Object.entries(parseEnv(readFileSync(file, 'utf8').trimStart()))) env[name] ??= value
}

/** @returns {Promise<string[]>} the arguments for conflux */
async function dev() {
  const port = Number(env.NODES_PORT ?? 4701)
  const vite = await createServer({ clearScreen: false, server: { cors: false }, plugins: [forwardTo([port, port + 1, port + 2])] })
  await vite.listen()
  console.log(`the page: ${vite.resolvedUrls?.local[0]}`)
  return ['dev', 'src/app.ts', '--watch', '--guests', '--users', `127.0.0.1:${port}`]
}

/** @returns {Promise<string[]>} the arguments for conflux */
async function start() {
  await build()
  const host = /^users\s*=\s*["'](.*):\d+["']/m.exec(readFileSync('conflux.toml', 'utf8'))?.[1] ?? '127.0.0.1'
  return ['node', '--config', 'conflux.toml', ...(env.PORT ? ['--users', `${host}:${env.PORT}`] : [])]
}

if (Boolean(env.VITE_ISSUER) !== Boolean(env.VITE_CLIENT_ID)) {
  console.error('Sign-in needs both VITE_ISSUER and VITE_CLIENT_ID in .env.')
  process.exit(2)
}
const signIn = env.VITE_ISSUER ? ['--issuer', `login=${env.VITE_ISSUER} aud=${env.VITE_CLIENT_ID}`] : []
const server = existsSync('src/server.ts') ? ['--server', 'src/server.ts'] : []
const conflux = fileURLToPath(new URL('bin/conflux.js', import.meta.resolve('conflux/package.json')))
const args = command === 'dev' ? await dev() : await start()
const nodes = spawn(process.execPath, [conflux, ...args, ...signIn, ...server, ...more], { stdio: 'inherit' })

// A terminal sends Ctrl+C to the nodes, too.
process.on('SIGINT', () => process.stdin.isTTY || nodes.kill('SIGINT'))
process.on('SIGTERM', () => nodes.kill())
process.on('exit', () => nodes.kill())
nodes.on('exit', (code) => process.exit(code ?? 1))
