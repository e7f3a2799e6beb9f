// `conflux/env`, by which the `run.js` of a project reads the same variables as the deploy.
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import fs from 'node:fs'
import os from 'node:os'
import path from 'node:path'
import { test } from 'node:test'
import { loadEnv } from 'conflux/env'

const PACKAGE = path.join(import.meta.dirname, '..')
const TEMPLATE = path.join(PACKAGE, '../../crates/commands/templates/web')

/** Enters a new directory, and restores the variables after the test. */
function enterProject(t) {
  const before = { directory: process.cwd(), env: process.env }
  const directory = fs.mkdtempSync(path.join(os.tmpdir(), 'conflux-env-'))
  process.chdir(directory)
  process.env = {}
  t.after(() => {
    process.chdir(before.directory)
    process.env = before.env
    fs.rmSync(directory, { recursive: true })
  })
}

test('every Unicode encoding and line end gives the same variables', (t) => {
  enterProject(t)
  for (const end of ['\n', '\r\n', '\r']) {
    const text = `\uFEFF# a comment${end}A="é#1${end}2"${end}B=b${end}`
    const utf16 = () => Buffer.from(text, 'utf16le')
    for (const saved of [text.slice(1), text, utf16(), utf16().swap16()]) {
      fs.writeFileSync('.env', saved)
      process.env = {}
      loadEnv('production')
      assert.deepEqual(process.env, { A: 'é#1\n2', B: 'b' })
    }
  }
})

test('the environment precedes the files, and the mode precedes .env', (t) => {
  enterProject(t)
  process.env.A = 'shell'
  fs.writeFileSync('.env', 'A=plain\nB=plain\nC=plain')
  fs.writeFileSync('.env.development', 'A=development\nB=development')
  fs.writeFileSync('.env.production', 'C=production')
  loadEnv('development')
  assert.deepEqual(process.env, { A: 'shell', B: 'development', C: 'plain' })
})

test('a file that is not Unicode sets nothing, and is not shown', (t) => {
  enterProject(t)
  fs.writeFileSync('.env.local', 'A=1')
  for (const saved of [Buffer.from('B=café', 'latin1'), Buffer.from('B=secret', 'utf16le')]) {
    fs.writeFileSync('.env', saved)
    assert.throws(() => loadEnv('production'), { message: '.env is not UTF-8 text: save it as UTF-8' })
    assert.deepEqual(process.env, {})
  }
})

test('run.js refuses a secret that Node would cut', (t) => {
  enterProject(t)
  fs.cpSync(TEMPLATE, '.', { recursive: true })
  fs.mkdirSync('node_modules')
  fs.symlinkSync(PACKAGE, 'node_modules/conflux', 'junction')
  fs.symlinkSync(path.join(PACKAGE, 'node_modules/typescript'), 'node_modules/typescript', 'junction')
  fs.writeFileSync('.env', '\nSECRET=hunter#two\n')
  const { status, stderr } = spawnSync(process.execPath, ['run.js', 'serve'], { encoding: 'utf8' })
  assert.equal(status, 2, stderr)
  assert.match(stderr, /^\.env:2: Node would cut the value of SECRET/)
  assert.doesNotMatch(stderr, /hunter/)
})
