'use strict'
// The part of `conflux/testing` for tests of real processes: ports, waiting, programs, and the files of a running node.
// `types/testing.d.ts` has the contracts. This file needs no build, because the tests of the crates import it, too.

const { spawn } = require('node:child_process')
const { once } = require('node:events')
const fs = require('node:fs')
const net = require('node:net')
const path = require('node:path')
// A test runner may replace the global timers.
const { clearTimeout, setTimeout } = require('node:timers')
const { inspect, isDeepStrictEqual } = require('node:util')
const { checkNames, wrong } = require('./error')
const { built, programEnvironment } = require('./native')

/** @typedef {import('../types/testing').WaitOptions} WaitOptions */
/** @typedef {import('../types/testing').LaunchOptions} LaunchOptions */

// The system gives the ports from 32768 on to any program that asks. `ports.rs` claims the same blocks.
const FIRST_PORT = 20_000
const BLOCK_PORTS = 100
const BLOCKS = 100

const TIMEOUT_MS = 60_000
const TIMEOUT_MS_MAX = 2 ** 31 - 1
const PAUSE_MS = 20

/** An error shows this many characters from the end of a log. */
const SHOWN_LENGTH = 4000

const SEARCHES_MAX = 1000

/** The unused ports of the newest block that this process has claimed. */
const unused = { first: 0, end: 0 }

/** Searches for ports run one after the other, because they share `unused`. @type {Promise<unknown>} */
let lastSearch = Promise.resolve()

/** @param {unknown} error */
const codeOf = (error) => /** @type {NodeJS.ErrnoException} */ (error).code

/** Returns a server that listens on the port, or `null` if the port is taken. @param {number} port */
async function listen(port) {
  const server = net.createServer().listen(port, '127.0.0.1')
  try {
    await once(server, 'listening')
    return server
  } catch (error) {
    // Windows reports a reserved port as EACCES.
    if (codeOf(error) === 'EADDRINUSE' || codeOf(error) === 'EACCES') return null
    throw error
  }
}

/** Claims a block of ports by listening on its first port until this process ends. */
async function claimBlock() {
  for (let nth = 0; nth < BLOCKS; nth++) {
    const first = FIRST_PORT + ((process.pid + nth) % BLOCKS) * BLOCK_PORTS
    const claim = await listen(first)
    if (claim === null) continue
    claim.unref()
    unused.first = first + 1
    unused.end = first + BLOCK_PORTS
    return
  }
  throw new Error(
    `conflux: all ${BLOCKS} blocks of ports from ${FIRST_PORT} on are taken. Run fewer tests at once.`,
  )
}

/** @param {number} count */
async function findPorts(count) {
  let found = 0
  while (found < count) {
    if (unused.first === unused.end) {
      await claimBlock()
      found = 0
    }
    const probe = await listen(unused.first)
    unused.first += 1
    if (probe === null) {
      found = 0
    } else {
      await once(probe.close(), 'close')
      found += 1
    }
  }
  return unused.first - count
}

/** Returns the first of `count` consecutive free ports. */
async function freePort(count = 1) {
  if (!Number.isInteger(count) || count < 1 || count >= BLOCK_PORTS)
    wrong('count', `must be a whole number from 1 to ${BLOCK_PORTS - 1}, not ${count}`)
  const search = lastSearch.then(() => findPorts(count))
  lastSearch = search.catch(() => {})
  return search
}

/** @param {number} ms @returns {Promise<void>} */
const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms))

/** Settles as `promise` does, or resolves with `undefined` after `ms`. @param {unknown} promise @param {number} ms */
function within(promise, ms) {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(resolve, ms)
    Promise.resolve(promise)
      .then(resolve, reject)
      .finally(() => clearTimeout(timer))
  })
}

/**
 * Names the arguments of a wait. Without a description, the source of the function describes the wait.
 *
 * @param {any[]} args @returns {{ what: string, probe: () => unknown, options: WaitOptions }}
 */
function waitOf(args) {
  const [what, probe, options = {}] = typeof args[0] === 'function' ? [args[0], ...args] : args
  if (typeof probe !== 'function') wrong('condition', `must be a function, not ${probe}`)
  checkNames('a wait', options, ['timeout', 'seen'])
  const { timeout = TIMEOUT_MS } = options
  if (!(typeof timeout === 'number' && timeout > 0 && timeout <= TIMEOUT_MS_MAX))
    wrong('timeout', `must be a number of milliseconds from 1 to ${TIMEOUT_MS_MAX}, not ${timeout}`)
  return { what: String(what), probe, options }
}

/** Repeats a condition until its result is truthy. @param {any[]} args @returns {Promise<any>} */
async function until(...args) {
  const { what, probe, options } = waitOf(args)
  const { timeout = TIMEOUT_MS, seen } = options
  let isLate = false
  const deadline = setTimeout(() => {
    isLate = true
  }, timeout)
  let result
  try {
    for (;;) {
      // The last attempt begins after the deadline, so that a stall of this process cannot fail the wait.
      const isLast = isLate
      result = await within(probe(), timeout)
      if (result) return result
      if (isLast) break
      await pause(PAUSE_MS)
    }
  } finally {
    clearTimeout(deadline)
  }
  const shown = seen ? await within(Promise.resolve().then(seen).catch(String), timeout) : result
  throw new Error(`timed out after ${timeout} ms while waiting for ${what}\nlast seen: ${textOf(shown)}`)
}

/** @param {unknown} value */
const textOf = (value) => (typeof value === 'string' ? value : inspect(value, { depth: 5 }))

/** Repeats a check until it does not throw. @param {any[]} args @returns {Promise<any>} */
async function eventually(...args) {
  const { what, probe, options } = waitOf(args)
  /** @type {unknown} */
  let lastError = 'a check that did not end'
  async function attempt() {
    try {
      return { value: await probe() }
    } catch (error) {
      lastError = error
      return null
    }
  }
  const seen = async () => (options.seen ? `${lastError}\n${textOf(await options.seen())}` : `${lastError}`)
  const { value } = await until(what, attempt, { ...options, seen })
  return value
}

/** The programs that are killed if this process exits first. @type {Set<Program>} */
const running = new Set()

function killAll() {
  for (const program of running) program.kill()
}

class Program {
  stdout = ''
  log = ''
  /** @type {number | string | null} */
  status = null
  #child
  #command
  #isGroup

  /** @param {string[]} args @param {LaunchOptions} options */
  constructor(args, { program, cwd, env, group = false }) {
    const file = program ?? built(process.platform === 'win32' ? 'conflux.exe' : 'conflux')
    const inherited = program === undefined ? programEnvironment() : process.env
    this.#command = [program ?? 'conflux', ...args].join(' ')
    this.#isGroup = group && process.platform !== 'win32'
    const child = spawn(file, args, { cwd, env: { ...inherited, ...env }, detached: this.#isGroup })
    this.#child = child
    this.pid = child.pid
    this.stdin = child.stdin
    // A program may end before it has read its input. Its status then reports the failure.
    child.stdin.on('error', () => {})
    child.stdout.setEncoding('utf8').on('data', (text) => {
      this.stdout += text
      this.log += text
    })
    child.stderr.setEncoding('utf8').on('data', (text) => {
      this.log += text
    })
    child.on('error', (error) => {
      this.log += `${error.message}\n`
    })

    if (running.size === 0) process.on('exit', killAll)
    running.add(this)
    /** @type {Promise<number | string>} */
    this.ended = new Promise((resolve) => {
      // Unlike `exit`, `close` follows the last output.
      child.on('close', (code, signal) => {
        running.delete(this)
        if (running.size === 0) process.off('exit', killAll)
        this.status = code ?? String(signal)
        resolve(this.status)
      })
    })
  }

  /** @param {NodeJS.Signals} signal */
  kill(signal = 'SIGKILL') {
    if (this.status !== null || this.pid === undefined) return
    if (!this.#isGroup) {
      this.#child.kill(signal)
      return
    }
    try {
      process.kill(-this.pid, signal)
    } catch (error) {
      // The group has just ended.
      if (codeOf(error) !== 'ESRCH') throw error
    }
  }

  /** @param {NodeJS.Signals} [signal] */
  stop(signal) {
    this.kill(signal)
    return this.ended
  }

  /** @param {any[]} args */
  async until(...args) {
    const { what, probe, options } = waitOf(args)
    const seen = () => this.log.slice(-SHOWN_LENGTH)
    const attempt = async () => {
      // The status is read first, so that the condition has seen all output of a program that has ended.
      const { status } = this
      const result = await probe()
      if (result || status === null) return result
      throw new Error(`\`${this.#command}\` ended with ${status} during the wait for ${what}\n${seen()}`)
    }
    return until(what, attempt, { seen, ...options })
  }

  /** @param {RegExp} pattern @param {WaitOptions} [options] @returns {Promise<RegExpExecArray>} */
  prints(pattern, options) {
    return this.until(`the output ${pattern}`, () => pattern.exec(this.log), options)
  }

  /** @param {string} url @param {WaitOptions} [options] */
  async ready(url, options) {
    const { href } = new URL(url)
    let answer = 'no answer'
    async function isReady() {
      try {
        const response = await fetch(href)
        answer = `${response.status} ${(await response.text()).slice(0, SHOWN_LENGTH)}`
        return response.ok
      } catch (error) {
        answer = String(/** @type {Error} */ (error).cause ?? error)
        return false
      }
    }
    const seen = () => `${answer}\n${this.log.slice(-SHOWN_LENGTH)}`
    await this.until(`${href} to succeed`, isReady, { seen, ...options })
  }
}

/** Starts `conflux` or another program. @param {string[]} args @param {LaunchOptions} [options] */
function launch(args, options = {}) {
  if (!Array.isArray(args)) wrong('args', "must be an array, such as ['node', 'app.js']")
  checkNames('launch', options, ['program', 'cwd', 'env', 'group'])
  return new Program(args, options)
}

/** Lists the files below a directory. @param {string} directory @returns {string[]} */
function filesIn(directory) {
  return fs.readdirSync(directory, { withFileTypes: true }).flatMap((entry) => {
    if (entry.isFile()) return [entry.name]
    if (!entry.isDirectory()) return []
    return filesIn(path.join(directory, entry.name)).map((name) => `${entry.name}/${name}`)
  })
}

/** Returns the files below a directory that contain a text. @param {string} directory @param {string} text */
function filesWith(directory, text) {
  for (let nth = 0; nth < SEARCHES_MAX; nth++) {
    // A node may move the text to a file that was not listed, so a search counts only if the list has not changed.
    try {
      const names = filesIn(directory).toSorted()
      const found = names.filter((name) => fs.readFileSync(path.join(directory, name)).includes(text))
      if (isDeepStrictEqual(filesIn(directory).toSorted(), names)) return found
    } catch (error) {
      if (codeOf(error) !== 'ENOENT' || !fs.existsSync(directory)) throw error
    }
  }
  throw new Error(
    `conflux: the files of ${directory} changed during each of ${SEARCHES_MAX} searches. Stop the calls first.`,
  )
}

module.exports = { eventually, filesWith, freePort, launch, until }
