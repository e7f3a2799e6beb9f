// The users' client in real browsers. Only the full tier runs this file, because one of its tests takes minutes.
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { ENGINES, startBrowser } from './engines.mjs'
import { serveNotes, showsNotes, whenReady } from './notes.mjs'

const OUTAGE_MS = 120_000
const RECONNECT_MS_MAX = 6000

const ROOMS = `
export const rooms = true
export const initialState = { words: [] }
export const mutations = {
  add({ state, reject }, word) {
    if (word === 'no') reject('not that', { word })
    return state.words.push(word)
  },
  fill({ state }, count) { for (let nth = 0; nth < count; nth++) state.words.push('wörd ' + nth) },
}
export const views = { words: ({ state }) => state.words }
export const signals = { cursor: (context, x) => ({ x }) }
export const audience = () => true`

for (const engine of ENGINES) {
  test(`views, calls, predictions and signals work in ${engine}`, async (t) => {
    const { network } = await serveNotes(t, ROOMS)
    const tab = await (await startBrowser(t, engine)).open(network.site)
    const seen = await tab.run(async () => {
      const { connect } = await import('/users.js')
      globalThis.client = connect()
      globalThis.room = client.room('a')
      globalThis.words = room.view('words')
      globalThis.cursors = room.signals('cursor')
      await words.ready()
      const added = room.perform('add', ['😀'], { predict: { words: (all) => [...all, 'predicted'] } })
      const predicted = words.get()
      const rejection = await room.perform('add', ['no']).catch(({ code, data }) => [code, data])
      room.signal('cursor', [7])
      return [predicted, await added, rejection, words.get()]
    })
    assert.deepEqual(seen, [['predicted'], 1, ['rejected', { word: 'no' }], ['😀']])
    await tab.until(() => cursors.get()[0]?.value.x === 7)

    // A value of this size arrives compressed and in parts.
    await tab.run(() => room.perform('fill', [12_000]))
    network.cut()
    await tab.until(() => words.status() === 'offline')
    await tab.run(() => void room.perform('add', ['last']))
    network.isUp = true
    await tab.until(() => words.status() === 'ready' && words.get().at(-1) === 'last')
    assert.deepEqual(await tab.run(() => [words.get().length, words.get()[12_000]]), [12_002, 'wörd 11999'])
  })
}

test('a page whose policy allows only the socket reconnects after an outage', async (t) => {
  for (const engine of ENGINES) {
    const { network } = await serveNotes(t)
    const tab = await (await startBrowser(t, engine)).open(network.site)
    await whenReady(tab)
    await tab.run(() => {
      const policy = { httpEquiv: 'Content-Security-Policy', content: `connect-src ws://${location.host}` }
      document.head.append(Object.assign(document.createElement('meta'), policy))
    })
    network.cut()
    await sleep(12_000)
    // Three sockets fail before the first request by HTTP, which never leaves the page.
    assert.ok(network.attempts.length > 3, `${engine} made ${network.attempts.length} attempts`)
    network.isUp = true
    await whenReady(tab)
  }
})

test('each browser is back within 6 s after an outage of two minutes', async (t) => {
  const pages = []
  for (const engine of ENGINES) {
    const { network } = await serveNotes(t)
    const tab = await (await startBrowser(t, engine)).open(network.site)
    await whenReady(tab)
    pages.push({ engine, network, tab })
  }
  for (const { network, tab } of pages) {
    network.cut()
    await tab.run(() => app.add('a'))
  }
  await sleep(OUTAGE_MS)

  for (const { engine, network, tab } of pages) {
    // The worst moment for the network to return is just after an attempt.
    const { attempts } = network
    const count = attempts.length
    while (attempts.length === count) await sleep(10)
    await sleep(200)
    network.isUp = true
    const backAt = Date.now()
    await whenReady(tab)
    const tookMs = Date.now() - backAt
    t.diagnostic(`${engine} was back after ${tookMs} ms`)
    assert.ok(tookMs <= RECONNECT_MS_MAX, `${engine} took ${tookMs} ms`)
    await showsNotes(tab, 'a')
  }
})
