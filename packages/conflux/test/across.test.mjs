// Calls and views that reach other rooms, with the containers of the guides. `conformance/across.mjs` has the rules of a single call.
import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import path from 'node:path'
import { test } from 'node:test'
import conflux from 'conflux'
import { start } from 'conflux/testing'
import { built } from '../lib/native.js'
import { load } from './chat.mjs'
import { Programs, blockOf, manualPage } from './programs.mjs'
import { LOGIN, claimsOf, tokenOf } from './token.js'

const GUIDE = manualPage('guide/between-rooms.md')
const TRACKER = blockOf(manualPage('guide/rooms.md').split('## Kinds of room\n')[1], 'js')
/** A node inside Node has no guard, so each mutation makes the check itself. */
const TRACKER_INSIDE_NODE = `${TRACKER}
delete project.beforeMutation
for (const [name, mutation] of Object.entries(project.mutations)) {
  project.mutations[name] = (context, ...args) => {
    allow(context)
    return mutation(context, ...args)
  }
}`
const PROJECTS = ['web', 'app', 'a', 'b', 'c'].map((name) => `project/acme/${name}`)

const nodeOf = async (t, programs, options) => {
  const node = conflux({
    ...(await load(TRACKER_INSIDE_NODE)),
    id: 'a',
    clusterSize: 1,
    channel: { name: 'memory', channelName: programs.directory },
    timeout: 120_000,
    ...options,
  })
  t.after(() => node.close())
  await node.ready()
  return node
}

/** Each returns the address for users of the tracker, with one room awake. */
const HOSTS = {
  async 'as a script'(_, programs) {
    return (
      await programs.node([
        '--issuer',
        `login=${LOGIN.url}`,
        '--audience',
        LOGIN.audience,
        '--issuer-key',
        'key',
        '--data',
        'data',
        '--rooms-awake',
        '1',
      ])
    ).users
  },
  async 'inside Node'(t, programs) {
    const node = await nodeOf(t, programs, { roomsAwake: 1 })
    const { port } = await node.listenForUsers({
      issuer: `login=${LOGIN.url}`,
      audience: LOGIN.audience,
      issuerKey: path.join(programs.directory, 'key'),
    })
    return `http://127.0.0.1:${port}`
  },
}

for (const [host, serve] of Object.entries(HOSTS)) {
  test(`a move and a removal each reach a page in one update, ${host}`, async (t) => {
    const programs = new Programs(t, { 'app.js': TRACKER, key: LOGIN.secret })
    const address = await serve(t, programs)
    const [anna, ben] = ['anna', 'ben'].map((name) =>
      programs.connect(address, { token: tokenOf(claimsOf(name)) }),
    )
    await anna.room('org/acme').perform('create')
    await anna.room('org/acme').perform('setMembers', [['login:ben']])
    for (const room of PROJECTS) await anna.room(room).perform('add', [room])
    const [own, views] = [anna, ben].map((client) => PROJECTS.map((room) => client.room(room).view('issues')))
    const [[issue]] = await Promise.all([...own, ...views].map((view) => view.ready()))
    const seen = new Set()
    for (const view of views)
      view.subscribe(() => seen.add(views.map((other) => other.get()?.length ?? other.status()).join()))

    const AsyncFunction = (async () => {}).constructor
    const moved = new AsyncFunction('client', 'issue', blockOf(GUIDE, 'js'))(anna, issue)
    assert.deepEqual(
      own.map((view) => view.get().length),
      [0, 2, 1, 1, 1],
    )
    await moved
    await programs.until(() => seen.size > 0)
    await anna.room('org/acme').perform('setMembers', [[]])
    await programs.until(() => views[0].status() === 'refused')
    assert.deepEqual([...seen], ['0,2,1,1,1', PROJECTS.map(() => 'refused').join()])
    assert.deepEqual(
      own.map((view) => view.get().length),
      [0, 2, 1, 1, 1],
    )
  })
}

test('a node tells of one change with all parts, and replays it after a restart', async (t) => {
  const programs = new Programs(t)
  const options = { disk: path.join(programs.directory, 'data') }
  const node = await nodeOf(t, programs, options)
  const [web, app] = PROJECTS
  const anna = { caller: 'anna' }
  await node.room('org/acme').perform('create', [], anna)
  const issue = { id: await node.room(web).perform('add', ['tea'], anna), title: 'tea' }
  const dry = await node.dryRun('move', [issue.id, 'app'], { ...anna, room: web })
  assert.deepEqual(
    [dry.changedRooms, dry.differences.map((difference) => /"(.*?)"/.exec(difference.path)[1])],
    [
      [web, app],
      [web, app],
    ],
  )
  const changes = []
  node.subscribe((change) => change.parts && changes.push(change))
  const left = { type: 'move', patch: [{ op: 'remove', path: '/issues/0' }] }
  const added = { type: 'receive', patch: [{ op: 'add', path: '/issues/0', value: issue }] }
  assert.equal(await node.room(web).perform('move', [issue.id, 'app'], anna), null)
  await programs.until(() => changes.length > 0)
  const parts = [
    { room: web, action: left, roomState: { issues: [] } },
    { room: app, action: added, roomState: { issues: [issue] } },
  ]
  assert.deepEqual(
    changes.map((change) => [change.index, change.room, change.action, change.parts]),
    [[3, web, left, parts]],
  )
  assert.deepEqual(
    (await node.log({ room: app })).calls.map(({ index, from, action }) => [index, from, action]),
    [[3, web, added]],
  )
  const state = node.getState()
  await node.close()
  assert.deepEqual(await (await nodeOf(t, programs, options)).linearizableState(), state)
})

for (const [form, formOf] of Object.entries({
  'as a script': (t) => path.join(new Programs(t, { 'app.js': TRACKER }).directory, 'app.js'),
  'inside Node': () => load(TRACKER_INSIDE_NODE),
})) {
  test(`a test reaches other rooms, ${form}`, async (t) => {
    const site = await start(await formOf(t))
    t.after(site.close)
    const [org, web, app] = ['org/acme', ...PROJECTS].map((room) => site.room(room).as('anna'))
    await assert.rejects(web.perform('add', ['tea']), /not a member/)
    await org.perform('create')
    await web.perform('add', ['tea'])
    await web.perform('move', [(await web.query('issues'))[0].id, 'app'])
    assert.deepEqual([await web.query('issues'), (await app.query('issues'))[0].title], [[], 'tea'])
  })
}

const run = (programs, args, input) =>
  spawnSync(built('conflux'), args.split(' '), { cwd: programs.directory, encoding: 'utf8', input })

const bank = (fee) => `${blockOf(manualPage('guide/testing.md').split('With rooms, `invariant`')[1], 'js')}
const account = {
  initialState: { balance: 0 },
  methods: { pay: ({ room, caller, also, reject }) => (room === 'account/' + caller ? (also('account/shop', 'receive'), { by: -2 }) : reject('not yours')) },
  internal: { receive: () => ({ by: 2 - ${fee} }) },
  views: { balance: ({ state }) => state.balance },
  reduce(state, { by }) { state.balance += by },
}
export const rooms = { account }`

test('the simulation, the check and a test find money that is lost between rooms', async (t) => {
  const programs = new Programs(t, {
    'fair.js': bank(0),
    'lossy.js': bank(1),
    lines: ':room account/anna\nas anna pay\n',
  })
  for (const command of ['sim FILE --seeds 1 --seconds 4 --rooms-awake 1', 'check FILE lines']) {
    const [fair, lossy] = ['fair.js', 'lossy.js'].map((file) => run(programs, command.replace('FILE', file)))
    assert.deepEqual([fair.status, lossy.status], [0, 1], fair.stdout + fair.stderr + lossy.stderr)
    assert.match(lossy.stdout + lossy.stderr, /money was lost/)
  }
  for (const app of [path.join(programs.directory, 'lossy.js'), await load(bank(1))]) {
    const site = await start(app)
    t.after(site.close)
    await assert.rejects(
      site.room('account/anna').as('anna').perform('pay'),
      /all rooms together: money was lost/,
    )
  }
})

const withSecret = (view) => `const org = {
  initialState: { members: [], secret: 0 },
  methods: { join: ({ state, caller }) => (state.members.length === 0 ? { members: [caller], secret: 7 } : null) },
  views: { nothing: () => null },
  reduce: (state, action) => action,
  disguise(state, caller, random, claims, { room, read }) { if (!read(room).members.includes(caller)) state.secret = random() },
}
const project = { initialState: {}, methods: { touch: () => ({}) }, reduce: (state) => state, views: { secret: ({ caller, read }) => ${view} } }
export const rooms = { org, project }`

test('the leak check finds a view that shows another room', (t) => {
  const programs = new Programs(t, {
    'tight.js': withSecret("read('org/r1').members.includes(caller) && read('org/r1').secret"),
    'leaky.js': withSecret("read('org/r1').secret"),
  })
  const [tight, leaky] = ['tight.js', 'leaky.js'].map((file) =>
    run(programs, `sim ${file} --seeds 1 --seconds 1`),
  )
  assert.deepEqual([tight.status, leaky.status], [0, 1], tight.stdout + tight.stderr + leaky.stderr)
  assert.match(leaky.stdout, /the view "secret" .*depends on something/)
})

test('the prompt shows all parts of a call', (t) => {
  const lines = [
    ':room org/acme',
    'as anna create',
    ':room project/acme/web',
    'as anna add "tea"',
    ':view ben issues',
    'as anna copy',
  ]
  const source = TRACKER.replace(
    'move({',
    "copy: ({ state, also }) => also('project/acme/app', 'receive', state.issues),\nmove({",
  )
  const { stdout, stderr } = run(new Programs(t, { 'app.js': source }), 'dev app.js', `${lines.join('\n')}\n`)
  assert.match(stdout, /not a member/, stderr)
  assert.deepEqual(
    JSON.parse(stdout.trim().split('\n').at(-1)).action.parts.map(({ room, action }) => [
      room,
      action.type,
      action.patch.length,
    ]),
    [
      ['project/acme/web', 'copy', 0],
      ['project/acme/app', 'receive', 1],
    ],
  )
})
