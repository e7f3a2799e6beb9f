// One short day of a page that works offline, in each browser engine. The full tier runs the other tests in them all.
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ALL_ENGINES, startBrowser } from './browsers/engines.mjs'
import { installWorker, serveNotes, showsNotes, whenReady } from './browsers/notes.mjs'

for (const engine of ALL_ENGINES) {
  test(`a page follows a link, reloads offline and sends its calls once in ${engine}`, async (t) => {
    const { network } = await serveNotes(t)
    const tab = await (await startBrowser(t, engine)).open(network.site)
    await whenReady(tab)
    await installWorker(tab)

    // The page leaves while it is still writing to its storage.
    await tab.run(() => void app.add('a').then(() => document.querySelector('a').click()))
    await tab.until(() => location.pathname === '/next.html')
    await whenReady(tab)
    await tab.run(() => app.add('b'))
    await showsNotes(tab, 'a,b')

    // These calls are in no outbox, so the next page can have them only from the stored value.
    await tab.run(async () => {
      await app.client.perform('add', ['c', 'c'])
      await app.client.perform('add', ['d', 'd'])
    })
    network.cut()
    await tab.reload()
    await showsNotes(tab, 'a,b,c,d')

    await tab.run(() => app.add('e'))
    network.isUp = true
    const notes = await tab.run(() => app.client.query('notes'))
    assert.equal(notes.map(({ text }) => text).join(), 'a,b,c,d,e')
  })
}
