'use strict'
// The log of calls, past states and dry runs of nodes inside Node, also through `/client.js`.

const assert = require('node:assert/strict')
const fs = require('node:fs')
const os = require('node:os')
const path = require('node:path')
const { after, test } = require('node:test')
const { cluster, opened } = require('./cluster')

const root = fs.mkdtempSync(path.join(os.tmpdir(), 'conflux-history-'))
after(() => fs.rmSync(root, { recursive: true, maxRetries: 5 }))

const timeout = 60_000

/** A node without peers can open sooner. */
const alone = { electionTimeout: { min: 60, max: 100 }, heartbeatInterval: 10 }

const till = {
  timeout,
  initialState: { sum: 0 },
  methods: {
    add: ({ state, caller, reject }, by) =>
      state.sum + by < 0 ? reject('too little', state.sum) : { by, caller },
  },
  views: { sum: ({ state }) => state.sum },
  reduce(state, { by }) {
    if (state.sum + by < 0) throw new Error('overdrawn')
    state.sum += by
  },
}

const single = (options) => cluster({ ...till, ...alone, ...options }, ['a'])[0]

const addressOf = async (node) => `http://127.0.0.1:${(await node.listen()).port}`

async function inspect(address, what, query) {
  const response = await fetch(`${address}/inspect/${what}`, {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify(query),
  })
  return response.json()
}

test('the history on disk outlives a restart and an upgrade', async () => {
  const place = {
    ...alone,
    id: 'a',
    clusterSize: 1,
    channel: { name: 'memory', channelName: 'kept' },
    disk: path.join(root, 'kept'),
    audit: true,
    history: '7d',
  }
  const first = opened({ ...till, ...place })
  await first.perform('add', [5], { caller: 'anna', claims: { is_host: true } })
  await assert.rejects(first.perform('add', [-9], { caller: 'bo' }), { code: 'rejected' })
  await first.perform('add', [2])
  await first.close()

  const cents = {
    ...till,
    version: 2,
    migrate: ({ sum }) => ({ sum: 100 * sum }),
    reduce: ({ sum }, { by }) => ({ sum: sum + 100 * by }),
  }
  const node = opened({ ...cents, ...place, previous: till })
  await node.perform('add', [1])
  const { calls, history } = await node.log()
  assert.deepEqual(
    calls.map(({ outcome, caller, args }) => [outcome, caller, args]),
    [
      ['action', 'anna', [5]],
      ['rejected', 'bo', [-9]],
      ['action', null, [2]],
      ['upgrade', null, null],
      ['action', null, [1]],
    ],
  )
  assert.deepEqual(
    [calls[0].claims, typeof calls[0].timeMs, calls[1].rejection],
    [{ is_host: true }, 'number', { message: 'too little', data: 5 }],
  )
  assert.deepEqual((await node.log({ rejected: true, method: 'add' })).calls, [calls[1]])
  assert.deepEqual([history.first, history.onDisk, history.audit], [0, true, true])
  assert.deepEqual(await node.history(), history)
  assert.deepEqual((await node.stateAt(1)).state, { sum: 500 })
  assert.deepEqual((await node.diff(1, history.last)).differences, [
    { path: '.sum', before: '500', after: '800' },
  ])
  await assert.rejects(node.stateAt(99), { code: 'not_held', history })
})

test('a node and the client give the same answers about rooms', async (t) => {
  const node = single({ rooms: true, audit: true })
  const address = await addressOf(node)
  const client = (await import('../browser/client.js')).default(address, { room: 'x', timeout })
  t.after(() => client.close())
  assert.deepEqual(await client.perform('add', [3], { caller: 'anna', claims: { n: 1 } }), {
    room: 'x',
    action: { by: 3, caller: 'anna' },
  })
  await node.perform('add', [4], { room: 'y' })
  await client.perform('add', [1])
  assert.deepEqual((await node.stateAt(2)).state, { x: { sum: 3 }, y: { sum: 4 } })
  for (const [asked, room] of [
    [node, { room: 'x' }],
    [client, {}],
  ]) {
    const { calls, history } = await asked.log({ ...room, before: null })
    assert.deepEqual(
      calls.map(({ index, caller, claims }) => [index, caller, claims]),
      [
        [1, 'anna', { n: 1 }],
        [3, null, null],
      ],
    )
    assert.deepEqual(
      [await asked.history(), history.onDisk, typeof calls[0].timeMs],
      [history, false, 'number'],
    )
    assert.deepEqual(await asked.stateAt(2, room), { index: 2, state: { sum: 3 }, history })
    assert.deepEqual((await asked.diff(1, 3, { room: 'y' })).differences, [
      { path: '.sum', before: '0', after: '4' },
    ])
    const { action, differences } = await asked.dryRun('add', [2], { ...room, caller: 'bo' })
    assert.deepEqual(
      [action, differences],
      [{ by: 2, caller: 'bo' }, [{ path: '.sum', before: '4', after: '6' }]],
    )
    assert.equal((await asked.dryRun('add', [-9], room)).outcome, 'rejected')
    await assert.rejects(asked.stateAt(4), { code: 'not_held', history })
    await assert.rejects(asked.stateAt(), /index/)
    await assert.rejects(asked.log({ user: 'anna' }), /user/)
    await assert.rejects(asked.dryRun('add', [1], { ...room, caller: undefined }), /caller/)
  }
  assert.match((await fetch(`${address}/devtools/`)).headers.get('content-type'), /html/)
})

test('a dry run on a follower commits nothing', async () => {
  const nodes = cluster(till, ['a', 'b'])
  await nodes[0].perform('add', [1])
  for (const node of nodes)
    assert.deepEqual((await node.dryRun('add', [2])).differences, [{ path: '.sum', before: '1', after: '3' }])
  const heard = nodes.map((node) => new Promise((resolve) => node.subscribe(resolve)))
  await nodes[1].perform('add', [4])
  for (const event of await Promise.all(heard))
    assert.deepEqual(event, { index: 2, action: { by: 4, caller: null }, state: { sum: 5 } })
})

test('an edit of the past is not carried across a patch', async () => {
  const mutations = { double: ({ state }) => (state.sum *= 2) }
  const node = single({ mutations })
  const address = await addressOf(node)
  await node.perform('add', [5])
  await node.perform('double')
  await node.perform('add', [1])
  const diff = async (edit) => {
    const body = JSON.stringify({ from: { index: 3 }, to: { index: 3, what_if: [edit] } })
    const headers = { 'content-type': 'application/json' }
    return (await fetch(`${address}/inspect/diff`, { method: 'POST', headers, body })).text()
  }
  assert.match(
    await diff({ index: 1, action: { by: 1 } }),
    /cannot be carried across the mutation at index 2/,
  )
  assert.match(await diff({ index: 2, action: { by: 1 } }), /mutation cannot be edited/)
  assert.deepEqual(JSON.parse(await diff({ index: 2, action: null })).differences, [
    { path: '.sum', before: '11', after: '6' },
  ])
})

test('a reducer that fails on a copy does not affect the node', async (t) => {
  const printed = t.mock.method(console, 'error', () => {})
  let forced
  const node = single({ check: false, reduce: (state, { by }) => till.reduce(state, { by: forced ?? by }) })
  const address = await addressOf(node)
  const heard = []
  node.subscribe(({ index }) => heard.push(index))
  for (const by of [5, -4, 2, 1, 1]) await node.perform('add', [by])

  const { failed, differences } = await inspect(address, 'diff', {
    from: { index: 3 },
    to: { index: 3, what_if: [{ index: 1, action: { by: 1 } }] },
  })
  assert.deepEqual([failed.map(({ index }) => index), differences], [[2], []])
  assert.match(failed[0].reason, /^reduce: Error: overdrawn/)

  for (const [by, why] of [
    [-1, /overdrawn/],
    [0, /different effect/],
  ]) {
    forced = by
    await assert.rejects(node.stateAt(2), { code: 'history_failed', message: why })
  }
  forced = undefined
  await node.perform('add', [1])
  assert.deepEqual(
    [await node.linearizableState(), heard, printed.mock.callCount()],
    [{ sum: 6 }, [1, 2, 3, 4, 5, 6], 0],
  )
})

test('an invalid history is refused', async () => {
  assert.throws(() => single({ history: '7d' }), /needs a data directory/)
  await assert.rejects(single({ history: '7 years', disk: path.join(root, 'invalid') }).ready(), {
    code: 'invalid',
    message: /history: .*7 years/,
  })
})
