// Runs the examples of docs/guide/recipes.md and of the guides to rooms.
// Also checks that no container in the documents misreads a key such as `constructor`.
import assert from 'node:assert/strict'
import path from 'node:path'
import { describe, test } from 'node:test'
import { freePort, start as startTest } from 'conflux/testing'
import { documents, misreadKeys, read } from './conformance/documents.mjs'
import { Programs, blockOf, manualPage } from './programs.mjs'
import { LOGIN, claimsOf, tokenOf } from './token.js'
import { seededRandom } from './users-model/clock.mjs'

const section = (guide, heading) => manualPage(`guide/${guide}.md`).split(`## ${heading}\n`)[1]
const recipe = (heading, nth) => blockOf(section('recipes', heading), 'js', nth)
const load = (source) => import(`data:text/javascript,${encodeURIComponent(source)}`)

/** Returns a recipe's plain functions, for cases that need a particular context. */
const functionsOf = (heading) => load(recipe(heading))

const rejected = (promise, message) => assert.rejects(promise, { code: 'rejected', message })

/** Runs a recipe as a script, and connects three users and a guest. */
async function start(t, heading, flags = []) {
  const programs = new Programs(t, { 'app.js': recipe(heading), key: LOGIN.secret })
  const { users } = await programs.node([
    '--guests',
    '--issuer',
    `login=${LOGIN.url}`,
    '--audience',
    LOGIN.audience,
    '--issuer-key',
    'key',
    '--user-rate',
    '1000',
    ...flags,
  ])
  const [anna, ben, cleo] = ['anna', 'ben', 'cleo'].map((name) =>
    programs.connect(users, { token: tokenOf(claimsOf(name)) }),
  )
  return { programs, anna, ben, cleo, guest: programs.connect(users) }
}

/** Runs a script with a clock that the test moves. */
async function siteOf(t, source, options) {
  const site = await startTest(path.join(new Programs(t, { 'app.js': source }).directory, 'app.js'), options)
  t.after(site.close)
  return site
}

/** Runs the guide's container of handles and followers, and returns each user's own room. */
async function followersOf(t, ...names) {
  const site = await siteOf(t, blockOf(section('rooms', 'Rules over all rooms'), 'js'))
  return names.map((name) => site.as(name).room(`user/${name}`))
}

test('a handle has one owner until that user renames', async (t) => {
  const [anna, ben] = await followersOf(t, 'anna', 'ben')
  for (const handle of ['Ace', 'constructor', '__proto__']) {
    await anna.perform('rename', [handle])
    await rejected(ben.perform('rename', [handle.toUpperCase()]), 'that handle is taken')
  }
  for (const handle of ['\u0410ce', ['ace'], 'a'.repeat(21)])
    await rejected(ben.perform('rename', [handle]), /3 to 20/)
  await ben.perform('rename', ['Ace'])
  await rejected(ben.room('user/anna').perform('rename', ['thief']), 'not your room')
})

test('a post reaches only the followers of its author', async (t) => {
  const users = await followersOf(t, 'anna', 'ben', 'cleo', 'dan')
  const [anna, ben, cleo, dan] = users
  await anna.perform('rename', ['Ace'])
  await ben.perform('follow', ['ACE'])
  await cleo.perform('follow', ['ace'])
  for (const args of [['other'], [{ gte: '' }], []])
    await rejected(dan.perform('follow', args), 'no user has that handle')
  await anna.perform('post', ['first'])
  await anna.perform('post', ['second'])
  const feeds = await Promise.all(users.map((user) => user.query('feed')))
  assert.deepEqual(feeds, [[], ['second', 'first'], ['second', 'first'], []])
  await rejected(dan.room('user/ben').query('feed'), 'not your room')
})

test("a user's list follows joins and leaves, up to its limit", async (t) => {
  const { guest, ben } = await start(t, "A user's list of rooms")
  const mine = guest.view('mine')
  await mine.ready()
  await ben.room('group/garden').perform('join')
  for (const room of ['group/kitchen', 'group/__proto__', 'group/kitchen'])
    await guest.room(room).perform('join')
  await guest.room('group/kitchen').perform('leave')
  assert.deepEqual(mine.get(), [{ room: 'group/__proto__' }])
  const joins = await Promise.allSettled(
    Array.from({ length: 20 }, (_, nth) => guest.room(`group/${nth}`).perform('join')),
  )
  assert.deepEqual(
    joins.flatMap(({ reason }) => reason?.message ?? []),
    ['you can join 20 rooms'],
  )
  assert.deepEqual(await ben.query('mine'), [{ room: 'group/garden' }])
})

test('a banned user writes nothing, and a deleted one loses all likes', async (t) => {
  const site = await siteOf(t, recipe('Banning and deleting a user'))
  const [anna, ben, guest] = ['login:anna', 'login:ben', 'guest:1'].map((user) => site.as(user))
  const photos = ['photo/1', 'photo/2']
  const likes = () => Promise.all(photos.map((room) => guest.room(room).query('likes')))
  for (const user of [anna, ben]) for (const room of photos) await user.room(room).perform('like')
  await rejected(guest.room('photo/1').perform('like'), 'sign in first')
  await site.room('user/login:anna').perform('ban')
  await rejected(anna.room('photo/3').perform('like'), 'your account is banned')
  await rejected(ben.room('user/login:anna').perform('deleteAccount'), 'that is not your account')
  assert.deepEqual(await likes(), [2, 2])
  await anna.room('user/login:anna').perform('deleteAccount')
  assert.deepEqual(await likes(), [1, 1])
  await rejected(anna.room('photo/1').perform('like'), 'your account is deleted')
})

test('an invitation grants its role once, until the owner removes it', async (t) => {
  const { programs, anna, ben, cleo } = await start(t, 'Roles and invitations')
  const [owner, editor, reader] = [anna, ben, cleo].map((client) => client.room('plan'))
  await owner.perform('create')
  await rejected(reader.view('text', ['before joining']).ready(), 'not allowed')
  await rejected(owner.perform('invite', ['owner']), /editor or a reader/)
  const toEdit = await owner.perform('invite', ['editor'])
  const toRead = await owner.perform('invite', ['reader'])
  await rejected(owner.perform('accept', [toRead]), 'not allowed')
  await editor.perform('accept', [toEdit])
  for (const args of [[toEdit], ['constructor'], []])
    await rejected(reader.perform('accept', args), /not valid/)
  await reader.perform('accept', [toRead])
  assert.deepEqual(await owner.query('roles'), {
    'login:anna': 'owner',
    'login:ben': 'editor',
    'login:cleo': 'reader',
  })
  await editor.perform('write', ['hello'])
  await rejected(reader.perform('write', ['spam']), 'not allowed')
  for (const [method, ...args] of [['create'], ['invite', 'editor'], ['remove', cleo.caller]])
    await rejected(editor.perform(method, args), 'not allowed')
  await rejected(editor.view('roles').ready(), 'not allowed')
  for (const user of [anna.caller, [anna.caller]])
    await rejected(owner.perform('remove', [user]), /another user/)
  const text = reader.view('text')
  assert.equal(await text.ready(), 'hello')
  await owner.perform('remove', [cleo.caller])
  await programs.until(() => text.status() === 'refused')
})

test('an invitation expires after a day', async (t) => {
  const site = await siteOf(t, recipe('Roles and invitations'))
  const [anna, ben, cleo] = ['anna', 'ben', 'cleo'].map((name) => site.room('plan').as(`login:${name}`))
  await anna.perform('create')
  const first = await anna.perform('invite', ['reader'])
  const second = await anna.perform('invite', ['reader'])
  await site.advance(86_399_999)
  await ben.perform('accept', [first])
  await site.advance(1)
  await rejected(cleo.perform('accept', [second]), /not valid/)
})

test('the limits stop one user, and no other', async (t) => {
  const { anna, ben, guest } = await start(t, 'A limit for each user')
  await rejected(guest.perform('add', ['note']), /sign in/)
  await rejected(anna.perform('add', ['x'.repeat(501)]), /500/)
  for (let round = 0; round < 2; round++) {
    await Promise.all(Array.from({ length: 5 }, () => anna.perform('add', ['note'])))
    await rejected(anna.perform('add', ['note']), /keep 5/)
    await anna.perform('clear')
  }
  await rejected(anna.perform('add', ['note']), /an hour/)
  await ben.perform('add', ['tea'])
  assert.deepEqual([await anna.view('notes').ready(), await ben.view('notes').ready()], [[], ['tea']])
})

test('the hourly count restarts when its hour ends', async () => {
  const { mutations } = await functionsOf('A limit for each user')
  const state = { notes: {}, rates: { 'login:anna': { count: 10, until: 50 } } }
  mutations.add({ state, caller: 'login:anna', elapsed: 50, reject: assert.fail }, 'note')
  assert.deepEqual(state.rates['login:anna'], { count: 1, until: 3_600_050 })
})

test('paging shows each message once, also beside new posts', async (t) => {
  const heading = 'Paging through a long list'
  const { programs, anna, ben } = await start(t, heading)
  const page = /```js\n(export function follow.*?)```/s.exec(manualPage('guide/recipes.md'))[1]
  const { follow } = await load(page)
  let posted = 0
  let shown = []
  const post = (count) =>
    Promise.all(Array.from({ length: count }, () => anna.perform('post', [`${posted++}`])))
  await post(180)
  const { loadOlder } = follow(ben, (messages) => {
    shown = messages.map(({ text }) => Number(text))
  })
  await programs.until(() => shown.length === 50)
  while (shown[0] > 0) await Promise.all([loadOlder(), post(posted < 300 ? 60 : 0)])
  await programs.until(() => shown.at(-1) === posted - 1)
  while (shown[0] > 0) await loadOlder()
  assert.deepEqual(
    shown,
    Array.from({ length: posted }, (_, nth) => nth),
  )
  assert.equal(await ben.query('unread'), posted)
  assert.equal((await Promise.all([ben.perform('markRead'), ben.query('unread')]))[1], 0)
  await rejected(ben.query('page', ['length']), /whole number/)
})

test('players join a game with the code that its host gets', async (t) => {
  const { ben, cleo } = await start(t, 'A join code')
  const code = await ben.room('game/new').perform('create')
  assert.match(code, /^[A-HJ-NP-Z2-9]{6}$/)
  await cleo.room(`game/${code}`).perform('join')
  assert.deepEqual(await ben.room(`game/${code}`).query('players'), [ben.caller, cleo.caller])
  await rejected(cleo.room('game/new').perform('join'), /no game/)
  await assert.rejects(cleo.room(`game/${code}`).perform('open'), { reason: 'unknown_method' })
})

test('another join code is drawn if the first is taken', async () => {
  const { rooms } = await functionsOf('A join code')
  const opened = []
  let draws = 0
  const code = rooms.game.mutations.create({
    caller: 'login:ben',
    random: () => (draws++ < 6 ? 0 : 0.999),
    read: (room) => ({ host: room === 'game/AAAAAA' ? 'login:anna' : null }),
    also: (room) => opened.push(room),
  })
  assert.equal(code, '999999')
  assert.deepEqual(opened, ['game/999999'])
})

test('only an operator appoints an administrator', async (t) => {
  const http = `127.0.0.1:${await freePort()}`
  const { programs, anna, ben } = await start(t, 'The first administrator', ['--http', http])
  await assert.rejects(anna.perform('grant', ['login:anna']), { reason: 'unknown_method' })
  const command = blockOf(section('recipes', 'The first administrator'), 'sh')
    .trim()
    .replaceAll("'", '')
    .split(' ')
    .slice(2)
  programs.run(...command, '--at', http)
  await anna.perform('announce', ['hello'])
  await rejected(ben.perform('announce', ['spam']), /administrators/)
  assert.deepEqual(await anna.query('home'), { id: 'login:anna', isAdmin: true, notice: 'hello' })
})

test('each reaction of a burst appears once', async (t) => {
  const [signals, page] = [0, 1].map((nth) =>
    blockOf(section('signals', 'Send events, such as reactions'), 'js', nth),
  )
  const programs = new Programs(t, {
    'app.js': `${blockOf(manualPage('guide/users.md'), 'js')}${signals}export const audience = () => true`,
  })
  const { users } = await programs.node(['--guests'])
  const { reactions } = await load(page)
  const shown = []
  reactions(programs.connect(users), (emoji) => shown.push(emoji))
  const sender = programs.connect(users)
  await sender.ready()
  const react = reactions(sender, () => {})
  for (const total of [3, 6]) {
    for (const emoji of ['👍', '👍', '🎉']) react(emoji)
    await programs.until(() => shown.length >= total)
  }
  assert.equal(shown.join(''), '👍👍🎉👍👍🎉')
})

test("the guide's test of a migration passes", async (t) => {
  const migration = blockOf(section('changing-a-container', 'Another shape of the state'), 'js')
  const programs = new Programs(t, {
    'app.js': `${migration}
export const rooms = true
export const initialState = { words: [] }
export const mutations = { clear({ state }) { state.words = [] } }`,
    'app.test.js': `import assert from 'node:assert/strict'
import { start } from 'conflux/testing'
${blockOf(section('testing', 'Test a migration'), 'js')}
await site.close()`,
    'package.json': '{"type":"module"}',
  })
  programs.link('conflux')
  const child = programs.start(['app.test.js'], { program: process.execPath })
  assert.equal(await child.ended, 0, child.log)
})

test("the guide's backfill moves the notes of each user to a new kind", async (t) => {
  const split = section('dividing', 'Split a kind')
  const rooms = {
    'user/anna': { version: 1, state: { name: '', notes: ['tea', 'cake'] } },
    'user/ben': { version: 1, state: { name: '', notes: [] } },
  }
  const site = await siteOf(t, blockOf(split, 'js'), { rooms })
  const [table, mutation] = blockOf(split, 'sh').trim().split(' ').slice(2)
  assert.equal((await site.room('user/anna').each(table, {}, mutation)).rooms, 2)
  const notesIn = async (room) => (await site.room(room).state()).notes
  const notes = await Promise.all(['inbox/anna', 'user/anna', 'inbox/ben'].map(notesIn))
  assert.deepEqual(notes, [['tea', 'cake'], [], []])
})

test("the guide's kinds of room keep their mutations apart", async (t) => {
  const programs = new Programs(t, {
    'app.js': blockOf(manualPage('guide/rooms.md').split('## Kinds of room\n')[1], 'js'),
  })
  const guest = programs.connect((await programs.node(['--guests'])).users)
  await guest.ready()
  const [acme, web] = ['org/acme', 'project/acme/web'].map(guest.room)
  await rejected(web.perform('add', ['tea']), 'not a member')
  await acme.perform('create')
  const id = await web.perform('add', ['tea'])
  assert.deepEqual(await web.query('issues'), [{ id, title: 'tea' }])
  await assert.rejects(acme.perform('add', ['tea']), { reason: 'unknown_method' })
  await assert.rejects(guest.room('acme').query('members'), { reason: 'unknown_kind' })
})

test("the guide's chat lists a user who views it", async (t) => {
  const chat = blockOf(manualPage('guide/rooms.md'), 'js')
  for (const line of blockOf(manualPage('guide/presence.md'), 'js').split('\n'))
    assert.ok(chat.includes(line), line)
  const programs = new Programs(t, { 'app.js': chat })
  const guest = programs.connect((await programs.node(['--guests'])).users)
  const view = guest.room('plan').view('chat')
  await guest.room('plan').perform('say', ['tea'])
  await programs.until(() => view.get()?.here.length > 0)
  assert.deepEqual(view.get().here, [guest.caller])
})

test('the guide to dividing a product quotes the tracker exactly', () => {
  const lines = new Set(read('examples/tracker/app.ts').split('\n'))
  const quoted = [...manualPage('guide/dividing.md').matchAll(/^```ts\n(.*?)\n```/gms)].flatMap(([, block]) =>
    block.split('\n'),
  )
  assert.ok(quoted.length > 0)
  assert.deepEqual(
    quoted.filter((line) => !lines.has(line)),
    [],
  )
})

test("the guide's catalogue lists, searches and follows the open listings of all shops", async (t) => {
  const site = await siteOf(t, blockOf(section('dividing', 'A public catalogue'), 'js'))
  const [anna, ben] = ['anna', 'ben'].map((name) => site.as(name).room(`shop/${name}`))
  const cleo = site.as('cleo')
  const titles = async (name, ...args) => (await cleo.query(name, args)).map(({ title }) => title)
  const bike = await anna.perform('list', ['Red bike', 'bikes', 300])
  await anna.perform('list', ['Red book', 'books', 200])
  await ben.perform('list', ['Blue bike', 'bikes', 100])
  await rejected(ben.room('shop/anna').perform('withdraw', [bike]), 'not your room')

  assert.deepEqual(await titles('browse', 'cheap'), ['Blue bike', 'Red book', 'Red bike'])
  assert.deepEqual(await titles('browse', 'cheap', 'bikes'), ['Blue bike', 'Red bike'])
  assert.deepEqual(await titles('browse', 'newest', 'books'), ['Red book'])
  await assert.rejects(titles('browse', 'oldest'), /sort/)
  assert.deepEqual((await titles('search', 'bike')).toSorted(), ['Blue bike', 'Red bike'])
  assert.deepEqual(await titles('feed'), [])

  await cleo.room('user/cleo').perform('follow', ['anna'])
  await anna.perform('withdraw', [bike])
  assert.deepEqual(await titles('feed'), ['Red book'])
  assert.deepEqual(await titles('search', 'bike'), ['Blue bike'])
})

// These mostly wait for their clusters to form.
describe('inherited keys have the outcomes of other words', { concurrency: 13 }, () => {
  for (const container of documents)
    test(container.title, async () => assert.deepEqual(await misreadKeys(container), []))
})

test('the check of keys finds a wrong lookup and a wrong assignment', async () => {
  const found = await Promise.all(
    ['seat in state', 'Object.hasOwn(state, seat)'].map((isTaken) =>
      misreadKeys({
        name: 'app.ts',
        source: `export const initialState = {}
export const methods = { book: ({ state, reject }, seat) => (${isTaken} ? reject('taken') : { seat }) }
export function reduce(state, { seat }) { state[seat] = true }`,
      }),
    ),
  )
  assert.deepEqual(found, [
    ['constructor in book', 'toString in book', '__proto__ in book'],
    ['__proto__ in book'],
  ])
})

test('the lookup of the nearest visit agrees with a search of all visits', async (t) => {
  const site = await siteOf(t, recipe('Times that must not overlap'))
  const random = seededRandom(1)
  const below = (count) => Math.floor(random() * count)
  const visits = []
  for (let step = 0; step < 150; step++) {
    if (below(4) === 0 && visits.length > 0) {
      const [{ id, user, room }] = visits.splice(below(visits.length), 1)
      await site.as(user).room(room).perform('cancel', [id])
      continue
    }
    const user = ['user:anna', 'user:ben'][below(2)]
    const room = `customer/${below(3)}`
    const starts = below(60)
    const ends = starts + 1 + below(4)
    const planned = site.as(user).room(room).perform('plan', [starts, ends])
    if (visits.some((visit) => visit.user === user && visit.starts < ends && starts < visit.ends))
      await rejected(planned, 'that time is taken')
    else visits.push({ id: await planned, user, room, starts, ends })
  }
  const expected = visits.filter(({ user }) => user === 'user:anna').toSorted((a, b) => a.starts - b.starts)
  assert.deepEqual(
    await site.as('user:anna').query('mine'),
    expected.map(({ room, id, starts, ends }) => ({ room, id, starts, ends })),
  )
})
