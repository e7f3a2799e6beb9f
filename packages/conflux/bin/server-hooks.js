'use strict'
// The hooks through which Node loads a server's own files. Node resolves, orders and runs them as usual.

const fs = require('node:fs')
const Module = require('node:module')
const path = require('node:path')
const { fileURLToPath, pathToFileURL } = require('node:url')
const { builtAtOnce, prepared, translated } = require('./server-files')

/** @typedef {import('./server-files').ServerFiles} ServerFiles */

const NEEDS_TRANSLATION = /\.(?:[cm]?ts|[jt]sx)$/
const ENDINGS = ['.ts', '.tsx', '.js', '.jsx', '/index.ts', '/index.js']

/** The query with which a file of CommonJS is loaded behind the module that names its exports. */
const UNNAMED = '?commonjs'

/** @type {ServerFiles} */
let files = new Map()
/** Gets each of the application's files that is loaded. @type {(file: string) => void} */
let report = () => {}

/** Returns how a file is loaded, or `undefined` if Node needs no help. Some are known only now, as those of a linked package. @param {string} file */
function fileAt(file) {
  if (files.has(file) || file.split(path.sep).includes('node_modules')) return files.get(file)
  report(file)
  if (!NEEDS_TRANSLATION.test(file)) return undefined
  for (const [other, its] of builtAtOnce(prepared(file))) {
    if (!files.has(other)) files.set(other, its)
    report(other)
  }
  return files.get(file)
}

/** @param {string} file */
const isFile = (file) => fs.statSync(file, { throwIfNoEntry: false })?.isFile()

/** Returns the file that a specifier names with TypeScript's rules, such as `paths`, or `undefined`. @param {string} specifier @param {string} parent */
function resolved(specifier, parent) {
  const imports = files.get(parent)?.imports
  if (imports === undefined || Object.hasOwn(imports, specifier)) return imports?.[specifier]
  if (!specifier.startsWith('.')) return undefined
  const given = path.resolve(path.dirname(parent), specifier)
  const other = isFile(given)
    ? undefined
    : [given.replace(/\.([cm]?)js$/, '.$1ts'), ...ENDINGS.map((ending) => given + ending)].find(isFile)
  return other && fs.realpathSync(other)
}

/** `require` has its own hooks. @param {{ conditions?: Iterable<string> }} context */
const isRequired = ({ conditions = [] }) => [...conditions].includes('require')

/** @type {import('node:module').ResolveHookSync} */
function resolve(specifier, context, next) {
  const file =
    context.parentURL?.startsWith('file:') && !isRequired(context)
      ? resolved(specifier, fileURLToPath(context.parentURL))
      : undefined
  return file === undefined ? next(specifier, context) : { url: pathToFileURL(file).href, shortCircuit: true }
}

/** @type {import('node:module').LoadHookSync} */
function load(url, context, next) {
  const file = url.startsWith('file:') && !isRequired(context) ? fileAt(fileURLToPath(url)) : undefined
  if (file === undefined) return next(url, context)
  if (file.format === 'module') return { format: 'module', source: file.source, shortCircuit: true }
  if (url.endsWith(UNNAMED) || (file.source === undefined && file.names?.length === 0 && !file.hasDefault))
    return next(url, { ...context, format: 'commonjs' })
  const name = JSON.stringify(url.replace(/[?#].*/, ''))
  const names = [...new Set(file.names)].filter((its) => its !== 'default')
  // Node cannot look for the exports of a file that needs a translation.
  const lines =
    file.source === undefined
      ? [
          `import exports from ${name.slice(0, -1)}${UNNAMED}"`,
          `export * from ${name.slice(0, -1)}${UNNAMED}"`,
        ]
      : [
          "import { createRequire } from 'node:module'",
          `const exports = createRequire(${name})(${JSON.stringify(fileURLToPath(url))})`,
        ]
  lines.push(`export default ${file.hasDefault ? 'exports?.__esModule ? exports.default : ' : ''}exports`)
  lines.push(
    ...names.map((its, nth) => `const name${nth} = exports?.${its}; export { name${nth} as ${its} }`),
  )
  return { format: 'module', source: lines.join('\n'), shortCircuit: true }
}

/** Extends `require`, which `resolve` and `load` leave alone. */
function hookRequire() {
  const loader = /** @type {any} */ (Module)
  const { _resolveFilename: resolveFilename, _extensions: extensions } = loader
  Object.assign(loader, {
    _resolveFilename(
      /** @type {string} */ specifier,
      /** @type {Module | undefined} */ parent,
      /** @type {unknown[]} */ ...more
    ) {
      return resolveFilename.call(
        this,
        (parent?.filename && resolved(specifier, parent.filename)) || specifier,
        parent,
        ...more,
      )
    },
  })
  const loadJavaScript = extensions['.js']
  extensions['.js'] = (/** @type {any} */ module, /** @type {string} */ name) => {
    const file = fileAt(name)
    if (file === undefined) return loadJavaScript(module, name)
    // Node would take a `.js` file in a package of ES modules for one of those.
    const source =
      file.format === 'commonjs'
        ? (file.source ?? fs.readFileSync(name, 'utf8'))
        : builtAtOnce(translated([name], 'cjs'))[0].source
    return module['_compile'](source, name, 'commonjs')
  }
}

/** Installs the hooks. @param {ServerFiles} known @param {(file: string) => void} onFile gets the application's other files, as they are loaded */
function register(known, onFile) {
  files = known
  report = onFile
  hookRequire()
  Module.registerHooks({ resolve, load })
}

module.exports = { register }
