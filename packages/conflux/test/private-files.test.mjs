// The deploy leaves the files with users' data out of a release, and out of git.
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import fs from 'node:fs'
import os from 'node:os'
import path from 'node:path'
import { test } from 'node:test'
import { ignoreInGit } from '../deploy/private-files.js'
import { buildRelease } from '../deploy/release.js'

/** Makes a new directory with these files the current one. */
function enter(t, files) {
  const before = process.cwd()
  const root = fs.mkdtempSync(path.join(os.tmpdir(), 'private-files-'))
  t.after(() => {
    process.chdir(before)
    fs.rmSync(root, { recursive: true })
  })
  fs.mkdirSync(path.join(root, 'project'))
  process.chdir(path.join(root, 'project'))
  for (const [name, content] of Object.entries(files)) fs.writeFileSync(name, content)
  return root
}

test("a release has no file with users' data, whatever its name", (t) => {
  const root = enter(t, {
    'package.json': '{}',
    'package-lock.json': '{"packages":{}}',
    'seed.jsonl': '{"room":"r1","method":"note","args":[]}\n',
    backup: 'conflux\u0000private',
    incident: 'conflux\u0001private',
    export: '{"room":"r1","version":1,"state":{}}\n',
    undo: '{"export":{"format":1}}\n',
    progress: '{"import":"1f","calls":"2e wide","cluster":"3d/0"}\n',
    state: '{"index":7,"state":{}}\n',
  })
  const project = { build: null, variables: {}, exclude: [], start: 'true', app: 'app.js' }
  const { directory } = buildRelease(project, path.join(root, 'release'))
  const names = fs.readdirSync(directory).filter((name) => !name.startsWith('.'))
  assert.deepEqual(names.toSorted(), ['package-lock.json', 'package.json', 'seed.jsonl'])
})

test('git ignores exactly the named file', (t) => {
  enter(t, { '[a] *': '', '[a] b': '' })
  execFileSync('git', ['init', '--quiet'])
  ignoreInGit('[a] *')
  const listed = execFileSync('git', ['ls-files', '--others', '--exclude-standard'], { encoding: 'utf8' })
  assert.equal(listed, '.gitignore\n[a] b\n')
})
