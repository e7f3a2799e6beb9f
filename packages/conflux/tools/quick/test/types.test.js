import assert from 'node:assert/strict'
import { test } from 'node:test'
import { runTool } from './support.js'

const MODULES = { node16: 'node16', bundler: 'preserve' }

for (const [resolution, module] of Object.entries(MODULES)) {
  for (const project of [
    'types/tsconfig.json',
    'types/tsconfig.registered.json',
    'types/tsconfig.kinds.json',
    'types/tsconfig.lookups.json',
  ]) {
    test(`${project} compiles with ${resolution} resolution`, () => {
      assert.deepEqual(
        runTool('tsc', ['--project', project, '--module', module, '--moduleResolution', resolution]),
        { status: 0, output: '' },
      )
    })
  }
}

test('the clients accept an undefined token under exactOptionalPropertyTypes', () => {
  assert.deepEqual(runTool('tsc', ['--project', 'types/tsconfig.optional.json']), { status: 0, output: '' })
})
