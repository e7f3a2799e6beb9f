import assert from 'node:assert/strict'
import { once } from 'node:events'
import http from 'node:http'
import { after, before, test } from 'node:test'
import conflux from 'conflux'
import { launch, openWindow, POLLING } from './browser.js'

let node
let site
let browser

before(async () => {
  node = conflux({
    id: 'a',
    clusterSize: 1,
    channel: { name: 'memory' },
    initialState: 0,
    methods: { add: () => 1 },
    reduce: (sum, by) => sum + by,
  })
  const { host, port, token } = await node.listen({ port: 0, cors: '*' })
  site = http.createServer((request, response) => {
    if (request.url === '/sandboxed') response.setHeader('content-security-policy', 'sandbox allow-scripts')
    response.setHeader('content-type', 'text/html')
    response.end(`<script type="module">
      import { connect } from 'http://${host}:${port}/store.js'
      window.errors = []
      // Web Locks matter only to HTTP.
      const WebSocket = location.pathname === '/socket' ? undefined : null
      window.store = connect('http://${host}:${port}', { WebSocket, token: '${token}', onError: (error) => errors.push(error.message) })
    </script>`)
  })
  await once(site.listen(0, '127.0.0.1'), 'listening')
  browser = await launch()
})

after(async () => {
  await browser?.close()
  site?.close()
  await node?.close()
})

const hasNodeState = (page) =>
  page.waitForFunction((sum) => window.store?.getState() === sum, POLLING, node.getState())

async function visit(t, path) {
  const page = await openWindow(browser, `http://127.0.0.1:${site.address().port}${path}`)
  t.after(() => page.close())
  await hasNodeState(page)
  return page
}

/** Checks several changes, because a single read of the state could explain the first. */
async function follows(...pages) {
  for (let round = 0; round < 3; round += 1) {
    await node.perform('add')
    await Promise.all(pages.map(hasNodeState))
  }
  for (const page of pages) assert.deepEqual(await page.evaluate(() => window.errors), [])
}

const hasLocks = (page, kind) =>
  page.waitForFunction(async (name) => (await navigator.locks.query())[name].length > 0, POLLING, kind)

test('the store follows and performs by its socket alone', async (t) => {
  const page = await visit(t, '/socket')
  await page.evaluate(() => Promise.all([1, 2, 3].map(() => window.store.perform('add'))))
  await follows(page)
  const fetched = await page.evaluate(
    () =>
      performance.getEntriesByType('resource').filter(({ initiatorType }) => initiatorType === 'fetch')
        .length,
  )
  assert.equal(fetched, 0)
})

test('the store follows when Web Locks are refused', async (t) => {
  const page = await visit(t, '/sandboxed')
  assert.equal(
    await page.evaluate(() => navigator.locks.request('probe', () => 'granted').catch(({ name }) => name)),
    'SecurityError',
  )
  await follows(page)
})

test('the store follows while the tab with the lock is paused', async (t) => {
  const holder = await visit(t, '/')
  await hasLocks(holder, 'held')
  const other = await visit(t, '/')
  await hasLocks(other, 'pending')
  await follows(holder, other)

  const devTools = await holder.createCDPSession()
  await devTools.send('Debugger.enable')
  const paused = new Promise((resolve) => {
    devTools.once('Debugger.paused', resolve)
  })
  const resumed = devTools.send('Runtime.evaluate', { expression: 'debugger' })
  await paused
  try {
    await follows(other)
  } finally {
    await devTools.send('Debugger.resume')
    await resumed
  }
  await follows(holder, other)
})
