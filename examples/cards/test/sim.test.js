// Runs the container in the simulation, which checks `invariant` and looks for leaks with `disguise`.

import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { copyFileSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { test } from 'node:test'
import { CONFLUX, ROOT } from './cluster.js'

/** @param {string} cwd */
function simulate(cwd) {
  // The leak check needs a seed whose random calls start a game.
  const args = [CONFLUX, 'sim', 'app.ts', '--seeds', '0..1', '--seconds', '5', '--nodes', '3']
  const { status, stdout, stderr } = spawnSync(process.execPath, args, { cwd, encoding: 'utf8' })
  return { status, output: stdout + stderr }
}

test('the simulation finds no leak in the game', () => {
  const { status, output } = simulate(ROOT)
  assert.equal(status, 0, output)
  assert.match(output, /leak check compared [1-9]/)
  // One seed is too short for every method to succeed.
  assert.doesNotMatch(output, /WARNING: (?!these functions accepted no call)/)
})

test('the simulation finds a view that shows all hands', (t) => {
  const directory = mkdtempSync(path.join(tmpdir(), 'cards-'))
  t.after(() => rmSync(directory, { recursive: true }))
  for (const file of ['app.ts', 'lobby.ts', 'rules.ts'])
    copyFileSync(path.join(ROOT, file), path.join(directory, file))
  writeFileSync(
    path.join(directory, 'table.ts'),
    readFileSync(path.join(ROOT, 'table.ts'), 'utf8').replace('cards: hand.length', 'cards: hand'),
  )
  const { status, output } = simulate(directory)
  assert.equal(status, 1, output)
  assert.match(output, /the view "table" .*must not know/)
})
