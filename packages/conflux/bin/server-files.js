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
 * @property {string[]} [names] for CommonJS, the exports that other files may import by name
 */

/** @typedef {Map<string, ServerFile>} ServerFiles by their paths */

const CODE = /\.[cm]?[jt]sx?$/

/** Node cannot load these files, or not without an attribute. */
const FOREIGN = /\.(?:[cm]?ts|[jt]sx|json|txt)$/

/** The syntax that Node may lack: decorators and `using`. */
const NEW_SYNTAX = /(?:^|[{;]|export)\s*@[\w$(]|\busing [\w$]+ ?=|^\s*(?:static )?accessor \S/m

/** The variables of CommonJS, which a server's ES modules may use, too. */
const OF_COMMONJS = { require: '__conflux_require(import.meta.url)', __filename: '__conflux_path(import.meta.url)', __dirname: '__conflux_directory(import.meta.url)' }
const THEIR_IMPORTS = "import { createRequire as __conflux_require } from 'node:module'; import { fileURLToPath as __conflux_path } from 'node:url'; "
  + "import { dirname as __conflux_dirname } from 'node:path'; const __conflux_directory = (url) => __conflux_dirname(__conflux_path(url)); "

/** @type {import('esbuild').BuildOptions} */
const OPTIONS = { platform: 'node', target: `node${process.versions.node}`, write: false, metafile: true, logLevel: 'silent', charset: 'utf8' }

/** Calls esbuild with the options that a generator yields, and gives it the results. @template T @typedef {Generator<import('esbuild').BuildOptions, T, any>} Builds */

/** Returns the files that an entry reaches by static imports, without packages. Their code is not joined. @param {string} entry @returns {Builds<ServerFiles>} */
function* found(entry) {
  const directory = path.dirname(entry)
  const pathOf = (/** @type {string} */ name) => path.resolve(directory, name.replace(/ with \{.*$/, ''))
  /** @type {import('esbuild').BuildResult<{ metafile: true }>} */
  const { metafile } = yield { ...OPTIONS, entryPoints: [entry], absWorkingDir: directory, outdir: 'out', format: 'esm', bundle: true, packages: 'external', external: ['*.node'], conditions: [] }
  const inputs = Object.entries(metafile.inputs).filter(([name]) => fs.existsSync(pathOf(name)))
  return new Map(inputs.map(([name, { format, imports }]) => [pathOf(name), {
    format: /\.c[jt]s$/.test(name) || format === 'cjs' ? 'commonjs' : 'module',
    imports: Object.fromEntries(imports.flatMap(({ external, original, path: to }) => (external || !original || !fs.existsSync(pathOf(to)) ? [] : [[original, pathOf(to)]]))),
  }]))
}

/** Returns the translations of files, with source maps. @param {string[]} files @param {'esm' | 'cjs'} format @returns {Builds<string[]>} */
function* translated(files, format) {
  if (files.length === 0) return []
  const entryPoints = files.map((file, nth) => ({ in: file, out: String(nth) }))
  /** @type {import('esbuild').BuildResult<{ write: false }>} */
  const { outputFiles } = yield { ...OPTIONS, entryPoints, absWorkingDir: path.dirname(files[0]), outdir: 'out', format, sourcemap: 'external', metafile: false }
  const outputs = new Map(outputFiles.map((output) => [path.basename(output.path), output.text]))
  return files.map((file, nth) => {
    let code = outputs.get(`${nth}.js`) ?? ''
    const map = JSON.parse(outputs.get(`${nth}.js.map`) ?? '{}')
    if (map.names?.length > 0 || code.includes('class _') || code.includes('_default')) {
      const { namesOf, parsed, withInsertions } = require('./names')
      code = withInsertions(code, namesOf(parsed(code, format), map))
    }
    const inline = JSON.stringify({ ...map, sources: [pathToFileURL(file).href], sourcesContent: undefined })
    return `${code}//# sourceMappingURL=data:application/json;base64,${Buffer.from(inline).toString('base64')}\n`
  })
}

/** Defines the variables of CommonJS that an ES module uses, without moving its lines. @param {string} source */
function withVariables(source) {
  const isMissing = (/** @type {string} */ name) => new RegExp(`(?<![\\w$.])${name}${name === 'require' ? '\\s*[(.]' : '\\b'}`).test(source)
    && !new RegExp(`(?:const|let|var|function|as|import)\\s+${name}\\b|[{,]\\s*${name}\\s*=[^=]|\\{[^{}]*\\b${name}\\b[^{}]*\\}\\s*(?:=[^=>]|from)`).test(source)
  const variables = Object.entries(OF_COMMONJS).filter(([name]) => source.includes(name) && isMissing(name)).map(([name, value]) => `var ${name} = ${value}; `)
  return variables.length === 0 ? source : source.replace(/^(?:#!.*\n)?/, (first) => first + THEIR_IMPORTS + variables.join(''))
}

/** @param {string} text */
const wordsOf = (text) => text.match(/[\p{ID_Start}$_][\p{ID_Continue}$]*/gu) ?? []

/** Returns the names that an ES module may import from others. @param {string} source */
function importedNames(source) {
  const lists = [...source.matchAll(/\{([^{}]*)\}\s*from\s*["']/g)].flatMap(([, list]) => list.split(',').flatMap((item) => wordsOf(item)[0] ?? []))
  const members = [...source.matchAll(/import\s*\*\s*as (\w+) from\s*["']\./g)].flatMap(([, name]) => source.match(new RegExp(`(?<=\\b${name}\\.)\\w+`, 'g')) ?? [])
  return [...lists, ...members]
}

/** Returns an entry and the files that it reaches, ready to be loaded. @param {string} entry @returns {Builds<ServerFiles>} */
function* prepared(entry) {
  const files = yield* found(entry)
  const texts = new Map([...files.keys()].filter((file) => CODE.test(file)).map((file) => [file, fs.readFileSync(file, 'utf8')]))
  for (const format of /** @type {const} */ (['module', 'commonjs'])) {
    const foreign = [...files].filter(([file, its]) => its.format === format && (FOREIGN.test(file) || NEW_SYNTAX.test(texts.get(file) ?? '')))
    const sources = yield* translated(foreign.map(([file]) => file), format === 'module' ? 'esm' : 'cjs')
    foreign.forEach(([, its], nth) => { its.source = sources[nth] })
  }
  const imported = new Set([...files].flatMap(([file, { source = texts.get(file) ?? '' }]) => importedNames(source)))
  imported.delete('default')
  for (const [file, its] of files) {
    const text = texts.get(file)
    // Such a file is a style sheet.
    if (text === undefined) its.source ??= ''
    // Node finds only some of the exports of CommonJS.
    else if (its.format === 'commonjs') its.names = [...new Set(wordsOf(text))].filter((word) => imported.has(word))
    else {
      // The translation of another file cannot know that a name which it passes on is only a type.
      const types = new Set(text.match(/(?<=^export (?:declare )?(?:type|interface) )[\w$]+/gm))
      const passedOn = [...types].filter((name) => imported.has(name) && !new RegExp(`\\b${name}\\b`).test(its.source ?? text))
      its.source = withVariables(its.source ?? text) + passedOn.map((name) => `\nexport let ${name}`).join('')
    }
  }
  return files
}

/** Throws an error with the location of each of esbuild's messages, and with their `files`. @param {any} error @param {string} directory @returns {never} */
function explain(error, directory) {
  if (error.errors === undefined) throw error
  const errors = /** @type {import('esbuild').Message[]} */ (error.errors)
  const message = errors.map(({ location, text }) => (location === null ? text : `${location.file}:${location.line}: ${text}`)).join('\n')
  throw Object.assign(new SyntaxError(message), { code: 'invalid', files: errors.flatMap(({ location }) => (location === null ? [] : path.resolve(directory, location.file))) })
}

/** Runs builds at the start, and then ends esbuild's process. @template T @param {Builds<T>} builds @returns {Promise<T>} */
async function built(builds) {
  const esbuild = require('esbuild')
  try {
    let step = builds.next()
    while (!step.done) {
      const options = step.value
      step = builds.next(await esbuild.build(options).catch((error) => explain(error, String(options.absWorkingDir))))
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
