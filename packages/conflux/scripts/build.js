'use strict'
// Converts the browser modules to CommonJS, for `require`, copies the rules for calls, exports and schedules, which scripts also use, and builds the
// parser and the additions for bundles.

const fs = require('node:fs')
const path = require('node:path')
const vm = require('node:vm')
const { buildSync, transformSync } = require('esbuild')
const { zoneData } = require('./zone-data')

/** esbuild exports by getters, which are slow in the path of each action. */
const PLAIN_EXPORTS =
  'module.exports = Object.defineProperty({ ...module.exports }, "__esModule", { value: true });\n'

process.chdir(path.join(__dirname, '..'))
for (const found of fs
  .readdirSync('browser', { encoding: 'utf8', recursive: true })
  .filter((file) => file.endsWith('.js'))) {
  const name = found.replaceAll(path.sep, '/')
  const { code } = transformSync(fs.readFileSync(`browser/${name}`, 'utf8'), {
    format: 'cjs',
    define: { 'import.meta.url': '""', 'import.meta.webpack': 'undefined' },
  })
  const folder = path.dirname(`cjs/${name}`)
  fs.mkdirSync(folder, { recursive: true })
  // Modules are strict. Directives such as 'use client' stay in front.
  fs.writeFileSync(`cjs/${name}`, `"use strict";\n${code}${PLAIN_EXPORTS}`)
  fs.writeFileSync(
    `cjs/${name.replace(/js$/, 'd.ts')}`,
    `export * from '${path.posix.relative(folder, `browser/${name}`)}'\n`,
  )
}
for (const name of ['call-rules.js', 'exports.js', 'schedule.js'])
  fs.copyFileSync(`../../crates/script/src/${name}`, `cjs/${name}`)

/** Returns the licenses of the packages that some files belong to, as comments. @param {string[]} files */
function licensesOf(files) {
  const packages = new Set(
    files.flatMap((file) => /^.*node_modules\/(?:@[^/]+\/)?[^/]+/.exec(file)?.[0] ?? []),
  )
  return [...packages]
    .toSorted()
    .map((folder) => {
      const license = fs.readFileSync(
        path.join(folder, String(fs.readdirSync(folder).find((name) => /^licen[sc]e/i.test(name)))),
        'utf8',
      )
      return `// ${folder.replace(/^.*node_modules\//, '')}: ${license.trim().replace(/\s+/g, ' ')}\n`
    })
    .join('')
}

// The parser is part of the package, so that each installation bundles alike.
fs.writeFileSync(
  'cjs/acorn.js',
  licensesOf(['node_modules/acorn']) + fs.readFileSync('node_modules/acorn/dist/acorn.js', 'utf8'),
)
fs.writeFileSync('cjs/acorn.d.ts', "export * from 'acorn'\n")
const { GLOBALS } = require('../bin/additions')

const STANDARD = [...Object.getOwnPropertyNames(vm.runInNewContext('globalThis')), ...GLOBALS.encoding]
  .filter((name) => /^[A-Z]|^console$/.test(name) && !/^(?:NaN|Infinity)$/.test(name))
  .toSorted()

/** whatwg-url reads these getters while it loads, and scripts lack their class. */
const NO_SHARED_BUFFERS =
  'class SharedArrayBuffer{get byteLength(){throw new TypeError("not shared")}get growable(){return false}}'

const zones = zoneData()
fs.writeFileSync('cjs/zone-data.json', JSON.stringify(zones))
const ZONES_CREDIT = `// The time zones are release ${zones.version} of the IANA database, which is in the public domain, as moment-timezone compiles it.\n`

fs.mkdirSync('cjs/additions', { recursive: true })
for (const [name, added = []] of Object.entries({
  ...GLOBALS,
  collation: ['localeCompare'],
  packages: undefined,
  zones: ['Intl'],
})) {
  const { outputFiles = [], metafile } = buildSync({
    entryPoints: [`additions/${name}.js`],
    bundle: true,
    format: 'iife',
    platform: 'neutral',
    mainFields: ['module', 'main'],
    target: 'es2023',
    charset: 'utf8',
    minifyWhitespace: true,
    minifySyntax: true,
    legalComments: 'none',
    write: false,
    metafile: true,
    // URLs do not need the large tables of Asian encodings.
    alias: { '@exodus/bytes/encoding.js': '@exodus/bytes/encoding-lite.js' },
  })
  // `globals_lint.rs` looks for these lines.
  const notes = added.map((feature) => `// conflux adds ${feature}, which scripts lack.\n`).join('')
  const { text } = outputFiles[0]
  // A variable of the bundle may hide a global, as `Set` does in lodash.
  const used = STANDARD.filter((global) => new RegExp(`\\b${global}\\b`).test(text))
  const code = `(({ ${used.join(', ')} }) => { (() => { "use strict"; ${name === 'url' ? NO_SHARED_BUFFERS : ''} ${text.trim()} })() })(globalThis);\n`
  const credits =
    name === 'zones'
      ? ZONES_CREDIT + licensesOf(['node_modules/cldr-bcp47', 'node_modules/moment-timezone'])
      : licensesOf(Object.keys(metafile?.inputs ?? {}))
  fs.writeFileSync(`cjs/additions/${name}.js`, notes + credits + code)
}
