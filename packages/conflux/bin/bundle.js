'use strict'
// Makes one script of a container and its imports. The program runs this for TypeScript and packages, and reads JSON from its output.
//
//     bundle.js FILE             prints the bundle, with the container's contract if that is current
//     bundle.js FILE --resident  prints one line for each line of input. For `contract`, it is the contract of the present files, or `null`.
//                                For any other line, it is the bundle without a contract, or `{ error }`
//
// The script depends on the contents of the files only, and not on the directory or on where npm has put the packages.

const fs = require('node:fs')
const { SourceMap, isBuiltin } = require('node:module')
const path = require('node:path')
const { createInterface } = require('node:readline')
const esbuild = require('esbuild')
const { name: OWN_NAME } = require('../package.json')
const { additionsTo } = require('./additions')
const { placesOf, portable, restoredLines } = require('./bundle-lines')
const { lookupsOf } = require('./bundle-lookups')
const { Compiler } = require('./contract-compiler')
const { currentContract } = require('./contract-file')
const { namesOf, parsed, withInsertions } = require('./names')

/** The parts of this package that a container may import, with their files in `browser`. */
const PARTS = new Map([
  ['conflux/checked', 'checked.js'],
  ['conflux/zones', 'zones.js'],
  ['conflux/better-auth/kind', 'auth-kind.js'],
  ['conflux/yjs/kind', 'yjs-kind.js'],
])

/** Returns an import of this package with the name `conflux`, even if it was installed under a scope. @param {string} specifier */
const unscoped = (specifier) =>
  `${specifier}/`.startsWith(`${OWN_NAME}/`) ? `conflux${specifier.slice(OWN_NAME.length)}` : specifier

const NODE_MODULE = Symbol('the error of an import of a Node module')

/**
 * Returns whether the package of a directory does without a module in browsers, as with `"browser": { "fs": false }`.
 *
 * @param {string} directory
 * @param {string} name
 * @returns {boolean}
 */
function isOptional(directory, name) {
  const file = path.join(directory, 'package.json')
  const manifest = fs.existsSync(file) ? JSON.parse(fs.readFileSync(file, 'utf8')) : {}
  // A package's folders may have manifests that only set `type`.
  if (manifest.name !== undefined || manifest.browser !== undefined) return manifest.browser?.[name] === false
  const parent = path.dirname(directory)
  return parent !== directory && isOptional(parent, name)
}

/**
 * Explains the imports that a script cannot have.
 *
 * @param {boolean} isForBrowsers
 * @returns {esbuild.Plugin}
 */
const unsupported = (isForBrowsers) => ({
  name: 'conflux',
  setup(build) {
    build.onResolve({ filter: /^[^.]/ }, async ({ path: specifier, resolveDir, kind, pluginData }) => {
      const name = unscoped(specifier)
      if (PARTS.has(name))
        return { path: `node_modules/${name}.js`, namespace: 'conflux', pluginData: PARTS.get(name) }
      if (name === 'conflux/better-auth' || name === 'conflux/yjs')
        return { errors: [{ text: `"${name}" is for servers: import "${name}/kind" here` }] }
      if (/^conflux(?:\/|$)/.test(name)) {
        return {
          errors: [
            {
              text: `a container cannot import "${name}": use \`import type\` for its types, and open nodes in another file`,
            },
          ],
        }
      }
      // A package may have the name of a module of Node.
      if (
        pluginData ||
        !isBuiltin(name) ||
        (await build.resolve(name, { resolveDir, kind, pluginData: true })).errors.length === 0
      )
        return null
      if (isForBrowsers && isOptional(resolveDir, name))
        return { path: 'node_modules/conflux/empty.js', namespace: 'conflux' }
      return {
        errors: [{ text: `"${name}" is a Node module, which scripts cannot import`, detail: NODE_MODULE }],
      }
    })
    build.onLoad({ filter: /./, namespace: 'conflux' }, ({ pluginData }) => ({
      contents: pluginData
        ? fs.readFileSync(path.join(__dirname, '..', 'browser', pluginData), 'utf8')
        : 'module.exports = {}',
    }))
  },
})

/** @param {string} entry @param {'esm' | 'cjs'} format @param {string[]} preferred the builds of packages, in the terms of `package.json` */
const build = (entry, format, preferred) =>
  esbuild.build({
    entryPoints: [`./${path.basename(entry)}`],
    absWorkingDir: path.dirname(entry),
    outfile: 'bundle.js',
    format,
    bundle: true,
    write: false,
    metafile: true,
    sourcemap: 'external',
    logLevel: 'silent',
    plugins: [unsupported(preferred.includes('browser'))],
    platform: 'neutral',
    mainFields: [...preferred, 'main'],
    conditions: preferred,
    target: 'es2023',
    charset: 'utf8',
    legalComments: 'none',
    define: { 'process.env.NODE_ENV': '"production"' },
    nodePaths: process.env.NODE_PATH?.split(path.delimiter).filter(Boolean),
  })

/** A package that imports a module of Node may have a build for browsers that does not. @param {string} entry @param {'esm' | 'cjs'} format */
const bundled = (entry, format) =>
  build(entry, format, ['module']).catch((error) => {
    if (!error.errors?.some((/** @type {esbuild.Message} */ { detail }) => detail === NODE_MODULE))
      throw error
    return build(entry, format, ['browser', 'module']).catch(() => Promise.reject(error))
  })

/** Appends the table that `line_table.rs` reads. @param {string} code @param {ReturnType<typeof placesOf>} places */
function withLineTable(code, places) {
  const files = [...new Set(places.flatMap((place) => place?.file ?? []))]
  return `${code}\n//# conflux-lines=${JSON.stringify({ files, lines: places.map((place) => place && [files.indexOf(place.file), place.line]) })}\n`
}

/** Appends the comment that `contract_line.rs` reads. @param {string} code @param {object} contract */
const withContract = (code, contract) =>
  `${code}\n//# conflux-contract=${Buffer.from(JSON.stringify(contract)).toString('base64')}`

/** @param {string} file @param {boolean} isResident */
async function bundle(file, isResident) {
  const entry = fs.realpathSync(file)
  let result = await bundled(entry, 'esm')
  // The methods of a CommonJS container get no context, so it must stay CommonJS.
  const format = result.metafile.inputs[path.basename(entry)].format === 'cjs' ? 'cjs' : 'esm'
  if (format === 'cjs') result = await bundled(entry, format)
  const [map, script] = ['.map', '.js'].map(
    (ending) => result.outputFiles.find((output) => output.path.endsWith(ending))?.text ?? '',
  )
  const inputs = Object.keys(result.metafile.inputs)
  /** The file that the last comment has named, for each line. @type {string[]} */
  const sections = []
  // esbuild names each file in a comment, and each CommonJS file in a method.
  const lines = script
    .trimEnd()
    .split('\n')
    .map((line, i) => {
      sections[i] =
        line.startsWith('// ') && inputs.includes(line.slice(3))
          ? portable(line.slice(3))
          : (sections[i - 1] ?? '')
      return line.replace(/^(\/\/ )(.+)$|^( {2}")([^"]+)(?="\()/, (all, comment, commented, quote, quoted) =>
        inputs.includes(commented ?? quoted) ? (comment ?? quote) + portable(commented ?? quoted) : all,
      )
    })
  const code = lines.join('\n')
  const sourceMap = JSON.parse(map)
  /** @type {any[]} */
  const tokens = []
  const tree = parsed(code, format, tokens)
  const mappings = new SourceMap(sourceMap)
  const places = placesOf(lines, mappings)
  const restored = restoredLines(tokens, places, mappings)
  const fileOf = (/** @type {any} */ { loc }) => sections[loc.start.line - 1]
  const hasZones = inputs.includes('conflux:node_modules/conflux/zones.js')
  const added = additionsTo(tree, code, { fileOf, hasZones })
  // A directive must stay the first statement.
  const front =
    added.front && (tree.body[0]?.directive === 'use strict' ? '"use strict";\n' : '') + added.front
  const addedPlaces = front
    .split('\n')
    .slice(1)
    .map((_, i) => ({ file: 'node_modules/conflux/additions', line: i + 1 }))
  const insertions = [...added.insertions, ...namesOf(tree, sourceMap)]
  const wholeWith = (/** @type {typeof insertions} */ breaks) => {
    const changed = withInsertions(code, [...insertions, ...breaks])
    return front === '' ? changed : front + changed.replace(/^#!/, '//')
  }
  const whole = wholeWith(restored.breaks)
  const contract = isResident ? null : currentContract(entry)
  const text = withLineTable(contract === null ? whole : withContract(whole, contract), [
    ...addedPlaces,
    ...restored.places,
  ])
  // Release 2.1.0 added nothing.
  const former = withLineTable(code, places)
  // The releases up to 2.4.0 restored no line breaks.
  const joined = withLineTable(wholeWith([]), [...addedPlaces, ...places])
  return {
    name: `${path.parse(entry).name}.bundle.${format === 'cjs' ? 'cjs' : 'mjs'}`,
    text,
    former: former === text ? null : former,
    joined: joined === text || joined === former ? null : joined,
    has_contract: contract !== null,
    files: inputs
      .filter((input) => !input.startsWith('conflux:'))
      .map((input) => path.resolve(path.dirname(entry), input)),
    lookups: isResident ? lookupsOf(file, path.dirname(entry), result.metafile.inputs) : [],
  }
}

/** @param {esbuild.Message} message */
function described({ location, text }) {
  const place =
    location === null ? '' : `${path.join(path.dirname(process.argv[2]), location.file)}:${location.line}: `
  return `${place}${text}${/^Could not resolve "[^.]/.test(text) ? ': install it with npm' : ''}`
}

/** @param {any} error */
const messageOf = (error) => error.errors?.map(described).join('\n') ?? error.message

/**
 * Returns the contract of a container's present files, or `null` if the project has no TypeScript or its types give no contract.
 *
 * @param {string} file
 * @param {InstanceType<typeof Compiler>} compiler
 */
async function derivedContract(file, compiler) {
  try {
    const { extract } = await import('./contract.mjs')
    // As in a script, the other shapes are fields of the contract.
    const { contract, sources: _sources, ...shapes } = await extract(fs.realpathSync(file), compiler)
    return { ...contract, ...shapes }
  } catch {
    // The compiler's process may have failed, so the next request starts another one.
    compiler.close()
    return null
  }
}

/** Starting Node and esbuild takes longer than bundling, so `conflux dev` keeps this process for all edits. @param {string} file */
async function bundleOnRequest(file) {
  const compiler = new Compiler()
  for await (const request of createInterface({ input: process.stdin })) {
    const result =
      request === 'contract'
        ? await derivedContract(file, compiler)
        : await bundle(file, true).catch((error) => ({ error: messageOf(error) }))
    process.stdout.write(`${JSON.stringify(result)}\n`)
  }
  compiler.close()
}

/** @param {string} file */
async function bundleOnce(file) {
  try {
    process.stdout.write(JSON.stringify(await bundle(file, false)))
  } catch (error) {
    console.error(messageOf(error))
    process.exitCode = 1
  }
}

const [entryFile, mode] = process.argv.slice(2)
void (mode === '--resident' ? bundleOnRequest(entryFile) : bundleOnce(entryFile))
