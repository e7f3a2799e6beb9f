import assert from 'node:assert/strict'
import { test } from 'node:test'
import { runTool } from './support.js'

// Neither runner forces its exit, so a handle that stays open fails the test.
test('jest passes in Node and in jsdom', () => {
  const { status, output } = runTool('jest', ['--config', 'runners/jest.config.cjs', '--runInBand'])
  assert.equal(status, 0, output)
})

test('vitest passes in Node and in jsdom', () => {
  const { status, output } = runTool('vitest', ['run', '--config', 'runners/vitest.config.js'])
  assert.equal(status, 0, output)
})
