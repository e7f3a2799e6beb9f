'use strict'
// Makes one script of a container and its imports. The program runs this for TypeScript and packages, and reads JSON from its output.
//
// The script depends on the contents of the files only, and not on the directory or on where npm has put the packages.

const fs = require('node:fs')
const { SourceMap, isBuiltin } = require('node:module')
const path = require('node:path')
const esbuild = require('esbuild')

/** Returns a path without the directories in front of its last `node_modules`. @param {string} file */
const portable = (file) => file.replace(/^.*\/node_modules\//, 'node_modules/')

/** Explains the imports that a script cannot have. @type {esbuild.Plugin} */
const unsupported = {
  name: 'conflux',
  setup(build) {
    build.onResolve({ filter: /^[^.]/ }, async ({ path: name, resolveDir, kind, pluginData }) => {
      if (/^conflux(?:\/|$)/.test(name)) {
        return { errors: [{ text: `a container cannot import "${name}": use \`import type\` for its types, and open nodes in another file` }] }
      }
      // A package may have the name of a module of Node.
      if (pluginData || !isBuiltin(name) || (await build.resolve(name, { resolveDir, kind, pluginData: true })).errors.length === 0) return null
      return { errors: [{ text: `"${name}" is a Node module, which scripts cannot import` }] }
    })
  },
}

/** @param {string} entry @param {'esm' | 'cjs'} format */
const bundled = (entry, format) => esbuild.build({
  entryPoints: [`./${path.basename(entry)}`], absWorkingDir: path.dirname(entry), outfile: 'bundle.js', format,
  bundle: true, write: false, metafile: true, sourcemap: 'external', sourcesContent: false, logLevel: 'silent', plugins: [unsupported],
  platform: 'neutral', mainFields: ['module', 'main'], conditions: ['module'], target: 'es2023', charset: 'utf8', legalComments: 'none',
  define: { 'process.env.NODE_ENV': '"production"' },
})

/** Returns the table that `line_table.rs` reads. @param {string[]} lines @param {string} sourceMap */
function lineTable(lines, sourceMap) {
  const map = new SourceMap(JSON.parse(sourceMap))
  /** @type {string[]} */
  const files = []
  const places = lines.map((line, i) => {
    // An entry of an earlier line is found if this one has none up to the column.
    const entries = [line.search(/\S|$/), line.length].map((column) => /** @type {import('node:module').SourceMapping} */ (map.findEntry(i, column)))
    const entry = entries.find(({ generatedLine }) => generatedLine === i)
    if (entry === undefined) return null
    const file = portable(decodeURIComponent(entry.originalSource))
    if (!files.includes(file)) files.push(file)
    return [files.indexOf(file), entry.originalLine + 1]
  })
  return { files, lines: places }
}

/** @param {string} file */
async function bundle(file) {
  const entry = fs.realpathSync(file)
  let result = await bundled(entry, 'esm')
  // The methods of a CommonJS container get no context, so it must stay CommonJS.
  const isCommonJs = result.metafile.inputs[path.basename(entry)].format === 'cjs'
  if (isCommonJs) result = await bundled(entry, 'cjs')
  const [map, script] = ['.map', '.js'].map((ending) => result.outputFiles.find((output) => output.path.endsWith(ending))?.text ?? '')
  const inputs = Object.keys(result.metafile.inputs)
  // esbuild names each file in a comment, and each CommonJS file in a method.
  const lines = script.trimEnd().split('\n').map((line) => line.replace(
    /^(\/\/ )(.+)$|^( {2}")([^"]+)(?="\()/,
    (all, comment, commented, quote, quoted) => (inputs.includes(commented ?? quoted) ? (comment ?? quote) + portable(commented ?? quoted) : all),
  ))
  return {
    name: `${path.parse(entry).name}.bundle.${isCommonJs ? 'cjs' : 'mjs'}`,
    text: `${lines.join('\n')}\n//# conflux-lines=${JSON.stringify(lineTable(lines, map))}\n`,
    files: inputs.map((input) => path.resolve(path.dirname(entry), input)),
  }
}

/** @param {esbuild.Message} message */
function described({ location, text }) {
  const place = location === null ? '' : `${path.join(path.dirname(process.argv[2]), location.file)}:${location.line}: `
  return `${place}${text}${/^Could not resolve "[^.]/.test(text) ? ': install it with npm' : ''}`
}

bundle(process.argv[2]).then((result) => process.stdout.write(JSON.stringify(result)), (error) => {
  console.error(error.errors?.map(described).join('\n') ?? error.message)
  process.exitCode = 1
})
