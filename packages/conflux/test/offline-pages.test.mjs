// The outbox and stored values in real browsers. It also runs the pages of the guides offline.md and other-clients.md.
import assert from 'node:assert/strict'
import fs from 'node:fs'
import path from 'node:path'
import { describe, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { pathToFileURL } from 'node:url'
import { buildSync } from 'esbuild'
import { compile as compileSvelte } from 'svelte/compiler'
import { compileScript, parse } from 'vue/compiler-sfc'
import { ENGINES, startBrowser } from './browsers/engines.mjs'
import { GUIDE, installWorker, serveNotes, showsNotes, whenReady } from './browsers/notes.mjs'
import { Programs, blockOf, manualPage } from './programs.mjs'

const CLIENTS = manualPage('guide/other-clients.md')

/** The view rejects its user once a note says so. */
const GUARDED = blockOf(GUIDE, 'js').replace(
  'notes: ({ state, caller }) =>',
  "notes: ({ state, caller, reject }) => state.notes.at(-1)?.text === 'withdraw' ? reject('removed') :",
)

function writeFrameworks(programs) {
  programs.write({
    'Vue.js': compileScript(parse(blockOf(CLIENTS, 'vue')).descriptor, { id: 'notes', inlineTemplate: true })
      .content,
    'Svelte.js': compileSvelte(blockOf(CLIENTS, 'svelte'), {}).js.code,
    'frameworks.jsx': `${blockOf(GUIDE, 'jsx')}
      import { UsersProvider } from 'conflux/users/react'
      import { createRoot } from 'react-dom/client'
      import { mount } from 'svelte'
      import { createApp } from 'vue'
      import { client } from './page.js'
      import Svelte from './Svelte.js'
      import Vue from './Vue.js'
      createApp(Vue).mount('#vue')
      mount(Svelte, { target: document.querySelector('#svelte') })
      createRoot(document.querySelector('#react')).render(<UsersProvider client={client}><Unsaved /></UsersProvider>)`,
  })
  programs.link('conflux', 'vue', 'svelte', 'react', 'react-dom')
  buildSync({
    absWorkingDir: programs.directory,
    entryPoints: ['frameworks.jsx'],
    outfile: 'public/frameworks.js',
    bundle: true,
    format: 'esm',
    jsx: 'automatic',
    external: ['./page.js'],
  })
}

test('the components for Vue and Svelte open no socket on a server', async (t) => {
  const programs = new Programs(t, {
    'package.json': '{"type":"module"}',
    'Vue.js': compileScript(parse(blockOf(CLIENTS, 'vue')).descriptor, { id: 'notes', inlineTemplate: true })
      .content,
    'Svelte.js': compileSvelte(blockOf(CLIENTS, 'svelte'), { generate: 'server' }).js.code,
    'page.js': `import { connect } from 'conflux/users'
      export const sockets = []
      export const client = connect('http://127.0.0.1:1', { lazy: true, WebSocket: function (url) { sockets.push(url) } })`,
    'render.js': `import { render } from 'svelte/server'
      import { createSSRApp } from 'vue'
      import { renderToString } from 'vue/server-renderer'
      import Svelte from './Svelte.js'
      import Vue from './Vue.js'
      export * from './page.js'
      export const pages = [render(Svelte).body, await renderToString(createSSRApp(Vue))]`,
  })
  programs.link('conflux', 'svelte', 'vue')
  const { client, pages, sockets } = await import(pathToFileURL(path.join(programs.directory, 'render.js')))
  t.after(client.close)
  await sleep(100)
  assert.deepEqual([pages.map((page) => page.includes('Add')), sockets], [[true, true], []])
})

const countNotes = (tab) => tab.run(async () => (await app.client.query('notes')).length)

for (const engine of ENGINES) {
  describe(engine, () => {
    test('a page keeps its calls and values', async (t) => {
      const { programs, network } = await serveNotes(t, GUARDED)
      writeFrameworks(programs)
      const browser = await startBrowser(t, engine)
      const tab = await browser.open(network.site)
      await whenReady(tab)
      await installWorker(tab)

      /** Performs calls, and reloads as soon as the last one has ended. The next page has no network. */
      async function reloadAfter(...added) {
        await tab.run(async (all) => {
          for (const text of all) await app.client.perform('add', [text, text])
          globalThis.isLeaving = true
          globalThis.name = 'offline'
          setTimeout(() => location.reload())
        }, added)
        await tab.until(() => globalThis.app !== undefined && !globalThis.isLeaving)
      }
      async function reconnect() {
        await tab.run(() => void (globalThis.name = ''))
        await tab.reload()
        await tab.until(() => globalThis.app?.client.status() === 'ready')
      }

      await t.test('the last value before a reload is stored', async () => {
        await reloadAfter('a', 'b', 'c')
        await showsNotes(tab, 'a,b,c')
        await reconnect()
      })

      await t.test('a value that was withdrawn before a reload is gone', async () => {
        await reloadAfter('d', 'withdraw')
        // The outbox is loaded once this resolves, and a stored value would be read before the second call is stored.
        for (const text of ['e', 'f']) await tab.run((one) => app.add(one), text)
        assert.equal(await tab.run(() => texts() ?? 'nothing'), 'nothing')
        await reconnect()
        await showsNotes(tab, 'a,b,c,d,withdraw,e,f')
      })

      await t.test('two tabs share the outbox', async () => {
        const other = await browser.open(network.site)
        await whenReady(other)
        network.cut()
        await other.run(() => app.add('g'))
        await tab.until(() => app.client.outbox.waiting.length === 1)
        await other.close()
        network.isUp = true
        assert.equal(await countNotes(tab), 8)
      })

      await t.test(
        'a page in the back/forward cache blocks no other, and works after its return',
        async () => {
          await tab.run(() => {
            void app.add('h').then(() => {
              // This call is still being stored when the page leaves.
              void app.add('i')
              document.querySelector('a').click()
            })
          })
          await tab.until(() => location.pathname === '/next.html')
          await whenReady(tab)
          await tab.run(() => app.add('j'))
          await tab.run(() => void setTimeout(() => history.back()))
          await tab.until(() => location.pathname === '/')
          await whenReady(tab)
          await tab.run(() => app.add('k'))
          const added = await tab.run(async () =>
            (await app.client.query('notes')).slice(8).map((note) => note.text),
          )
          // A browser may also unload the page, and only a call that `enqueue` has confirmed must survive that.
          const wasCached = await tab.run(() => globalThis.wasCached === true)
          t.diagnostic(`${engine} has ${wasCached ? 'cached' : 'unloaded'} the page`)
          const expected = wasCached || added.includes('i') ? 'h,i,j,k' : 'h,j,k'
          assert.equal(added.toSorted().join(), expected)
        },
      )

      await t.test('a deleted database is opened again', async () => {
        const before = await countNotes(tab)
        await tab.run(
          () =>
            new Promise((resolve) =>
              indexedDB.deleteDatabase('conflux').addEventListener('success', () => resolve()),
            ),
        )
        await tab.run(() => app.add('again'))
        assert.equal(await countNotes(tab), before + 1)
      })

      await t.test('a large record survives a reload', async () => {
        // Chromium stores a value above 64 KiB in another way.
        await tab.run(() => Promise.all([1, 2].map(() => app.add('x'.repeat(50_000)))))
        await tab.reload()
        await tab.until(() => globalThis.app?.client.outbox.failed.length === 2)
        await tab.run(() => Promise.all(app.client.outbox.failed.map(app.client.outbox.dismiss)))
      })

      await t.test('Vue, Svelte and React follow the client', async () => {
        await tab.run(async () => void (await import('/frameworks.js')))
        await tab.click('#vue button')
        await tab.shows('from Vue', '#svelte')
        await tab.click('#svelte button')
        await tab.shows('from Svelte', '#vue')
        await tab.run(() => app.add('x'.repeat(101)))
        await tab.shows('xx (A note may have up to 100', '#react')
        const hasClientsClass = await tab.run(async () => {
          const { ConfluxError } = await import('/users.js')
          return app.client.outbox.failed[0].error instanceof ConfluxError
        })
        assert.ok(hasClientsClass)
        await tab.click('#react button')
        await tab.until(() => document.querySelector('#react').textContent === '')
      })

      await t.test('forget leaves no value on the device', async () => {
        const keys = await tab.run(async () => {
          await app.client.perform('add', ['y', 'y'])
          await app.client.perform('add', ['z', 'z'])
          document.dispatchEvent(new Event('visibilitychange'))
          await app.client.outbox.forget()
          return Object.keys(localStorage).toSorted()
        })
        assert.deepEqual(keys, ['conflux welcome', 'conflux:guest'])
      })
    })

    test("a page that starts offline knows the cluster's time, and the size of a call that it accepts", async (t) => {
      const { network } = await serveNotes(t)
      const tab = await (await startBrowser(t, engine)).open(`${network.site}/?slow`)
      await whenReady(tab)
      await tab.run(() => void (globalThis.name = 'offline'))
      await tab.reload()
      await showsNotes(tab, '')
      const before = Date.now()
      const [device, cluster] = await tab.run(() => [Date.now(), app.client.now()])
      const hourMs = 3_600_000
      assert.ok(before - device > 20 * hourMs)
      assert.ok(Math.abs(cluster - before) < hourMs)
      const reason = await tab.run(() => app.add('x'.repeat(100_000)).catch((error) => error.reason))
      assert.equal(reason, 'limit')
    })

    test('a guest survives an empty localStorage, and the outbox an empty or a silent database', async (t) => {
      const { network } = await serveNotes(t)
      const tab = await (await startBrowser(t, engine)).open(network.site)
      await whenReady(tab)
      await tab.run(() => app.client.perform('add', ['a', 'a']))
      await tab.run(() => localStorage.clear())
      await tab.reload()
      await showsNotes(tab, 'a')
      await whenReady(tab)

      await tab.run(async () => {
        app.client.close()
        indexedDB.deleteDatabase('conflux')
        await new Promise((resolve) => {
          indexedDB
            .open('conflux')
            .addEventListener('success', ({ target }) => resolve(target.result.close()))
        })
      })
      await tab.reload()
      await whenReady(tab)
      await tab.run(() => app.add('b'))
      await showsNotes(tab, 'a,b')

      await tab.run(async () => {
        const { connect } = await import('/users.js')
        const { offline } = await import('/users-offline.js')
        // Only the first request gets no answer.
        indexedDB.open = () => {
          delete indexedDB.open
          return new EventTarget()
        }
        const client = connect('/', { offline: offline({ user: () => null, methods: { add: {} } }) })
        await client.enqueue('add', ['c', 'c']).catch(() => client.enqueue('add', ['c', 'c']))
      })
      await showsNotes(tab, 'a,b,c')
    })

    test('blocked cookies fail only enqueue', async (t) => {
      const { network } = await serveNotes(t)
      const tab = await (await startBrowser(t, engine, { blocksCookies: true })).open(network.site)
      await whenReady(tab)
      await tab.run(() => app.client.perform('add', ['a', 'a']))
      await showsNotes(tab, 'a')
      const outcome = await tab.run(() =>
        app.add('b').then(
          () => 'stored',
          (error) => error.code,
        ),
      )
      // WebKitGTK's setting leaves the storage alone.
      assert.equal(outcome, engine === 'webkit' ? 'stored' : 'storage')
    })

    if (engine !== 'webkit')
      test('the outbox works again after the files of its large texts are lost', async (t) => {
        const { programs, network } = await serveNotes(t)
        const profile = path.join(programs.directory, 'profile')
        fs.mkdirSync(profile)
        const first = await startBrowser(t, engine, { profile })
        const old = await first.open(network.site)
        await whenReady(old)
        network.cut()
        await old.run(async () => {
          // These texts cannot be compressed.
          for (let nth = 0; nth < 14; nth++)
            await app.add(btoa(String.fromCharCode(...crypto.getRandomValues(new Uint8Array(45_000)))))
        })
        await first.close()

        // Firefox keeps such a text inside its database, so it loses that whole file.
        const isLost = engine === 'chromium' ? /indexeddb\.blob\/./ : /\/idb\/[^/]+\.sqlite$/
        const files = fs.readdirSync(profile, { recursive: true }).filter((name) => isLost.test(name))
        const lost = files
          .map((name) => path.join(profile, name))
          .filter((file) => fs.statSync(file).isFile())
        assert.notDeepEqual(lost, [])
        for (const file of lost) fs.rmSync(file)

        network.isUp = true
        const second = await startBrowser(t, engine, { profile })
        const tab = await second.open(network.site)
        await whenReady(tab)
        await tab.run(() => app.add('a'))
        assert.equal(await countNotes(tab), 1)
        await tab.run(() => app.client.outbox.forget())
        await second.close()
      })
  })
}

test('a tab that Chromium freezes during its writes blocks no other', async (t) => {
  const { network } = await serveNotes(t)
  const browser = await startBrowser(t, 'chromium')
  const [tab, other] = [await browser.open(network.site), await browser.open(network.site)]
  await Promise.all([whenReady(tab), whenReady(other)])
  await other.run(() => {
    void (async () => {
      for (;;) await app.add('from the other tab').catch(() => {})
    })()
  })
  const devtools = await other.page.createCDPSession()
  for (let round = 0; round < 5; round++) {
    await sleep(50)
    await devtools.send('Page.setWebLifecycleState', { state: 'frozen' })
    await tab.run(() => app.add('beside a frozen tab'))
    await devtools.send('Page.setWebLifecycleState', { state: 'active' })
  }
})
