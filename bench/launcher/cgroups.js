/** Limits the memory and the CPU time of servers with Linux control groups, of version 1 or 2. That needs root. */
import { existsSync, mkdirSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs'
import { fail } from './processes.js'

const ROOT = '/sys/fs/cgroup'
const IS_UNIFIED = existsSync(`${ROOT}/cgroup.controllers`)
const PERIOD_US = 10_000

/** @type {Set<string>} */
const groups = new Set()

// `processes.js` has killed the servers by now, but a group stays busy until they are gone.
process.on('exit', () => {
  for (const deadline = performance.now() + 10_000; groups.size > 0 && performance.now() < deadline;) {
    for (const group of groups) {
      if (readFileSync(`${group}/cgroup.procs`, 'utf8') !== '') continue
      rmdirSync(group)
      groups.delete(group)
    }
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 50)
  }
})

/** @param {string} controller @param {string} name @param {number} pid @param {Record<string, number | string>} limits by file */
function enter(controller, name, pid, limits) {
  const group = `${ROOT}/${IS_UNIFIED ? '' : `${controller}/`}conflux-bench-${process.pid}-${name}`
  try {
    mkdirSync(group, { recursive: true })
    groups.add(group)
    for (const [file, value] of Object.entries({ ...limits, 'cgroup.procs': pid }))
      writeFileSync(`${group}/${file}`, String(value))
  } catch (error) {
    fail(
      `cannot limit the ${controller} of a node; run this as root on Linux: ${/** @type {Error} */ (error).message}`,
    )
  }
}

/** Adds a process to the group `name`, whose memory includes its page cache. @param {string} name @param {number} pid @param {number} bytes */
export const limitMemory = (name, pid, bytes) =>
  enter('memory', name, pid, { [IS_UNIFIED ? 'memory.max' : 'memory.limit_in_bytes']: bytes })

/** Adds a process to the group `name`, which gets a share of one core in each period. @param {string} name @param {number} pid @param {number} cores */
export function limitCpu(name, pid, cores) {
  const quota = Math.round(cores * PERIOD_US)
  enter(
    'cpu',
    name,
    pid,
    IS_UNIFIED
      ? { 'cpu.max': `${quota} ${PERIOD_US}` }
      : { 'cpu.cfs_period_us': PERIOD_US, 'cpu.cfs_quota_us': quota },
  )
}
