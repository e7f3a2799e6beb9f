// The stack of a bundled container names the lines and the paths of its sources.
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import path from 'node:path'
import { test } from 'node:test'
import { freePort, until } from 'conflux/testing'
import { parsed } from '../bin/names.js'
import { built } from '../lib/native.js'
import { BY_NODE, Programs, TIMEOUT_MS } from './programs.mjs'

const APP = `import { Declined } from '../shared/errors.ts'
export const initialState = { a: null as any, n: 0 }
const helper = (state: any) =>
  state.a.b
const wrapped = (state: any) => {
  return (
    state.a.b
  )
}
export const mutations = {
  arrow({ state }: any) { helper(state) },
  returned({ state }: any) { wrapped(state) },
  chain({ state }: any) {
    return [1]
      .map((x) => ({ ...{ x }, text: 'äöü😀' }))
      .map(() => state.a.b)
  },
  condition({ state }: any) {
    state.n = state.n > 0
      ? 1
      : helper(state)
  },
  custom() { throw new Declined() },
  add({ state }: any) { state.n += 1 },
}
export const views = {
  host: () => new URL('https://example.com').host,
}
`

const ERRORS = `class Payment extends Error {
  constructor() { super('declined') }
}
export class Declined extends Payment {}
`

const FILES = { 'src/app.ts': APP, 'shared/errors.ts': ERRORS }

const bundleOf = (programs, file) =>
  JSON.parse(execFileSync(process.execPath, [BY_NODE.CONFLUX_BUNDLER, path.join(programs.directory, file)]))

const meaningOf = (code) =>
  JSON.stringify(parsed(code, 'esm'), (key, value) =>
    ['start', 'end', 'loc'].includes(key) ? undefined : value,
  )

test('a report has the lines of the sources, and paths from the working directory', async (t) => {
  const programs = new Programs(t, FILES)
  const at = `127.0.0.1:${await freePort()}`
  const alone = ['--id', 'a', '--cluster-size', '1', '--listen', '127.0.0.1:0', '--in-memory']
  const ports = ['--http', at, '--users', '127.0.0.1:0', '--guests']
  const { users } = await programs.serving(['node', 'src/app.ts', ...alone, ...ports], BY_NODE)
  const client = programs.connect(users)
  const stackOf = async (name) => {
    await assert.rejects(client.perform(name), { code: 'failed' })
    const reported = async () =>
      (await (await fetch(`http://${at}/inspect/failures?function=${name}`)).json()).failures[0]
    return (await until(reported, { timeout: TIMEOUT_MS })).stack
  }
  const linesOf = async (name) =>
    [...(await stackOf(name)).matchAll(/:(\d+)\)/g)].map(([, line]) => Number(line))

  await t.test('expressions over several lines', async () => {
    assert.deepEqual(await linesOf('arrow'), [4, 11])
    assert.deepEqual(await linesOf('returned'), [7, 12])
    assert.deepEqual(await linesOf('chain'), [16, 16])
    assert.deepEqual(await linesOf('condition'), [4, 21])
  })

  await t.test('the constructors of an error are no frames', async () => {
    assert.equal(await stackOf('custom'), 'custom (src/app.ts:23)')
  })
})

test('the line breaks leave the meaning of the code unchanged', (t) => {
  const programs = new Programs(t, {
    'app.ts': `export function* all(a: any) {
      yield (
        a.return
          ?.get
          .set(\`\${
            a}\`, async (
              b) =>
              await (
                b))
      )
      a.n = 1 +
        a.n++ + ++
        a.m
      if (a) throw (
        new
          Error()
      )
      return (
        1
          .toFixed()
      )
    }`,
  })
  const { text, former } = bundleOf(programs, 'app.ts')
  assert.ok(text.split('\n').length > former.split('\n').length)
  assert.equal(meaningOf(text), meaningOf(former))
})

test('data opens that names a bundle with additions and without the line breaks', (t) => {
  const programs = new Programs(t, {
    ...FILES,
    'released.cjs': `const bundle = JSON.parse(require('node:child_process').execFileSync(process.execPath, [${JSON.stringify(BY_NODE.CONFLUX_BUNDLER)}, process.argv[2]]))
    console.log(JSON.stringify({ ...bundle, text: bundle.joined, joined: null }))`,
  })
  const dev = (env) =>
    execFileSync(
      built('conflux'),
      ['dev', 'src/app.ts', '--nodes', '1', '--data', 'data', '--devtools', 'off'],
      {
        cwd: programs.directory,
        encoding: 'utf8',
        input: 'add\n:state\n',
        env: { ...process.env, ...env },
      },
    )
  assert.match(dev({ ...BY_NODE, CONFLUX_BUNDLER: 'released.cjs' }), /"n":1/)
  assert.match(dev(BY_NODE), /"n":2/)
})
