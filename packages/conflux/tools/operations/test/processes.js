// Starts programs, and ends them with the test.
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import fs from 'node:fs'
import os from 'node:os'
import path from 'node:path'
import { eventually, launch } from 'conflux/testing'

export const root = path.join(import.meta.dirname, '..')
export const CONFLUX = path.join(root, 'node_modules/.bin/conflux')
export const directory = fs.mkdtempSync(path.join(os.tmpdir(), 'operations-'))

// A user's shell has none of the variables that `npm test` and the test runner add.
const unwanted = Object.keys(process.env).filter((name) =>
  /^(npm_|NODE_TEST_CONTEXT|AWS_)|_proxy$/i.test(name),
)
const removals = Object.fromEntries(unwanted.map((name) => [name, undefined]))

export const shell = (script) => execFileSync('sh', ['-ec', script], { encoding: 'utf8' })

assert.deepEqual(
  Object.keys(os.networkInterfaces()).filter((name) => name !== 'lo'),
  [],
  'run `npm test`, which creates a network for the tests',
)
shell('ip link set lo up')

const programs = []

/** Starts a program in a process group of its own. */
export function start(program, args, { env, cwd = directory } = {}) {
  const started = launch(args, { program, cwd, env: { ...removals, ...env }, group: true })
  started.stdin.end()
  programs.push(started)
  return started
}

/** Runs a program, and asserts its exit status. */
export async function run(status, program, args, options) {
  const ran = start(program, args, options)
  assert.equal(await ran.ended, status, `${program} ${args.join(' ')}\n${ran.log}`)
  return ran
}

export async function endAll() {
  await Promise.all(programs.map((program) => program.stop()))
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
