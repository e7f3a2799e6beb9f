// The outbox and stored values with real nodes, in Node. It also runs the guides offline.md and other-clients.md.
import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'
import vm from 'node:vm'
import { freePort, until } from 'conflux/testing'
import { connect } from 'conflux/users'
import { keyValue, offline } from 'conflux/users/offline'
import { buildSync } from 'esbuild'
import { reactive } from 'vue'
import { WebSocket } from 'ws'
import { BY_NODE, Programs, blockOf, manualPage } from './programs.mjs'
import { LOGIN, claimsOf, tokenOf } from './token.js'

const GUIDE = manualPage('guide/offline.md')
const CLIENTS = manualPage('guide/other-clients.md')
const NOTES = blockOf(GUIDE, 'js')

const BANK = `
export const rooms = true
export const initialState = { balance: 10 }
export const mutations = {
  pay({ state, also, reject }, to, amount) {
    if (state.balance < amount) reject('the balance is short')
    state.balance -= amount
    also(to, 'receive', [amount])
  },
}
export const internalMutations = { receive({ state }, amount) { state.balance += amount } }
export const views = { balance: ({ state }) => state.balance }
`

const SIGN_IN = ['--issuer', `login=${LOGIN.url}`, '--audience', LOGIN.audience, '--issuer-key', 'key']

const textsOf = (view) => view.get()?.map((note) => note.text)

const later = (work) => sleep(1).then(work)
const failing = (message) => () => Promise.reject(new Error(message))
const user = () => null

/** Returns a store like React Native's. */
function asyncStore(texts = new Map()) {
  return {
    texts,
    getItem: (key) => later(() => texts.get(key) ?? null),
    setItem: (key, text) => later(() => void texts.set(key, text)),
    removeItem: (key) => later(() => void texts.delete(key)),
  }
}

/** Returns a class of sockets whose network the test controls. */
function network() {
  const sockets = new Set()
  const link = {
    isUp: true,
    losesAnswers: false,
    cut() {
      Object.assign(link, { isUp: false, losesAnswers: false })
      for (const socket of sockets) socket.terminate()
    },
    WebSocket: class extends WebSocket {
      constructor(url) {
        if (!link.isUp) throw new Error('there is no network')
        super(url)
        sockets.add(this)
      }

      emit(type, ...more) {
        return type === 'message' && link.losesAnswers ? false : super.emit(type, ...more)
      }
    },
  }
  return link
}

const notesOffline = (store, more) =>
  offline({
    storage: keyValue(store),
    user,
    version: '1',
    views: ['notes'],
    methods: { add: { predict: (id, text) => ({ notes: (notes) => [...notes, { id, text }] }) }, gone: {} },
    ...more,
  })

async function startNotes(t, flags = []) {
  const programs = new Programs(t, { 'app.js': NOTES, key: LOGIN.secret })
  const { users } = await programs.node(['--guests', ...flags])
  const open = (store, options, more) =>
    programs.connect(users, { offline: notesOffline(store, more), ...options })
  return { programs, users, open }
}

test('receipts answer calls after their request ids have expired and the node has restarted', async (t) => {
  const programs = new Programs(t, { 'app.js': NOTES })
  const [users, peer] = [`127.0.0.1:${await freePort()}`, `127.0.0.1:${await freePort()}`]
  const own = ['node', 'app.js', '--id', 'a', '--peers', `a=${peer}`, '--cluster-size', '1', '--data', 'data']
  const start = () => programs.serving([...own, '--users', users, '--guests', '--request-id-time', '1s'])
  const node = await start()
  const store = asyncStore()
  const link = network()
  const open = () => programs.connect(node.users, { WebSocket: link.WebSocket, offline: notesOffline(store) })
  const first = open()
  await first.view('notes').ready()
  const observer = programs.connect(node.users, { guest: store.texts.get('conflux:guest') }).view('notes')

  link.losesAnswers = true
  for (const text of ['one', 'x'.repeat(101), 'two']) await first.enqueue('add', [text, text])
  await until(() => textsOf(observer)?.length === 2)
  link.cut()
  await first.enqueue('add', ['three', 'three'])
  await first.enqueue('gone')
  first.close()
  // Request ids expire after a second, and nothing reports when they have.
  await sleep(3000)
  await node.stop('SIGTERM')
  await start()

  const second = open()
  const notes = second.view('notes')
  await until(() => notes.get())
  assert.deepEqual([notes.status(), notes.get().length, second.caller], ['offline', 4, first.caller])
  link.isUp = true
  assert.equal((await second.query('notes')).length, 3)
  assert.deepEqual(textsOf(notes), ['one', 'two', 'three'])
  assert.deepEqual(
    second.outbox.failed.map(({ method, error }) => [method, error.code, error.reason]),
    [
      ['add', 'failed', 'forgotten'],
      ['gone', 'failed', 'unknown_method'],
    ],
  )
})

test('a call that changes two rooms predicts both, and a rejection blocks nothing', async (t) => {
  const programs = new Programs(t, { 'app.js': BANK })
  const { users } = await programs.node(['--guests', '--data', 'data', '--rooms-awake', '1'])
  const link = network()
  const pay = {
    predict: (_, amount) => ({ balance: (balance) => balance - amount }),
    predictIn: (to, amount) => ({ [to]: { balance: (balance) => balance + amount } }),
  }
  const client = programs.connect(users, {
    WebSocket: link.WebSocket,
    offline: offline({ storage: keyValue(asyncStore()), user, methods: { pay } }),
  })
  const views = ['a', 'b'].map((room) => client.room(room).view('balance'))
  const balances = () => views.map((view) => view.get())
  await Promise.all(views.map((view) => view.ready()))
  const sums = new Set()
  for (const view of views) view.subscribe(() => sums.add(balances()[0] + balances()[1]))

  link.cut()
  const stored = [4, 7, 5].map((amount) => client.room('a').enqueue('pay', ['b', amount]))
  assert.deepEqual(balances(), [-6, 26])
  await Promise.all(stored)
  link.isUp = true
  await client.room('a').perform('pay', ['b', 1])
  assert.deepEqual([balances(), [...sums]], [[0, 20], [20]])
  const [{ room, args, error }] = client.outbox.failed
  assert.deepEqual(
    [room, args, error.code, error.message],
    ['a', ['b', 7], 'rejected', 'the balance is short'],
  )
})

test('two clients send 500 waiting calls once and in order', async (t) => {
  const { open } = await startNotes(t, ['--user-rate', '10000'])
  const store = asyncStore()
  const link = network()
  link.cut()
  const clients = [0, 1].map(() => open(store, { WebSocket: link.WebSocket }))
  const texts = Array.from({ length: 500 }, (_, nth) => String(nth))
  await Promise.all(texts.map((text) => clients[0].enqueue('add', [text, text])))
  link.isUp = true
  const notes = await clients[0].query('notes')
  assert.deepEqual(
    notes.map(({ text }) => text),
    texts,
  )
  await until(() => clients.every(({ outbox }) => outbox.waiting.length + outbox.failed.length === 0))
})

test('broken, full and silent storage fail only enqueue', async (t) => {
  const { open } = await startNotes(t)
  const broken = open({ ...asyncStore(), getItem: failing('the file is damaged') })
  await assert.rejects(broken.enqueue('add', ['a', 'a']), { code: 'storage', message: /the file is damaged/ })
  const full = open({ ...asyncStore(), setItem: failing('database or disk is full') })
  await assert.rejects(full.enqueue('add', ['a', 'a']), { code: 'storage', message: /disk is full/ })
  const silent = open({ ...asyncStore(), getItem: () => new Promise(() => {}) }, { guest: 'g'.repeat(32) })
  for (const client of [broken, full, silent]) {
    await client.perform('add', ['b', 'b'])
    assert.deepEqual([(await client.view('notes').ready()).length, client.outbox.waiting], [1, []])
  }
})

test('the limits of the outbox and of a message have clear errors', async (t) => {
  const { open } = await startNotes(t)
  const link = network()
  link.cut()
  const client = open(asyncStore(), { WebSocket: link.WebSocket })
  await assert.rejects(client.enqueue('add', ['a', 'x'.repeat(1 << 20)]), {
    code: 'storage',
    reason: 'limit',
  })
  await assert.rejects(client.enqueue('remove'), {
    code: 'invalid',
    message: /remove may not wait.*add, gone/,
  })
  await client.enqueue('add', ['a', 'x'.repeat(100_000)])
  await client.enqueue('add', ['b', 'b'])
  link.isUp = true
  assert.equal((await client.query('notes')).length, 1)
  await assert.rejects(client.enqueue('add', ['a', 'x'.repeat(100_000)]), {
    code: 'invalid',
    reason: 'limit',
  })
  assert.equal(client.outbox.failed[0].error.reason, 'limit')
  await client.outbox.dismiss(client.outbox.failed[0])
  assert.deepEqual(client.outbox.failed, [])
})

test('stored values belong to one version, and the outbox to none', async (t) => {
  const { open } = await startNotes(t)
  const store = asyncStore()
  const link = network()
  const old = open(store, { WebSocket: link.WebSocket })
  await old.view('notes').ready()
  await until(() => [...store.texts.keys()].some((key) => key.includes('"notes"')))
  link.cut()
  await old.enqueue('add', ['a', 'a'])
  old.close()

  const next = open(store, { WebSocket: link.WebSocket }, { version: '2' })
  const notes = next.view('notes')
  await until(() => next.outbox.waiting.length === 1)
  await sleep(100)
  assert.equal(notes.get(), undefined)
  link.isUp = true
  await until(() => next.outbox.waiting.length === 0 && notes.status() === 'ready')
  await next.outbox.forget()
  assert.deepEqual([textsOf(notes), [...store.texts.keys()]], [['a'], ['conflux:guest']])
})

/** Returns a contract in which a note has these fields. */
const contractWith = (fields) => ({
  format: 1,
  views: { notes: { args: [{ items: [] }], value: [{ items: [], rest: [{ fields }] }] } },
})

test('a stored value shows in each page whose contract it fits', async (t) => {
  const { open } = await startNotes(t)
  const store = asyncStore()
  const errors = []
  const link = network()
  function openWith(fields) {
    const options = { WebSocket: link.WebSocket, onError: (error) => errors.push(error) }
    return open(store, options, { version: undefined, contract: contractWith(fields) })
  }

  // This page cannot read the second note, but stores it for a later page that can.
  const first = openWith({ text: [{ is: 'a' }] })
  for (const text of ['a', 'b']) await first.perform('add', [text, text])
  assert.equal((await first.view('notes').ready()).length, 2)
  await until(() => [...store.texts.values()].some((text) => text.includes('"owner":"guest:')))
  assert.match(
    errors[0].message,
    /the view notes will not show offline, because value\[1\]\.text does not fit/,
  )
  first.close()
  link.cut()

  const unfit = [{ text: [{ is: 'a' }] }, { text: ['number'] }, { text: ['string'], title: ['string'] }]
  const fit = [{ text: ['string'] }, { text: ['string'], owner: ['string'], title: ['absent', 'string'] }]
  const [hidden, shown] = [unfit, fit].map((all) => all.map((fields) => openWith(fields).view('notes')))
  // The store answers in order, so the earlier pages have read the value by then.
  await until(() => shown.every((notes) => notes.get()?.length === 2))
  assert.deepEqual(hidden.map(textsOf), [undefined, undefined, undefined])
})

test('a token function that returns null without a network hides no stored value', async (t) => {
  const { open } = await startNotes(t, SIGN_IN)
  const store = asyncStore()
  const link = network()
  let asked = 0
  function token() {
    asked += 1
    return link.isUp ? tokenOf(claimsOf('anna')) : null
  }
  const openPage = () => open(store, { WebSocket: link.WebSocket, token }, { user: () => 'anna' })
  const first = openPage()
  await first.perform('add', ['a', 'a'])
  const notes = first.view('notes')
  await until(() => [...store.texts.keys()].some((key) => key.includes('"notes"')))

  link.cut()
  const second = openPage()
  await second.enqueue('add', ['b', 'b'])
  const askedBefore = asked
  await until(() => asked > askedBefore + 6)
  assert.deepEqual([first.status(), second.status(), textsOf(notes)], ['offline', 'offline', ['a', 'b']])
  link.isUp = true
  const owners = (await second.query('notes')).map(({ owner }) => owner)
  assert.deepEqual(owners, ['login:anna', 'login:anna'])
})

test('the recipe of the guide stores views that the user has never opened', async (t) => {
  const views = `
    views.ids = ({ state }) => state.notes.map((note) => note.id)
    views.note = ({ state }, id) => state.notes.find((note) => note.id === id)`
  const programs = new Programs(t, { 'app.js': NOTES + views })
  const { users } = await programs.node(['--guests'])
  const store = asyncStore()
  const link = network()
  const open = () =>
    programs.connect(users, {
      WebSocket: link.WebSocket,
      offline: notesOffline(store, { views: ['ids', 'note'] }),
    })
  const first = open()
  vm.runInNewContext(blockOf(GUIDE.split('## Store what the user has not opened\n')[1], 'js'), {
    client: first,
  })
  for (const id of ['a', 'b']) await first.perform('add', [id, `text ${id}`])
  await until(() => [...store.texts.keys()].filter((key) => key.includes('"note"')).length === 2)
  link.cut()
  const note = open().view('note', ['b'])
  await until(() => note.get()?.text === 'text b')
})

test('a user who becomes known without a network gets the call', async (t) => {
  const { open } = await startNotes(t)
  const store = asyncStore()
  let name
  const client = open(store, { token: failing('there is no network') }, { user: () => name })
  await assert.rejects(client.enqueue('add', ['a', 'a']), { code: 'unauthorized', message: /neither an id/ })
  name = 'anna'
  await client.enqueue('add', ['b', 'of Anna'])
  name = 'ben'
  await assert.rejects(client.enqueue('add', ['c', 'of Anna']), {
    code: 'unauthorized',
    message: /has changed/,
  })
  const keys = [...store.texts].filter(([, text]) => text.includes('of Anna')).map(([key]) => key)
  assert.deepEqual([keys, client.outbox.waiting], [['conflux:outbox:"anna"'], []])
})

test('a user who becomes known after the welcome gets a new socket', async (t) => {
  const { open } = await startNotes(t)
  let name
  const client = open(asyncStore(), {}, { user: () => name })
  await client.ready()
  name = null
  await client.enqueue('add', ['a', 'a'])
  assert.equal((await client.query('notes')).length, 1)
})

for (const [cause, begin] of Object.entries({
  connecting: () => {},
  'a call': (client) => void client.perform('add', ['x', 'x']).catch(() => {}),
}))
  test(`a token that ${cause} has requested never serves the next user's outbox`, async (t) => {
    const { open } = await startNotes(t, SIGN_IN)
    const store = asyncStore()
    let name = 'anna'
    let isAsked = false
    let hasArrived = false
    const token = async () => {
      const owner = name
      isAsked = true
      await until(() => hasArrived)
      return tokenOf(claimsOf(owner))
    }
    const background = open(store, { token }, { user: () => name })
    begin(background)
    await until(() => isAsked)
    name = 'ben'
    const front = open(store, { token: failing('there is no network') }, { user: () => name })
    await front.enqueue('add', ['a', 'of Ben'])
    hasArrived = true
    await until(() => front.outbox.waiting.length === 0)
    const notes = await background.query('notes')
    assert.deepEqual(notes, [{ id: 'a', text: 'of Ben', owner: 'login:ben' }])
    await front.enqueue('add', ['b', 'a second note'])
  })

test('a number that may have been rounded is named as the cause', async (t) => {
  const { open } = await startNotes(t)
  const client = open(asyncStore())
  const args = ['a', { amount: 2 ** 54 }]
  const cause = /the call of add cannot take the number 18014398509481984.*pass it as a string/
  await assert.rejects(client.perform('add', args), { code: 'invalid', message: cause })
  await client.enqueue('add', args)
  await until(() => client.outbox.failed.length === 1)
  assert.match(client.outbox.failed[0].error.message, cause)
})

test('a sign-out reaches another tab that is offline', async (t) => {
  const { open } = await startNotes(t)
  const store = asyncStore()
  let name = 'anna'
  const [one, two] = [0, 1].map(() =>
    open(store, { token: failing('there is no network') }, { user: () => name }),
  )
  await one.enqueue('add', ['a', 'a'])
  await until(() => two.outbox.waiting.length === 1)
  const listed = []
  two.outbox.subscribe(() => listed.push([...two.outbox.waiting, ...two.outbox.failed]))
  name = null
  await one.outbox.forget()
  await until(() => listed.length > 0)
  assert.deepEqual([listed, [...store.texts.keys()].filter((key) => key.includes('anna'))], [[[]], []])
})

test('a prediction reaches a select that has no room', async (t) => {
  const total = `
    export const tables = { accounts: { from: '', columns: { balance: 'integer' } } }
    export const selects = {
      richest: { sql: 'select max(balance) as most from accounts', rooms: 'all', public: true, scans: true },
    }`
  const programs = new Programs(t, { 'app.js': BANK + total })
  const client = programs.connect((await programs.node(['--guests'])).users)
  await client.room('a').perform('pay', ['b', 1])
  const richest = client.view('richest')
  await programs.until(() => richest.get()?.[0].most === 11)
  const paid = client.room('a').perform('pay', ['b', 1], { predict: { richest: () => [{ most: 12 }] } })
  assert.deepEqual(richest.get(), [{ most: 12 }])
  await paid
})

const failsForD = (id, text) => ({ notes: (notes) => [...notes, { id, text: text === 'd' ? NaN : text }] })

test('a damaged call or a failing prediction blocks no other call', async (t) => {
  const { open } = await startNotes(t)
  const store = asyncStore()
  const link = network()
  link.cut()
  const first = open(store, { WebSocket: link.WebSocket })
  for (const id of ['a', 'b', 'c']) await first.enqueue('add', [id, id])
  first.close()
  const record = JSON.parse(store.texts.get('conflux:outbox:null'))
  record.calls.splice(0, 2, null, { ...record.calls[1], body: '{' })
  store.texts.set('conflux:outbox:null', JSON.stringify(record))

  const errors = []
  const options = { WebSocket: link.WebSocket, onError: (error) => errors.push(error.code) }
  link.isUp = true
  const client = open(store, options, { methods: { add: { predict: failsForD } } })
  const notes = client.view('notes')
  await client.query('notes')
  assert.deepEqual([textsOf(notes), client.outbox.failed.length], [['c'], 1])
  link.cut()
  await Promise.all(['d', 'e'].map((id) => client.enqueue('add', [id, id])))
  assert.deepEqual(
    [textsOf(notes), errors],
    [
      ['c', 'e'],
      ['unknown', 'invalid'],
    ],
  )
})

test('a write that is repeated after it was stored adds its call once', async (t) => {
  const { open } = await startNotes(t)
  const storage = keyValue(asyncStore())
  const update = (...args) => storage.update(...args).then(() => storage.update(...args))
  const client = open(asyncStore(), {}, { storage: { ...storage, update } })
  await client.enqueue('add', ['a', 'a'])
  assert.equal((await client.query('notes')).length, 1)
})

test('a guest waits for a slow secret, and gets a new outbox after a lost one', async (t) => {
  const { open } = await startNotes(t)
  const store = asyncStore()
  const link = network()
  const first = open(store, { WebSocket: link.WebSocket })
  await first.perform('add', ['a', 'a'])
  link.cut()
  await first.enqueue('add', ['b', 'b'])
  first.close()

  // This storage is slower than the time for which the client waits for stored values.
  const getItem = (key) => (key === 'conflux:guest' ? sleep(1500) : sleep(0)).then(() => store.getItem(key))
  const slow = open({ ...asyncStore(new Map([['conflux:guest', '']])), getItem })
  await slow.ready()
  assert.equal(slow.caller, first.caller)
  slow.close()

  store.texts.delete('conflux:guest')
  const next = open(store)
  await until(() => next.outbox.failed.length === 1)
  await next.enqueue('add', ['c', 'c'])
  assert.deepEqual(
    (await next.query('notes')).map(({ text }) => text),
    ['c'],
  )
})

test('a rejection deletes a stored value that is still being read', async (t) => {
  const guarded = NOTES.replace(
    'notes: ({ state, caller }) =>',
    "notes: ({ state, caller, reject }) => state.notes.length > 1 ? reject('removed') :",
  )
  const programs = new Programs(t, { 'app.js': guarded })
  const { users } = await programs.node(['--guests'])
  const store = asyncStore()
  const hasValue = () =>
    [...store.texts].some(([key, text]) => key.includes('"notes"') && text.includes('secret'))
  const getItem = (key) => sleep(key.includes('"notes"') ? 300 : 0).then(() => store.getItem(key))
  const client = programs.connect(users, { offline: notesOffline({ ...store, getItem }) })
  await client.perform('add', ['a', 'secret'])
  const notes = client.view('notes')
  await until(hasValue)
  notes.close()
  await client.perform('add', ['b', 'b'])
  await assert.rejects(client.view('notes').ready(), { code: 'rejected' })
  await until(() => !hasValue())
})

test('wrong options name the mistake', async () => {
  assert.throws(() => offline({}), /option user must be a function/)
  assert.throws(() => offline({ user, views: ['notes'] }), /need the option contract, or the option version/)
  const contract = contractWith({ text: ['any'] })
  assert.throws(() => offline({ user, contract, views: ['notes'] }), /notes needs the option version/)
  assert.throws(() => offline({ user, contract, version: '1', views: ['nots'] }), /has no view nots/)
  assert.throws(() => offline({ user, contract: {} }), /that this release of `conflux contract` writes/)
  assert.throws(() => offline({ user, methods: ['add'] }), /an object for each call/)
  assert.throws(
    () => offline({ user, methods: { add: { predict: {} } } }),
    /functions of the call's arguments/,
  )
  assert.throws(() => offline({ user, storage: asyncStore() }), /keyValue\(store\)/)
  assert.throws(() => connect('http://127.0.0.1:1', { offline: { user } }), /result of offline\(\)/)
  await assert.rejects(
    connect('http://127.0.0.1:1', { lazy: true }).enqueue('add'),
    /needs the option offline/,
  )
})

test("the client works behind Vue's proxy", async (t) => {
  const { open } = await startNotes(t)
  const client = reactive(open(asyncStore()))
  await client.enqueue('add', reactive(['a', 'x'.repeat(101)]))
  await client.perform('add', ['b', 'b'])
  assert.match(client.caller, /^guest:/)
  await client.outbox.dismiss(client.outbox.failed[0])
  assert.deepEqual(client.outbox.failed, [])
})

/** Bundles files of a directory that has the package and its dependencies. */
const bundled = (programs, entry, options) =>
  buildSync({
    absWorkingDir: programs.directory,
    entryPoints: [entry],
    bundle: true,
    write: false,
    ...options,
  }).outputFiles[0].text

test('React Native keeps its guest and its calls across starts', async (t) => {
  const { programs, users } = await startNotes(t)
  programs.link('conflux')
  programs.write({
    'native.js': blockOf(CLIENTS, 'js').replace('https://notes.example', users),
    'node_modules/react-native-get-random-values/index.js': 'globalThis.crypto = polyfill',
    'node_modules/@react-native-async-storage/async-storage/index.js': 'export default store',
  })
  const code = bundled(programs, 'native.js', { format: 'iife', globalName: 'app' })
  const store = asyncStore()
  const link = network()
  const { Blob, URL, atob, console, queueMicrotask, setTimeout, clearTimeout } = globalThis
  const globals = {
    Blob,
    URL,
    atob,
    console,
    queueMicrotask,
    setTimeout,
    clearTimeout,
    WebSocket: link.WebSocket,
  }
  function start(polyfill) {
    const { client } = vm.runInNewContext(`${code}; app`, { ...globals, polyfill, store })
    t.after(client.close)
    return client
  }

  assert.throws(() => start(undefined), /import 'react-native-get-random-values'/)
  const first = start(crypto)
  await first.ready()
  link.cut()
  await first.enqueue('add', vm.runInNewContext('["a", "from a phone"]'))
  first.close()
  link.isUp = true
  const second = start(crypto)
  const [note] = await second.query('notes')
  assert.deepEqual([note.text, note.owner], ['from a phone', first.caller])
})

test('a script in Node signs in with a password', async (t) => {
  const accounts = manualPage('guide/accounts.md')
  const server = blockOf(accounts, 'js', 1).replace('plugins: [', 'plugins: [bearer(), ')
  const programs = new Programs(t, {
    'package.json': '{ "type": "module" }',
    'notes.js': NOTES,
    'app.js': `import { authKind } from 'conflux/better-auth/kind'
      import * as notes from './notes.js'
      export const rooms = { auth: authKind(), notes }`,
    'server.js': `import { bearer } from 'better-auth/plugins/bearer'\n${server}`,
    'script.js': blockOf(CLIENTS, 'js', 1).replaceAll(/client\.(perform|query)/g, "client.room('notes').$1"),
  })
  programs.link('conflux', 'better-auth', 'ws')
  const address = `127.0.0.1:${await freePort()}`
  const SITE = `http://${address}`
  const issuer = `user=accounts aud=accounts jwks=${SITE}/api/auth/jwks`
  const env = {
    ...BY_NODE,
    BETTER_AUTH_SECRET: 'only for tests: 41c9e07b5a2d8f36b1e4',
    BETTER_AUTH_URL: SITE,
  }
  const node = programs.start(
    ['dev', 'app.js', '--server', 'server.js', '--users', address, '--issuer', issuer],
    { env },
  )
  await node.ready(`${SITE}/api/auth/ok`, { timeout: 120_000 })
  const account = { name: 'Anna', email: 'anna@example.com', password: 'correct horse' }
  const signUp = (headers) =>
    fetch(`${SITE}/api/auth/sign-up/email`, {
      method: 'POST',
      headers: { 'content-type': 'application/json', ...headers },
      body: JSON.stringify(account),
    })
  // A browser on another site is still refused.
  for (const headers of [{ origin: 'http://other.example' }, { 'sec-fetch-site': 'cross-site' }])
    assert.equal((await signUp(headers)).status, 403)
  assert.equal((await signUp()).status, 200)

  const { stdout } = await promisify(execFile)(process.execPath, ['script.js'], {
    cwd: programs.directory,
    env: { SITE, EMAIL: account.email, PASSWORD: account.password },
  })
  assert.match(stdout, /from Node[^]*user:/)
})

test('predictions start from a fallback while a view has no stored value', async (t) => {
  const { open } = await startNotes(t)
  const link = network()
  link.cut()
  const client = open(asyncStore(), { WebSocket: link.WebSocket }, { fallbacks: { notes: [] } })
  const notes = client.view('notes')
  await client.enqueue('gone', [])
  assert.equal(notes.get(), undefined)
  await client.enqueue('add', ['a', 'one'])
  assert.deepEqual([textsOf(notes), notes.status()], [['one'], 'offline'])

  link.isUp = true
  await until(() => notes.get()?.[0].owner)
  assert.deepEqual(textsOf(notes), ['one'])
  assert.throws(() => notesOffline(asyncStore(), { fallbacks: { other: [] } }), /the option fallbacks/)
})

test('signOut deletes the outbox only after consent and the end of the session', async (t) => {
  const { open } = await startNotes(t, SIGN_IN)
  const store = asyncStore()
  let name = 'anna'
  const client = open(store, { token: () => name && tokenOf(claimsOf(name)) }, { user: () => name })
  await client.enqueue('add', ['a', 'x'.repeat(101)])
  await until(() => client.outbox.failed.length === 1)
  const endSession = () => (name = null)

  // Node has no dialog that could ask.
  assert.equal(await client.signOut(endSession), false)
  await assert.rejects(client.signOut(failing('502'), { confirm: (hasUnsaved) => hasUnsaved }), /502/)
  for (const answer of [{ data: null, error: { status: 502 } }, new Response('', { status: 502 })])
    await assert.rejects(
      client.signOut(() => answer, { confirm: () => true }),
      /still signed in/,
    )
  assert.deepEqual([client.caller, client.outbox.failed.length], ['login:anna', 1])

  assert.equal(await client.signOut(endSession, { confirm: () => true }), true)
  await client.ready()
  assert.match(client.caller, /^guest:/)
  assert.doesNotMatch(JSON.stringify([...store.texts]), /anna/)
})
