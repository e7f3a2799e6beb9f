'use strict'
// The examples of the README of conflux 1.1.8 (2016, Ben Ng, MIT licence), as they stand. What an example leaves out is around it.

const assert = require('node:assert/strict')
const fs = require('node:fs')
const os = require('node:os')
const path = require('node:path')
const { after, before, test } = require('node:test')
const { freePort, launch, until } = require('conflux/testing')
const conflux = require('..')

const uuid = { v4: () => crypto.randomUUID() }

/** @type {{ close: () => Promise<unknown> }[]} */
const open = []

/** `conflux` as the examples call it; the tests close what it opens. @param {any} options */
function opened(options) {
  const node = conflux(options)
  open.push(node)
  return node
}

/** @type {import('conflux/testing').Program} */
let redis
let directory = ''

before(async () => {
  const port = await freePort()
  directory = fs.mkdtempSync(path.join(os.tmpdir(), 'conflux-redis-'))
  redis = launch(['--port', `${port}`, '--bind', '127.0.0.1', '--save', '', '--dir', directory], {
    program: 'redis-server',
  })
  // What an example says of its server is `name: 'redis'`.
  process.env.REDIS_URL = `redis://127.0.0.1:${port}`
  await redis.prints(/ready to accept connections/i)
})

after(async () => {
  await Promise.all(open.map((node) => node.close()))
  await redis.stop()
  fs.rmSync(directory, { recursive: true })
})

/** Runs an example with what it names. @param {string} example @param {Record<string, any>} names */
function run(example, names) {
  return new Function(...Object.keys(names), example)(...Object.values(names))
}

test('the quick example runs', async (t) => {
  const example = `
var node = conflux({
  id: uuid.v4()

  // how many nodes are in the cluster?
, clusterSize: 5

  // how should nodes communicate?
, channel: {
    name: 'redis'
  }

  // define your action creators
, methods: {
    append: function (thing) {
      return thing
    }
  }

  // define your reducer
, reduce: function (state, action) {
    state = state == null ? [] : state

    return state.concat(action)
  }
})

// subscribe to changes
node.subscribe(function () {
  console.log(nodeB.getState().log.join(' '))
})

// perform an action
node.perform('append', ['foo'])
`
  // Its state has no \`log\`, and then its subscriber throws: the node goes on.
  t.mock.method(console, 'error', () => {})
  const nodes = Array.from({ length: 5 }, () =>
    run(`${example}; return node`, { conflux: opened, uuid, nodeB: { getState: () => ({}) } }),
  )
  const state = await until('five times foo', () => {
    const words = nodes[0].getState()
    return words.filter((/** @type {any} */ word) => word === 'foo').length === 5 && words
  })
  assert.equal(state.at(-1), 'foo')
})

test('an instance is created as documented', async () => {
  const node = run(
    `
var conflux = require('conflux')
    // uuids are recommended, but you can use any string id
  , uuid = require('uuid')
  , c = conflux({
      /**
      * Required settings
      */

      id: uuid.v4()
    , clusterSize: 5
    , channel: {
        name: 'redis' // or 'memory', etc

        // ... additional keys are passed as options to the "redis" channel.
        // see Gaggle's Channel docs for available channels and options:
        // https://github.com/ben-ng/gaggle#channels
      }

      // these are "action creators" in redux parlance
    , methods: {
        foobar: function (foo, bar) {
          return {
            type: 'FOOBAR'
          , foo: foo
          , bar: bar
          }
        }
      }

      // this is the reducer function that redux stores are constructed with
    , reduce: function (state, action) {
        // return a new \`state\` using the information in \`action\`
      }

      /**
      * Optional, advanced settings. These control the parameters of the
      * underlying Raft algorithm, so you can optimize performance for the
      * network that you are on. You should set them lower on fast networks
      * and higher on slow networks.
      */

      // The range of random values that will be selected for the
      // Raft leader election timeout, in milliseconds
    , electionTimeout: {
        min: 300
      , max: 500
      }

      // The interval in milliseconds where the leader node will
      // send heartbeats to followers. Must be significantly shorter
      // than the electionTimeout. Should be longer than the average
      // round-trip message time.
    , heartbeatInterval: 50
    })
; return c`,
    { require: (/** @type {string} */ name) => ({ conflux: opened, uuid })[name] },
  )
  await node.ready()
})

test('perform, subscribe, read and close work as documented', async (t) => {
  const log = t.mock.method(console, 'log', () => {})
  const said = () =>
    log.mock.calls.map(({ arguments: [first] }) => (first instanceof Error ? String(first) : first))
  const c = run(
    `
var opts = {
  methods: {
    foobar: function (foo, bar) {
      // The perform callback will be called with no error and this return
      // value as the second argument
      return {
        type: 'FOOBAR'
      , foo: foo
      , bar: bar
      }
    }
  , bonk: function () {
      return new Error('Whoops')
    }
  , noop: function () {
      // The perform callback will be called with no error or response
      return null
    }
  }

  // ... other Conflux options, like the channel to use, node id, etc...
}

var c = conflux(opts)

// Callback API
c.perform('noop', [], function (err) {
  console.log(err) // => null
})

c.perform('noop', [], 5000, function (err) {
  console.log(err) // => null
})

// Promise API
c.perform('foobar', ['a', 'b'])
.then(function (action) {
  console.log(action) // => {type: 'FOOBAR', foo: 'a', bar: 'b'}
})

c.perform('bonk', [], 5000)
.catch(function (err) {
  console.log(err) // => Error: Whoops
})
; return c`,
    {
      conflux: (/** @type {any} */ options) =>
        opened({
          id: 'a',
          clusterSize: 1,
          channel: { name: 'memory', channelName: 'readme' },
          reduce: template,
          ...options,
        }),
    },
  )
  await until('four callbacks', () => said().length === 4, { seen: said })
  assert.deepEqual(new Set(said()), new Set([null, { type: 'FOOBAR', foo: 'a', bar: 'b' }, 'Error: Whoops']))
  let calls = 0
  const unsubscribe = c.subscribe(() => {
    calls += 1
  })
  await c.perform('foobar', [1, 2])
  unsubscribe()
  assert.deepEqual([calls, c.getState(), c.getProvisionalState()], [1, {}, {}])
  await new Promise((resolve) => {
    run('c.close(function (err) { resolve(err) })', { c, resolve })
  })
  await run('return c.close().then()', { c })
})

const template = run(
  `return (
// A starter template for your own reducer
function (state, action) {
  // Set initial state or clone existing state
  if (state == null) {
    state = {}
  }
  else {
    state = JSON.parse(JSON.stringify(state))
  }

  // Ignore unknown actions
  if (action == null) {
    return state
  }

  // Handle known actions
  switch (action.type) {
    case 'FOO':
      state.isFoo = true
    break
    case 'BAR':
      state.isBar = true
    break
  }

  // Return the new state
  return state
})`,
  {},
)

test('the reducer template works', async () => {
  const methods = { foo: () => ({ type: 'FOO' }), bar: () => ({ type: 'BAR' }) }
  const node = opened({
    id: 'a',
    clusterSize: 1,
    channel: { name: 'memory', channelName: 'template' },
    methods,
    reduce: template,
  })
  await node.perform('foo')
  await node.perform('bar')
  assert.deepEqual(node.getState(), { isFoo: true, isBar: true })
})
