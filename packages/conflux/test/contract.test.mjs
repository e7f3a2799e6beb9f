// Tests `conflux contract`, and the comparison of its results by a node. `replica/contract/tests.rs` has the model of that comparison.
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import fs from 'node:fs'
import path from 'node:path'
import { test } from 'node:test'
import { freePort } from 'conflux/testing'
import { currentContract } from '../bin/contract-file.js'
import { misfitIn } from '../browser/offline/shapes.js'
import { BY_NODE, Programs, blockOf, manualPage } from './programs.mjs'

const CONFLUX = path.join(import.meta.dirname, '../bin/conflux.js')

const FIRM = `
import type { MutationContext, ViewContext } from 'conflux'
import { checked } from 'conflux/checked'
import type { Select } from 'conflux/users'
import * as v from 'valibot'
import type { Job } from './job.ts'

type State = { jobs: Record<string, Job> }
type Call = MutationContext<State>
const Edit = v.strictObject({ title: v.string(), report: v.optional(v.string()) })
const late: Select<{ id: string; days: number }> = { sql: 'select 1', public: true }

const firm = {
  initialState: { jobs: {} } as State,
  mutations: {
    editJob: checked([v.string(), Edit, v.optional(v.boolean())], (call: Call, ..._args) => void call),
    setStatus: checked([v.picklist(['planned', 'done'])], (call: Call, _status) => void call),
    invoice: (call: Call, id: string) => id.length,
    addNote(call: Call, text: string) {},
  },
  views: { board: ({ state }: ViewContext<State>) => Object.values(state.jobs) },
  selects: { late },
  signals: { cursor: (_viewer: unknown, x: number) => ({ x }) },
  audience: () => true,
}
export const rooms = { firm }
`

const JOB = `
export type Job = {
  client: { name: string }
  status: 'planned' | 'done'
  dueCents: number | null
  notes: { by: string }[]
}
`

/** Each change has a file, a text in it, its replacement, and the finding. */
const BREAKS = [
  ['app.ts', 'report: v.optional', 'text: v.optional', 'call firm/editJob: args[1].report is gone'],
  [
    'app.ts',
    'title: v.string(),',
    'title: v.string(), trade: v.string(),',
    'call firm/editJob: args[1].trade is now required',
  ],
  ['app.ts', ', v.optional(v.boolean())]', ']', 'call firm/editJob: args[2] is gone'],
  ['app.ts', "['planned', 'done']", "['planned']", 'call firm/setStatus: args[0] may no longer be "done"'],
  ['app.ts', '=> id.length', '=> ({ number: id.length })', 'call firm/invoice: value may now be an object'],
  ['app.ts', 'addNote', 'writeNote', 'call firm/addNote: it is gone'],
  ['app.ts', '; days: number', '', 'view firm/late: value[].days is gone'],
  ['app.ts', '=> ({ x })', '=> ({ left: x })', 'signal firm/cursor: value.x is gone'],
  [
    'job.ts',
    '{ name: string }',
    '{ name: string } | null',
    'view firm/board: value[].client may now be null',
  ],
  ['job.ts', "| 'done'", "| 'done' | 'paused'", 'view firm/board: value[].status may now be "paused"'],
  ['job.ts', 'number | null', 'string | null', 'view firm/board: value[].dueCents may now be any string'],
  ['job.ts', '{ by: string }', '{ author: string }', 'view firm/board: value[].notes[].by is gone'],
]

const HARMLESS = [
  ['app.ts', 'title: v.string(),', 'title: v.optional(v.string()), trade: v.optional(v.string()),'],
  ['app.ts', "['planned', 'done']", "['planned', 'done', 'paused']"],
  [
    'app.ts',
    'addNote(call: Call, text: string) {}',
    'addNote: (call: Call, text: string, pin?: boolean) => 1, rename() {}',
  ],
  ['app.ts', /Edit\b/g, 'Change'],
  ['job.ts', 'dueCents: number | null', 'dueCents: number; minutes?: number'],
  ['app.ts', '=> ({ x })', '=> ({ x, y: x })'],
]

function project(t, files) {
  const programs = new Programs(t, { 'package.json': '{ "type": "module" }', ...files })
  programs.link('conflux', 'typescript', 'valibot', 'zod')
  function conflux(...args) {
    const options = { cwd: programs.directory, encoding: 'utf8' }
    const { status, stdout, stderr } = spawnSync(process.execPath, [CONFLUX, ...args], options)
    return { status, output: stdout + stderr }
  }
  function writeContract(entry = 'app.ts') {
    const { status, output } = conflux('contract', entry)
    assert.equal(status, 0, output)
    return JSON.parse(programs.read(entry.replace(/\.\w+$/, '.contract.json')))
  }
  return { programs, conflux, writeContract }
}

/** Returns the files of the firm after some changes. */
function changed(changes) {
  const files = { 'app.ts': FIRM, 'job.ts': JOB }
  for (const [file, text, replacement] of changes) {
    const next = files[file].replace(text, replacement)
    assert.notEqual(next, files[file], String(text))
    files[file] = next
  }
  return files
}

const findingsIn = (output) =>
  Array.from(
    output.matchAll(/the (\w+ \S+) would break old pages(: .*?)(?=, and the|\. If this|$)/gm),
    ([, what, why]) => what + why,
  )

test('a node compares the contract of each new script', async (t) => {
  const { programs, conflux, writeContract } = project(t, changed([]))
  const http = `127.0.0.1:${await freePort()}`
  const peers = `a=127.0.0.1:${await freePort()}`
  let node
  async function restart() {
    await node?.stop('SIGTERM')
    const own = ['--id', 'a', '--peers', peers, '--cluster-size', '1', '--data', 'data', '--http', http]
    node = programs.start(['node', 'app.ts', ...own], { env: BY_NODE })
    await node.ready(`http://${http}/readyz`)
  }
  const runsOwnCode = async () => (await (await fetch(`http://${http}/status`)).json()).runs_own_code
  const dryRun = () => conflux('upgrade', 'app.ts', '--dry-run', '--at', http)

  await t.test('a restart adds the first contract', async () => {
    await restart()
    assert.match(
      dryRun().output,
      /not checked: the types of arguments and results, because the script has no contract/,
    )
    writeContract()
    assert.match(dryRun().output, /not checked: .*because the running script has no contract/)
    await restart()
    await node.prints(/upgraded to/)
  })

  await t.test('a contract that is older than a file of types is left out, with a warning', () => {
    programs.write(changed([BREAKS.at(-1)]))
    const { status, output } = dryRun()
    assert.deepEqual([status, findingsIn(output)], [1, []])
    assert.match(output, /warning: the running script has a contract, but the new one has none/)
  })

  await t.test('the dry run and a restart name every break', async () => {
    programs.write(changed(BREAKS))
    writeContract()
    const expected = BREAKS.map((change) => change[3]).toSorted()
    const { status, output } = dryRun()
    assert.deepEqual([status, findingsIn(output).toSorted()], [1, expected])
    await restart()
    const [refusal] = await node.prints(/does not upgrade by itself.*\n/)
    assert.deepEqual([findingsIn(refusal).toSorted(), await runsOwnCode()], [expected, false])
  })

  await t.test('harmless changes pass without a word', async () => {
    programs.write(changed(HARMLESS))
    writeContract()
    const { status, output } = dryRun()
    assert.equal(status, 0, output)
    assert.doesNotMatch(output, /warning|not checked/)
    await restart()
    await programs.until(runsOwnCode)
  })
})

test('a restart gives a script without imports its first contract', async (t) => {
  const { programs, writeContract } = project(t, { 'app.js': blockOf(manualPage('guide/offline.md'), 'js') })
  const own = [
    '--id',
    'a',
    '--peers',
    `a=127.0.0.1:${await freePort()}`,
    '--cluster-size',
    '1',
    '--data',
    'data',
  ]
  const start = () =>
    programs.serving(['node', 'app.js', ...own, '--users', '127.0.0.1:0', '--guests'], BY_NODE)
  const first = await start()
  await programs.connect(first.users).perform('add', ['a', 'a'])
  await first.stop('SIGTERM')
  writeContract('app.js')
  await (await start()).prints(/upgraded to/)
})

test('types become the shapes of their JSON', (t) => {
  const { writeContract } = project(t, {
    // The project's own options do not hide `null`, and its paths apply.
    'tsconfig.json': '{ "compilerOptions": { "strict": false, "paths": { "~/*": ["./lib/*"] } } }',
    'lib/id.ts': 'declare const brand: unique symbol\nexport type Id = string & { [brand]: true }',
    'app.ts': `
      import { checked } from 'conflux/checked'
      import { z } from 'zod'
      import type { Id } from '~/id'
      enum Level { Low, High }
      interface Tags extends Array<string> {}
      type Tree = { children: (Tree | null)[] }
      type Wide<Part> = { a: Part; b: Part; c: Part; d: Part; e: Part; f: Part; g: Part; h: Part }
      declare const tag: unique symbol
      const of = <Value>() => (viewer: unknown) => null as unknown as Value
      export const initialState = {}
      export const mutations = {
        rest(call: unknown, first: number, second?: string, ...more: boolean[]) {},
        parsed: checked([z.object({ count: z.string().transform(Number), tag: z.string().default('') })], () => {}),
      }
      export const views = {
        id: of<Id | null>(),
        level: of<Level>(),
        room: of<\`list/\${string}\`>(),
        tagged: of<{ name: string; [tag]: 1 } & { size?: number }>(),
        record: of<Readonly<Record<number, readonly string[]>>>(),
        branded: of<{ size: number } & { readonly __brand: 'Box' }>(),
        tags: of<Tags>(),
        both: of<{ a: string }[] & { b: number }[]>(),
        closed: of<Record<string, never>>(),
        nothing: (viewer: unknown) => {},
        tree: of<Tree>(),
        huge: of<Wide<Wide<Wide<Wide<Wide<Wide<Wide<number>>>>>>>>(),
        empty: () => ({ list: [], object: {} }),
      }`,
  })
  const { calls, views, sources } = writeContract()
  assert.deepEqual(sources.files, ['app.ts', 'lib/id.ts'])
  assert.deepEqual(calls.rest.args, [{ items: [['number'], ['absent', 'string']], rest: ['boolean'] }])
  assert.deepEqual(calls.parsed.args, [
    { items: [[{ fields: { count: ['string'], tag: ['absent', 'string'] } }]] },
  ])
  assert.deepEqual(Object.fromEntries(Object.entries(views).map(([name, { value }]) => [name, value])), {
    id: ['null', 'string'],
    level: [{ is: 0 }, { is: 1 }],
    room: [{ pattern: 'list/${string}' }],
    tagged: [{ fields: { name: ['string'], size: ['absent', 'number'] } }],
    record: [{ fields: {}, rest: [{ items: [], rest: ['string'] }] }],
    branded: [{ fields: { size: ['number'] } }],
    tags: [{ items: [], rest: ['string'] }],
    both: [{ items: [], rest: [{ fields: { a: ['string'], b: ['number'] } }] }],
    closed: [{ fields: {} }],
    nothing: ['null'],
    tree: [{ fields: { children: [{ items: [], rest: ['null', { fields: {}, rest: ['any'] }] }] } }],
    huge: ['any'],
    empty: [{ fields: { list: [{ items: [], rest: ['any'] }], object: ['any'] } }],
  })
})

test('only the script gets the declared type of each state', (t) => {
  const { programs, writeContract } = project(t, {
    'app.ts': `
      import type { MutationContext, ViewContext } from 'conflux'
      import { checked } from 'conflux/checked'
      type Game = { secret: string | null; players: Record<string, { wins?: number }> }
      const game = {
        initialState: { secret: null, players: {} },
        mutations: { join: checked([], (call: MutationContext<Game>) => {}), loose(call: any) {} },
        views: { isOver: ({ state }: { state: Pick<Game, 'secret'> }) => state.secret === null },
      }
      const viewed = { initialState: [], mutations: {}, views: { all: (viewer: ViewContext<string[]>) => 1 } }
      const reduced = { methods: { add: () => 1 }, reduce: (count = 0, by: number) => count + by }
      const untyped = { initialState: { winner: null }, mutations: { win(call: any) {} } }
      export const rooms = { game, viewed, reduced, untyped }`,
    'single.ts': `
      export const initialState = { count: 0 }
      export const mutations = { add(call: { state: typeof initialState }) {} }
      export const views = { one: () => 1 }`,
  })
  const statesOf = (entry) => currentContract(path.join(programs.directory, entry)).states
  assert.doesNotMatch(JSON.stringify(writeContract()), /secret/)
  const players = [{ fields: {}, rest: [{ fields: { wins: ['absent', 'number'] } }] }]
  assert.deepEqual(statesOf('app.ts'), {
    'game/': [{ fields: { players, secret: ['null', 'string'] } }],
    'viewed/': [{ items: [], rest: ['string'] }],
    'reduced/': ['number'],
    'untyped/': ['any'],
  })
  writeContract('single.ts')
  assert.deepEqual(statesOf('single.ts'), { '': [{ fields: { count: ['number'] } }] })

  programs.write({ 'single.states.contract.json': programs.read('app.states.contract.json') })
  assert.equal(statesOf('single.ts'), undefined)
})

test('the global declarations of the project apply', (t) => {
  const { programs, writeContract } = project(t, {
    'tsconfig.json': '{ "include": ["src"] }',
    'src/types.d.ts': `
      interface Card { title: string }
      type Written = typeof import('./app.contract.json')`,
    'src/page.ts': 'export {}',
    'src/app.ts': `
      export const initialState = {}
      export const mutations = { add(call: unknown, card: Card) {} }
      export const views = { one: () => 1 }`,
  })
  writeContract('src/app.ts')
  // This run finds the file that the first one has written.
  const { calls, sources } = writeContract('src/app.ts')
  assert.deepEqual(calls.add.args, [{ items: [[{ fields: { title: ['string'] } }]] }])
  assert.deepEqual(sources.files, ['app.ts', 'types.d.ts'])
  assert.notEqual(currentContract(path.join(programs.directory, 'src/app.ts')), null)
})

test('code without types is listed as not checked', (t) => {
  const { conflux } = project(t, {
    'plain.js': blockOf(manualPage('guide/offline.md'), 'js'),
    'unlisted.ts': `
      export const rooms = true, initialState = {}
      export const mutations: Record<string, (call: unknown) => void> = {}
      export const views = { count: (viewer: unknown) => 1 }`,
  })
  assert.match(conflux('contract', 'plain.js').output, /not checked: .*: add, notes$/m)
  assert.match(conflux('contract', 'unlisted.ts').output, /not checked: .*: \*$/m)
})

test('the command says why it writes no contract', (t) => {
  const { programs, conflux } = project(t, {
    'broken.ts': `${FIRM} }`,
    'job.ts': JOB,
    'empty.ts': 'export {}',
  })
  for (const [file, reason] of [
    ['missing.ts', /there is no such file/],
    ['broken.ts', /broken\.ts has a syntax error/],
    ['empty.ts', /no call or view/],
  ]) {
    const { status, output } = conflux('contract', file)
    assert.equal(status, 2)
    assert.match(output, reason)
  }
  fs.rmSync(path.join(programs.directory, 'node_modules/typescript'))
  assert.match(conflux('contract', 'empty.ts').output, /needs TypeScript 7\.1 or later/)
})

test('a value fits a shape only in all its parts', () => {
  const item = { fields: { id: ['number'], note: ['absent', 'string'], state: [{ is: 'a' }, 'null'] } }
  const shape = [{ fields: { items: [{ items: [], rest: [item] }] }, rest: [{ items: [['boolean']] }] }]
  const good = { id: 1, state: null, further: {} }
  for (const [value, expected] of [
    [{ items: [good, { id: 2, note: '', state: 'a' }], pair: [true, 'further'] }, null],
    [{ items: [good, good, { ...good, state: 'b' }] }, '.items[2].state'],
    [{ items: [{ ...good, note: null }] }, '.items[0].note'],
    [{ items: [{ state: null }] }, '.items[0].id'],
    [{ items: {} }, '.items'],
    [{ items: [], pair: [] }, '.pair[0]'],
    [[], ''],
    [null, ''],
  ])
    assert.equal(misfitIn(shape, value), expected)
})
