#!/usr/bin/env node
'use strict'
// Starts the program `conflux` with the package's bundler, and ends as the program does. `deploy` and `contract` run in this process instead.

const { spawn, spawnSync } = require('node:child_process')
const fs = require('node:fs')
const path = require('node:path')
const { isatty } = require('node:tty')
const { built, oldLibc, programEnvironment } = require('../lib/native')
const { name, version } = require('../package.json')

/** Returns the .tgz from which the project in `folder` has installed this package, if it has. @param {string} folder */
function fileIn(folder) {
  try {
    const manifest = JSON.parse(fs.readFileSync(path.join(folder, 'package.json'), 'utf8'))
    const dependencies = { ...manifest.devDependencies, ...manifest.dependencies }
    const file = /^(?:file:)?(.+\.tgz)$/.exec(dependencies.conflux ?? dependencies[name])?.[1]
    return file === undefined || file.includes('://') ? undefined : path.resolve(folder, file)
  } catch {
    return undefined
  }
}

/** Returns the .tgz from which this package was installed, if it was. `init` refers to the same file. */
function installedFile() {
  // pnpm keeps the package itself elsewhere, and starts it through a link in the project.
  for (const script of [__filename, process.argv[1]]) {
    for (const { index } of [...script.matchAll(/[/\\]node_modules[/\\]/g)].toReversed()) {
      const file = fileIn(script.slice(0, index))
      if (file !== undefined) return file
    }
  }
  // Yarn's Plug'n'Play has no such folder.
  return process.env.PROJECT_CWD && fileIn(process.env.PROJECT_CWD)
}

/** @param {string} file @param {string[]} args */
function run(file, args) {
  const env = { ...programEnvironment(), CONFLUX_PACKAGE: name, CONFLUX_TGZ: installedFile() || undefined }
  const program = spawn(file, args, { stdio: 'inherit', env })
  if (process.platform === 'win32') {
    // The console sends its events to both processes, and `kill` would end the program at once.
    for (const signal of ['SIGINT', 'SIGBREAK', 'SIGHUP']) process.on(signal, () => {})
  } else {
    // A terminal sends Ctrl+C to both processes, and the program would take a second one for impatience.
    process.on('SIGINT', () => [0, 1, 2].some(isatty) || program.kill('SIGINT'))
    for (const signal of /** @type {const} */ (['SIGTERM', 'SIGHUP']))
      process.on(signal, () => program.kill(signal))
  }
  program.on('error', (error) => {
    console.error(`conflux: ${error.message}`)
    process.exit(1)
  })
  program.on('exit', (code, signal) => {
    // The system's loader exits with 1, too.
    const explanation =
      code === 1 ? oldLibc(spawnSync(file, ['--version'], { encoding: 'utf8' }).stderr ?? '') : null
    if (explanation !== null) console.error(explanation)
    if (signal === null) process.exit(code ?? 1)
    process.removeAllListeners(signal)
    process.kill(process.pid, signal)
  })
}

/** @type {Map<string, () => Promise<{ main: (args: string[]) => Promise<number> }>>} */
const OWN_COMMANDS = new Map(
  Object.entries({
    contract: () => import('./contract.mjs'),
    deploy: () => import('../deploy/main.js'),
  }),
)

const given = process.argv.slice(2)
if (given.length === 1 && ['--version', '-V'].includes(given[0]))
  process.stdout.write(`npm package ${version}, program `)
try {
  const ownCommand = OWN_COMMANDS.get(given[0])
  if (ownCommand !== undefined)
    void ownCommand().then(async ({ main }) => {
      process.exitCode = await main(given.slice(1))
    })
  else run(built(process.platform === 'win32' ? 'conflux.exe' : 'conflux'), given)
} catch (error) {
  console.error(/** @type {Error} */ (error).message)
  process.exitCode = 1
}
