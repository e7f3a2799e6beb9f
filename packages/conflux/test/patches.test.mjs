// Tests that a patch is as large as its change, and not as large as the collection that it changes.
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { onBothHosts, startOn } from './hosts.mjs'

// A debug build needs a good part of a call's time limit for 100,000 items, so the collections are only as large as they must be.
const COUNT = 30_000

/** A patch may have a million characters, so a change that rewrote one of these collections would fail. */
const initialState = () => ({
  list: Array.from({ length: COUNT }, (_, id) => ({ id, text: 'an item of the long list' })),
  byId: Object.fromEntries(
    Array.from({ length: COUNT }, (_, id) => [`key-${id}`, 'an entry of the large object']),
  ),
  grid: Array.from({ length: 150 }, () => Array(150).fill('a cell'.padEnd(50))),
})

const CHANGES = {
  'assigning an empty list': (state) => void (state.list = []),
  'setting the length to 0': (state) => void (state.list.length = 0),
  'splicing all items away': (state) => void state.list.splice(0),
  'assigning an empty object': (state) => void (state.byId = {}),
  'keeping one entry': (state) => void (state.byId = { 'key-7': state.byId['key-7'] }),
  'pasting into the middle': (state) => void state.list.splice(15_000, 0, ...state.list.slice(7, 1007)),
  'inserting a row': (state) => void state.grid.splice(75, 0, Array(150).fill('a cell')),
  'inserting a column': (state) => state.grid.forEach((row) => row.splice(75, 0, 'new')),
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
