// Runs the examples of docs/guide/importing.md.
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { test } from 'node:test'
import { freePort, start } from 'conflux/testing'
import { Programs, blockOf, manualPage } from './programs.mjs'

const page = manualPage('guide/importing.md')
const argumentsOf = (nth) => blockOf(page, 'sh', nth).trim().replaceAll("'", '').split(' ').slice(1)

test('the files of the guide are imported, and its backfill reaches their rooms', async (t) => {
  const programs = new Programs(t, {
    'app.js': blockOf(page, 'js'),
    'issues.csv': blockOf(page, 'csv'),
    'calls.jsonl': blockOf(page, 'json', 1),
    'group.mjs': blockOf(page, 'js', 1),
    'issues.json': JSON.stringify(
      Array.from({ length: 450 }, (_, points) => ({ key: 'many', title: 'Old', points })),
    ),
  })
  const operator = `127.0.0.1:${await freePort()}`
  programs.start([
    'node',
    'app.js',
    '--id',
    'a',
    '--in-memory',
    '--cluster-size',
    '1',
    '--listen',
    '127.0.0.1:0',
    '--http',
    operator,
  ])
  await programs.until(() =>
    fetch(`http://${operator}/readyz`).then(
      (response) => response.ok,
      () => false,
    ),
  )
  async function run(words) {
    const child = programs.start([...words, '--at', operator])
    const status = await child.ended
    return [status, JSON.parse(child.stdout || 'null')]
  }
  assert.deepEqual(await run(argumentsOf(0)), [3, JSON.parse(blockOf(page, 'json'))])
  assert.deepEqual(await run(['import', 'calls.jsonl']), [0, null])
  const [, { state }] = await run(['state'])
  assert.deepEqual(state, {
    'project/web': {
      issues: [
        { title: 'Sign-in fails, sometimes', points: 3 },
        { title: 'Export', points: 2 },
      ],
      reminded: null,
    },
    'project/app': { issues: [{ title: 'Dark mode', points: 5 }], reminded: '2030-01-07' },
  })

  programs.write({ 'many.jsonl': execFileSync(process.execPath, ['group.mjs'], { cwd: programs.directory }) })
  assert.deepEqual(await run(['import', 'many.jsonl']), [0, null])
  const [, { state: many }] = await run(['state', '--room', 'project/many'])
  assert.deepEqual(
    many.issues.map(({ points }) => points),
    [...Array(450).keys()],
  )

  const backfill = programs.start([...argumentsOf(1), '--at', operator])
  assert.equal(await backfill.ended, 0, backfill.log)
  const [, { state: after }] = await run(['state'])
  assert.deepEqual(
    Object.values(after).map(({ reminded }) => reminded),
    Array(3).fill('2030-01-07'),
  )
})

test('a server function lists the rooms beyond one page of names', async (t) => {
  const project = {
    initialState: { reminded: null },
    internalMutations: {
      remind({ state }, day) {
        state.reminded = day
      },
    },
  }
  let operator
  const server = {
    routes: { '/api/': {} },
    fetch: (_, { asOperator }) => (operator = asOperator) && new Response(),
  }
  const site = await start({ rooms: { project, projects: project } }, { server })
  t.after(() => site.close())
  await site.fetch('/api/operator')
  const names = Array.from({ length: 1001 }, (_, nth) => `project/${nth}`).toSorted()
  await Promise.all([...names, 'projects/other'].map((name) => site.room(name).perform('remind', ['sunday'])))
  const listed = []
  for await (const name of operator.rooms('project/')) listed.push(name)
  assert.deepEqual(listed, names)
  assert.deepEqual(await operator.rooms('none').next(), { done: true, value: undefined })
  assert.throws(() => operator.rooms(7), /takes the start of their names/)
})
