// Starts programs, and ends them with the test.
import assert from 'node:assert/strict'
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import fs from 'node:fs'
import os from 'node:os'
import path from 'node:path'
import { eventually } from 'conflux/testing'

export const root = path.join(import.meta.dirname, '..')
export const CONFLUX = path.join(root, 'node_modules/.bin/conflux')
export const directory = fs.mkdtempSync(path.join(os.tmpdir(), 'operations-'))

// A user's shell has none of the variables that `npm test` and the test runner add.
const variables = Object.fromEntries(
  Object.entries(process.env).filter(([name]) => !/^(npm_|NODE_TEST_CONTEXT|AWS_)|_proxy$/i.test(name)),
)

export const shell = (script) => execFileSync('sh', ['-ec', script], { encoding: 'utf8' })

assert.deepEqual(
  Object.keys(os.networkInterfaces()).filter((name) => name !== 'lo'),
  [],
  'run `npm test`, which creates a network for the tests',
)
shell('ip link set lo up')

const running = new Set()

/** Starts a program in a process group of its own. */
export function start(program, args, { env, ...options } = {}) {
  const child = spawn(program, args, {
    cwd: directory,
    env: { ...variables, ...env },
    detached: true,
    stdio: ['ignore', 'pipe', 'pipe'],
    ...options,
  })
  const started = { pid: child.pid, output: '', stdout: '' }
  child.stdout.setEncoding('utf8').on('data', (text) => {
    started.stdout += text
  })
  for (const stream of [child.stdout, child.stderr])
    stream.setEncoding('utf8').on('data', (text) => {
      started.output += text
    })
  started.ended = once(child, 'close').then(
    ([status]) => running.delete(started) && Object.assign(started, { status }),
  )
  started.signal = (name) => running.has(started) && process.kill(-child.pid, name)
  started.kill = (name = 'SIGKILL') => Promise.resolve(started.signal(name)).then(() => started.ended)
  running.add(started)
  return started
}

/** Runs a program, and asserts its exit status. */
export async function run(status, program, args, options) {
  const ran = await start(program, args, options).ended
  assert.equal(ran.status, status, `${program} ${args.join(' ')}\n${ran.output}`)
  return ran
}

export async function endAll() {
  await Promise.all([...running].map(({ kill }) => kill()))
  fs.rmSync(directory, { recursive: true, force: true })
}

/** Repeats `probe` until it returns a truthy value. It may also throw, as long as a service is starting. */
export function until(description, probe, seconds = 120) {
  async function check() {
    const value = await probe()
    assert.ok(value, `the result is ${value}`)
    return value
  }
  return eventually(description, check, { timeout: seconds * 1000 })
}
