import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import fs from 'node:fs'
import os from 'node:os'
import path from 'node:path'
import { text } from 'node:stream/consumers'
import { after, test } from 'node:test'
import conflux from 'conflux'
import * as locks from './locks.js'
import { save } from './report.js'
import { withLock } from './with-lock.js'

/** @param {string} message @param {any} data */
function reject(message, data) {
  throw Object.assign(new Error(message), { data })
}

/** A lock table without a cluster. Its only clock is `elapsed`. */
function table() {
  return {
    state: locks.initialState,
    elapsed: 0,
    /** @param {'acquire' | 'renew' | 'release'} name @param {any[]} args */
    perform(name, ...args) {
      const { state, elapsed } = this
      const action = /** @type {any} */ (locks.methods[name])({ state, elapsed, reject }, ...args)
      if (action !== null) this.state = locks.reduce(state, action, { elapsed })
      return action
    },
  }
}

test('a lock has one holder', () => {
  const one = table()
  assert.equal(one.perform('acquire', 'report', 'a', 1000).token, 1)
  one.elapsed = 400
  const held = { message: 'held by a for up to 600 ms more', data: { leftMs: 600 } }
  assert.throws(() => one.perform('acquire', 'report', 'b', 1000), held)
  assert.throws(() => one.perform('acquire', 'report', 'a', 1000), held)
  assert.equal(one.perform('acquire', 'invoice', 'b', 1000).token, 2)
})

test('a lease ends by elapsed time, to the millisecond', () => {
  const one = table()
  one.perform('acquire', 'report', 'a', 1000)
  one.elapsed = 999
  assert.throws(() => one.perform('acquire', 'report', 'b', 1000), { data: { leftMs: 1 } })
  one.elapsed = 1000
  assert.equal(one.perform('acquire', 'report', 'b', 1000).token, 2)
  assert.deepEqual(one.state.held, [{ lock: 'report', holder: 'b', token: 2, until: 2000 }])
})

test('a renewal extends a lease and never shortens it', () => {
  const one = table()
  one.perform('acquire', 'report', 'a', 1000)
  one.elapsed = 900
  assert.equal(one.perform('renew', 'report', 1, 1000).until, 1900)
  assert.equal(one.perform('renew', 'report', 1, 500), null)
  one.elapsed = 1899
  assert.throws(() => one.perform('acquire', 'report', 'b', 1000), { data: { leftMs: 1 } })
  one.elapsed = 1900
  assert.throws(() => one.perform('renew', 'report', 1, 1000), {
    message: 'token 1 does not hold the lock any more',
  })
})

test('an old token neither renews nor releases', () => {
  const one = table()
  one.perform('acquire', 'report', 'a', 10)
  one.elapsed = 10
  one.perform('acquire', 'report', 'b', 1000)
  assert.throws(() => one.perform('renew', 'report', 1, 1000), {
    message: 'token 1 does not hold the lock any more',
  })
  assert.equal(one.perform('release', 'report', 1), null)
  assert.equal(one.state.held[0].holder, 'b')
})

test('tokens grow although the table was empty', () => {
  const one = table()
  one.perform('acquire', 'report', 'a', 1000)
  one.perform('release', 'report', 1)
  assert.deepEqual(one.state, { lastToken: 1, held: [] })
  assert.equal(one.perform('acquire', 'report', 'a', 1000).token, 2)
})

test('names and leases have bounds', () => {
  const one = table()
  for (const args of [
    ['', 'a', 1],
    ['report', '', 1],
    ['x'.repeat(129), 'a', 1],
    [7, 'a', 1],
  ]) {
    assert.throws(() => one.perform('acquire', ...args), { message: /have names of 1 to 128/ })
  }
  for (const leaseMs of [0, 1.5, 3_600_001, '5', undefined]) {
    assert.throws(() => one.perform('acquire', 'report', 'a', leaseMs), {
      message: /^a lease is 1 to 3600000 ms/,
    })
  }
})

test('the report refuses older tokens', (t) => {
  const directory = fs.mkdtempSync(path.join(os.tmpdir(), 'locks-'))
  t.after(() => fs.rmSync(directory, { recursive: true }))
  const file = path.join(directory, 'report.json')
  assert.equal(save(file, { token: 2, text: 'one' }), 'saved')
  assert.equal(save(file, { token: 2, text: 'two' }), 'saved')
  assert.equal(save(file, { token: 1, text: 'late' }), 'refused: token 1 is older than 2')
  assert.deepEqual(JSON.parse(fs.readFileSync(file, 'utf8')), { token: 2, text: 'two' })
})

const [a, b, c] = ['a', 'b', 'c'].map((id) =>
  conflux({ ...locks, id, clusterSize: 3, channel: { name: 'memory' } }),
)
after(() => Promise.all([a, b, c].map((node) => node.close())))

test('a lock is renewed while the work lasts, then released', async () => {
  const leaseMs = 1000
  await withLock(a, { lock: 'renewed', holder: 'a', leaseMs }, async (token) => {
    const first = a.getState().held[0].until
    for await (const { state } of a.changes()) if (state.held[0].until >= first + leaseMs) break
    // The first lease is over.
    await assert.rejects(b.perform('acquire', ['renewed', 'b', leaseMs]), { message: /^held by a/ })
    assert.equal(b.getState().held[0].token, token)
  })
  assert.deepEqual((await c.linearizableState()).held, [])
})

test('the work is notified when the lock is lost', async () => {
  await withLock(a, { lock: 'lost', holder: 'a', leaseMs: 1000 }, async (token, signal) => {
    const aborted = once(signal, 'abort')
    await b.perform('release', ['lost', token])
    await aborted
    assert.match(signal.reason.message, /does not hold the lock any more/)
  })
})

test('the next worker waits for the end of the lease', async () => {
  const abandoned = await a.perform('acquire', ['abandoned', 'a', 500])
  assert.ok(abandoned)
  await withLock(b, { lock: 'abandoned', holder: 'b', leaseMs: 1000 }, async (token) => {
    assert.ok(token > abandoned.token)
    const { until } = b.getState().held[0]
    assert.ok(until - 1000 >= abandoned.until)
  })
})

test('a killed worker loses the lock, and its late write is refused', async () => {
  const main = spawn(process.execPath, ['main.js'], {
    cwd: import.meta.dirname,
    stdio: ['ignore', 'pipe', 'inherit'],
    timeout: 30_000,
  })
  const [said, [code]] = await Promise.all([text(main.stdout), once(main, 'exit')])
  assert.equal(code, 0, said)
  const holders = [...said.matchAll(/^(worker-\d) has the lock, token (\d)$/gm)]
  assert.deepEqual(
    holders.map(([, , token]) => token),
    ['1', '2', '3'],
    said,
  )
  const [killed, second, third] = holders.map(([, id]) => id)
  assert.equal(new Set([killed, second, third]).size, 3)
  const wanted = [
    `${killed} is killed (SIGKILL) while it holds the lock`,
    `${second} writes: saved`,
    `${third} writes: saved`,
    'the write of the killed worker arrives: refused: token 1 is older than 3',
    `"text":"written by ${third}"`,
  ]
  for (const line of wanted) assert.ok(said.includes(line), `${line}\n\n${said}`)
})
