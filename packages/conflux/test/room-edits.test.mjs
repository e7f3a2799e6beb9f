import assert from 'node:assert/strict'
import path from 'node:path'
import { test } from 'node:test'
import { start } from 'conflux/testing'
import { Programs } from './programs.mjs'

const SHOP = `
export const rooms = true
export const initialState = { credit: 0 }
export const invariant = ({ credit }) => credit >= 0 || 'the credit is negative'
export const mutations = { grant({ state }) { state.credit += 1 } }
export const views = { credit: ({ state }) => state.credit }
`

const creditOf = (value) => [{ op: 'replace', path: '/credit', value }]

test('a view follows an edit and its undo', async (t) => {
  const site = await start(path.join(new Programs(t, { 'app.js': SHOP }).directory, 'app.js'))
  t.after(() => site.close())
  const shop = site.room('anna')
  await shop.perform('grant')

  const { undo } = await shop.edit(creditOf(5))
  assert.equal(await shop.as('anna').query('credit'), 5)
  await assert.rejects(shop.edit(creditOf(-1)), { code: 'rejected', message: /the credit is negative/ })
  await assert.rejects(shop.perform('(edit)', [creditOf(9), 'no']), { code: 'unknown_method' })
  await shop.edit(undo)
  assert.equal(await shop.as('anna').query('credit'), 1)
  assert.deepEqual(await shop.edit(creditOf(1), 'again'), { reason: 'again', undo: [] })
})
