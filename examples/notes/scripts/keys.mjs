// Creates the two secrets that the web server shares with the nodes, unless they exist.
import { randomBytes } from 'node:crypto'
import { existsSync, writeFileSync } from 'node:fs'

for (const file of ['token.key', 'web.key'])
  if (!existsSync(file)) writeFileSync(file, randomBytes(32).toString('hex'), { mode: 0o600 })
