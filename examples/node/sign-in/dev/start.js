// Starts the identity provider at the address in public/config.json, and the nodes at the four ports after it.

import { readFileSync } from 'node:fs'
import path from 'node:path'
import { startNodes } from './nodes.js'
import { AUDIENCE, startProvider } from './provider.js'

const www = path.join(import.meta.dirname, '../public')
const { issuer, clientId } = JSON.parse(readFileSync(path.join(www, 'config.json'), 'utf8'))
const port = Number(/^http:\/\/127\.0\.0\.1:(\d+)$/.exec(issuer)?.[1])
if (!port)
  throw new Error(
    `the issuer in public/config.json is ${issuer}; set it to http://127.0.0.1:PORT, or start the nodes as README.md shows`,
  )

const ports = [port + 1, port + 2, port + 3]
const pages = ports.map((one) => `http://127.0.0.1:${one}`)
const provider = await startProvider({ port, clientId, pages })
const nodes = await startNodes({ ports, operatorPort: port + 4, issuer, audience: AUDIENCE, www })
for (const signal of ['SIGINT', 'SIGTERM'])
  process.once(signal, () => Promise.all([nodes.stop(), provider.stop()]))

console.log(
  `\nOpen any of these pages:\n${pages.map((page) => `  ${page}`).join('\n')}\nOperators: http://127.0.0.1:${port + 4}`,
)
