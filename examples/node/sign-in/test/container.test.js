// Tests the container without a real cluster: with a clock that the test moves, and in the simulation.

import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { test } from 'node:test'
import { start } from 'conflux/testing'
import { CONFLUX, CONTAINER } from '../dev/nodes.js'

/** @param {import('node:test').TestContext} t */
async function openHall(t) {
  const hall = await start(CONTAINER)
  t.after(hall.close)
  return { hall, anna: hall.as('login:anna') }
}

test('a customer holds at most four existing seats', async (t) => {
  const { anna } = await openHall(t)
  for (const args of [['A9'], ['__proto__'], [['A1']], [1], []]) {
    await assert.rejects(anna.perform('hold', args), { message: 'There is no such seat.' })
  }
  for (const seat of ['A1', 'A2', 'A3', 'A4']) await anna.perform('hold', [seat])
  await assert.rejects(anna.perform('hold', ['A5']), { message: 'You can have at most 4 seats.' })
})

test('a confirmation fails whole after one hold has ended', async (t) => {
  const { hall, anna } = await openHall(t)
  await anna.perform('hold', ['A1'])
  await hall.advance(1000)
  await anna.perform('hold', ['A2'])
  await hall.advance(119_000)
  await assert.rejects(anna.perform('confirm', [['A1', 'A2']]), /A hold may have ended/)
  assert.deepEqual((await anna.query('mine')).seats, [{ seat: 'A2', until: hall.now() + 1000 }])
  await anna.perform('confirm', [['A2']])
  await hall.advance(120_000)
  assert.deepEqual((await anna.query('mine')).seats, [{ seat: 'A2', until: null }])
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
  // One seed is too short for every mutation to succeed.
  assert.doesNotMatch(output, /WARNING: (?!these [\w ]+ accepted no call)/)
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
