'use strict'
// The part in Rust, as it was built for this machine.

const fs = require('node:fs')
const path = require('node:path')

/**
 * @typedef {object} NativeRealm what `crates/napi/src/exports.rs` has
 * @property {() => string | null} take
 * @property {() => string | null} wait
 * @property {(ticket: number, answer: string) => void} answer
 * @property {(node: number, message: string) => void} fail
 * @property {(node: number, description: string) => void} open
 * @property {(node: number, calls: string) => boolean} perform
 * @property {(node: number, ticket: number) => void} provisional
 * @property {(node: number, index: number) => void} reach
 * @property {(node: number, index: number, room: string | null) => string} readSleeping
 * @property {(node: number) => void} close
 * @property {(node: number, ticket: number, question: string) => void} ask
 * @property {(node: number, ticket: number, request: string) => void} recover
 * @property {(ticket: number, rooms: Record<string, string>, insecure?: boolean) => void} relay
 * @property {(port: number) => void} endRelay
 */

/** Linux has two C libraries, and a program is for one of them. */
function libc() {
  if (process.platform !== 'linux') return ''
  // Not `process.report`: it looks up the names of all open sockets.
  try {
    // Outside Alpine, musl's file is `libc.so`. The name of glibc's has a version.
    return /\/ld-musl-|\/libc\.musl-|\/libc\.so$/m.test(fs.readFileSync('/proc/self/maps', 'latin1'))
      ? '-musl'
      : '-gnu'
  } catch {
    return fs.existsSync('/etc/alpine-release') ? '-musl' : '-gnu'
  }
}

/** This machine, as packages call it. */
const target = `${process.platform}-${process.arch}${libc()}`

/** Returns whether `cargo xtask init` has built this package, for a first try. */
const isUnoptimized = () => fs.existsSync(path.join(__dirname, '..', 'native', 'UNOPTIMIZED'))

const OPTIMIZE =
  'Run `cargo xtask npm` in the repository of conflux, and then `npm install FILE.tgz` in this project, with the file that it names.'

let hasWarned = false

function warnIfUnoptimized() {
  if (hasWarned || !isUnoptimized()) return
  hasWarned = true
  console.error(
    `conflux: this package is not optimized, so it is slow, and only for a first try. ${OPTIMIZE}`,
  )
}

/** Returns this package's manifest. A registry may have the package under a scope. */
const manifest = () => JSON.parse(fs.readFileSync(path.join(__dirname, '..', 'package.json'), 'utf8'))

/** A file that was built for this machine: a part of this package, or one of the package for this platform. @param {string} name */
function built(name) {
  warnIfUnoptimized()
  const file = path.join(__dirname, '..', 'native', target, name)
  if (fs.existsSync(file)) return file
  try {
    return require.resolve(`${manifest().name}-${target}/${name}`)
  } catch {
    // npm has none for this platform.
  }
  if (!fs.existsSync(path.join(__dirname, '..', 'lib', 'native.js'))) {
    throw new Error(
      'conflux: a bundler has copied this package without its native part. Keep conflux external: --external:conflux for esbuild, ' +
        'externals for webpack, ssr.external for Vite. In Next.js, import it from server components and route handlers only.',
    )
  }
  throw new Error(`conflux: ${whyMissing(name)}`)
}

/** Explains why this machine has no native part, and how to get one. @param {string} file */
function whyMissing(file) {
  const { name, version, optionalDependencies = {} } = manifest()
  const offered = Object.keys(optionalDependencies).map((part) => part.replace(`${name}-`, ''))
  const folder = path.join(__dirname, '..', 'native')
  if (fs.existsSync(path.join(folder, target)))
    return `the file ${path.join(folder, target, file)} is missing. Install the package again, and copy all of its files.`
  if (offered.includes(target)) {
    return (
      `the package ${name}-${target}@${version} is missing. It is an optional dependency: run \`npm install --include=optional\` on this ` +
      'machine. If that does not help, remove node_modules and package-lock.json first.'
    )
  }
  const others = [...offered, ...(fs.existsSync(folder) ? fs.readdirSync(folder) : [])]
  return `this package was not built for ${target}${others.length > 0 ? `, only for ${others.join(', ')}` : ''}. ${REBUILD}`
}

const REBUILD =
  'Clone the repository on such a machine, run `cargo xtask npm`, and then `npm install FILE.tgz` in this project, with the file that it names.'

/** Explains a message of the system's loader about a C library that is too old. Returns `null` for others. @param {string} message */
function oldLibc(message) {
  const needed = [...message.matchAll(/GLIBC_2\.(\d+)[.\d]*' not found/g)].map(([, minor]) => Number(minor))
  if (needed.length === 0) return null
  return `conflux: this build needs glibc 2.${Math.max(...needed)} or later, and this system has an older one. ${REBUILD}`
}

/** @returns {{ Realm: new (wake: () => void) => NativeRealm, settings: () => string, plantPanic: (place: string) => void }} */
function load() {
  const file = built('conflux.node')
  try {
    return require(file)
  } catch (cause) {
    const explanation = oldLibc(String(cause))
    throw explanation === null ? cause : new Error(explanation, { cause })
  }
}

/** Returns the environment in which the program finds Node and the package's bundler. */
const programEnvironment = () => ({
  ...process.env,
  CONFLUX_NODE: process.execPath,
  CONFLUX_BUNDLER: path.join(__dirname, '..', 'bin', 'bundle.js'),
})

module.exports = { OPTIMIZE, built, isUnoptimized, load, oldLibc, programEnvironment }
