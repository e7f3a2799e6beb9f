// The functions of `conflux/testing` for real processes.
import assert from 'node:assert/strict'
import { once } from 'node:events'
import fs from 'node:fs'
import { createRequire } from 'node:module'
import net from 'node:net'
import os from 'node:os'
import path from 'node:path'
import { test } from 'node:test'
import { eventually, filesWith, freePort, launch, until } from 'conflux/testing'
import { Programs, blockOf, manualPage } from './programs.mjs'

const PACKAGE = path.join(import.meta.dirname, '..')
const FOREVER = 'setInterval(() => {}, 1000)'

/** Runs a script in Node until the test ends. */
function runNode(t, script, options) {
  const program = launch(['-e', script], { program: process.execPath, cwd: PACKAGE, ...options })
  t.after(() => program.stop())
  return program
}

test('processes that prefer one block get different ports', async (t) => {
  const script = `
    Object.defineProperty(process, 'pid', { value: 7 })
    const { freePort } = require('./lib/launcher')
    Promise.all(Array.from({ length: 120 }, () => freePort())).then((ports) => console.log(ports.join()))
    ${FOREVER}`
  const programs = [runNode(t, script), runNode(t, script)]
  const lines = await Promise.all(programs.map((program) => program.prints(/^(.+)\n/)))
  const ports = lines.flatMap(([, line]) => line.split(','))
  assert.equal(new Set(ports).size, 240)
})

test('consecutive ports avoid a taken port and the end of a block', async (t) => {
  const taken = (await freePort()) + 2
  const server = net.createServer().listen(taken, '127.0.0.1')
  t.after(() => server.close())
  await once(server, 'listening')
  assert.ok((await freePort(3)) > taken)
  assert.equal((await freePort(99)) % 100, 1)
})

test('until returns the first truthy result, and passes errors on', async () => {
  const results = [null, 0, 'third']
  assert.equal(await until(async () => results.shift()), 'third')
  await assert.rejects(
    until('nothing', () => assert.fail('broken')),
    { message: 'broken' },
  )
})

test('a timeout says what was awaited and last seen', async () => {
  const timeout = 30
  await assert.rejects(
    until('a leader', () => false, { timeout, seen: async () => ({ role: 'candidate' }) }),
    { message: "timed out after 30 ms while waiting for a leader\nlast seen: { role: 'candidate' }" },
  )
  await assert.rejects(
    until(() => null, { timeout }),
    /for \(\) => null\nlast seen: null$/,
  )
  await assert.rejects(
    eventually('two', () => assert.equal(1, 2), { timeout }),
    /for two\nlast seen: AssertionError[^]*1 !== 2/,
  )
})

test('a condition that never settles times out', async () => {
  await assert.rejects(
    until('an answer', () => new Promise(() => {}), { timeout: 30 }),
    /waiting for an answer/,
  )
})

test('a stall past the deadline leaves one more attempt', async () => {
  let attempts = 0
  function stallOnce() {
    attempts += 1
    if (attempts > 1) return true
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 50)
    return false
  }
  assert.equal(await until(stallOnce, { timeout: 10 }), true)
})

test('eventually repeats a failing check, and returns any result', async () => {
  let attempts = 0
  const result = await eventually(() => {
    attempts += 1
    assert.equal(attempts, 3)
    return false
  })
  assert.equal(result, false)
})

test('a wait fails with the log once its program has ended', async (t) => {
  const program = runNode(t, "console.log('out'); console.error('no disk'); process.exitCode = 3")
  await assert.rejects(program.ready(`http://127.0.0.1:${await freePort()}/`), /ended with 3 [^]*no disk/)
  assert.equal(program.stdout, 'out\n')
  assert.equal((await program.prints(/no (\w+)/))[1], 'disk')
  assert.equal(await program.stop(), 3)
})

test('a missing program fails a wait, and can be stopped', async () => {
  const program = launch([], { program: path.join(PACKAGE, 'missing'), group: true })
  await assert.rejects(program.prints(/ready/), /ENOENT/)
  await program.stop()
})

test('stopping a group also ends the children', async (t) => {
  const child = JSON.stringify(`console.log('child'); ${FOREVER}`)
  const script = `require('node:child_process').spawn(process.execPath, ['-e', ${child}], { stdio: 'inherit' })`
  const program = runNode(t, script, { group: true })
  await program.prints(/child/)
  // The child shares the output, so `stop` resolves only after the child has ended.
  assert.equal(await program.stop('SIGTERM'), 'SIGTERM')
})

test('a program is killed when its test process exits', async (t) => {
  const port = await freePort()
  const server = `require('node:http').createServer((_, response) => response.end()).listen(${port}, '127.0.0.1')`
  const url = `http://127.0.0.1:${port}/`
  const script = `require('./lib/launcher')
    .launch(['-e', ${JSON.stringify(server)}], { program: process.execPath })
    .ready('${url}')
    .then(() => process.exit(0))`
  assert.equal(await runNode(t, script).ended, 0)
  await eventually(() => assert.rejects(fetch(url)))
})

test('a search finds a text that moves while files are read', (t) => {
  const { directory } = new Programs(t, { 'a/1': 'other', 'a/2': 'secret', 'b/1': 'secret' })
  const at = (name) => path.join(directory, name)
  const { readFileSync } = fs
  const changes = [
    () => fs.renameSync(at('a/2'), at('a/3')),
    () => {},
    // This move removes no file, so only a second list reveals it.
    () => {
      fs.copyFileSync(at('b/1'), at('b/2'))
      fs.truncateSync(at('b/1'))
    },
  ]
  t.mock.method(fs, 'readFileSync', (file) => {
    changes.shift()?.()
    return readFileSync(file)
  })
  assert.deepEqual(filesWith(directory, 'secret'), ['a/3', 'b/2'])
  assert.throws(() => filesWith(at('missing'), 'secret'), { code: 'ENOENT' })
})

test('wrong arguments are refused with their names', async () => {
  await assert.rejects(freePort(100), /"count" must be a whole number from 1 to 99/)
  await assert.rejects(until('a leader', Promise.resolve(true)), /"condition" must be a function/)
  await assert.rejects(until(Date.now, { timeout: '5s' }), /"timeout" must be a number/)
  assert.throws(() => launch('node app.js'), /"args" must be an array/)
  assert.throws(() => launch([], { directory: '.' }), /"directory" is not an option of launch/)
})

test('a launched node keeps a call across a crash', async (t) => {
  const { directory } = new Programs(t, { 'app.js': blockOf(manualPage('guide/effects.md'), 'js') })
  const address = `127.0.0.1:${await freePort()}`
  const cluster = ['--id', 'a', '--cluster-size', '1', '--listen', `127.0.0.1:${await freePort()}`]
  const args = ['node', 'app.js', ...cluster, '--data', 'data', '--http', address]
  let node = launch(args, { cwd: directory })
  try {
    await node.ready(`http://${address}/readyz`)
    const call = launch(['perform', 'signUp', '"anna@example.com"', '--at', address])
    assert.equal(await call.ended, 0, call.log)

    await node.stop('SIGKILL')
    node = launch(args, { cwd: directory })
    await eventually('the sign-up', async () => {
      const response = await fetch(`http://${address}/state`)
      assert.match(await response.text(), /anna@example\.com/)
    })
  } finally {
    await node.stop()
  }
})

test('the launcher loads without a build of the package', (t) => {
  const copy = fs.mkdtempSync(path.join(os.tmpdir(), 'conflux-unbuilt-'))
  t.after(() => fs.rmSync(copy, { recursive: true }))
  fs.cpSync(path.join(PACKAGE, 'lib'), path.join(copy, 'lib'), { recursive: true })
  assert.equal(typeof createRequire(import.meta.url)(path.join(copy, 'lib/launcher.js')).freePort, 'function')
})
