'use strict'
// The program of the package takes TypeScript and imports.

const assert = require('node:assert/strict')
const { spawn, spawnSync } = require('node:child_process')
const fs = require('node:fs')
const os = require('node:os')
const path = require('node:path')
const { createInterface } = require('node:readline')
const { after, test } = require('node:test')
const { freePort, launch } = require('conflux/testing')

const PROGRAM = path.join(__dirname, '../bin/conflux.js')

const root = fs.mkdtempSync(path.join(os.tmpdir(), 'conflux-bundle-'))
after(() => fs.rmSync(root, { recursive: true }))

const FILES = {
  'src/app.ts': `import { step } from 'steps'
import { checked } from './rules'
export const initialState: { n: number } = { n: 0 }
export const methods = { add: (_: unknown, by: number) => ({ by: checked(by) }) }
export function reduce(state: { n: number }, { by }: { by: number }) { state.n += by * step }
export const sample = () => ['add', 1]
`,
  'src/rules.ts': `type Count = number

export function checked(by: Count): Count {
  if (by < 0) throw new RangeError('negative')
  return by
}
`,
  'node_modules/steps/index.js': 'exports.step = 1\n',
}

/** Writes the project, and returns its directory and a function that runs the program there. */
function project(name, edit = (text) => text) {
  const cwd = path.join(root, name)
  for (const [file, text] of Object.entries(FILES)) {
    fs.mkdirSync(path.dirname(path.join(cwd, file)), { recursive: true })
    fs.writeFileSync(path.join(cwd, file), edit(text))
  }
  function run(args, { status = 0, ...options } = {}) {
    const ran = spawnSync(process.execPath, [PROGRAM, ...args], {
      cwd,
      encoding: 'utf8',
      input: '',
      ...options,
    })
    assert.equal(ran.status, status, ran.stdout + ran.stderr)
    return ran
  }
  return { cwd, run }
}

test('an error names the original file and line', () => {
  const { stdout, stderr } = project('errors').run(['dev', 'src/app.ts'], { input: 'add -1\n', status: 1 })
  assert.match(stdout + stderr, /rules\.ts:4\b/)
})

test('a syntax error and a missing package report their location', () => {
  assert.match(
    project('syntax', (text) => text.replace('return by', 'return by +')).run(['dev', 'src/app.ts'], {
      status: 2,
    }).stderr,
    /rules\.ts:6/,
  )
  assert.match(
    project('missing', (text) => text.replace("'steps'", "'stairs'")).run(['dev', 'src/app.ts'], {
      status: 2,
    }).stderr,
    /stairs/,
  )
})

/** Starts the bundler of `conflux dev`, and returns a function that sends it a request. */
function resident(t, cwd) {
  const args = [path.join(__dirname, '../bin/bundle.js'), 'src/app.ts', '--resident']
  const bundler = spawn(process.execPath, args, { cwd, env: { ...process.env, NODE_PATH: '' } })
  t.after(() => bundler.kill())
  const answers = createInterface({ input: bundler.stdout })[Symbol.asyncIterator]()
  return async (request) => {
    bundler.stdin.write(`${request}\n`)
    return JSON.parse((await answers.next()).value)
  }
}

test('the resident bundler lists the settings and links behind the imports', async (t) => {
  const cwd = fs.realpathSync(project('lookups', (text) => text.replace('./rules', './links/rules')).cwd)
  fs.writeFileSync(path.join(cwd, 'tsconfig.json'), '{ "extends": "./base" }')
  fs.writeFileSync(path.join(cwd, 'base.json'), '{}')
  fs.mkdirSync(path.join(cwd, 'src/links'))
  fs.symlinkSync('../rules.ts', path.join(cwd, 'src/links/rules.ts'))
  const { lookups } = await resident(t, cwd)('bundle')
  for (const file of ['tsconfig.json', 'base.json', 'src/tsconfig.json', 'src/links/rules.ts'])
    assert.ok(lookups.includes(path.join(cwd, file)), file)
})

test('the resident bundler derives the contract of each edit', async (t) => {
  assert.equal(await resident(t, project('untyped').cwd)('contract'), null)

  const { cwd } = project('typed')
  const typescript = path.dirname(require.resolve('typescript/package.json'))
  fs.symlinkSync(typescript, path.join(cwd, 'node_modules/typescript'), 'junction')
  const ask = resident(t, cwd)
  for (const view of ['first', 'later']) {
    const text = `export const initialState = {}, mutations = { add() {} }, views = { ${view}: () => 1 }`
    fs.writeFileSync(path.join(cwd, 'src/app.ts'), text)
    assert.deepEqual(Object.keys((await ask('contract')).views), [view])
  }
})

test('the same sources are the same script in any directory, and with other line ends', () => {
  const data = path.join(root, 'data')
  project('here').run(['dev', 'src/app.ts', '--data', data], { input: 'add 2\n' })
  const { cwd, run } = project('some/where else', (text) => text.replaceAll('\n', '\r\n'))
  const { stdout } = run(['dev', 'app.ts', '--data', data], { input: 'add 3\n', cwd: path.join(cwd, 'src') })
  // An upgrade would have taken an index.
  assert.equal(JSON.parse(stdout).index, 2)
})

test('check and sim take TypeScript', () => {
  const { cwd, run } = project('checked')
  fs.writeFileSync(path.join(cwd, 'lines.txt'), 'add 1\nadd 2\n')
  run(['check', 'src/app.ts', 'lines.txt'])
  run(['sim', 'src/app.ts', '--seeds', '1', '--seconds', '2'])
})

test('node, upgrade, backup and restore take TypeScript, and an upgrade sees a changed package', async () => {
  const { cwd, run } = project('upgraded')
  const address = `127.0.0.1:${await freePort()}`
  const flags = [
    '--id',
    'a',
    '--cluster-size',
    '1',
    '--data',
    'data',
    '--listen',
    '127.0.0.1:0',
    '--http',
    address,
  ]
  const node = launch(['node', 'src/app.ts', ...flags], { cwd })
  const ask = (...args) => run([...args, '--at', address])
  try {
    await node.ready(`http://${address}/readyz`)
    ask('perform', 'add', '1', '--timeout', '60s')
    fs.writeFileSync(path.join(cwd, 'node_modules/steps/index.js'), 'exports.step = 10\n')
    ask('upgrade', 'src/app.ts')
    ask('perform', 'add', '1')
    assert.deepEqual(JSON.parse(ask('state').stdout).state, { n: 11 })
    ask('backup', 'backup')
  } finally {
    await node.stop('SIGTERM')
  }
  run(['restore', 'backup', 'src/app.ts', '--id', 'a', '--data', 'restored'])
})
