'use strict'

const assert = require('node:assert/strict')
const { once } = require('node:events')
const fs = require('node:fs')
const os = require('node:os')
const path = require('node:path')
const { test } = require('node:test')
const { setTimeout: sleep } = require('node:timers/promises')
const { freePort, until } = require('conflux/testing')
const { cluster, opened, words } = require('./cluster')

test('three nodes reach the same state', async () => {
  const [a, b, c] = cluster(words)
  /** @type {any[]} */
  const heard = []
  c.subscribe((/** @type {any} */ event) => heard.push(event))
  assert.equal(await a.perform('append', ['foo']), 'foo')
  assert.deepEqual(a.getState(), ['foo'])
  assert.equal(await b.perform('append', ['bar']), 'bar')
  assert.deepEqual(await c.linearizableState(), ['foo', 'bar'])
  assert.deepEqual(heard, [
    { index: 1, action: 'foo', state: ['foo'] },
    { index: 2, action: 'bar', state: ['foo', 'bar'] },
  ])
  await assert.rejects(c.perform('append', ['foo']), { message: 'known', code: 'rejected', index: 2 })
})

test('performs from one node take effect in order', async () => {
  const [a, b] = cluster(words)
  const numbers = Array.from({ length: 1000 }, (_, i) => `${i}`)
  await Promise.all(numbers.map((number) => b.perform('append', [number])))
  assert.deepEqual(await a.linearizableState(), numbers)
})

test('a method that mutates the state gets an error', async () => {
  const [node] = cluster(
    {
      initialState: { n: 0 },
      // Without 'use strict' the change does nothing.
      methods: { add: new Function('{ state }', 'by', 'state.n += by'), look: () => {} },
      reduce: (/** @type {any} */ state) => state,
    },
    ['a'],
  )
  const message = /^add changed the state, which is frozen \(state\.n is 0, then 1\): return an action/
  await assert.rejects(node.perform('add', [1]), { code: 'failed', message })
  assert.equal(await node.perform('look'), null)
})

/** @param {RegExp} message */
const invalid = (message) => ({ code: 'invalid', message })

test('calls with invalid options or ids are refused', async () => {
  const [node] = cluster(words, ['a'])
  await assert.rejects(
    node.addMember(),
    invalid(/^addMember takes the id of a node, which is a string, not undefined/),
  )
  await assert.rejects(node.outcome(7), invalid(/^outcome takes a requestId/))
  await assert.rejects(node.listen({ prot: 1 }), invalid(/"prot" is not an option of listen/))
  await assert.rejects(
    node.perform('append', ['x'], { timeOut: 5 }),
    invalid(/"timeOut" is not an option of perform/),
  )
  assert.throws(
    () => cluster({ ...words, timeout: '5s' }, ['a']),
    invalid(/"timeout" must be a number of milliseconds above 0, not "5s"/),
  )
  assert.throws(
    () => opened({ ...words, id: 'a', clusterSize: 1, channel: { name: 'tcp', port: 1 } }),
    invalid(/"channel.listen" is required/),
  )
})

test('a reducer that returns a part of the state is noticed', async () => {
  const warned = once(process, 'warning')
  const [node] = cluster(
    {
      initialState: { list: [] },
      methods: { go: () => 1 },
      reduce: (/** @type {any} */ state) => state.list,
    },
    ['a'],
  )
  await node.perform('go')
  assert.match((await warned)[0].message, /was an object, and reduce turned it into an array/)
})

test('a node reports its status while its server is down', async () => {
  const port = await freePort()
  const channel = { name: 'redis', connectionString: `redis://127.0.0.1:${port}` }
  const node = opened({ ...words, id: 'a', clusterSize: 1, channel })
  const status = await until('a status', () => Promise.race([node.status(), sleep(20)]))
  assert.match(status.notice, /^the node cannot open yet: /)
})

test('an error names the line that performed', async () => {
  const [node] = cluster(words, ['a'])
  await node.perform('append', ['foo'])
  const error = await node.perform('append', ['foo']).catch((/** @type {Error} */ why) => why)
  assert.match(error.stack, /node\.test\.js:\d+:\d+\)?$/m)
})

test('an unsuccessful perform reports the reason', async () => {
  const [node] = cluster(
    {
      methods: {
        date: () => ({ at: new Date() }),
        promise: async () => 1,
        nan: () => ({ deep: [NaN] }),
        cycle() {
          /** @type {any} */
          const circle = {}
          circle.self = circle
          return circle
        },
        bug: () => /** @type {any} */ (null).x,
        refuses: () => Object.assign(new Error('no'), { data: { left: 3 } }),
        nothing() {},
        breaks: () => 'break',
        forgets: () => 'forget',
      },
      /** @param {any} state @param {any} action */
      reduce(state = 0, action) {
        if (action === 'break') throw new Error('broken')
        return action === 'forget' ? undefined : state
      },
    },
    ['a'],
  )
  const failures = {
    date: 'date returned a Date (use its number of milliseconds) at action.at',
    promise: 'promise returned a Promise; a method is synchronous: fetch first, then perform with the result',
    nan: 'nan returned NaN at action.deep[0]',
    cycle: /^cycle returned values nested more than 100 deep, or a cycle, at action\.self/,
    bug: /^bug: TypeError: Cannot read properties of null .*node\.test\.js:\d+$/,
    breaks: /^reduce: Error: broken at .*node\.test\.js:\d+$/,
    forgets: 'reduce returned undefined: return the state, unchanged when the action is unknown',
  }
  for (const [name, message] of Object.entries(failures)) {
    await assert.rejects(node.perform(name), { code: 'failed', message }, name)
  }
  await assert.rejects(node.perform('refuses'), { code: 'rejected', message: 'no', data: { left: 3 } })
  await assert.rejects(node.perform('nix'), {
    code: 'unknown_method',
    message: 'there is no call named "nix"',
    methods: ['date', 'promise', 'nan', 'cycle', 'bug', 'refuses', 'nothing', 'breaks', 'forgets'],
  })
  await assert.rejects(node.perform('nothing', [() => 1]), {
    code: 'invalid',
    message: 'nothing cannot be called with a function at args[0]',
  })
  await assert.rejects(node.perform('nothing', [], -1), { code: 'invalid', message: /^the timeout is -1/ })
  assert.equal(await node.perform('nothing'), null)
  assert.equal(node.getState(), 0)
})

test('a container can be an ES module, whose reducer changes the state in place', async () => {
  const file = path.join(__dirname, '..', '..', '..', 'examples', 'words', 'app.js')
  const source = `data:text/javascript,${encodeURIComponent(fs.readFileSync(file, 'utf8'))}`
  const [a, b] = cluster({ ...(await import(source)) })
  await a.perform('append', ['foo'])
  await b.perform('append', ['bar'])
  assert.deepEqual(await a.linearizableState(), ['foo', 'bar'])
  await assert.rejects(b.perform('append', [7]), { message: 'a word is a string' })
})

test('time and randomness are the same on every node', async () => {
  const [a, b] = cluster({
    initialState: /** @type {any[]} */ ([]),
    methods: { draw: (/** @type {any} */ { random, time, origin }) => ({ drawn: random(), time, origin }) },
    reduce: (
      /** @type {any[]} */ state,
      /** @type {any} */ action,
      /** @type {any} */ { random, time, index, origin },
    ) => [...state, action, { drawn: random(), time, index, origin }],
  })
  const { drawn, time, origin } = await b.perform('draw')
  assert.ok(drawn >= 0 && drawn < 1 && Math.abs(Date.now() - time) < 60_000)
  const [, reduced] = b.getState()
  assert.notEqual(reduced.drawn, drawn)
  assert.deepEqual({ ...reduced, drawn: 0 }, { drawn: 0, time, index: 1, origin })
  assert.equal(origin, 'b')
  assert.deepEqual(await a.linearizableState(), b.getState())
})

test('states are frozen, and returned actions are copied', async () => {
  const own = { type: 'SET', list: [1] }
  const [node] = cluster(
    {
      methods: { set: () => own },
      reduce: (/** @type {any} */ state = null, /** @type {any} */ action) => action ?? state,
    },
    ['a'],
  )
  await node.perform('set')
  own.list.push(2)
  assert.deepEqual(node.getState(), { type: 'SET', list: [1] })
  assert.throws(() => node.getState().list.push(3), TypeError)
})

test('an exception in a subscriber does not stop the node', async (t) => {
  const said = t.mock.method(console, 'error', () => {})
  const [node] = cluster(words, ['a'])
  /** @type {number[]} */
  const heard = []
  node.subscribe(() => {
    throw new Error('mine')
  })
  const unsubscribe = node.subscribe((/** @type {any} */ { index }) => heard.push(index))
  await node.perform('append', ['one'])
  unsubscribe()
  await node.perform('append', ['two'])
  assert.deepEqual([heard, said.mock.callCount()], [[1], 2])
})

test('the provisional state includes pending actions at once', async () => {
  const [a, b, c] = cluster(words)
  await a.perform('append', ['one'])
  await Promise.all([b.linearizableState(), c.linearizableState()])
  for (const node of [a, b, c]) assert.deepEqual(node.getProvisionalState(), ['one'])
  const performing = a.perform('append', ['two'])
  // The event loop does not go on meanwhile.
  await Promise.resolve()
  while (a.getProvisionalState().length < 2);
  assert.deepEqual(a.getProvisionalState(), ['one', 'two'])
  await performing
})

test('changes can be followed from any index, with their states', async () => {
  const [a, b] = cluster(words)
  for (const word of ['one', 'two', 'three']) await a.perform('append', [word])
  /** @type {any[]} */
  const read = []
  for await (const change of b.changes({ from: 1 })) {
    read.push(change)
    if (read.length === 2) break
  }
  assert.deepEqual(read, [
    { index: 2, action: 'two', state: ['one', 'two'] },
    { index: 3, action: 'three', state: ['one', 'two', 'three'] },
  ])
})

test('a closed node refuses calls, and keeps its state', async () => {
  const [node] = cluster(words, ['a'])
  await node.perform('append', ['one'])
  const before = node.perform('append', ['two'])
  await node.close()
  await before.catch((/** @type {any} */ error) => assert.equal(error.code, 'closed'))
  await assert.rejects(node.perform('append', ['three']), { code: 'closed' })
  await node.close()
  assert.equal(node.getState()[0], 'one')
})

test('a request id runs once, and can be queried', async () => {
  const [a, b] = cluster(words)
  const options = { requestId: 'order 7', timeout: 5000 }
  assert.equal(await a.perform('append', ['one'], options), 'one')
  assert.equal(await b.perform('append', ['one'], options), 'one')
  await assert.rejects(b.perform('append', ['other'], options), { code: 'conflict', requestId: 'order 7' })
  assert.equal(await b.outcome('order 7'), 'one')
  await assert.rejects(b.outcome('order 8'), { code: 'undecided' })
  assert.deepEqual(a.getState(), ['one'])
})

test('data on disk survives a restart', async () => {
  const disk = fs.mkdtempSync(path.join(os.tmpdir(), 'conflux-'))
  const options = { ...words, id: 'a', clusterSize: 1, channel: { name: 'memory', channelName: disk }, disk }
  const first = opened(options)
  await first.perform('append', ['one'])
  await first.close()
  const second = opened(options)
  /** @type {string[]} */
  const heard = []
  second.subscribe((/** @type {any} */ { action }) => heard.push(action))
  await second.perform('append', ['two'])
  assert.deepEqual(second.getState(), ['one', 'two'])
  await second.close()
  assert.deepEqual(heard, ['two'])
  fs.rmSync(disk, { recursive: true })
})

test('the development check finds an impure reducer', async () => {
  let count = 0
  /** @type {Record<string, (state: any) => any>} */
  const reducers = {
    clock: (state) => ({ ...state, at: Date.now() }),
    temporal: (state) => ({ ...state, at: Temporal.Now.plainDateISO().year }),
    chance: (state) => ({ ...state, at: Math.random() }),
    variable: (state) => ({ ...state, at: (count += 1) }),
  }
  for (const [name, reduce] of Object.entries(reducers)) {
    const [node] = cluster(
      {
        methods: { go: () => 1 },
        reduce: (/** @type {any} */ state = {}, /** @type {any} */ action) =>
          action == null ? state : reduce(state),
        check: true,
      },
      ['a'],
    )
    const what = /^reduce returned a different state when it was run again \(state\.at is /
    await assert.rejects(node.perform('go'), { code: 'failed', message: what }, name)
    assert.deepEqual(node.getState(), {})
  }
})

test('a reducer without strict mode changes the state in place', async () => {
  for (const check of [true, false]) {
    const [node] = cluster(
      {
        initialState: {},
        methods: { go: () => 1 },
        reduce: new Function('state', 'state.at = 1; return state'),
        check,
      },
      ['a'],
    )
    await node.perform('go')
    assert.deepEqual(node.getState(), { at: 1 })
  }
})

test('invalid options are refused by name', async () => {
  const good = { id: 'a', clusterSize: 1, channel: { name: 'memory' }, ...words }
  for (const name of ['id', 'clusterSize', 'channel', 'methods', 'reduce']) {
    assert.throws(() => opened({ ...good, [name]: undefined }), {
      message: new RegExp(`^conflux: "${name}" is required`),
    })
  }
  assert.throws(() => opened(), { message: /is required/ })
  assert.throws(() => opened({ ...good, cluster_size: 3 }), {
    message: /"cluster_size" is not an option; did you mean "clusterSize"\?/,
  })
  assert.throws(() => opened({ ...good, channel: { name: 'pigeon' } }), {
    message: /the channels are memory, redis, relay/,
  })
  assert.throws(() => opened({ ...good, channel: 'memory' }), {
    message: /"channel" must be an object, as in \{ name: 'memory' \}/,
  })
  const other = opened({ ...good, id: 'b', channel: { name: 'memory', channelName: 'options' } })
  await assert.rejects(other.perform({ type: 'APPEND' }), { code: 'invalid' })
  const node = opened({ ...good, heartbeatInterval: 700 })
  await assert.rejects(node.ready(), {
    code: 'invalid',
    message: /^the node cannot open: heartbeatInterval is 700ms/,
  })
  await assert.rejects(node.perform('append', ['x']), { code: 'closed' })
})
