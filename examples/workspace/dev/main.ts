// `npm run dev` builds the page, and starts three nodes and the stand-ins. Further arguments go to `conflux dev`.

import { loadEnv } from 'conflux/env'
import { context } from 'esbuild'
import { spawn } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { startStandIns } from './stand-ins.ts'

loadEnv('development')
const port = Number(process.env.PORT ?? 3000)
const address = `127.0.0.1:${port}`
const site = `http://${address}`
/** Each of the three nodes serves the page, under both names of this machine. */
const sites = [0, 1, 2].flatMap((nth) => [`http://127.0.0.1:${port + nth}`, `http://localhost:${port + nth}`])

const page = await context({
  entryPoints: ['src/main.tsx', 'src/index.html'],
  loader: { '.html': 'copy' },
  bundle: true,
  sourcemap: true,
  outdir: 'dist',
})
await page.rebuild()
await page.watch()

const standIns = await startStandIns({
  webhook: () => `${site}/api/stripe`,
  onMail: ({ to, subject, text }) => console.log(`mail to ${to}: ${subject}\n${text}`),
})
// A provider whose key is set is the real one.
const missing = standIns.settings.filter((group) => !process.env[Object.keys(group)[0]])
const defaults = {
  SITE: site,
  OTHER_SITES: sites.join(),
  BETTER_AUTH_SECRET: 'for development only: 8f1c2b7e6d0a49358c',
  FILES_DIRECTORY: process.env.S3_BUCKET_URL ? '' : 'files',
}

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
    address,
    '--www',
    'dist',
    '--issuer',
    `app=workspace aud=workspace jwks=${site}/api/auth/jwks`,
    ...process.argv.slice(2),
  ],
  { stdio: 'inherit', env: Object.assign(defaults, process.env, ...missing) },
)

// A terminal sends Ctrl+C to the nodes, too.
process.on('SIGINT', () => process.stdin.isTTY || nodes.kill('SIGINT'))
process.on('SIGTERM', () => nodes.kill())
nodes.on('exit', (code) => process.exit(code ?? 1))
