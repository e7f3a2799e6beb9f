// `useAction`, `useFailures`, `useDraft`, the warning on leaving and the page of accounts.md, in a real browser with better-auth.
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { freePort } from 'conflux/testing'
import { buildSync } from 'esbuild'
import { ENGINES, startBrowser } from './browsers/engines.mjs'
import { BY_NODE, Programs, TIMEOUT_MS, blockOf, manualPage } from './programs.mjs'

const GUIDE = manualPage('guide/accounts.md')

const PAGE = `
const link = { isUp: true, hears: true, socket: null, signOutAnswer: null }
window.WebSocket = class extends WebSocket {
  constructor(url) {
    if (!link.isUp) throw new Error('there is no network')
    link.socket = super(url)
    this.addEventListener('message', (event) => link.hears || event.stopImmediatePropagation())
  }
}
const realFetch = fetch
window.fetch = async (url, init) => (String(url).endsWith('/sign-out') && link.signOutAnswer?.()) || realFetch(url, init)
const errors = []
console.error = (error) => errors.push(error.message)

${blockOf(GUIDE, 'js', 2)}
import { UsersProvider, failuresOf, useAction, useCaller, useDraft, useFailures } from 'conflux/users/react'
import { createRoot } from 'react-dom/client'

function Form() {
  window.draft = useDraft('note')
  window.action = useAction((...args) => window.act(...args))
  window.each = useAction((act) => act(), { concurrent: true })
  window.labelled = useAction((act) => act(), { label: 'save' })
  return (
    <form onSubmit={action.run}>
      <input name="note" value={draft.text} onChange={({ target }) => draft.set(target.value)} />
      <button id="submit">Submit</button>
      <button id="plain" type="button" onClick={() => action.run()}>Plain</button>
      <p>{useCaller()} {account.user()?.name ?? 'nobody'} [{draft.text}] {action.isPending ? 'pending' : action.error?.message ?? 'idle'}</p>
    </form>
  )
}
function Failures() {
  const { failures, dismiss } = useFailures()
  window.dismiss = dismiss
  return <aside>failures: ({failures.map(({ label, error }) => label + ' ' + error.message).join()})</aside>
}
const failures = failuresOf(client)
const failLater = () => new Promise((_, reject) => (window.failLabelled = reject))
const root = createRoot(document.querySelector('main'))
const show = (hasForm) => root.render(<UsersProvider client={client}>{hasForm ? <Form /> : 'no form'}<Failures /></UsersProvider>)
const write = (options) => client.room('diary/' + client.caller).perform('write', ['text'], options)
const warns = () => !dispatchEvent(new Event('beforeunload', { cancelable: true }))
Object.assign(window, { link, errors, failures, failLater, client, show, write, warns, signUp, signIn, signOut, runs: 0, act: () => runs++ })
show(true)`

async function startSite(t) {
  const programs = new Programs(t, {
    'package.json': '{ "type": "module" }',
    'app.js': blockOf(GUIDE, 'js'),
    'server.js': blockOf(GUIDE, 'js', 1),
    'public/index.html': '<main></main><script type="module" src="/page.js"></script>',
    'public/page.js': buildSync({
      stdin: { contents: PAGE, loader: 'jsx', resolveDir: import.meta.dirname },
      jsx: 'automatic',
      format: 'esm',
      bundle: true,
      write: false,
    }).outputFiles[0].text,
  })
  programs.link('conflux', 'better-auth')
  const address = `127.0.0.1:${await freePort()}`
  const site = `http://${address}`
  const issuer = `user=accounts aud=accounts jwks=${site}/api/auth/jwks`
  const env = {
    ...BY_NODE,
    BETTER_AUTH_SECRET: 'only for tests: 41c9e07b5a2d8f36b1e4',
    BETTER_AUTH_URL: site,
  }
  const flags = [
    '--server',
    'server.js',
    '--users',
    address,
    '--www',
    'public',
    '--guests',
    '--issuer',
    issuer,
  ]
  await programs
    .start(['dev', 'app.js', ...flags], { env })
    .ready(`${site}/api/auth/ok`, { timeout: TIMEOUT_MS })
  return site
}

/** Runs in the page. The run stays pending until the test calls `fail`. */
function runTwice() {
  window.act = () => {
    window.runs += 1
    return new Promise((_, reject) => (window.fail = reject))
  }
  void Promise.all([window.action.run(), window.action.run()])
}

/** Runs in the page. Resolves with the result of a sign-out or its error, and with whether it has asked. */
async function trySignOut(consents) {
  let hasAsked = false
  window.confirm = () => {
    hasAsked = true
    return consents
  }
  return [await window.signOut().catch((error) => error.message), hasAsked]
}

for (const engine of ENGINES) {
  test(`a page keeps what its user has typed or sent in ${engine}`, async (t) => {
    const site = await startSite(t)
    const browser = await startBrowser(t, engine)
    const tab = await browser.open(site)
    await tab.shows('guest:')
    const takeRuns = () => tab.run(() => [window.runs, (window.runs = 0)][0])

    await t.test('a double click runs once, although the first run has ended', async () => {
      for (const button of ['#submit', '#plain']) {
        await tab.doubleClick(button)
        assert.equal(await tab.until(() => window.runs), 1, button)
        await takeRuns()
      }
      assert.equal(await tab.run(() => location.search), '')
    })

    if (engine === 'chromium')
      await t.test('a held Enter runs once, and separate presses run again', async () => {
        const { keyboard } = tab.page
        await tab.page.focus('input')
        for (const step of ['down', 'down', 'down', 'up', 'press']) await keyboard[step]('Enter')
        assert.equal(await takeRuns(), 2)
      })

    await t.test('a double tap that the browser does not count runs once', async () => {
      await tab.run(async () => {
        // The events get their times now, so that a slow machine cannot separate them.
        const taps = [0, 5, 100].map(
          (clientX) => new PointerEvent('pointerdown', { pointerType: 'touch', clientX }),
        )
        const button = document.querySelector('#plain')
        for (const tap of taps) {
          button.dispatchEvent(tap)
          button.dispatchEvent(new MouseEvent('click', { detail: 1, bubbles: true }))
          await new Promise((resolve) => setTimeout(resolve))
        }
      })
      assert.equal(await takeRuns(), 2)
    })

    await t.test('a pending run blocks the next, and its failure is shown or reported', async () => {
      await tab.run(runTwice)
      await tab.shows('pending')
      assert.equal(await takeRuns(), 1)
      await tab.run(() => window.fail(new Error('early')))
      await tab.shows('early')
      await tab.run(runTwice)
      await tab.run(() => window.show(false))
      await tab.shows('no form')
      await tab.run(() => window.fail(new Error('late')))
      assert.equal(await tab.until(() => window.errors.join()), 'late')
      await tab.run(() => window.show(true))
    })

    await t.test('a labelled failure outlives its form, until a retry or a dismissal', async () => {
      await tab.shows('idle')
      await tab.run(() => void window.labelled.run(window.failLater))
      await tab.run(() => window.show(false))
      await tab.shows('no form')
      await tab.run(() => window.failLabelled(new Error('refused')))
      await tab.shows('failures: (save refused)')
      await tab.run(() => window.failures.attempt('upload', () => Promise.reject('lost')))
      await tab.shows('failures: (save refused,upload lost)')
      await tab.run(() => window.failures.add('upload', new Error('full')))
      await tab.shows('failures: (save refused,upload full)')
      await tab.run(() => window.show(true))
      await tab.shows('idle')
      await tab.run(() => window.labelled.run(() => {}))
      await tab.shows('failures: (upload full)')
      await tab.run(() => window.dismiss('upload'))
      await tab.shows('failures: ()')
      assert.equal(await tab.run(() => window.errors.join()), 'late')
    })

    await t.test('concurrent runs are pending until the last has ended', async () => {
      await tab.run(() => {
        window.ends = []
        for (const _ of [1, 2]) void window.each.run(() => new Promise((end) => window.ends.push(end)))
      })
      await tab.until(() => window.each.isPending)
      assert.equal(await tab.run(() => window.ends.length), 2)
      await tab.run(() => window.ends.forEach((end) => end()))
      await tab.until(() => !window.each.isPending)
    })

    await t.test('leaving warns only of a call that is unsent or overdue', async () => {
      const seen = await tab.run(async () => {
        const { client, link, warns, write } = window
        const send = link.socket.send.bind(link.socket)
        const sent = new Promise(
          (resolve) => (link.socket.send = (text) => (send(text), text.includes('"call"') && resolve())),
        )
        const { now } = Date
        const begun = now()
        link.hears = false
        Date.now = () => begun
        window.written = write()
        await sent
        const results = { sent: warns() }
        Date.now = () => begun + 3000
        results.overdue = warns()
        Date.now = now
        link.hears = true
        await client.reconnect()
        await window.written
        results.answered = warns()

        void client.reconnect()
        const calls = [write({ warnOnLeave: false })]
        results.expendable = warns()
        calls.push(write())
        results.unsent = warns()
        await Promise.all(calls)
        return results
      })
      assert.deepEqual(seen, { sent: false, overdue: true, answered: false, expendable: false, unsent: true })
    })

    const other = await browser.open(site)

    await t.test('another tab follows a sign-up, and a draft survives a reload', async () => {
      await other.shows('guest:')
      await tab.run(() => window.signUp('Anna', 'anna@example.com', 'correct horse').then(() => {}))
      for (const one of [tab, other]) for (const text of ['user:', 'Anna []']) await one.shows(text)
      await tab.run(() => window.draft.set('secret'))
      await tab.reload()
      for (const one of [tab, other]) await one.shows('Anna [secret]')
    })

    await t.test('clear keeps a draft that has changed since its render', async () => {
      await tab.run(() => {
        const { set, clear } = window.draft
        set((text) => `${text}s`)
        clear()
      })
      await tab.shows('[secrets]')
    })

    await t.test('another user sees neither the draft nor an error', async () => {
      await tab.run(runTwice)
      await tab.run(() => window.fail(new Error('for Anna')))
      await tab.shows('for Anna')
      await tab.run(() => {
        window.failures.add('upload', new Error('private'))
        void window.labelled.run(window.failLater)
      })
      await tab.shows('failures: (upload private)')
      await other.run(() => window.signUp('Ben', 'ben@example.com', 'correct horse').then(() => {}))
      await tab.until(() => /^user:\w+ Ben \[\] idle/.test(document.querySelector('p').textContent))
      await tab.run(() => window.failLabelled(new Error('after Anna')))
      await tab.until(() => window.errors.includes('An action has failed after its user has left.'))
      await tab.shows('failures: ()')
      const refusal = await tab.run(() => window.signIn('anna@example.com', 'wrong horse').catch(String))
      assert.equal(refusal, 'AccountError: Invalid email or password')
      await tab.run(() => window.signIn('anna@example.com', 'correct horse').then(() => {}))
      await tab.shows('Anna [secrets]')
    })

    await t.test('a declined or unconfirmed sign-out deletes nothing', async () => {
      assert.deepEqual(await tab.run(trySignOut, false), [false, true])
      for (const status of [502, 200, 0]) {
        await tab.run((its) => {
          // A response with the status 0 throws, as a request without a network does.
          window.link.signOutAnswer = () => new Response('<p>A proxy', { status: its })
        }, status)
        assert.deepEqual(await tab.run(trySignOut, true), ['The server is not available. Try again.', true])
      }
      await tab.reload()
      await tab.shows('Anna [secrets]')
    })

    await t.test('a sign-out deletes the drafts for good, and all tabs become guests', async () => {
      await tab.run(() => void (window.annas = window.draft))
      assert.deepEqual(await tab.run(trySignOut, true), [true, true])
      for (const one of [tab, other]) for (const text of ['guest:', 'nobody []']) await one.shows(text)
      await tab.run(() => window.annas.set('secret'))
      assert.doesNotMatch(await tab.run(() => JSON.stringify(localStorage)), /secret|Anna/)
    })

    await t.test('a draft lasts in memory if the storage is full', async () => {
      await tab.run(() => {
        Storage.prototype.setItem = () => {
          throw new DOMException('full', 'QuotaExceededError')
        }
        window.draft.set('kept')
        window.show(false)
      })
      await tab.shows('no form')
      await tab.run(() => window.show(true))
      await tab.shows('[kept]')
    })
  })
}
