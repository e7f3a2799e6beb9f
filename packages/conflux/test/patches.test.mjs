// Tests that a patch is as large as its change, and not as large as the collection that it changes.
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { onBothHosts, startOn } from './hosts.mjs'

const COUNT = 100_000

/** A patch may have a million characters, so a change that rewrote one of these collections would fail. */
const initialState = () => ({
  list: Array.from({ length: COUNT }, (_, id) => ({ id })),
  byId: Object.fromEntries(Array.from({ length: COUNT }, (_, id) => [`key-${id}`, id])),
  grid: Array.from({ length: 400 }, () => Array(400).fill('a cell')),
})

const CHANGES = {
  'assigning an empty list': (state) => void (state.list = []),
  'setting the length to 0': (state) => void (state.list.length = 0),
  'splicing all items away': (state) => void state.list.splice(0),
  'assigning an empty object': (state) => void (state.byId = {}),
  'keeping one entry': (state) => void (state.byId = { 'key-7': state.byId['key-7'] }),
  'pasting into the middle': (state) => void state.list.splice(50_000, 0, ...state.list.slice(7, 1007)),
  'inserting a row': (state) => void state.grid.splice(200, 0, Array(400).fill('a cell')),
  'inserting a column': (state) => state.grid.forEach((row) => row.splice(200, 0, 'new')),
}

const APP = `const COUNT = ${COUNT}
export const rooms = true
export const initialState = (${initialState})()
export const mutations = {
${Object.entries(CHANGES)
  .map(([, change], nth) => `change${nth}: ({ state }) => (${change})(state),`)
  .join('\n')}
}`

onBothHosts((host) => {
  test('changes of large collections fit into a patch', async (t) => {
    const site = await startOn(t, host, APP)
    for (const [nth, [name, change]] of Object.entries(CHANGES).entries()) {
      await t.test(name, async () => {
        const expected = initialState()
        change(expected)
        await site.room(`room-${nth}`).perform(`change${nth}`)
        assert.ok(JSON.stringify(await site.room(`room-${nth}`).state()) === JSON.stringify(expected))
      })
    }
  })
})
