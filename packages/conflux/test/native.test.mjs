// The errors of a package that lacks the binaries for this machine.
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import fs from 'node:fs'
import { test } from 'node:test'
import { Programs } from './programs.mjs'

const OFFERED = JSON.stringify({
  version: '9.0.0',
  optionalDependencies: { 'conflux-darwin-arm64': '9.0.0' },
})

for (const [title, platform, files, message] of [
  [
    'an unsupported platform',
    'freebsd',
    { 'package.json': OFFERED },
    /not built for freebsd-arm64, only for darwin-arm64\. .*cargo xtask npm/,
  ],
  [
    'an omitted optional dependency',
    'darwin',
    { 'package.json': OFFERED },
    /conflux-darwin-arm64@9\.0\.0 is missing.*--include=optional/,
  ],
  [
    'a missing file',
    'darwin',
    { 'package.json': '{}', 'native/darwin-arm64/conflux.node': '' },
    /the file .*darwin-arm64.conflux is missing/,
  ],
  [
    "another platform's file",
    'darwin',
    { 'package.json': '{}', 'native/win32-x64/conflux.exe': '' },
    /not built for darwin-arm64, only for win32-x64/,
  ],
]) {
  test(`${title} is explained in one line`, (t) => {
    const programs = new Programs(t, files)
    for (const name of ['bin/conflux.js', 'lib/native.js'])
      programs.write({ [name]: fs.readFileSync(new URL(`../${name}`, import.meta.url)) })
    const code = `Object.defineProperties(process, { platform: { value: '${platform}' }, arch: { value: 'arm64' } }); require('./bin/conflux.js')`
    const { status, stderr } = spawnSync(process.execPath, ['-e', code], {
      cwd: programs.directory,
      encoding: 'utf8',
    })
    assert.match(stderr, message)
    assert.deepEqual([status, stderr.trim().split('\n').length], [1, 1])
  })
}
