'use strict'
// Bundles and runs the file of `--server`, as a child of the program.
//
//     server.js list FILE              prints the application's files as JSON, and runs none of them
//     server.js run FILE MEGABYTES     serves the node whose invitation is in CONFLUX_SERVER
//     server.js watch FILE MEGABYTES   also asks for a restart after an edit

const fs = require('node:fs')
const Module = require('node:module')
const path = require('node:path')
const { pathToFileURL } = require('node:url')
const { Worker } = require('node:worker_threads')
const esbuild = require('esbuild')
const { checkedServer, connectToNode } = require('../lib/server')

/** The exit code that asks for an immediate restart. */
const EDITED = 75

const POLL_MS = 250

/** The real file keeps its own URL, so that packages resolve as they would without a bundle. */
const urlOf = (/** @type {string} */ entry) => `${pathToFileURL(entry).href}?bundle`

/** Keeps each file's own `import.meta`, `__dirname` and `__filename`. @type {esbuild.Plugin} */
const OWN_PLACES = {
  name: 'own places',
  setup: (build) => build.onLoad({ filter: /\.[cm]?[jt]sx?$/ }, ({ path: file }) => {
    const source = fs.readFileSync(file, 'utf8')
    if (!/import\.meta|__dirname|__filename/.test(source)) return undefined
    const places = { url: pathToFileURL(file).href, filename: file, dirname: path.dirname(file) }
    const define = Object.fromEntries(Object.entries(places).flatMap(([name, place]) => [`import.meta.${name}`, `__${name}`].map((it) => [it, JSON.stringify(place)])))
    const loader = /** @type {esbuild.Loader} */ (path.extname(file).replace(/^\.[cm]?/, ''))
    // The bundle reports a syntax error with its location.
    return esbuild.transform(source, { define, loader, jsx: 'preserve', sourcefile: file, sourcemap: 'inline' })
      .then(({ code }) => ({ contents: code, loader }), () => undefined)
  }),
}

/** Joins the application's own files. Packages stay where they are, because they may have native parts or read their own files. @param {string} entry */
async function bundle(entry) {
  const directory = path.dirname(entry)
  const filesOf = (/** @type {string[]} */ names) => [entry, ...names.map((name) => path.resolve(directory, name))]
  try {
    const { outputFiles, metafile } = await esbuild.build({
      entryPoints: [entry], absWorkingDir: directory, outfile: `${entry}.js`, format: 'esm', platform: 'node', target: `node${process.versions.node}`,
      bundle: true, packages: 'external', write: false, metafile: true, sourcemap: 'inline', sourcesContent: false, logLevel: 'silent',
      plugins: [OWN_PLACES],
      banner: { js: "import { createRequire as __createRequire } from 'node:module'; const require = __createRequire(import.meta.url);" },
    })
    return { source: outputFiles[0].text, files: filesOf(Object.keys(metafile.inputs)) }
  } catch (error) {
    /** @type {esbuild.Message[]} */
    const errors = /** @type {any} */ (error).errors ?? [{ text: String(error), location: null }]
    const problem = errors.map(({ location, text }) => (location === null ? text : `${location.file}:${location.line}: ${text}`)).join('\n')
    return { problem, files: filesOf(errors.flatMap(({ location }) => location?.file ?? [])) }
  } finally {
    await esbuild.stop()
  }
}

/** Imports a bundle from memory, so that the application's directory may be read-only. @param {string} url @param {string} source */
function load(url, source) {
  const module = { format: 'module', source, shortCircuit: true }
  const { registerHooks } = /** @type {any} */ (Module)
  if (registerHooks) registerHooks({ load: (/** @type {string} */ its, /** @type {object} */ context, /** @type {Function} */ next) => (its === url ? module : next(its, context)) })
  else {
    const hooks = 'let own; export const initialize = (data) => { own = data }; export const load = (url, context, next) => url === own.url ? own.module : next(url, context)'
    Module.register(`data:text/javascript,${encodeURIComponent(hooks)}`, { parentURL: url, data: { url, module } })
  }
  return import(url)
}

/** Ends this process if it holds too much memory or its node is gone. A thread of its own does that even during an endless loop. @param {number} megabytes */
function guard(megabytes) {
  new Worker(`
    const { workerData: { megabytes, parent } } = require('node:worker_threads')
    const isGone = () => { try { return !process.kill(parent, 0) || process.ppid !== parent } catch { return true } }
    setInterval(() => {
      const held = Math.round(process.memoryUsage.rss() / 2 ** 20)
      if (held <= megabytes && !isGone()) return
      try {
        require('node:fs').writeSync(2, 'the process holds ' + held + ' MB, and --server-memory is ' + megabytes + '\\n')
      } finally {
        process.kill(process.pid, 'SIGKILL')
      }
    }, ${POLL_MS})`, { eval: true, execArgv: [], workerData: { megabytes, parent: process.ppid } }).unref()
}

/** Exits once one of the files has changed. Polling also works in shared folders. @param {string[]} files @param {number} since */
function exitOnEdit(files, since) {
  const stamps = () => files.map((file) => fs.statSync(file, { throwIfNoEntry: false })?.mtimeMs ?? 0)
  const first = stamps()
  const wasEdited = first.some((stamp) => stamp >= since && stamp <= Date.now())
  setInterval(() => (wasEdited || stamps().some((stamp, nth) => stamp !== first[nth])) && process.exit(EDITED), POLL_MS)
}

/** @param {string} entry @param {number} megabytes @param {boolean} watches */
async function run(entry, megabytes, watches) {
  const invitation = process.env.CONFLUX_SERVER ?? ''
  delete process.env.CONFLUX_SERVER
  // A terminal or systemd sends these to the node, too, which ends this process after the requests in progress.
  for (const signal of ['SIGINT', 'SIGHUP', 'SIGTERM']) process.on(signal, () => {})
  guard(megabytes)
  const [begun, serve] = [Date.now(), connectToNode(invitation, () => process.exit(0))]
  const { source, problem, files } = await bundle(entry)
  // A missing file may be created beside any of the others.
  if (watches) exitOnEdit(source === undefined ? [...files, ...files.map((file) => path.dirname(file))] : files, begun)
  try {
    if (source === undefined) throw new Error(problem)
    serve(checkedServer(await load(urlOf(entry), source)))
  } catch (error) {
    const described = problem ?? (/** @type {any} */ (error)?.code === 'invalid' ? /** @type {Error} */ (error).message : error)
    console.error('cannot be loaded: %s', described)
    if (!watches) process.exit(1)
    const fetch = () => new Response(`${path.basename(entry)} cannot be loaded: ${described}`, { status: 500 })
    serve({ effects: {}, effectTimeouts: {}, fetch, routes: { '/api/': Number.MAX_SAFE_INTEGER }, isBroken: true })
  }
}

/** @param {string} entry */
async function list(entry) {
  const isOld = Module.register === undefined && !('registerHooks' in Module)
  const { problem, files } = isOld ? { problem: `server functions need Node 20.6 or later, and this is ${process.version}`, files: [] }
    : fs.statSync(entry, { throwIfNoEntry: false })?.isFile() ? await bundle(entry) : { problem: 'there is no such file', files: [] }
  if (problem === undefined) return void process.stdout.write(JSON.stringify(files))
  console.error('%s', problem)
  process.exitCode = 1
}

const [command, file, megabytes] = process.argv.slice(2)
const entry = fs.existsSync(file) ? fs.realpathSync(file) : path.resolve(file)
void (command === 'list' ? list(entry) : run(entry, Number(megabytes), command === 'watch'))
