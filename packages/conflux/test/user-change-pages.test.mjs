// A cookie changes the user of a page in a real browser, and the page does not call `reconnect`. It also tests `initial` of `useView`.
import assert from 'node:assert/strict'
import http from 'node:http'
import { test } from 'node:test'
import { buildSync } from 'esbuild'
import { ENGINES, startBrowser } from './browsers/engines.mjs'
import { Programs } from './programs.mjs'
import { LOGIN, claimsOf, tokenOf } from './token.js'

const APP = `export const initialState = { calls: [] }
export const mutations = { add({ state, caller }) { state.calls.push(caller) } }
export const views = {
  me: ({ caller }) => caller,
  calls: ({ state }) => state.calls,
  count: ({ state }) => ({ count: state.calls.length }),
}`

const PAGE = `import { connect } from 'conflux/users'
import { UsersProvider, useView } from 'conflux/users/react'
import { flushSync } from 'react-dom'
import { createRoot } from 'react-dom/client'

const root = createRoot(document.querySelector('main'))
window.client = connect(NODE, { token: async () => (await fetch('/token')).json(), onError() {} })
window.unreachable = connect(NODE, { token: () => new Promise(() => {}), onError() {} })

function Value({ view, args = [], initial }) {
  // Each render builds the value again.
  const { value } = useView(view, args, { initial: initial && { ...initial } })
  return <p>{JSON.stringify(value) ?? 'nothing'}</p>
}

/** Returns the text of the first render. */
window.show = (client, ...values) => {
  const children = values.map(({ key, ...props }, nth) => <Value key={key ?? nth} {...props} />)
  flushSync(() => root.render(<UsersProvider client={client}>{children}</UsersProvider>))
  return document.querySelector('main').textContent
}
show(client, { view: 'me' })`

/** Starts a node, and a site whose sign-in sets a cookie that scripts cannot read. */
async function startSite(t) {
  const programs = new Programs(t, { 'app.js': APP, key: LOGIN.secret })
  const site = { tokens: 0, script: '' }
  const server = http.createServer(({ url, headers }, response) => {
    const [, route, name = ''] = url.split('/')
    response.setHeader('cache-control', 'no-store')
    if (route === 'token') {
      site.tokens += 1
      const user = /user=(\w+)/.exec(headers.cookie)?.[1]
      response.end(JSON.stringify(user ? tokenOf(claimsOf(user)) : null))
    } else if (route === 'sign-in')
      response.setHeader('set-cookie', `user=${name}; Path=/; HttpOnly`).end('done')
    else if (route === 'page.js') response.setHeader('content-type', 'text/javascript').end(site.script)
    else response.setHeader('content-type', 'text/html').end('<main></main><script src="/page.js"></script>')
  })
  site.url = `http://127.0.0.1:${await programs.listen(server)}`
  const signIn = ['--issuer', `login=${LOGIN.url}`, '--audience', LOGIN.audience, '--issuer-key', 'key']
  const { users } = await programs.node([...signIn, '--guests', '--origin', site.url])
  site.script = buildSync({
    stdin: { contents: PAGE, loader: 'jsx', resolveDir: import.meta.dirname },
    define: { NODE: JSON.stringify(users) },
    jsx: 'automatic',
    bundle: true,
    write: false,
  }).outputFiles[0].text
  return site
}

const account = (name, balance, key) => ({ view: 'account', args: [name], initial: { balance }, key })

/** Runs in the page. */
const signIn = async (name) => (await fetch(`/sign-in/${name}`, { method: 'POST' })).text()

/** Waits until a tab shows a text. An idle page would check its user only after 30 s. */
async function showsSoon(tab, text) {
  const start = performance.now()
  await tab.shows(text, 'main')
  assert.ok(performance.now() - start < 20_000, `${text} has appeared only with the idle check`)
}

for (const engine of ENGINES) {
  test(`a page follows its cookie in ${engine}`, async (t) => {
    const site = await startSite(t)
    const browser = await startBrowser(t, engine)
    const tab = await browser.open(site.url)
    await tab.shows('guest:', 'main')

    await t.test('a request of the page signs a user in, out, and in again', async () => {
      await tab.run(signIn, 'anna')
      await showsSoon(tab, 'login:anna')
      await tab.run(signIn, '')
      await showsSoon(tab, 'nothing')
      await tab.run(signIn, 'ben')
      await showsSoon(tab, 'login:ben')
    })

    await t.test('a click signs a user in, by a response that the page does not read', async () => {
      await tab.run(() => {
        document.body.addEventListener('click', () => fetch('/sign-in/bea', { method: 'POST' }), {
          once: true,
        })
        document.body.click()
      })
      await showsSoon(tab, 'login:bea')
    })

    await t.test('a stream of calls needs few tokens, and none runs as the previous user', async () => {
      const [tokens, start] = [site.tokens, performance.now()]
      const outcome = await tab.run(async () => {
        for (let count = 0; count < 60; count++) await window.client.perform('add')
        await (await fetch('/sign-in/cleo', { method: 'POST' })).text()
        return window.client.perform('add').catch((error) => error.code)
      })
      assert.equal(outcome, 'never_proposed')
      const allowed = 10 + (performance.now() - start) / 1000
      assert.ok(site.tokens - tokens <= allowed, `${site.tokens - tokens} tokens`)
      await showsSoon(tab, 'login:cleo')
      assert.deepEqual(await tab.run(() => window.client.query('calls')), Array(60).fill('login:bea'))
    })

    await t.test('another tab signs a user in and out', async () => {
      const other = await browser.open(site.url)
      await other.shows('login:cleo', 'main')
      await other.run(signIn, 'dan')
      await showsSoon(tab, 'login:dan')
      await other.run(signIn, '')
      await showsSoon(tab, 'nothing')
      await other.close()
    })

    await t.test(
      'a first value is not shown for other arguments, also if each render builds it',
      async () => {
        const renders = [
          [account('savings', 120)],
          [account('loan', 120)],
          [account('loan', 120)],
          [account('card', 5)],
          [account('fund', 5, 'another component')],
          [account('one', 0, 'first'), account('two', 0, 'second')],
        ]
        const texts = await tab.run(
          (all) => all.map((values) => window.show(window.unreachable, ...values)),
          renders,
        )
        const [large, small, zero] = [120, 5, 0].map((balance) => JSON.stringify({ balance }))
        assert.deepEqual(texts, [large, 'nothing', 'nothing', small, 'nothing', zero + zero])
      },
    )

    await t.test('a first value returns only while the view still has it', async () => {
      await tab.reload()
      const mount = (key) =>
        tab.run((it) => window.show(window.client, { view: 'count', initial: { count: 60 }, key: it }), key)
      const isLive = async (count) => {
        await tab.run(() => window.client.query('count'))
        await tab.shows(`{"count":${count}}`, 'main')
      }
      await tab.shows('guest:', 'main')
      assert.equal(await mount('first'), '{"count":60}')
      await isLive(60)
      assert.equal(await mount('second'), '{"count":60}')
      await tab.run(() => window.client.perform('add'))
      await isLive(61)
      assert.equal(await mount('third'), 'nothing')
    })
  })
}
