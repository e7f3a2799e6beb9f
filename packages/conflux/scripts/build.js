'use strict'
// Copies the modules that the package shares with the HTTP crate, and converts all browser modules to CommonJS for `require`.

const fs = require('node:fs')
const path = require('node:path')
const { transformSync } = require('esbuild')

const SHARED = [
  'client.js', 'connection.js', 'draft.js', 'patch.js', 'store.js', 'store-http.js', 'store-socket.js', 'users.js', 'values.js',
]

/** esbuild exports by getters, which are slow in the path of each action. */
const PLAIN_EXPORTS = 'module.exports = Object.defineProperty({ ...module.exports }, "__esModule", { value: true });\n'

process.chdir(path.join(__dirname, '..'))
fs.mkdirSync('cjs', { recursive: true })
for (const name of SHARED) fs.copyFileSync(`../../crates/http/${name}`, `browser/${name}`)
for (const name of [...SHARED, 'react.js', 'users-react.js']) {
  const { code } = transformSync(fs.readFileSync(`browser/${name}`, 'utf8'), { format: 'cjs', define: { 'import.meta.url': '""' } })
  // Modules are strict. Directives such as 'use client' stay in front.
  fs.writeFileSync(`cjs/${name}`, `"use strict";\n${code}${PLAIN_EXPORTS}`)
  fs.writeFileSync(`cjs/${name.replace(/js$/, 'd.ts')}`, `export * from '../browser/${name}'\n`)
}
