'use strict'
// Finds the files of a server, and translates those that Node cannot load as they are.
//
// esbuild translates all of them at once. A loader that asks for one file at a time takes several times as long to start.

const fs = require('node:fs')
const path = require('node:path')
const { pathToFileURL } = require('node:url')

/**
 * @typedef {object} ServerFile
 * @property {'module' | 'commonjs'} format
 * @property {Record<string, string>} imports the paths of the application's own files, by the specifiers with which this file names them
 * @property {string} [source] the text to load instead of the file's
 * @property {string[]} [names] its exports, if it is translated. For CommonJS, those that other files may import by name
 * @property {boolean} [isConverted] whether it is an ES module that runs as CommonJS, because a file requires it
 * @property {boolean} [hasDefault] for CommonJS, whether its importers follow the convention `__esModule`
 */

/** @typedef {Map<string, ServerFile>} ServerFiles by their paths */

const CODE = /\.[cm]?[jt]sx?$/

/** Node cannot load these files, or not without an attribute. */
const FOREIGN = /\.(?:[cm]?ts|[jt]sx|json|txt)$/

/** The syntax that Node may lack: decorators, `using`, and the `assert` of imports. */
const NEW_SYNTAX =
  /(?:^|[{;]|export)\s*@[\w$(]|\busing [\w$]+ ?=|\baccessor [\w$#]+ ?[=;]|["']\s*assert\s*\{/m

/** The variables of CommonJS, which a server's ES modules may use, too. */
const OF_COMMONJS = {
  require: '__conflux_require(import.meta.url)',
  __filename: '__conflux_path(import.meta.url)',
  __dirname: '__conflux_directory(import.meta.url)',
}
const THEIR_IMPORTS =
  "import { createRequire as __conflux_require } from 'node:module'; import { fileURLToPath as __conflux_path } from 'node:url'; " +
  "import { dirname as __conflux_dirname } from 'node:path'; const __conflux_directory = (url) => __conflux_dirname(__conflux_path(url)); "

/** The `import.meta` of an ES module that runs as CommonJS. */
const META =
  "var __conflux_meta = { url: require('node:url').pathToFileURL(__filename).href, filename: __filename, dirname: __dirname }; "

/** @type {import('esbuild').BuildOptions} */
const OPTIONS = {
  platform: 'node',
  target: `node${process.versions.node}`,
  write: false,
  metafile: true,
  logLevel: 'silent',
  charset: 'utf8',
}

/** Calls esbuild with the options that a generator yields, and gives it the results. @template T @typedef {Generator<import('esbuild').BuildOptions, T, any>} Builds */

/** Returns the files that an entry reaches by static imports, without packages. Their code is not joined. @param {string} entry @returns {Builds<ServerFiles>} */
function* found(entry) {
  const directory = path.dirname(entry)
  const pathOf = (/** @type {string} */ name) => path.resolve(directory, name.replace(/ with \{.*$/, ''))
  /** @type {import('esbuild').BuildResult<{ metafile: true }>} */
  const { metafile } = yield {
    ...OPTIONS,
    entryPoints: [entry],
    absWorkingDir: directory,
    outdir: 'out',
    format: 'esm',
    bundle: true,
    packages: 'external',
    external: ['*.node'],
    conditions: [],
  }
  const inputs = Object.entries(metafile.inputs).filter(([name]) => fs.existsSync(pathOf(name)))
  /** @type {ServerFiles} */
  const files = new Map(
    inputs.map(([name, { format, imports }]) => [
      pathOf(name),
      {
        format: format === 'cjs' || (format === undefined && /\.c[jt]s$/.test(name)) ? 'commonjs' : 'module',
        imports: Object.fromEntries(
          imports.flatMap(({ external, original, path: to }) =>
            external || !original || !fs.existsSync(pathOf(to)) ? [] : [[original, pathOf(to)]],
          ),
        ),
      },
    ]),
  )
  // A required file and all that it imports must be CommonJS. Otherwise each would be loaded twice.
  const required = new Set(
    inputs.flatMap(([, { imports }]) =>
      imports
        .filter(({ kind, external }) => kind === 'require-call' && !external)
        .map(({ path: to }) => pathOf(to)),
    ),
  )
  for (const file of required) {
    const its = files.get(file)
    if (its?.format !== 'module' || !CODE.test(file)) continue
    Object.assign(its, { format: 'commonjs', isConverted: true, hasDefault: true })
    for (const imported of Object.values(its.imports)) required.add(imported)
  }
  return files
}

/** Returns the translations of files, with source maps. @param {string[]} files @param {'esm' | 'cjs'} format @returns {Builds<{ source: string, names: string[] }[]>} */
function* translated(files, format) {
  if (files.length === 0) return []
  const entryPoints = files.map((file, nth) => ({ in: file, out: String(nth) }))
  /** @type {import('esbuild').BuildResult<{ write: false, metafile: true }>} */
  const { outputFiles, metafile } = yield {
    ...OPTIONS,
    entryPoints,
    absWorkingDir: path.dirname(files[0]),
    outdir: 'out',
    format,
    sourcemap: 'external',
    define: format === 'cjs' ? { 'import.meta': '__conflux_meta' } : {},
  }
  const outputs = new Map(outputFiles.map((output) => [path.basename(output.path), output.text]))
  return files.map((file, nth) => {
    let code = outputs.get(`${nth}.js`) ?? ''
    const map = JSON.parse(outputs.get(`${nth}.js.map`) ?? '{}')
    if (map.names?.length > 0 || code.includes('class _') || code.includes('_default')) {
      const { namesOf, parsed, withInsertions } = require('./names')
      code = withInsertions(code, namesOf(parsed(code, format), map))
    }
    if (format === 'cjs' && code.includes('__conflux_meta'))
      code = code.replace(/^(?:#!.*\n)?(?:"use strict";)?/, (first) => first + META)
    const inline = JSON.stringify({ ...map, sources: [pathToFileURL(file).href], sourcesContent: undefined })
    return {
      source: `${code}//# sourceMappingURL=data:application/json;base64,${Buffer.from(inline).toString('base64')}\n`,
      names: metafile.outputs[`out/${nth}.js`].exports,
    }
  })
}

/** Defines the variables of CommonJS that an ES module uses, without moving its lines. @param {string} source */
function withVariables(source) {
  if (!/\b(?:require|__filename|__dirname)\b/.test(source)) return source
  const { declaredBy, parsed, walk } = require('./names')
  const tree = parsed(source, 'esm')
  const used = new Set()
  // A file that only asks whether it is CommonJS gets the answer of Node.
  walk(
    tree,
    (node, parent) =>
      node.type === 'Identifier' &&
      parent.operator !== 'typeof' &&
      parent.property !== node &&
      used.add(node.name),
  )
  for (const name of tree.body.flatMap(declaredBy)) used.delete(name)
  const variables = Object.entries(OF_COMMONJS)
    .filter(([name]) => used.has(name))
    .map(([name, value]) => `var ${name} = ${value}; `)
  return variables.length === 0
    ? source
    : source.replace(/^(?:#!.*\n)?/, (first) => first + THEIR_IMPORTS + variables.join(''))
}

/** Returns the specifier and the name of each import by name. @param {string} source */
function namedImports(source) {
  const clauses = [...source.matchAll(/\{([^{}]*)\}\s*from\s*["']([^"']+)/g)]
  return clauses.flatMap(([, list, specifier]) =>
    list
      .split(',')
      .flatMap((item) => /^\s*([\p{ID_Continue}$]+)/u.exec(item)?.[1] ?? [])
      .map((name) => ({ specifier, name })),
  )
}

/** Returns whether a file may export a name as a value. @param {ServerFiles} files @param {string} file @param {string} name @param {Set<string>} [seen] @returns {boolean} */
function mayExport(files, file, name, seen = new Set()) {
  const its = files.get(file)
  if (its?.names === undefined || its.format === 'commonjs' || its.names.includes(name)) return true
  if (seen.has(file) || name === 'default') return false
  return [...String(its.source).matchAll(/^export \* from "(.*)";/gm)].some(([, specifier]) =>
    mayExport(files, its.imports[specifier], name, seen.add(file)),
  )
}

/** Returns whether Node's rules, and not those of compilers, say what a file gets as the default export of CommonJS. @param {string} file @returns {boolean} */
function isOfModulePackage(file) {
  const manifest = path.join(path.dirname(file), 'package.json')
  if (/\.m[jt]s$/.test(file)) return true
  return fs.existsSync(manifest)
    ? /"type"\s*:\s*"module"/.test(fs.readFileSync(manifest, 'utf8'))
    : path.dirname(file) !== file && isOfModulePackage(path.dirname(file))
}

/** Adds the exports that a bundle would have provided, and that Node would miss. @param {ServerFiles} files @param {(file: string) => string} sourceOf */
function completeExports(files, sourceOf) {
  const modules = [...files].filter(([file, { format }]) => format === 'module' && CODE.test(file))
  const commonJs = [...files].filter(([, { format }]) => format === 'commonjs')
  const words = new Set(
    commonJs.length === 0 ? [] : modules.flatMap(([file]) => sourceOf(file).match(/[\w$]+/g) ?? []),
  )
  for (const [file, its] of commonJs) {
    // Node finds only some exports of CommonJS. These are the keys that an ES module mentions.
    const keys =
      sourceOf(file).match(
        /(?<=[{,]\s{0,40}(?:async )?)[a-z_$][\w$]*(?=\s*[:(,}])|(?<=\bexports\.)[\w$]+/gi,
      ) ?? []
    its.names = keys.filter((key) => words.has(key))
    its.hasDefault ??= modules.some(
      ([importer, { imports }]) => Object.values(imports).includes(file) && !isOfModulePackage(importer),
    )
  }
  for (const [file, { imports }] of modules) {
    for (const { specifier, name } of namedImports(sourceOf(file))) {
      const target = Object.hasOwn(imports, specifier) ? files.get(imports[specifier]) : undefined
      if (target === undefined || (target.format === 'module' && mayExport(files, imports[specifier], name)))
        continue
      // The translation of one file cannot know that a name which it passes on is only a type.
      if (target.format === 'module')
        target.source += `\nlet __conflux_${name}; export { __conflux_${name} as ${name} }`
      target.names?.push(name)
    }
  }
}

/** Returns an entry and the files that it reaches, ready to be loaded. @param {string} entry @returns {Builds<ServerFiles>} */
function* prepared(entry) {
  const files = yield* found(entry)
  const texts = new Map(
    [...files.keys()].filter((file) => CODE.test(file)).map((file) => [file, fs.readFileSync(file, 'utf8')]),
  )
  for (const format of /** @type {const} */ (['module', 'commonjs'])) {
    const foreign = [...files].filter(
      ([file, its]) =>
        its.format === format &&
        (its.isConverted || FOREIGN.test(file) || NEW_SYNTAX.test(texts.get(file) ?? '')),
    )
    const translations = yield* translated(
      foreign.map(([file]) => file),
      format === 'module' ? 'esm' : 'cjs',
    )
    foreign.forEach(([, its], nth) => Object.assign(its, translations[nth]))
  }
  const sourceOf = (/** @type {string} */ file) => files.get(file)?.source ?? texts.get(file) ?? ''
  for (const [file, its] of files) {
    // A file that is neither code nor translated is a style sheet. Only the names of its classes are used.
    if (!CODE.test(file))
      its.source ??= `export default new Proxy({}, { get: (_, name) => ${JSON.stringify(path.basename(file).split('.')[0])} + '_' + String(name) })`
    else if (its.format === 'module') its.source = withVariables(sourceOf(file))
  }
  completeExports(files, sourceOf)
  return files
}

/** Throws an error with the location of each of esbuild's messages, and with their `files`. @param {any} error @param {string} directory @returns {never} */
function explain(error, directory) {
  if (error.errors === undefined) throw error
  const errors = /** @type {import('esbuild').Message[]} */ (error.errors)
  const message = errors
    .map(({ location, text }) => (location === null ? text : `${location.file}:${location.line}: ${text}`))
    .join('\n')
  throw Object.assign(new SyntaxError(message), {
    code: 'invalid',
    files: errors.flatMap(({ location }) =>
      location === null ? [] : path.resolve(directory, location.file),
    ),
  })
}

/** Runs builds at the start, and then ends esbuild's process. @template T @param {Builds<T>} builds @returns {Promise<T>} */
async function built(builds) {
  const esbuild = require('esbuild')
  try {
    let step = builds.next()
    while (!step.done) {
      const options = step.value
      step = builds.next(
        await esbuild.build(options).catch((error) => explain(error, String(options.absWorkingDir))),
      )
    }
    return step.value
  } finally {
    await esbuild.stop()
  }
}

/** Runs builds in the middle of an import. @template T @param {Builds<T>} builds */
function builtAtOnce(builds) {
  let step = builds.next()
  while (!step.done) {
    try {
      step = builds.next(require('esbuild').buildSync(step.value))
    } catch (error) {
      explain(error, String(/** @type {import('esbuild').BuildOptions} */ (step.value).absWorkingDir))
    }
  }
  return step.value
}

module.exports = { built, builtAtOnce, found, prepared, translated }
