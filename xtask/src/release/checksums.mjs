// Writes SHA256SUMS for the files in this directory whose names begin with the argument. Only Linux always has `sha256sum`.
import { createHash } from 'node:crypto'
import fs from 'node:fs'

/** @param {string} name */
const line = (name) => `${createHash('sha256').update(fs.readFileSync(name)).digest('hex')}  ${name}\n`

fs.writeFileSync(
  'SHA256SUMS',
  fs
    .readdirSync('.')
    .filter((name) => name.startsWith(process.argv[2]))
    .toSorted()
    .map(line)
    .join(''),
)
