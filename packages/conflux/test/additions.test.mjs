// The bundler adds what a script lacks, so that it computes what Node does. Data from before those additions keeps its results.
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import fs from 'node:fs'
import path from 'node:path'
import { test } from 'node:test'
import { pathToFileURL } from 'node:url'
import vm from 'node:vm'
import { start } from 'conflux/testing'
import { built } from '../lib/native.js'
import { BY_NODE, Programs } from './programs.mjs'

const SORTING = `export const initialState = []
export const methods = { add: (_, title) => title }
export const reduce = (titles, title) => [...titles, title].sort((a, b) => a.localeCompare(b))`

function run(programs, args, { input = '', env = BY_NODE } = {}) {
  const { stdout, stderr, status } = spawnSync(built('conflux'), args, {
    cwd: programs.directory,
    encoding: 'utf8',
    input,
    env: { ...process.env, ...env },
  })
  assert.equal(status, 0, stdout + stderr)
  return stdout + stderr
}

test('a script has the results of Node for URLs, text, names and the habits of packages', async (t) => {
  const programs = new Programs(t, {
    'package.json': '{"type":"module"}',
    'node_modules/valid/package.json': '{}',
    'node_modules/valid/index.js': `const loaded = Date.now(), Set = null
      globalThis.registry = { count: 0 }
      exports.register = () => { globalThis.registry.last = typeof loaded }
      exports.isUrl = (text) => { try { return Boolean(new URL(text)) } catch { return false } }`,
    'other.js':
      'export function step() {}\nexport const arrow = () => {}\nexport class Invoice {}\nexport const wrap = 1\nexport default function () {}',
    'app.js': `#!/usr/bin/env node
      import { isUrl, register } from 'valid'
      import unnamed, * as other from './other.js'
      const early = step.name, Map = null
      function step() {}
      const arrow = () => {}, wrap = () => function wrap() {}
      class Invoice { static empty() { return new Invoice() } }
      export const results = () => [
        register() ?? registry.last, isUrl('https://example.com'), isUrl('example'), new URL('https://Bücher.example/a/../b?q=é').href, new URLSearchParams('a=b+c').get('a'),
        [...new TextEncoder().encode('é😀')], new TextDecoder().decode(new Uint8Array([195, 169, 255])), ['b', 'A', 'é', 'f'].sort((a, b) => a.localeCompare(b)),
        early, [step, arrow, wrap, wrap(), Invoice, other.step, other.arrow, other.Invoice, unnamed].map(({ name }) => name), new Date(5) instanceof Date, Map, other.wrap,
      ]
      export const initialState = null, methods = { go: results }, reduce = (_, action) => action`,
  })
  const file = path.join(programs.directory, 'app.js')
  const site = await start(file)
  t.after(site.close)
  await site.perform('go')
  assert.deepEqual(await site.state(), (await import(pathToFileURL(file))).results())
})

test("the application's own code still cannot read the clock while it loads", async (t) => {
  const programs = new Programs(t, {
    'node_modules/clock/index.js': 'exports.now = () => Date.now()',
    'app.js': `import { now } from 'clock'\nconst begun = now()\n${SORTING}`,
  })
  await assert.rejects(
    start(path.join(programs.directory, 'app.js')),
    /app\.js:2: .*Date\.now\(\) in code that runs at load/,
  )
})

test('check reports what a script lacks, also inside a package', (t) => {
  const programs = new Programs(t, {
    'node_modules/ids/index.js': 'export const id = () => crypto.randomUUID()',
    'app.js':
      "import { id } from 'ids'\nexport const initialState = 0, reduce = () => 0\nexport const methods = { go: () => new Intl.Collator().compare(id(), '') }",
    'plain.js': `${SORTING}\nconst host = (url) => new URL(url).host`,
  })
  assert.match(
    run(programs, ['check', 'app.js']),
    /app\.js:3: in a script, Intl is not defined .*in the page[^]*ids.index\.js:1: in a script, crypto is not defined .*`uuid`/,
  )
  assert.match(
    run(programs, ['check', 'plain.js'], { env: {} }),
    /plain\.js:4: in a script, URL is not defined .*npx conflux[^]*plain\.js:3: in a script, localeCompare lacks/,
  )
  assert.doesNotMatch(run(programs, ['check', 'plain.js']), /in a script/)
})

for (const file of ['app.js', 'app.ts'])
  test(`data of ${file} from before the additions keeps its order until an edit`, async (t) => {
    const programs = new Programs(t, { [file]: SORTING })
    // The released bundler gave the text that is now called `former`.
    programs.write({
      'released.cjs': `const bundle = JSON.parse(require('node:child_process').execFileSync(process.execPath, [${JSON.stringify(BY_NODE.CONFLUX_BUNDLER)}, process.argv[2]]))
    console.log(JSON.stringify({ ...bundle, text: bundle.former, former: null }))`,
    })
    const released = file === 'app.js' ? {} : { ...BY_NODE, CONFLUX_BUNDLER: 'released.cjs' }
    const dev = (input, env, ...flags) =>
      run(programs, ['dev', file, '--nodes', '1', '--data', 'data', '--devtools', 'off', ...flags], {
        input: `${input}\n:state\n`,
        env,
      })
    assert.match(dev('add "a"\nadd "B"', released), /\["B","a"\]/)
    assert.match(dev('add "c"', BY_NODE), /\["B","a","c"\]/)
    programs.write({ [file]: `${SORTING}\nexport const edited = true` })
    assert.match(dev('add "D"', BY_NODE, '--changed'), /\["a","B","c","D"\]/)
  })

const range = (first, last) =>
  Array.from({ length: last - first + 1 }, (_, nth) => String.fromCodePoint(first + nth))

test('localeCompare orders generated Latin texts as Node does', () => {
  const context = vm.createContext({ console })
  vm.runInContext(fs.readFileSync(new URL('../cjs/additions/collation.js', import.meta.url), 'utf8'), context)
  const compare = vm.runInContext('(a, b, options) => a.localeCompare(b, "en", options)', context)
  const alphabets = [
    [...'aAáÁàäÄåæÆeEéoOøöœsSß 0019-'],
    range(0, 0x7f),
    [
      ...range(0x20, 0xff),
      ...range(0x100, 0x17f),
      ...range(0x218, 0x21b),
      ...range(0x1ea0, 0x1ef9),
      ...'ơư–—‘’“”„…€\u0301\u0308',
    ].filter((it) => it !== 'ŉ'),
  ]
  const options = [
    {},
    {},
    { numeric: true },
    { sensitivity: 'base' },
    { sensitivity: 'accent' },
    { caseFirst: 'upper' },
  ]
  let state = 1
  const pick = (items) => items[(state = (state * 48_271) % 2_147_483_647) % items.length]
  for (let round = 0; round < 30_000; round++) {
    const alphabet = pick(alphabets)
    const option = pick(options)
    const textOf = () => Array.from({ length: pick([0, 1, 1, 2, 3]) }, () => pick(alphabet)).join('')
    const shared = textOf()
    const one = textOf()
    const other = textOf()
    assert.equal(
      compare(shared + one, shared + other, option) + 0,
      (shared + one).localeCompare(shared + other, 'en', option),
      JSON.stringify([shared, one, other, option]),
    )
  }
})
