// The parts of `conflux deploy` that need no machine. `tools/operations` tests the rest.
import assert from 'node:assert/strict'
import fs from 'node:fs'
import os from 'node:os'
import path from 'node:path'
import { test } from 'node:test'
import { parseEnv } from 'node:util'
import { historyOf, releaseAt, upToDate, withDeploy } from '../deploy/history.js'
import { Machine } from '../deploy/machine.js'
import { switchContainer } from '../deploy/rollout.js'
import { parseVariables } from '../deploy/variables.js'

const parse = (text) => parseVariables(text, '.env')

test('a value is the one that Node reads', () => {
  for (const line of [
    'A=1',
    'export A = two words  ',
    'A=',
    'A=a=b$c\\d',
    "A=k9'Tq",
    'A=1 # a comment',
    'A= # a comment',
    'A="k9\'Tq#7" # a comment',
    'A=\'say "hi" #1\'',
    'A=`\'"#`',
    'A="one\\ntwo"',
    "A='one\\ntwo'",
    'A="-----BEGIN\n\n# no comment\nB=no variable\nEND-----"',
  ]) {
    const text = `${line}\nLAST=1\n`
    assert.deepEqual(parse(text), { ...parseEnv(text) }, line)
  }
})

test('comments and empty lines may stand anywhere', () => {
  for (const filler of ['', '  ', '\t', '  # mail', "# it's A=3", '#']) {
    assert.deepEqual(parse([filler, 'A=1', filler, '  B=2', filler].join('\n')), { A: '1', B: '2' }, filler)
  }
})

test('a value that Node would cut is refused without being shown', () => {
  for (const value of [
    "k9'Tq#secret",
    '#secret',
    'a b#secret',
    '"a\\"secret"',
    "'it's secret'",
    '"secret',
    '`a`secret',
  ]) {
    assert.throws(
      () => parse(`FIRST=1\nA=${value}\n`),
      ({ message }) =>
        message.startsWith('.env:2: Node would cut the value of A') && !message.includes('secret'),
      value,
    )
  }
  assert.throws(() => parse('\nsecret\n'), { message: '.env:2: this line is not NAME=VALUE' })
  assert.throws(() => parse('a.b=1'), /.env:1: a name may have only/)
})

test('the history is that of the machines with the last deploy', () => {
  let history = { releases: [], deploys: [] }
  const machines = ['one', 'two', 'three', 'four', 'two'].map((release, nth) => {
    // The clock is wrong at the last deploy.
    history = withDeploy(history, { release, timeMs: (100 * (nth + 1)) % 500 })
    return { history: history.releases, deploys: history.deploys }
  })
  assert.deepEqual(upToDate(machines), machines.slice(-1))
  assert.deepEqual(historyOf(machines).releases, ['three', 'four', 'two'])
  const releases = [99, 100, 299, 400, 401].map((time) => releaseAt(history, time))
  assert.deepEqual(releases, [undefined, 'one', 'two', 'four', 'two'])
})

test('the progress of an upgrade is shown while its command runs', { timeout: 60_000 }, async (t) => {
  const directory = fs.mkdtempSync(path.join(os.tmpdir(), 'conflux-deploy-'))
  const { PATH } = process.env
  t.after(() => {
    process.env.PATH = PATH
    fs.rmSync(directory, { recursive: true })
  })
  // This stand-in for ssh ends only once its progress has been shown.
  const progress = 'an upgrade is in progress: the new tables are being prepared by a'
  const ssh = `#!/bin/sh
[ "$1" != -G ] || exit 0
printf 'a remark\\n${progress}\\n' >&2
while [ -e "$0" ] && [ ! -e "$0.shown" ]; do sleep 0.05; done`
  fs.writeFileSync(path.join(directory, 'ssh'), ssh, { mode: 0o755 })
  process.env.PATH = `${directory}${path.delimiter}${PATH}`
  /** @type {string[]} */
  const shown = []
  t.mock.method(console, 'log', () => {})
  t.mock.method(console, 'error', (/** @type {string} */ line) => {
    if (line.includes('still at work')) return
    shown.push(line.trim())
    fs.writeFileSync(path.join(directory, 'ssh.shown'), '')
  })
  const machine = new Machine({ id: 'a', ssh: '127.0.0.1', address: '127.0.0.1' }, directory)
  await switchContainer(/** @type {any} */ ({ reachable: [] }), machine, 'one', {})
  assert.deepEqual(shown, [progress])
})
