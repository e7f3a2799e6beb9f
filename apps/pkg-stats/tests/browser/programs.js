'use strict'
// Starts the programs of the tests. These variables can name other builds:
//   PKG_STATS  the program
//   REGISTRY   the mock registry, an example of the program
//   CONFLUX    the program of conflux, which creates certificates

const { execFile, spawn } = require('node:child_process')
const { once } = require('node:events')
const fs = require('node:fs')
const os = require('node:os')
const path = require('node:path')
const { createInterface } = require('node:readline')
const { promisify } = require('node:util')

/** @import { ChildProcess } from 'node:child_process' */
/** @import { AddressInfo, Server } from 'node:net' */

const built = path.join(__dirname, '..', '..', '..', '..', 'target', 'debug')
const PKG_STATS = process.env.PKG_STATS ?? path.join(built, 'pkg-stats')
const REGISTRY = process.env.REGISTRY ?? path.join(built, 'examples', 'registry')
const CONFLUX = process.env.CONFLUX ?? path.join(built, 'conflux')

const root = fs.mkdtempSync(path.join(os.tmpdir(), 'pkg-stats-'))
/** @type {ChildProcess[]} */
const children = []

/** Creates a temporary directory with these files. @param {Record<string, string>} files */
function directoryWith(files = {}) {
  const directory = fs.mkdtempSync(root + path.sep)
  for (const [name, text] of Object.entries(files)) fs.writeFileSync(path.join(directory, name), text)
  return directory
}

/** The developer's registry, tokens and proxy must not reach a program. @param {string} home */
const isolated = (home) => ({ cwd: home, env: { HOME: home, PATH: process.env.PATH } })

/** Runs a program to its end. @param {string} home @param {string} program @param {string[]} args */
const run = (home, program, args) => promisify(execFile)(program, args, isolated(home))

/** Starts a server, which prints its address. @param {string} home @param {string} program @param {string[]} args */
async function start(home, program, args) {
  const child = spawn(program, args, { ...isolated(home), stdio: ['ignore', 'pipe', 'inherit'] })
  children.push(child)
  await once(child, 'spawn')
  for await (const line of createInterface(child.stdout)) {
    return { address: line.split(' ')[0], kill: () => kill(child) }
  }
  throw new Error(`${program} ended before it printed its address`)
}

/** @param {ChildProcess} child */
async function kill(child) {
  if (child.kill('SIGKILL')) await once(child, 'exit')
}

const startMockRegistry = () => start(root, REGISTRY, [])

/**
 * Starts a node of Pkg Stats with an empty data directory.
 * @param {{ npmrc: string[], downloads: string, args?: string[] }} options
 */
function startSite({ npmrc, downloads, args = [] }) {
  const home = directoryWith({ '.npmrc': npmrc.join('\n') })
  return start(home, PKG_STATS, ['--listen', '127.0.0.1:0', '--downloads', downloads, ...args])
}

/** Returns a directory with a new authority and a certificate for each name. @param {string[]} names */
async function createCertificates(names) {
  const home = directoryWith()
  await run(home, CONFLUX, ['tls', 'init', '--names', names.join(',')])
  return path.join(home, 'tls')
}

/** Listens on a free port of loopback, and returns the port. @param {Server} server */
async function listen(server, host = '127.0.0.1') {
  await once(server.listen(0, host).unref(), 'listening')
  return /** @type {AddressInfo} */ (server.address()).port
}

/** Ends all programs and removes their files. */
async function cleanUp() {
  await Promise.all(children.map(kill))
  fs.rmSync(root, { recursive: true })
}

module.exports = { cleanUp, createCertificates, directoryWith, listen, run, startMockRegistry, startSite }
