'use strict'
// Runs the file of `--server`, as a child of the program.
//
//     server.js list FILE              prints the application's files as JSON, and runs none of them
//     server.js run FILE MEGABYTES     serves the node whose invitation is in CONFLUX_SERVER
//     server.js watch FILE MEGABYTES   also asks for a restart after an edit
//     server.js job FILE MEGABYTES     runs one job for the process of `run`, as `server-jobs.js` describes
//     server.js try FILE MEGABYTES     loads the file for the process of `watch`, and sends it the error

const { AsyncLocalStorage } = require('node:async_hooks')
const { fork } = require('node:child_process')
const fs = require('node:fs')
const Module = require('node:module')
const path = require('node:path')
const { setTimeout: sleep } = require('node:timers/promises')
const { pathToFileURL } = require('node:url')
const { Worker } = require('node:worker_threads')
const { printHookError } = require('../lib/failure-hook')
const { checkedServer, connectToNode } = require('../lib/server')
const { correctDate } = require('./server-date')
const { built, found, prepared } = require('./server-files')
const { register } = require('./server-hooks')
const { withJobs } = require('./server-jobs')

/** The exit code that asks for an immediate restart. */
const EDITED = 75

const POLL_MS = 250

/** A file that has failed to load is tried again after this time. To limit CPU use, the pause is also a multiple of the last attempt's time. */
const RETRY_MS = 1000
const RETRY_FACTOR = 5

/** An attempt that has not loaded the file after this time is ended. */
const ATTEMPT_MS = 30_000

/** Ends this process if it holds too much memory or its parent is gone. A thread of its own does that even during an endless loop. @param {number} megabytes @param {string} limit its name */
function guard(megabytes, limit) {
  new Worker(
    `
    const { workerData: { megabytes, limit, parent } } = require('node:worker_threads')
    const isGone = () => { try { return !process.kill(parent, 0) || process.ppid !== parent } catch { return true } }
    setInterval(() => {
      const held = Math.round(process.memoryUsage.rss() / 2 ** 20)
      if (held <= megabytes && !isGone()) return
      try {
        require('node:fs').writeSync(2, 'the process holds ' + held + ' MB, and ' + limit + ' is ' + megabytes + '\\n')
      } finally {
        process.kill(process.pid, 'SIGKILL')
      }
    }, ${POLL_MS})`,
    { eval: true, execArgv: [], workerData: { megabytes, limit, parent: process.ppid } },
  ).unref()
}

/** Ends this process. Node would otherwise wait until an attached debugger has left. @param {number} code */
function exit(code) {
  if (process.features.inspector) require('node:inspector').close()
  process.exit(code)
}

/** @param {string} file */
const stampOf = (file) => fs.statSync(file, { throwIfNoEntry: false })?.mtimeMs ?? 0

/** Returns a function that makes this process exit once a file changes. Polling also works in shared folders. */
function watchEdits() {
  const begun = Date.now()
  /** @type {Map<string, number>} */
  const stamps = new Map()
  setInterval(() => [...stamps].some(([file, stamp]) => stampOf(file) !== stamp) && exit(EDITED), POLL_MS)
  return (/** @type {string} */ file) => {
    const stamp = stampOf(file)
    // An edit since the start may have come after the file was read.
    if (!stamps.has(file)) stamps.set(file, stamp >= begun && stamp <= Date.now() ? -1 : stamp)
  }
}

/** Node's own streams throw this if they end just after their reader has left, as when a client aborts a download. @param {any} error */
const isLateClose = (error) =>
  error?.code === 'ERR_INVALID_STATE' &&
  /is already closed/.test(error.message) &&
  !/\n +at (?!.*node:)/.test(error.stack)

/**
 * Has a value in all work that `onFailure` has started, such as a request that it does not await.
 *
 * @type {AsyncLocalStorage<true>}
 */
const insideHook = new AsyncLocalStorage()

/**
 * Ends the process after an uncaught error, unless the application handles those itself, or `onFailure` has caused it.
 *
 * @param {unknown} error
 * @param {(error: unknown) => void} announceCrash
 */
function onUncaught(error, announceCrash) {
  if (isLateClose(error) || process.listenerCount('uncaughtException') > 1) return
  if (insideHook.getStore()) return printHookError(error)
  console.error(error)
  announceCrash(error)
  exit(1)
}

/**
 * Makes effects print each new error with its stack, which is easier to read in a terminal than the line of its report.
 *
 * @param {Record<string, (...args: any[]) => unknown>} effects
 */
function withPrintedErrors(effects) {
  let lastStack = ''
  const wrapped = Object.entries(effects).map(([kind, effect]) => {
    async function attempt(/** @type {any[]} */ ...args) {
      try {
        return await effect(...args)
      } catch (/** @type {any} */ error) {
        const stack = String(error?.stack ?? '')
        if (stack !== '' && stack !== lastStack) console.error('the effect %s failed: %s', kind, stack)
        lastStack = stack
        throw error
      }
    }
    return [kind, attempt]
  })
  return Object.fromEntries(wrapped)
}

/** @param {string} entry @param {(file: string) => void} watch gets each of the application's files */
async function load(entry, watch) {
  const files = await built(prepared(entry))
  for (const file of files.keys()) watch(file)
  register(files, watch)
  return withJobs(entry, () => import(pathToFileURL(entry).href))
}

/** @param {string} entry @param {number} megabytes */
async function runJob(entry, megabytes) {
  guard(megabytes, 'the limit of its job')
  const { jobs } = await load(entry, () => {})
  await jobs.serve()
}

/** @param {any} error */
const messageOf = (error) => String(error?.message ?? error)

/** Loads the file, and sends the parent process the message of its error, or `null`. @param {string} entry @param {number} megabytes */
async function tryToLoad(entry, megabytes) {
  guard(megabytes, '--server-memory')
  let loadError = null
  try {
    checkedServer((await load(entry, () => {})).module)
  } catch (error) {
    loadError = messageOf(error)
  }
  process.send?.({ loadError })
}

/**
 * Loads the file in another process, because Node remembers a failed import. Resolves with the result of `tryToLoad`, or with `undefined` if
 * that process ends without one.
 *
 * @param {string} entry
 * @param {number} megabytes
 * @returns {Promise<string | null | undefined>}
 */
function loadErrorOf(entry, megabytes) {
  const child = fork(__filename, ['try', entry, String(megabytes)], {
    execArgv: [],
    stdio: ['ignore', 'ignore', 'ignore', 'ipc'],
    timeout: ATTEMPT_MS,
    killSignal: 'SIGKILL',
  })
  return new Promise((resolve) => {
    child.on('message', (/** @type {any} */ message) => {
      // The application may send messages, too.
      if (message?.loadError === undefined) return
      resolve(message.loadError)
      child.kill('SIGKILL')
    })
    child.on('error', () => resolve(undefined))
    child.on('close', () => resolve(undefined))
  })
}

/**
 * Asks for a restart once the file loads, or fails in another way. The fix may be in no watched file, as when a package is installed.
 *
 * @param {string} entry
 * @param {number} megabytes
 * @param {string} knownError
 */
async function restartWhenFixed(entry, megabytes, knownError) {
  let pause = RETRY_MS
  for (;;) {
    await sleep(pause)
    const begun = performance.now()
    const loadError = await loadErrorOf(entry, megabytes)
    if (loadError !== undefined && loadError !== knownError) exit(EDITED)
    pause = Math.max(RETRY_MS, RETRY_FACTOR * (performance.now() - begun))
  }
}

/** @param {string} entry @param {number} megabytes @param {boolean} watches */
async function run(entry, megabytes, watches) {
  const invitation = process.env.CONFLUX_SERVER ?? ''
  delete process.env.CONFLUX_SERVER
  // A terminal or systemd sends these to the node, too, which ends this process after the requests in progress.
  for (const signal of ['SIGINT', 'SIGHUP', 'SIGTERM']) process.on(signal, () => {})
  guard(megabytes, '--server-memory')
  const { serve, announceCrash } = connectToNode(invitation, () => exit(0), correctDate)
  process.on('uncaughtException', (error) => onUncaught(error, announceCrash))
  const watch = watches ? watchEdits() : () => {}
  try {
    const server = checkedServer((await load(entry, watch)).module)
    const { effects, onFailure } = server
    serve({
      ...server,
      effects: watches ? withPrintedErrors(effects) : effects,
      onFailure: onFailure && ((failure) => insideHook.run(true, onFailure, failure)),
      isQuiet: !watches,
    })
  } catch (/** @type {any} */ error) {
    for (const file of [entry, ...(error?.files ?? [])]) watch(file)
    const described = error?.code === 'invalid' ? error.message : error
    console.error('cannot be loaded: %s', described)
    if (!watches) {
      announceCrash(error)
      process.exit(1)
    }
    void restartWhenFixed(entry, megabytes, messageOf(error))
    const fetch = () =>
      new Response(`${path.basename(entry)} cannot be loaded: ${described}`, { status: 500 })
    serve({
      effects: {},
      effectTimeouts: {},
      fetch,
      routes: { '/api/': Number.MAX_SAFE_INTEGER },
      isBroken: true,
    })
  }
}

/** @param {string} entry */
async function list(entry) {
  try {
    if (Module.registerHooks === undefined)
      throw new Error(`server functions need Node 26 or later, and this is ${process.version}`)
    if (!fs.statSync(entry, { throwIfNoEntry: false })?.isFile()) throw new Error('there is no such file')
    process.stdout.write(JSON.stringify([...(await built(found(entry))).keys()]))
  } catch (error) {
    console.error('%s', /** @type {Error} */ (error).message)
    process.exitCode = 1
  }
}

const [command, file, megabytes] = process.argv.slice(2)
const entry = fs.existsSync(file) ? fs.realpathSync(file) : path.resolve(file)
if (command === 'list') void list(entry)
else if (command === 'job') void runJob(entry, Number(megabytes))
else if (command === 'try') void tryToLoad(entry, Number(megabytes))
else void run(entry, Number(megabytes), command === 'watch')
