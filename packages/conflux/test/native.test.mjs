// The messages of a package that lacks the binaries for this machine, or has unoptimized ones.
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import fs from 'node:fs'
import path from 'node:path'
import { test } from 'node:test'
import { built } from '../lib/native.js'
import { Programs } from './programs.mjs'

const OFFERED = JSON.stringify({
  name: 'conflux',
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

/** Runs the command of a package that has the mark of `cargo xtask init`. */
function runUnoptimized(t, ...args) {
  const programs = new Programs(t, { 'package.json': '{}', 'native/UNOPTIMIZED': '' })
  for (const folder of ['bin', 'browser', 'cjs', 'deploy', 'lib']) {
    fs.cpSync(new URL(`../${folder}`, import.meta.url), path.join(programs.directory, folder), {
      recursive: true,
    })
  }
  const binaries = path.dirname(built('conflux'))
  fs.symlinkSync(binaries, path.join(programs.directory, 'native', path.basename(binaries)))
  fs.symlinkSync(new URL('../node_modules', import.meta.url), path.join(programs.directory, 'node_modules'))
  return spawnSync(process.execPath, args, { cwd: programs.directory, encoding: 'utf8' })
}

test('an unoptimized package warns once when its program or its addon starts', (t) => {
  const loadTwice = "const { load } = require('./lib/native'); load(); load()"
  for (const args of [
    ['bin/conflux.js', '--help'],
    ['-e', loadTwice],
  ]) {
    const { status, stderr } = runUnoptimized(t, ...args)
    assert.match(stderr, /^conflux: this package is not optimized[^\n]*`cargo xtask npm`[^\n]*\n$/)
    assert.equal(status, 0)
  }
})

test('an unoptimized package is not deployed, even by force', (t) => {
  for (const args of [[], ['--force'], ['restore']]) {
    const { status, stderr } = runUnoptimized(t, 'bin/conflux.js', 'deploy', ...args)
    assert.match(stderr, /^conflux deploy: this package is not optimized, and cannot be deployed/)
    assert.equal(status, 1)
  }
})
