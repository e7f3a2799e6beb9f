'use strict'
// Converts the browser modules to CommonJS, for `require`, and copies the rules for a container's exports, which scripts also use.

const fs = require('node:fs')
const path = require('node:path')
const { transformSync } = require('esbuild')

/** esbuild exports by getters, which are slow in the path of each action. */
const PLAIN_EXPORTS = 'module.exports = Object.defineProperty({ ...module.exports }, "__esModule", { value: true });\n'

process.chdir(path.join(__dirname, '..'))
for (const found of fs.readdirSync('browser', { encoding: 'utf8', recursive: true }).filter((file) => file.endsWith('.js'))) {
  const name = found.replaceAll(path.sep, '/')
  const { code } = transformSync(fs.readFileSync(`browser/${name}`, 'utf8'), { format: 'cjs', define: { 'import.meta.url': '""' } })
  const folder = path.dirname(`cjs/${name}`)
  fs.mkdirSync(folder, { recursive: true })
  // Modules are strict. Directives such as 'use client' stay in front.
  fs.writeFileSync(`cjs/${name}`, `"use strict";\n${code}${PLAIN_EXPORTS}`)
  fs.writeFileSync(`cjs/${name.replace(/js$/, 'd.ts')}`, `export * from '${path.posix.relative(folder, `browser/${name}`)}'\n`)
}
fs.copyFileSync('../../crates/script/src/exports.js', 'cjs/exports.js')
