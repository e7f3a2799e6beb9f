#!/usr/bin/env node
// `npm create` runs this file. It passes its arguments to `conflux init`, which a release installs under the name `conflux`.
import { fileURLToPath } from 'node:url'

const program = new URL('bin/conflux.js', import.meta.resolve('conflux/package.json'))
process.argv.splice(1, 1, fileURLToPath(program), 'init')
await import(program.href)
