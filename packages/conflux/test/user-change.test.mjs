// The user changes, and the application does not call `reconnect`. `user-change-pages.test.mjs` has the cases that need a browser.
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setImmediate as nextTask } from 'node:timers/promises'
import { until } from 'conflux/testing'
import { keyValue, offline } from 'conflux/users/offline'
import { provide } from 'conflux/yjs'
import * as Y from 'yjs'
import { BY_NODE, Programs } from './programs.mjs'
import { LOGIN, claimsOf, tokenOf } from './token.js'

const APP = `import { yjsKind } from 'conflux/yjs/kind'
const notes = {
  initialState: { calls: [] },
  mutations: {
    add({ state, caller, reject }, text) {
      if (text === 'bad') reject('not that')
      state.calls.push(caller + ' ' + text)
    },
  },
  views: { me: ({ caller }) => caller, calls: ({ state }) => state.calls },
}
export const rooms = { notes, doc: yjsKind({ access: () => 'write' }) }`

const SERVER = 'export const fetch = (request, { caller }) => Response.json(caller)'

/** The ways in which a token function answers. */
const STYLES = {
  'at once': (token) => token,
  'by a promise': async (token) => token,
  'after a while': (token) => nextTask(token),
}

const codeOf = (promise) =>
  promise.then(
    (value) => `resolved with ${value}`,
    (error) => error.code,
  )

function memory() {
  const texts = new Map()
  return keyValue({
    getItem: (key) => texts.get(key) ?? null,
    setItem: (key, text) => void texts.set(key, text),
    removeItem: (key) => void texts.delete(key),
  })
}

const withOutbox = (storage = memory()) => ({
  offline: offline({ user: () => 'anna', storage, methods: { add: {} } }),
})

/** Makes the token function wait. Returns the function that ends this. */
function delayToken(page) {
  const { promise, resolve } = Promise.withResolvers()
  page.fault = () => promise.then(() => tokenOf(claimsOf(page.user)))
  return resolve
}

test('a page does nothing as its previous user', async (t) => {
  const programs = new Programs(t, { 'app.js': APP, 'server.mjs': SERVER, key: LOGIN.secret })
  programs.link('conflux')
  const signIn = ['--issuer', `login=${LOGIN.url}`, '--audience', LOGIN.audience, '--issuer-key', 'key']
  const { users } = await programs.node([...signIn, '--guests', '--server', 'server.mjs'], BY_NODE)
  await programs.until(async () => (await fetch(`${users}/readyz`)).ok)
  const observer = programs.connect(users)
  let rooms = 0

  /** Returns Anna's page in a new room. Its `user` names the user of the next token, and `fault` can replace the answer. */
  async function annasPage(style = STYLES['after a while'], options = {}) {
    const page = { user: 'anna', fault: null, asks: 0, errors: [] }
    const token = () => {
      page.asks += 1
      return page.fault ? page.fault() : style(page.user && tokenOf(claimsOf(page.user)))
    }
    page.client = programs.connect(users, { token, onError: (error) => page.errors.push(error), ...options })
    page.room = page.client.room(`notes/${++rooms}`)
    page.me = page.room.view('me')
    page.calls = () => observer.room(page.room.name).query('calls')
    assert.equal(await page.me.ready(), 'login:anna')
    await page.room.query('me')
    return page
  }

  for (const [name, style] of Object.entries(STYLES)) {
    await t.test(`a call directly after a sign-in fails, if the token comes ${name}`, async () => {
      const page = await annasPage(style)
      const before = codeOf(page.room.perform('add', ['before']))
      page.user = 'ben'
      assert.equal(await codeOf(page.room.perform('add', ['after'])), 'never_proposed')
      assert.equal(page.me.get(), undefined)
      assert.notEqual(await before, 'never_proposed')
      await page.room.perform('add', ['again'])
      assert.equal(page.me.get(), 'login:ben')
      const calls = (await page.calls()).filter((call) => call !== 'login:anna before')
      assert.deepEqual(calls, ['login:ben again'])
    })

    await t.test(`a read directly after a sign-in has no old value, if the token comes ${name}`, async () => {
      const page = await annasPage(style)
      page.user = 'ben'
      assert.equal(await codeOf(page.room.query('me')), 'unauthorized')
      page.user = 'cleo'
      assert.equal(await page.room.view('me').ready(), 'login:cleo')
      page.user = 'dan'
      assert.equal(await codeOf(page.client.fetch('/api/who')), 'unauthorized')
      assert.equal(await (await page.client.fetch('/api/who')).json(), 'login:dan')
    })
  }

  await t.test('an idle page follows a sign-in, and hides its values at a sign-out', async () => {
    const page = await annasPage(STYLES['at once'])
    page.user = 'ben'
    await until(() => page.me.get() === 'login:ben')
    page.user = null
    await until(() => page.me.get() === undefined)
    assert.deepEqual([page.client.caller, page.client.hasLostUser()], [null, true])
    assert.equal(await codeOf(page.room.perform('add', [1], { timeout: 100 })), 'never_proposed')
    assert.deepEqual(await page.calls(), [])
  })

  await t.test('calls share a check, and keep their order', async () => {
    const page = await annasPage()
    const numbers = Array.from({ length: 30 }, (_, number) => number)
    page.asks = 0
    await Promise.all(numbers.map((number) => page.room.perform('add', [number])))
    assert.ok(page.asks <= 3, `${page.asks} tokens`)
    assert.deepEqual(
      await page.calls(),
      numbers.map((number) => `login:anna ${number}`),
    )
  })

  await t.test('a stream of calls that replace each other is sent while it lasts', async () => {
    const page = await annasPage()
    const calls = page.room.view('calls')
    await calls.ready()
    // Each check ends only after a further call.
    page.fault = () => nextTask().then(() => nextTask(tokenOf(claimsOf('anna'))))
    while (calls.get().length === 0) {
      void codeOf(page.room.perform('add', ['moved'], { latest: 'slider' }))
      await nextTask()
    }
    assert.equal(calls.get()[0], 'login:anna moved')
  })

  await t.test(
    'calls wait while the token function fails, and the page is hidden if that lasts',
    async () => {
      const page = await annasPage()
      page.fault = () => Promise.reject(new Error('login required'))
      await assert.rejects(page.room.perform('add', ['lost'], { timeout: 100 }), {
        code: 'never_proposed',
        message: /the token function has not answered/,
      })
      assert.equal(page.errors[0].message, 'login required')
      const waiting = page.room.perform('add', ['kept'])
      await programs.until(() => page.me.get() === undefined)
      assert.equal(page.client.hasLostUser(), true)
      page.fault = null
      await waiting
      assert.equal(page.client.hasLostUser(), false)
      assert.deepEqual(await page.calls(), ['login:anna kept'])
    },
  )

  await t.test(
    "an edit of a document is not sent, and a new provider does not get the previous user's",
    async () => {
      const page = await annasPage()
      const room = page.client.room('doc/1')
      const [first, second, third] = [new Y.Doc(), new Y.Doc(), new Y.Doc()]
      const provider = provide(room, first)
      first.getText().insert(0, 'secret')
      await until(provider.isSaved)
      page.user = 'ben'
      const late = provide(room, second)
      first.getText().insert(0, 'not ')
      await until(() => provider.status() === 'refused' && late.status() === 'refused')
      const next = provide(room, third)
      await until(() => next.status() === 'ready')
      assert.deepEqual([second.getText().toString(), third.getText().toString()], ['', 'secret'])
      next.close()
    },
  )

  await t.test(
    "a call does not enter the previous user's outbox, although `user` still names her",
    async () => {
      const page = await annasPage(undefined, withOutbox())
      page.user = 'ben'
      assert.equal(await codeOf(page.room.enqueue('add', ['from Ben'])), 'unauthorized')
      page.user = 'anna'
      await page.client.reconnect()
      await page.room.enqueue('add', ['from Anna'])
      assert.deepEqual(await page.room.query('calls'), ['login:anna from Anna'])
    },
  )

  /** Signs Ben in, and then Anna again. The calls that the page has made meanwhile must have failed. */
  async function assertFailsForBen(page, count) {
    await programs.until(() => page.client.caller === 'login:ben')
    page.user = 'anna'
    await page.client.reconnect()
    await page.room.enqueue('add', ['from Anna'])
    assert.deepEqual(await page.room.query('calls'), ['login:anna from Anna'])
    const errors = page.client.outbox.failed.map(({ error }) => error)
    assert.deepEqual(
      errors.map(({ code }) => code),
      Array(count).fill('never_proposed'),
    )
    assert.ok(errors.every((error) => page.errors.includes(error)))
  }

  // Each of these waits for a limit of the client.
  await t.test('a call of the outbox waits for its check', { concurrency: true }, async (group) => {
    await Promise.all([
      group.test('it fails if a slow token names another user, and no other tab sends it', async () => {
        const storage = memory()
        const [page, tab] = [
          await annasPage(undefined, withOutbox(storage)),
          await annasPage(undefined, withOutbox(storage)),
        ]
        const answer = delayToken(page)
        page.user = 'ben'
        await page.room.enqueue('add', ['from Ben'])
        await tab.room.enqueue('add', ['from the tab'])
        assert.equal(tab.client.outbox.waiting.length, 2)
        assert.deepEqual(await page.calls(), [])
        answer()
        await assertFailsForBen(page, 1)
      }),

      group.test('it fails if the function throws, and then names another user', async () => {
        const page = await annasPage(undefined, withOutbox())
        page.fault = () => Promise.reject(new Error('login required'))
        await page.room.enqueue('add', ['while connected'])
        await programs.until(() => page.client.status() === 'offline')
        await page.room.enqueue('add', ['while offline'])
        Object.assign(page, { user: 'ben', fault: null })
        await assertFailsForBen(page, 2)
      }),

      group.test("it is sent after an outage of the token's server", async () => {
        const page = await annasPage(undefined, withOutbox())
        page.fault = () => Promise.reject(new Error('unavailable'))
        await page.room.enqueue('add', ['first'])
        await programs.until(() => page.client.status() === 'offline')
        await page.room.enqueue('add', ['second'])
        assert.deepEqual(await page.calls(), [])
        page.fault = null
        assert.deepEqual(await page.room.query('calls'), ['login:anna first', 'login:anna second'])
      }),

      group.test('it is stored before the token comes, so the next page sends it', async () => {
        const storage = memory()
        const page = await annasPage(undefined, withOutbox(storage))
        delayToken(page)
        const stored = page.room.enqueue('add', ['last'])
        await nextTask()
        assert.match(await storage.get('conflux:outbox:"anna"'), /last/)
        page.client.close()
        await stored
        await annasPage(undefined, withOutbox(storage))
        assert.deepEqual(await page.calls(), ['login:anna last'])
      }),
    ])
  })

  await t.test('a failed call of the outbox reaches onError, once', async () => {
    const page = await annasPage(undefined, withOutbox())
    for (const text of ['bad', 'good']) await page.room.enqueue('add', [text])
    assert.deepEqual(await page.room.query('calls'), ['login:anna good'])
    assert.deepEqual(page.errors, [page.client.outbox.failed[0].error])
    assert.deepEqual([page.errors[0].code, page.errors[0].message], ['rejected', 'not that'])
  })
})
