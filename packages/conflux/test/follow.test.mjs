import assert from 'node:assert/strict'
import { EventEmitter, once } from 'node:events'
import { test } from 'node:test'
import conflux from '../browser/client.js'
import { cluster } from './cluster.js'

/** Numbers from 0 to 1 that are the same in each run. */
function chances(seed = 1) {
  return () => {
    seed = (seed * 48_271) % 0x7fffffff
    return seed / 0x7fffffff
  }
}

/** A value of JSON. @param {() => number} random @param {number} depth @returns {any} */
function made(random, depth = 0) {
  const kind = Math.floor(random() * (depth < 3 ? 6 : 4))
  if (kind < 4)
    return [null, Math.floor(random() * 10), 'ab~/"'.slice(Math.floor(random() * 5)), random() < 0.5][kind]
  const parts = Array.from({ length: Math.floor(random() * 6) }, () => made(random, depth + 1))
  return kind === 4 ? parts : Object.fromEntries(parts.map((part) => [nameOf(random), part]))
}

/** @param {() => number} random */
const nameOf = (random) => ['a', 'b', 'c/d', 'e~1', '', '7', 'toString'][Math.floor(random() * 7)]

/** The value with some parts changed. @param {any} value @param {() => number} random @returns {any} */
function changed(value, random) {
  if (typeof value !== 'object' || value === null || random() < 0.1) return made(random, 1)
  if (Array.isArray(value)) {
    const at = Math.floor(random() * (value.length + 1))
    const isThere = at < value.length
    const kept =
      random() < 0.5 && isThere ? [changed(value[at], random)] : random() < 0.5 ? [made(random, 2)] : []
    return value.toSpliced(at, Math.floor(random() * 3), ...kept)
  }
  const members = Object.entries(value)
  const at = Math.floor(random() * (members.length + 1))
  const name = random() < 0.5 && at < members.length ? members[at][0] : nameOf(random)
  return Object.fromEntries(
    members.toSpliced(at, random() < 0.7 ? 1 : 0, [name, changed(value[name], random)]),
  )
}

test('a following client has the same state and key order', async (t) => {
  const [node] = cluster(
    {
      initialState: /** @type {any} */ ({}),
      methods: { set: (/** @type {any} */ _, /** @type {any} */ state) => ({ state }) },
      reduce: (/** @type {any} */ _, /** @type {any} */ { state }) => state,
    },
    ['a'],
  )
  const client = conflux(`http://127.0.0.1:${(await node.listen()).port}`)
  t.after(() => client.close())
  /** @type {{ index: number, state: any }} */
  let committed = { index: -1, state: null }
  const news = new EventEmitter()
  client.followState((told) => {
    committed = told
    news.emit('state')
  })
  const random = chances()
  let state = made(random)
  for (let index = 1; index <= 300; index += 1) {
    state = changed(state, random)
    await node.perform('set', [state])
    while (committed.index < index) await once(news, 'state')
    assert.equal(JSON.stringify(committed.state), JSON.stringify(node.getState()))
    assert.ok(Object.isFrozen(committed.state))
  }
})
