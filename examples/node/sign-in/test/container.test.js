// Tests the container without a real cluster: as plain functions, and in the simulation.

import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { test } from 'node:test'
import * as booking from '../booking.js'
import { CONFLUX, CONTAINER } from '../dev/nodes.js'

/** @param {string} message @returns {never} */
function reject(message) {
  throw new Error(message)
}

function hall() {
  return {
    state: structuredClone(booking.initialState),
    time: 0,
    /** @param {string | null} caller @param {string} name @param {unknown[]} args */
    perform(caller, name, ...args) {
      const method = /** @type {any} */ ({ ...booking.methods, ...booking.internal })[name]
      const action = method({ state: this.state, time: this.time, caller, claims: {}, reject }, ...args)
      if (action) booking.reduce(this.state, action)
    },
  }
}

test('a customer holds at most four existing seats', () => {
  const one = hall()
  for (const seat of ['A9', '__proto__', ['A1'], 1, undefined]) {
    assert.throws(() => one.perform('anna', 'hold', seat), { message: 'There is no such seat.' })
  }
  for (const seat of ['A1', 'A2', 'A3', 'A4']) one.perform('anna', 'hold', seat)
  assert.throws(() => one.perform('anna', 'hold', 'A5'), { message: 'You can have at most 4 seats.' })
})

test('a confirmation fails whole after one hold has ended', () => {
  const one = hall()
  one.perform('anna', 'hold', 'A1')
  one.time = 1000
  one.perform('anna', 'hold', 'A2')
  assert.deepEqual(booking.wake(one.state), { time: 120_000, method: 'expire' })
  one.time = 120_000
  one.perform(null, 'expire')
  assert.throws(() => one.perform('anna', 'confirm', ['A1', 'A2']), /A hold may have ended/)
  assert.deepEqual(booking.wake(one.state), { time: 121_000, method: 'expire' })
  one.perform('anna', 'confirm', ['A2'])
  assert.equal(booking.wake(one.state), null)
})

/** @param {string} file */
function simulate(file) {
  const args = [
    CONFLUX,
    'sim',
    file,
    '--seeds',
    '1',
    '--seconds',
    '8',
    '--nodes',
    '3',
    '--claims',
    '{"roles":["admin"]}',
  ]
  const { status, stdout, stderr } = spawnSync(process.execPath, args, { encoding: 'utf8' })
  return { status, output: stdout + stderr }
}

test('the simulation finds no leak in the container', () => {
  const { status, output } = simulate(CONTAINER)
  assert.equal(status, 0, output)
  assert.match(output, /leak check compared [1-9]/)
  // One seed is too short for every method to succeed.
  assert.doesNotMatch(output, /WARNING: (?!these methods accepted no call)/)
})

for (const [where, correct, leaking] of [
  [
    'view',
    'isFree: !state.taken[seat]',
    'isFree: !state.taken[seat], holder: state.taken[seat]?.holder ?? null',
  ],
  ['rejection', '${seat} is taken.', '${seat} is taken by ${state.taken[seat].name}.'],
]) {
  test(`the simulation finds a leak planted in a ${where}`, (t) => {
    const directory = mkdtempSync(path.join(tmpdir(), 'booking-'))
    t.after(() => rmSync(directory, { recursive: true }))
    const source = readFileSync(CONTAINER, 'utf8')
    assert.ok(source.includes(correct), `booking.js no longer contains ${correct}`)
    writeFileSync(path.join(directory, 'leaking.js'), source.replace(correct, leaking))
    const { status, output } = simulate(path.join(directory, 'leaking.js'))
    assert.equal(status, 1, output)
    assert.match(output, /must not know[^]*stranger/i)
  })
}
