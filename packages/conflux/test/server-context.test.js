'use strict'

const assert = require('node:assert/strict')
const { test } = require('node:test')
const { Attempts } = require('../lib/effects')
const { Operator } = require('../lib/server-context')

test('an attempt ends only after its last published value has reached the node', async () => {
  const received = []
  const operator = new Operator((json) =>
    new Promise(setImmediate).then(() => ({ value: received.push(...JSON.parse(json).args) })),
  )
  await new Attempts().run(
    1,
    (_, { publish }) => [1, 2, 3].forEach((value) => publish('progress', value)),
    null,
    { room: null },
    operator,
  )
  assert.deepEqual(received, [1, 3])
})

test("the address of a request pays for its context's `as`", async () => {
  const operator = new Operator(async (json) => ({ value: JSON.parse(json).user }))
  assert.deepEqual(await operator.contextOf(null, '10.0.0.7').as('anna').query('mine'), {
    caller: 'anna',
    claims: {},
    address: '10.0.0.7',
  })
})
