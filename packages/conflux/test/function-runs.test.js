'use strict'
// The counts of the functions of nodes inside Node.

const assert = require('node:assert/strict')
const { test } = require('node:test')
const { until } = require('conflux/testing')
const { cluster } = require('./cluster')

function act({ state, reject }, how) {
  if (how === 'reject') reject('no')
  if (how === 'fail') state.missing.field = 1
}

const app = {
  timeout: 60_000,
  initialState: {},
  mutations: {
    act,
    later({ schedule, time }, how) {
      schedule(how, time, 'ring', [how])
    },
  },
  internalMutations: { ring: act },
}

test('a cluster counts each run once, whichever node is asked', async () => {
  const nodes = cluster(app)
  await Promise.all(nodes.map((node) => node.ready()))
  for (const [nth, how] of ['pass', 'reject', 'fail'].entries())
    await nodes[nth].perform('act', [how]).catch(() => {})
  for (const how of ['pass', 'reject']) await nodes[0].perform('later', [how])

  const { host, port } = await nodes[1].listen()
  const ask = async () => (await fetch(`http://${host}:${port}/inspect/functions`)).json()
  await until('both timers', async () => {
    const timer = (await ask()).functions.find(({ type }) => type === 'timer')
    return timer !== undefined && timer.done + timer.rejected === 2
  })
  const { functions, missing } = await ask()
  assert.deepEqual(missing, [])
  assert.deepEqual(
    functions.map((it) => [it.type, it.function, it.done, it.rejected, it.failed]),
    [
      ['mutation', 'act', 1, 1, 1],
      ['mutation', 'later', 2, 0, 0],
      ['timer', 'ring', 1, 1, 0],
    ],
  )
  assert.ok(functions.every((it) => it.p50_seconds > 0 && it.p50_seconds <= it.p99_seconds))
})
