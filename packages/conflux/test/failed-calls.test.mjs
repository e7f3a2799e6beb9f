// The reports and ids of failed calls, in a bundled TypeScript project and inside Node.
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { freePort, until } from 'conflux/testing'
import { cluster } from './cluster.js'
import { BY_NODE, Programs, TIMEOUT_MS } from './programs.mjs'

const PRICES = `type Item = { price: { cents: number } }

export function centsOf(item: Item): number {
  return item.price.cents
}
`

const APP = `import { centsOf } from './prices.ts'
const sum = (context: any) => {
  context.state.sum = centsOf({} as any)
}
export const rooms = {
  shop: {
    initialState: { sum: 0 },
    views: { sum: ({ state }: any) => state.sum },
    mutations: {
      buy(context: any, _card: string) { sum(context) },
      refuse: ({ reject }: any) => reject('sold out'),
      forward({ also }: any) { also('item/1', 'price', []) },
      plan({ schedule, time }: any) { schedule('soon', time, 'settle') },
      reprice({ each }: any) { each('items', {}, 'price', []) },
    },
    internalMutations: { settle(context: any) { sum(context) } },
  },
  item: {
    initialState: { sum: 0 },
    tables: { items: { from: '', columns: { sum: 'integer' } } },
    views: { sum: ({ state }: any) => state.sum },
    mutations: { add({ state }: any) { state.sum += 1 } },
    internalMutations: { price(context: any) { sum(context) } },
  },
}
`

/** Waits for the first report of a function. */
const reportOf = (operators, name) =>
  until(
    async () => {
      const response = await fetch(`${operators}/inspect/failures?function=${name}`)
      return (await response.json()).failures.at(-1)
    },
    { timeout: TIMEOUT_MS },
  )

const errorOf = (call) =>
  call.then(
    () => assert.fail('the call has succeeded'),
    (error) => error,
  )

test('a node in production reports failed calls with their source lines', async (t) => {
  const programs = new Programs(t, { 'app.ts': APP, 'prices.ts': PRICES })
  const at = `127.0.0.1:${await freePort()}`
  const operators = `http://${at}`
  const alone = ['--id', 'a', '--cluster-size', '1', '--listen', '127.0.0.1:0', '--in-memory']
  const ports = ['--http', at, '--users', '127.0.0.1:0', '--guests']
  const { users } = await programs.serving(['node', 'app.ts', ...alone, ...ports], BY_NODE)
  const client = programs.connect(users)
  const shop = client.room('shop/1')
  const logged = (...filter) =>
    programs
      .run('log', '--json', '--at', at, ...filter)
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line))

  await t.test('a page gets only the id, which finds the report and the call', async () => {
    const error = await errorOf(shop.perform('buy', ['secret card']))
    assert.match(error.id, /^[0-9a-f]{16}$/)
    assert.equal(error.message, `the call of buy failed; the node's log has the reason (failure ${error.id})`)
    const report = await reportOf(operators, 'shop.buy')
    assert.deepEqual([report.id, report.type, report.room], [error.id, 'mutation', 'shop/1'])
    assert.equal(report.stack, 'centsOf (prices.ts:4)\nsum (app.ts:3)\nbuy (app.ts:10)')

    await assert.rejects(shop.perform('refuse'), { code: 'rejected' })
    const [failed, rejected] = logged('--caller', report.caller)
    assert.deepEqual([failed.method, failed.args, failed.failure_id], ['buy', null, error.id])
    assert.deepEqual([rejected.method, rejected.room, rejected.failure_id], ['refuse', 'shop/1', undefined])
    assert.deepEqual(logged('--search', error.id), [failed])
  })

  await t.test('the report names a mutation that also has called', async () => {
    await assert.rejects(shop.perform('forward'), { code: 'failed' })
    assert.match((await reportOf(operators, 'shop.forward')).message, /^room "item\/1": price: TypeError/)
  })

  await t.test('a timer and a step are reported under their mutations', async () => {
    await shop.perform('plan')
    const timer = await reportOf(operators, 'shop.settle')
    assert.deepEqual([timer.type, timer.room, timer.caller], ['timer', 'shop/1', null])
    assert.match(timer.stack, /^centsOf \(prices\.ts:4\)\n/)
    await programs.until(() => programs.run('log', '--at', at, '--search', timer.id).includes('(leader)'))

    await client.room('item/2').perform('add')
    await shop.perform('reprice')
    const step = await reportOf(operators, 'item.price')
    assert.deepEqual([step.type, step.room], ['timer', 'item/2'])
    assert.match(step.stack, /^centsOf \(prices\.ts:4\)\n/)
  })
})

const centsOf = (item) => item.price.cents

test('a node inside Node reports failed mutations and timers with their stacks', async () => {
  const mutations = {
    buy: () => centsOf({}),
    plan: ({ schedule, time }) => schedule('soon', time, 'settle'),
  }
  const internalMutations = { settle: () => centsOf({}) }
  const options = { initialState: {}, views: { all: () => 0 }, mutations, internalMutations }
  const [node] = cluster({ ...options, timeout: TIMEOUT_MS }, ['a'])
  const operators = `http://127.0.0.1:${(await node.listen()).port}`

  const error = await errorOf(node.perform('buy', [], { caller: 'anna' }))
  const report = await reportOf(operators, 'buy')
  assert.deepEqual([report.id, report.caller], [error.id, 'anna'])
  assert.match(report.stack, /^centsOf \(\S+failed-calls\.test\.mjs:\d+\)\n.*buy \(/)

  await node.perform('plan')
  const timer = await reportOf(operators, 'settle')
  assert.equal(timer.type, 'timer')
  assert.match(timer.stack, /^centsOf \(/)
})
