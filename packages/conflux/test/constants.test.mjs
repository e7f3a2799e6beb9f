// Tests that no object is shared between rooms, or survives a rejection.
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { onBothHosts, startOn } from './hosts.mjs'

/** The ways to make a cart from constants. Each must behave as if the constants were new in every call. */
const FORMS = {
  spread: 'state.cart ??= { ...EMPTY }; state.cart.items.push(item)',
  whole: 'state.cart ??= EMPTY; state.cart.items.push(item)',
  assigned: 'state.cart ??= Object.assign({}, EMPTY); state.cart.items.push(item)',
  variable: 'const cart = (state.cart ??= { ...EMPTY }); cart.items.push(item)',
  nested: 'state.cart ??= {}; state.cart.items ??= EMPTY.items; state.cart.items.push(item)',
  pushed:
    'state.all = []; state.all.push(state.cart ?? { ...EMPTY }); state.all[0].items.push(item); state.cart = state.all.pop()',
  listed:
    'const carts = (state.carts = [state.cart ?? { ...EMPTY }]); carts[0].items.push(item); state.cart = carts.pop()',
}

/** These change a constant before the state sees it, which cannot be undone. */
const EARLY_FORMS = {
  before: 'const cart = { ...EMPTY }; cart.items.push(item); state.cart = cart',
  nested: 'const cart = (state.cart = {}); cart.items = EMPTY.items; cart.items.push(item)',
}

const appOf = (change) => `const EMPTY = { items: [] }
export const rooms = true
export const initialState = { cart: null }
function add(state, item) { ${change} }
export const mutations = {
  mutation({ state, reject }, item) {
    add(state, item)
    if (item === 'sold out') reject('that is sold out')
  },
}
export const methods = { reducer: (context, item) => ({ item }) }
export function reduce(state, { item }) {
  add(state, item)
  if (item === 'sold out') throw new Error('that is sold out')
}`

onBothHosts((host) => {
  for (const [form, change] of Object.entries(FORMS)) {
    for (const way of ['mutation', 'reducer']) {
      test(`a ${way} keeps the carts of two rooms apart: ${form}`, async (t) => {
        const site = await startOn(t, host, appOf(change))
        await assert.rejects(site.room('ada').perform(way, ['sold out']), /sold out/)
        await site.room('ada').perform(way, ['tea'])
        await site.room('ben').perform(way, ['milk'])
        await site.room('ada').perform(way, ['salt'])
        assert.deepEqual((await site.room('ada').state()).cart, { items: ['tea', 'salt'] })
        assert.deepEqual((await site.room('ben').state()).cart, { items: ['milk'] })
      })
    }
  }

  for (const [form, change] of Object.entries(EARLY_FORMS)) {
    for (const item of ['tea', 'sold out']) {
      test(`a constant that is changed too early reaches no room: ${form}, ${item}`, async (t) => {
        const site = await startOn(
          t,
          host,
          appOf(`if (item === null) state.cart = { ...EMPTY }; else { ${change} }`),
        )
        await assert.rejects(site.room('ada').perform('mutation', [item]), { message: /constant|sold out/ })
        await assert.rejects(site.room('ben').perform('mutation', [null]), { message: /constant/ })
        assert.deepEqual(site.rooms(), [])
      })
    }
  }

  test('a reducer cannot catch the refusal of a changed constant', async (t) => {
    const change = 'EMPTY.items[0] = item; try { state.cart = EMPTY } catch { state.cart = "caught" }'
    const room = (await startOn(t, host, appOf(change))).room('ada')
    // The development check of a script notices the constant in the first call.
    await room.perform('reducer', ['tea']).catch(() => {})
    await assert.rejects(room.perform('reducer', ['milk']), { message: /constant/ })
  })

  test('a key that leads to a built-in object does not change that object', async (t) => {
    const site = await startOn(
      t,
      host,
      appOf('(state[item] ??= {}).leak = 1; state.cart = {}.leak ?? Object.leak ?? 0'),
    )
    for (const key of ['__proto__', 'constructor'])
      await assert.rejects(site.room('ada').perform('mutation', [key]))
    await site.room('ben').perform('mutation', ['ben'])
    assert.deepEqual(await site.room('ben').state(), { cart: 0, ben: { leak: 1 } })
  })
})
