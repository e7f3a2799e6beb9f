// The files of a server load as Node loads them, and all that the released bundle accepted still loads.
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import fs from 'node:fs'
import path from 'node:path'
import { describe, test } from 'node:test'
import { APP } from './chat.mjs'
import { BY_NODE, Programs } from './programs.mjs'

const MODULE = { 'package.json': '{"type":"module"}' }

async function answerOf(programs, file, flags = []) {
  const child = await programs.serving(
    [
      'dev',
      'app.js',
      '--nodes',
      '1',
      '--server',
      file,
      '--devtools',
      'off',
      '--users',
      '127.0.0.1:0',
      ...flags,
    ],
    BY_NODE,
  )
  await programs.until(() => /serves \/api\/|cannot be loaded/.test(child.log))
  assert.doesNotMatch(child.log, /cannot be loaded/)
  return () =>
    fetch(`${child.users}/api/`)
      .then((response) => response.json())
      .catch(() => child.log)
}

describe('the files of a server', { concurrency: 2 }, () => {
  test('JavaScript gives the results that it gives in Node', async (t) => {
    const programs = new Programs(t, {
      ...MODULE,
      'app.js': APP,
      'node_modules/payments/index.js': "exports.mode = process.env.MODE ?? 'live'",
      'node_modules/money/index.js': 'exports.version = 1',
      'billing/node_modules/money/index.js': 'exports.version = 2',
      'billing/price.js':
        "export { version } from 'money'\nexport const load = (file) => import(file), found = import.meta.resolve('money')\nexport function step() {}",
      'billing/texts.js': "export default 'of billing'",
      'billing/old.cjs': "exports.place = require.resolve('money'); exports.isMain = require.main === module",
      'texts.js': "export default 'of the page'",
      'settings.js': "process.env.MODE = 'test'",
      'server.js': `import './settings.js'
        import { mode } from 'payments'
        import * as billing from './billing/price.js'
        import * as old from './billing/old.cjs'
        class Invoice { static empty() { return new Invoice() } }
        function step() {}
        const seen = [mode, billing.version, (await billing.load('./texts.js')).default, billing.found, import.meta.url, Object.keys(old), old.place, old.isMain]
        export const fetch = () => Response.json([...seen, Invoice.name, step.name, billing.step.name, String(step), typeof require])`,
    })
    const inNode = "import { fetch } from './server.js'; console.log(await fetch().text())"
    programs.write({ 'main.js': inNode })
    const expected = JSON.parse(
      execFileSync(process.execPath, ['main.js'], { cwd: programs.directory, encoding: 'utf8' }),
    )
    assert.deepEqual(await (await answerOf(programs, 'server.js'))(), expected)
  })

  for (const [kind, manifest] of Object.entries({ 'of ES modules': MODULE, 'without a type': {} }))
    test(`TypeScript loads with its conventions in a package ${kind}`, async (t) => {
      const programs = new Programs(t, {
        ...manifest,
        'app.js': APP,
        'tsconfig.json':
          '{ "compilerOptions": { "paths": { "@/*": ["./lib/*"] }, "experimentalDecorators": true } } // A comment',
        'lib/index.ts':
          "export { Shape, Size, sides } from './shapes.js'\nexport const enum Color { Red = 5 }",
        'lib/shapes.ts':
          "export interface Shape {}\ntype Size = 1\nexport type { Size }\nexport const sides: number = 'Shape'.length - 1",
        'lib/late.ts': "import { sides } from '@/index'\nexport default sides + 1",
        'lib/plain.cjs': "module.exports = { six: 6, seven() { return require('./seven').seven } }",
        'lib/seven.ts':
          "export const seven: number = import.meta.url.endsWith('seven.ts') ? 7 : 0, loads = globalThis.loads = (globalThis.loads ?? 0) + 1",
        'lib/compiled.cjs': 'exports.__esModule = true; exports.default = 11',
        'lib/eight.cts': 'const eight: number = 8\nmodule.exports = { eight }',
        'strict/tsconfig.json': '{ "compilerOptions": { "verbatimModuleSyntax": true } }',
        'strict/types.ts': "import { type Fetch } from 'conflux/server'\nexport const isTyped = true",
        'linked/package.json': '{ "name": "linked", "type": "module", "exports": "./src/index.ts" }',
        'linked/src/index.ts': "export * from './nine'",
        'linked/src/nine.ts': 'export const nine: number = 9',
        'data.json': '{ "ten": 10 }',
        'note.txt': 'a note',
        'server.ts': `import { Color, sides } from '@/index'
        import { nine } from 'linked'
        import data, { ten } from './data.json'
        import { eight } from './lib/eight.cts'
        import { seven, six } from './lib/plain.cjs'
        import note from './note.txt'; import { loads } from './lib/seven'; import compiled from './lib/compiled.cjs'
        import { isTyped } from './strict/types'
        const marks: string[] = []
        const mark = (_: object, key: string) => void marks.push(key)
        class Invoice { @mark total() {} static empty() { return new Invoice() } }
        const inner = () => { const mark = () => {}; function inner() {} return [mark.name, inner.name] }
        const late = (await import(String('./lib/late'))).default
        const own = [require('node:path').basename(__filename), __dirname === import.meta.dirname, new Error().stack.match(/server\\.ts:\\d+/)[0]]
        const more = [loads + globalThis.loads, typeof compiled, { ...require('./data.json') }]
        export const fetch = () => Response.json([sides, Color.Red, late, six, seven(), eight, nine, ten, data, note, isTyped, marks, Invoice.name, inner(), own, String(mark), more])`,
      })
      programs.link('conflux')
      fs.symlinkSync('../linked', path.join(programs.directory, 'node_modules/linked'))
      const ask = await answerOf(programs, 'server.ts', ['--watch'])
      assert.deepEqual(await ask(), [
        4,
        5,
        5,
        6,
        7,
        8,
        9,
        10,
        { ten: 10 },
        'a note',
        true,
        ['total'],
        'Invoice',
        ['mark', 'inner'],
        ['server.ts', true, 'server.ts:13'],
        '(_, key) => void marks.push(key)',
        [2, manifest === MODULE ? 'object' : 'number', { ten: 10 }],
      ])
      // These files are found only while the server loads.
      const [file, position] = manifest === MODULE ? ['linked/src/nine.ts', 6] : ['lib/late.ts', 2]
      programs.write({ [file]: 'export const nine = 0\nexport default 0' })
      await programs.until(async () => (await ask())[position] === 0)
    })
})
