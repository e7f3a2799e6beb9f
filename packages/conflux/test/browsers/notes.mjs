// Serves the container and the page of docs/guide/offline.md through a network that a test can cut.
import { Programs, blockOf, manualPage } from '../programs.mjs'
import { networkTo } from './network.mjs'

export const GUIDE = manualPage('guide/offline.md')

const PAGE = `<!doctype html><link rel="icon" href="data:,"><a href="/next.html">Next</a><p id="vue"><p id="svelte"><p id="react">
<script type="module">
  addEventListener('pageshow', ({ persisted }) => (globalThis.wasCached = persisted))
  // A test cannot cut the network between a page and its reload, so it gives the window this name instead.
  if (name === 'offline')
    globalThis.WebSocket = function () { throw new Error('there is no network') }
  const { now } = Date
  if (location.search === '?slow') Date.now = () => now() - 86_400_000
  globalThis.app = await import('/page.js')
  globalThis.texts = () => app.notes.get()?.map((note) => note.text).join()
</script>`

/** Serves the files of the page from a cache, and matches requests in the usual way. */
const WORKER = `
const FILES = ['/', '/next.html', '/page.js', '/users.js', '/users-offline.js']
addEventListener('install', (event) => event.waitUntil(caches.open('1').then((cache) => cache.addAll(FILES))))
addEventListener('fetch', (event) => event.respondWith(caches.match(event.request).then((hit) => hit ?? fetch(event.request))))
`

/** The page has the globals `app`, with the exports of the guide's page, and `texts()`, which lists the notes that it shows. */
export async function serveNotes(t, container = blockOf(GUIDE, 'js')) {
  const programs = new Programs(t, {
    'app.js': container,
    'public/index.html': PAGE,
    'public/next.html': PAGE,
    'public/page.js': blockOf(GUIDE, 'js', 1),
    'public/worker.js': WORKER,
  })
  const { users } = await programs.node(['--guests', '--www', 'public'])
  await programs.until(async () => (await fetch(`${users}/readyz`)).ok)
  return { programs, network: await networkTo(programs, users) }
}

export const whenReady = (tab) => tab.until(() => globalThis.app?.notes.status() === 'ready')

export const showsNotes = (tab, expected) => tab.until((text) => globalThis.texts?.() === text, expected)

export const installWorker = (tab) =>
  tab.run(async () => {
    await navigator.serviceWorker.register('/worker.js')
    await navigator.serviceWorker.ready
  })
