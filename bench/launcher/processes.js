/** Starts the servers of one measurement, reads their usage from /proc, and ends them when this process exits. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, openSync, readFileSync, rmSync } from 'node:fs'
import { createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'

/** @typedef {import('node:child_process').ChildProcess} ChildProcess */

/** The servers' working directory. */
export const directory = mkdtempSync(join(tmpdir(), 'conflux-bench-'))

/** The running servers, by process id. @type {Map<number, ChildProcess>} */
const servers = new Map()

/** The log file of each server that was started, by process id. @type {Map<number, string>} */
const logs = new Map()
let started = 0

const isRunning = (/** @type {number} */ pid) =>
  !/^State:\s+Z/m.test(readFileSync(`/proc/${pid}/status`, 'utf8'))

/** Stops the servers cleanly, and blocks until they have ended, for at most a minute. */
function stopServers() {
  for (const server of servers.values()) server.kill('SIGTERM')
  const deadline = performance.now() + 60_000
  while ([...servers.keys()].some(isRunning) && performance.now() < deadline)
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 50)
}

process.on('exit', () => {
  // An instrumented program writes its profile only when it exits by itself.
  if (process.env.LLVM_PROFILE_FILE !== undefined) stopServers()
  for (const server of servers.values()) server.kill('SIGKILL')
  rmSync(directory, { recursive: true, force: true, maxRetries: 10 })
})

// Exiting ends the servers; the default action of a signal would leave them running.
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => process.exit(1))

/** @param {unknown} why @returns {never} */
export function fail(why) {
  throw why instanceof Error ? why : new Error(String(why))
}

/**
 * Starts a server, and returns its process id. The measurement fails if the server ends by itself.
 *
 * @param {string} program @param {string[]} args @param {NodeJS.ProcessEnv} [variables]
 */
export async function start(program, args, variables) {
  const log = join(directory, `${started++}.log`)
  const output = openSync(log, 'w')
  const env = { ...process.env, NODE_ENV: 'production', CONFLUX_OPEN_HTTP: '1', ...variables }
  const server = spawn(program, args, { cwd: directory, env, stdio: ['ignore', output, output] })
  await once(server, 'spawn')
  const pid = Number(server.pid)
  servers.set(pid, server)
  logs.set(pid, log)
  server.on('exit', (code, signal) => {
    if (servers.delete(pid))
      fail(
        `${basename(program)} ended with ${code ?? signal}: ${readFileSync(log, 'utf8').slice(-1000).trim()}`,
      )
  })
  return pid
}

/** Kills a child that may end by itself, if it still runs when this process exits. @param {ChildProcess} child */
export function killAtExit(child) {
  const end = () => child.kill('SIGKILL')
  // The child must end before the directory is removed.
  process.prependListener('exit', end)
  child.once('exit', () => process.off('exit', end))
}

/** Returns all that a server has printed. @param {number} pid */
export const logOf = (pid) => readFileSync(logs.get(pid) ?? fail(`${pid} is no server`), 'utf8')

/** Kills a server that `start` returned. @param {number} pid */
export function kill(pid) {
  servers.get(pid)?.kill('SIGKILL')
  servers.delete(pid)
}

/** Sends a signal to a server, and waits until the server has ended. @param {number} pid @param {NodeJS.Signals} signal */
export async function stop(pid, signal) {
  const server = servers.get(pid)
  if (server === undefined) return
  servers.delete(pid)
  killAtExit(server)
  server.kill(signal)
  await once(server, 'exit')
}

/** Listens on a free port of loopback, and returns it. @param {import('node:net').Server} server */
export async function listen(server) {
  await once(server.listen(0, '127.0.0.1'), 'listening')
  return /** @type {import('node:net').AddressInfo} */ (server.address()).port
}

/** @param {number} count */
export async function freePorts(count) {
  const probes = Array.from({ length: count }, () => createServer())
  const ports = await Promise.all(probes.map(listen))
  await Promise.all(probes.map((probe) => once(probe.close(), 'close')))
  return ports
}

/** Polls until `test` holds, for a limited time. @param {string} what @param {() => unknown} test */
export async function until(what, test, seconds = 60) {
  const deadline = performance.now() + seconds * 1000
  while (!(await test())) {
    if (performance.now() > deadline) fail(`waited ${seconds} s for ${what}`)
    await sleep(10)
  }
}

/** Returns whether a request gets a response with any status. @param {string} url @param {RequestInit} [request] */
export const responds = (url, request) =>
  fetch(url, request).then(
    () => true,
    () => false,
  )

/** Returns whether a request succeeds. @param {string} url @param {RequestInit} [request] */
export const succeeds = (url, request) =>
  fetch(url, request).then(
    ({ ok }) => ok,
    () => false,
  )

/** Returns the CPU time of a process in microseconds, with a resolution of 10 ms. @param {number} pid */
export function cpuOf(pid) {
  const stat = readFileSync(`/proc/${pid}/stat`, 'utf8')
  const [user, system] = stat
    .slice(stat.lastIndexOf(')') + 2)
    .split(' ')
    .slice(11)
  return (Number(user) + Number(system)) * 10_000
}

/** Returns the resident bytes of a process, or their peak for `VmHWM`. @param {number} pid */
export const memoryOf = (pid, field = 'VmRSS') =>
  Number(readFileSync(`/proc/${pid}/status`, 'utf8').match(`\n${field}:\\s+(\\d+)`)?.[1]) * 1024

/** Returns the process ids of the running servers. */
export const serverPids = () => [...servers.keys()]

/** Sums a figure over the running servers. @param {(pid: number) => number} of */
export const ofServers = (of) => serverPids().reduce((sum, pid) => sum + of(pid), 0)
