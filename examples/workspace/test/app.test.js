// Tests the kinds and server.ts on one real node, whose clock and effects the tests control.

import assert from 'node:assert/strict'
import { mkdtempSync, readFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import path from 'node:path'
import { after, test } from 'node:test'
import { start } from 'conflux/testing'
import * as app from '../app.ts'
import { startStandIns } from '../dev/stand-ins.ts'
import {
  DAY,
  POSTS_A_MINUTE,
  WORKSPACES_MAX,
  accountRoom,
  callerOf,
  channelNameOf,
  slugOf,
} from '../rules.ts'

const APP = new URL('../app.ts', import.meta.url)
const ACCESS = new URL('access.txt', import.meta.url)
const HOUR = 3_600_000
const mails = []
const standIns = await startStandIns({
  webhook: () => '',
  onMail: (mail) => mails.push(mail),
  beforeWord: async () => {},
})
const files = mkdtempSync(path.join(tmpdir(), 'files-'))
after(() => {
  standIns.close()
  rmSync(files, { recursive: true })
})
Object.assign(process.env, ...standIns.settings, {
  SITE: 'http://localhost',
  BETTER_AUTH_SECRET: 'only for tests: 8f1c2b7e6d0a49358c41',
  FILES_DIRECTORY: files,
})
const server = await import('../server.ts')
const { auth } = await import('../server/auth.ts')

/** Starts the workspace `acme`, which Anna owns and Ben is a member of. */
async function acme(t, options) {
  const cluster = await start(APP, options)
  t.after(cluster.close)
  const room = cluster.room('workspace/acme')
  const [anna, ben, eve] = ['anna', 'ben', 'eve'].map((name) =>
    room.as(callerOf(name), { name, email: `${name}@example.com` }),
  )
  async function invite(role) {
    const code = await anna.perform('invite', [role])
    assert.equal((await anna.query('settings')).invitations.at(-1).code, code)
    return code
  }
  await anna.perform('create', ['Acme'])
  await ben.perform('join', [await invite('member')])
  return {
    cluster,
    room,
    anna,
    ben,
    eve,
    invite,
    close: (name) => cluster.room(accountRoom(callerOf(name))).perform('close'),
  }
}

const storedFiles = () => readdirSync(files, { recursive: true }).filter((name) => name !== '.partial')
const upload = (user, type = 'image/png') =>
  user.fetch('/api/files/acme', {
    method: 'POST',
    body: 'pixels',
    headers: { 'content-type': type, 'content-length': '6' },
  })

test('a stranger sees nothing and can do nothing', async (t) => {
  const { cluster, anna, eve } = await acme(t, { server })
  await anna.perform('setPublic', [true])
  // The arguments are valid, so that the rights decide.
  const args = {
    page: ['#general', 0],
    search: ['a'],
    file: ['a'],
    create: ['Acme'],
    invite: ['member'],
    revoke: ['a'],
    join: ['a'],
    setRole: [callerOf('ben'), 'owner'],
    remove: [callerOf('ben')],
    setPublic: [false],
    addChannel: ['news'],
    post: ['#general', 'text'],
    discard: ['a'],
    markRead: ['#general', 1],
  }
  const refused = { code: 'rejected', message: /not a member|no public page|exists|expired/ }
  for (const view of Object.keys(app.rooms.workspace.views))
    await assert.rejects(eve.query(view, args[view]), refused, view)
  for (const mutation of Object.keys(app.rooms.workspace.mutations))
    await assert.rejects(eve.perform(mutation, args[mutation]), refused, mutation)
  await assert.rejects(eve.signal('typing', ['#general']), { code: 'rejected' })
  await assert.rejects(anna.signal('reply'), { code: 'rejected' })
  await assert.rejects(eve.room('login').perform('write', [[]]), /admits no users/)
  assert.deepEqual(await eve.query('myWorkspaces'), [])
  assert.deepEqual([await anna.receives('typing'), await eve.receives('typing')], [true, false])
  assert.deepEqual(
    [
      (await upload(eve)).status,
      (await upload(cluster)).status,
      (await upload(anna, 'image/svg+xml')).status,
    ],
    [403, 401, 415],
  )
})

test('the same users can see and do the same things', async (t) => {
  const { cluster, room, anna, ben, eve, invite } = await acme(t, { server, access: true })
  const adam = room.as(callerOf('adam'), { name: 'adam', email: 'adam@example.com' })
  await adam.perform('join', [await invite('admin')])
  await anna.perform('revoke', [await invite('member')])
  await anna.perform('addChannel', ['news'])
  await anna.perform('post', ['#announcements', 'Welcome'])
  await ben.perform('post', ['#general', 'Hello'])
  await ben.perform('discard', [(await (await upload(ben)).json()).id])
  await anna.perform('markRead', ['#general', 1])
  await ben.query('page', ['#general', 0])
  await ben.query('search', ['hello'])
  await ben.query('myWorkspaces')
  await anna.perform('setPublic', [true])
  await anna.perform('setRole', [callerOf('adam'), 'member'])
  await eve.perform('join', [await invite('member')])
  await eve.query('summary')
  await anna.perform('remove', [callerOf('eve')])

  const table = `${await cluster.access({ open: ['create', 'join'] })}\n`
  // After a deliberate change, run the test with UPDATE=1, and review the difference.
  if (process.env.UPDATE) writeFileSync(ACCESS, table)
  assert.equal(table, readFileSync(ACCESS, 'utf8').replaceAll('\r\n', '\n'))
})

test('roles limit members, and an invitation works once, for a week', async (t) => {
  const { cluster, anna, ben, eve, invite } = await acme(t)
  await assert.rejects(ben.perform('invite', ['member']), /Only an admin/)
  await assert.rejects(ben.perform('post', ['#announcements', 'hello']), /Only an admin/)
  const old = await invite('member')
  await cluster.advance(7 * DAY)
  await assert.rejects(eve.perform('join', [old]), /expired/)
  const code = await invite('admin')
  await eve.perform('join', [code])
  await assert.rejects(eve.perform('remove', [callerOf('anna')]), /may not/)
  await eve.perform('remove', [callerOf('ben')])
  await assert.rejects(ben.perform('join', [code]), /has been used/)
  assert.deepEqual(await ben.query('myWorkspaces'), [{ slug: 'acme', isMember: 0 }])
  const known = await invite('member')
  await anna.perform('setRole', [callerOf('eve'), 'member'])
  await assert.rejects(ben.perform('join', [known]), /expired/)
  await anna.perform('remove', [callerOf('anna')])
  assert.equal((await eve.query('summary')).role, 'owner')
})

test('the digest reaches members with unread messages at 08:00, once', async (t) => {
  const { cluster, anna } = await acme(t, { server, time: '2030-01-01T09:00Z' })
  await anna.perform('post', ['#general', 'hello'])
  await cluster.advance(23 * HOUR - 1)
  assert.deepEqual(mails, [])
  await cluster.advance(1)
  await cluster.advance(3 * DAY)
  assert.deepEqual(
    mails.map(({ to, text }) => [to, text]),
    [['ben@example.com', '#general: 1 unread\n\nhttp://localhost/#/acme']],
  )
})

test('erasing a user cancels their open reply and digest', async (t) => {
  const { cluster, room, anna, ben } = await acme(t)
  await ben.perform('post', ['#general', '@bot why?'])
  await anna.perform('post', ['#general', 'hello'])
  await room.perform('digest')
  assert.deepEqual([cluster.effects('reply').length, cluster.effects('digest').length], [1, 1])
  await room.perform('erase', [callerOf('ben')])
  assert.deepEqual(cluster.effects(), [])
  await cluster.advance(1000)
  assert.doesNotMatch(JSON.stringify(await room.state()), /why|ben/)
})

test('the digest of the largest workspace fits into one call', async (t) => {
  const state = structuredClone(app.rooms.workspace.initialState)
  for (let n = 2; n < 50; n++) state.channels[`#${String(n).padEnd(30, '设')}`] = []
  for (const ids of Object.values(state.channels)) ids.push(...Array(1000).fill(0))
  for (let n = 0; n < 200; n++) {
    const email = `${n}@example.com`.padStart(254, 'a')
    const user = callerOf(crypto.randomUUID())
    state.members[user] = { name: 'a', email, role: 'owner', joinedAt: n, read: {} }
    state.posts[user] = []
  }
  const { version } = app.rooms.workspace
  const cluster = await start(APP, { rooms: { 'workspace/acme': { version, state } } })
  t.after(cluster.close)
  await cluster.room('workspace/acme').perform('digest')
  const { members } = await cluster.room('workspace/acme').state()
  assert.equal(Object.values(members).filter(({ digestEffect }) => digestEffect).length, 200)
})

test('the bot has a daily limit, which a payment raises for 30 days', async (t) => {
  const { cluster, room, ben } = await acme(t)
  const ask = () => ben.perform('post', ['#general', '@bot why?'])
  for (let n = 0; n < 10; n++) await ask()
  await assert.rejects(ask(), /10 questions a day/)
  const [first, second] = cluster.effects('reply').toSorted((a, b) => a.args.id - b.args.id)
  await first.answer('Because.')
  await second.fail('no credit')
  assert.deepEqual(
    (await ben.query('page', ['#general', 0]))
      .slice(1, 6)
      .map(({ kind, text }) => `${kind} ${text.slice(0, 11)}`),
    ['bot Because.', 'user @bot why?', 'bot I could not', 'user @bot why?', 'pending '],
  )
  for (const _ of ['delivered', 'repeated'])
    await room.perform('paid', ['cs_1', (await ben.query('summary')).id])
  await ask()
  assert.equal((await ben.query('settings')).proUntil, cluster.now() + 30 * DAY)
})

test('a new workspace gives an account no more free questions', async (t) => {
  const { cluster, anna } = await acme(t)
  for (let n = 0; n < 10; n++) await anna.perform('post', ['#general', '@bot why?'])
  const other = anna.room('workspace/other')
  await other.perform('create', ['Other'])
  await assert.rejects(other.perform('post', ['#general', '@bot why?']), /On the free plan, I answer 10/)
  assert.deepEqual([cluster.effects('reply').length, await other.query('page', ['#general', 0])], [10, []])
})

test('a channel has its name in any alphabet, or is refused', async (t) => {
  const { anna } = await acme(t)
  const add = (typed) => anna.perform('addChannel', [channelNameOf(typed)])
  for (const typed of ['größe', ' #Road Map', 'हिन्दी', '设计']) await add(typed)
  for (const typed of ['c++', 'a/b', '~search', 'x', `ab${'\u0332'.repeat(9)}`])
    await assert.rejects(add(typed), { message: /^A channel’s name has/ })
  await assert.rejects(add('GRÖßE'.normalize('NFD')), /exists/)
  assert.deepEqual(
    (await anna.query('summary')).channels.slice(2).map(({ channel }) => channel),
    ['#größe', '#road-map', '#हिन्दी', '#设计'],
  )
  assert.equal(slugOf('Größe & Café'), 'grosse-cafe')
})

test('a member can flood no channel', async (t) => {
  const { cluster, anna, ben } = await acme(t)
  for (let n = 0; n < POSTS_A_MINUTE; n++)
    await ben.perform('post', ['#general', `a${'\u0001'.repeat(3999)}`])
  await assert.rejects(ben.perform('post', ['#general', 'more']), /30 messages a minute/)
  await anna.perform('post', ['#general', 'stop that'])
  await cluster.advance(60_000)
  await ben.perform('post', ['#general', 'sorry'])
  assert.equal((await anna.query('page', ['#general', 0]))[0].text, 'a')
})

test('a long history can be paged, searched and erased', async (t) => {
  const { cluster, room, anna, ben, close } = await acme(t, { server })
  await anna.perform('post', ['#general', 'the needle'])
  for (let first = 0; first < 450; first += POSTS_A_MINUTE) {
    await Promise.all(
      Array.from({ length: POSTS_A_MINUTE }, (_, n) =>
        ben.perform('post', ['#general', `secret ${first + n}`]),
      ),
    )
    await cluster.advance(60_000)
  }
  assert.deepEqual((await anna.query('summary')).channels[0], {
    channel: '#general',
    count: 451,
    unread: 450,
  })
  assert.deepEqual(
    (await anna.query('page', ['#general', 9])).map(({ text }) => text),
    ['secret 449'],
  )
  const { found, next } = await anna.query('search', ['SECRET'])
  assert.deepEqual(
    [found.length, (await anna.query('search', ['secret', next])).found[0].text],
    [20, 'secret 429'],
  )

  // A workspace that the user has left is erased, too.
  await ben.perform('remove', [callerOf('ben')])
  await close('ben')
  await cluster.advance(1000)
  assert.doesNotMatch(JSON.stringify(await room.state()), /secret|ben/)
  assert.equal((await anna.query('search', ['needle'])).found.length, 1)
  await anna.perform('post', ['#general', '@bot who is left?'])
  await close('anna')
  await cluster.advance(DAY + 5000)
  assert.deepEqual(cluster.rooms(), [])
})

test('the token of a deleted account cannot join a workspace', async (t) => {
  const { anna, eve, invite, close } = await acme(t, { server })
  await close('eve')
  await assert.rejects(eve.perform('join', [await invite('member')]), /account is deleted/)
  assert.deepEqual(
    (await anna.query('members')).map(({ name }) => name),
    ['anna', 'ben'],
  )
})

test('an account joins a limited number of workspaces, and can return to those', async (t) => {
  const { cluster, ben, invite } = await acme(t)
  for (let n = 1; n < WORKSPACES_MAX; n++) await ben.room(`workspace/w${n}`).perform('create', ['More'])
  await ben.perform('remove', [callerOf('ben')])
  await assert.rejects(ben.room('workspace/last').perform('create', ['Last']), /100 workspaces/)
  assert.ok(!cluster.rooms().includes('workspace/last'))
  await ben.perform('join', [await invite('member')])
  // A workspace ends with its last member, and then no longer counts.
  await ben.room('workspace/w1').perform('remove', [callerOf('ben')])
  await cluster.advance(1000)
  await ben.room('workspace/last').perform('create', ['Last'])
  assert.equal((await ben.query('myWorkspaces')).length, WORKSPACES_MAX)
})

const memberOf = (name, role) => ({ name, email: `${name}@example.com`, role, joinedAt: 1, read: {} })
const oldAccount = (isMember, count) => ({
  version: 2,
  state: { workspaces: [{ slug: 'acme', isMember }], closedUntil: null, questions: { day: 0, count } },
})

test('the rooms of the previous version keep their members, limits and erasures', async (t) => {
  const [anna, ben, eve] = ['anna', 'ben', 'eve'].map(callerOf)
  // Ben has never posted, and Eve has left.
  const state = {
    ...app.rooms.workspace.initialState,
    slug: 'acme',
    members: { [anna]: memberOf('anna', 'owner'), [ben]: memberOf('ben', 'member') },
    messages: [
      { id: 0, channel: '#general', time: 0, kind: 'user', name: 'eve', text: 'secret', image: null },
    ],
    channels: { '#general': [0] },
    posts: { [eve]: [0] },
  }
  const rooms = {
    'workspace/acme': { version: 4, state },
    [accountRoom(anna)]: oldAccount(true, 10),
    [accountRoom(ben)]: oldAccount(true, 0),
    [accountRoom(eve)]: oldAccount(false, 0),
  }
  // `start` warns that the accounts lose their lists.
  t.mock.method(console, 'warn', () => {})
  const cluster = await start(APP, { server, rooms, time: 3 * HOUR })
  t.after(cluster.close)
  const room = cluster.room('workspace/acme')
  assert.deepEqual(await room.as(ben).query('myWorkspaces'), [{ slug: 'acme', isMember: 1 }])
  await assert.rejects(room.as(anna).perform('post', ['#general', '@bot why?']), /I answer 10/)
  for (const user of [ben, eve]) await cluster.room(accountRoom(user)).perform('close')
  await cluster.advance(1000)
  assert.doesNotMatch(JSON.stringify(await room.state()), /app:ben|app:eve|secret/)
})

test('an image is removed if it is not sent, or with its account', async (t) => {
  const { cluster, anna, ben, eve, close } = await acme(t, { server })
  const [sent] = await Promise.all([ben, ben].map(async (user) => (await (await upload(user)).json()).id))
  await assert.rejects(anna.perform('post', ['#general', '', sent]), /Upload the image again/)
  await ben.perform('post', ['#general', '', sent])
  const { id: unwanted } = await (await upload(ben)).json()
  await anna.perform('discard', [unwanted])
  assert.equal(storedFiles().length, 3)
  for (const image of [unwanted, sent]) await ben.perform('discard', [image])
  await cluster.advance(0)
  assert.equal(storedFiles().length, 2)
  t.mock.method(console, 'error', () => {})
  const body = new ReadableStream({
    pull: (controller) =>
      new Promise(setImmediate).then(() => controller.error(new Error('the client has left'))),
  })
  await assert.rejects(
    ben.fetch('/api/files/acme', {
      method: 'POST',
      body,
      duplex: 'half',
      headers: { 'content-type': 'image/png', 'content-length': '5000' },
    }),
  )
  assert.equal((await cluster.room('workspace/acme').state()).fileBytes, 12)
  await cluster.advance(DAY)
  assert.deepEqual(storedFiles(), [sent])
  assert.equal(await (await anna.fetch(`/api/files/acme/${sent}`)).text(), 'pixels')
  assert.equal((await eve.fetch(`/api/files/acme/${sent}`)).status, 403)
  await close('ben')
  await cluster.advance(1000)
  assert.deepEqual(storedFiles(), [])
})

/** Starts the application with the real time, which better-auth reads. */
async function withAccounts(t) {
  const cluster = await start(APP, { server, time: Date.now() })
  t.after(cluster.close)
  const post = (route, body, cookie = '') =>
    cluster.fetch(`/api/auth/${route}`, {
      method: 'POST',
      body: JSON.stringify({ password: 'correct horse', ...body }),
      headers: { 'content-type': 'application/json', origin: 'http://localhost', cookie },
    })
  const { adapter } = await auth.of(cluster).$context
  return { cluster, post, adapter, rows: (model) => adapter.findMany({ model }) }
}

test('better-auth keeps names unique, ends sessions, and deletes all of an account', async (t) => {
  const { cluster, post, adapter, rows } = await withAccounts(t)
  const rivals = await Promise.all(
    ['José', 'jose', 'bót'].map((name, n) => post('sign-up/email', { name, email: `${n}@example.com` })),
  )
  assert.deepEqual([rivals[2].status, (await rows('user')).length], [400, 1])
  const [{ email }] = await rows('user')
  const linksTo = () => mails.filter(({ to }) => to === email).map(({ text }) => text.match(/^http.*/m)[0])
  const choose = async (link, newPassword) => {
    const token = new URL((await cluster.fetch(link)).headers.get('location')).searchParams.get('token')
    return (await post('reset-password', { token: token ?? '', newPassword })).status
  }
  // The password of the sign-up never works, because a stranger may have chosen it.
  assert.equal((await post('sign-in/email', { email })).status, 403)
  assert.equal(
    (await post('request-password-reset', { email, redirectTo: 'https://other.example' })).status,
    403,
  )
  for (const status of [200, 200, 200, 429])
    assert.equal(
      (await post('request-password-reset', { email, redirectTo: 'http://localhost/' })).status,
      status,
    )
  assert.equal(linksTo().length, 3)
  assert.deepEqual(
    [await choose(linksTo()[1], 'first horse'), await choose(linksTo()[0], 'stale horse')],
    [200, 400],
  )
  assert.equal((await post('sign-in/email', { email })).status, 401)
  assert.equal((await post('sign-in/email', { email, password: 'first horse' })).status, 200)
  assert.equal((await rows('session')).length, 1)
  for (const address of [email, 'new@example.com'])
    assert.equal((await post('sign-up/email', { name: 'JOSE', email: address })).status, 400)
  assert.equal((await post('sign-up/email', { name: 'Zoë', email: 'unconfirmed@example.com' })).status, 200)
  assert.equal(
    (await post('sign-up/email', { name: 'big', email: 'big@example.com', image: 'x'.repeat(10_000) }))
      .status,
    400,
  )
  // A sign-up removes the accounts that were not confirmed within a day.
  await adapter.updateMany({ model: 'user', where: [], update: { confirmBy: new Date(Date.now() - 1) } })
  assert.equal((await post('sign-up/email', { name: 'zora', email: 'zoe@example.com' })).status, 200)
  assert.deepEqual(
    [(await rows('user')).map((user) => user.email).toSorted(), (await rows('account')).length],
    [[email, 'zoe@example.com'], 2],
  )
  await adapter.delete({ model: 'user', where: [{ field: 'name', value: 'zora' }] })
  await cluster.advance(9 * DAY)
  assert.deepEqual([await rows('session'), (await rows('user')).length], [[], 1])

  await post('sign-in/email', { email, password: 'first horse' })
  await post('request-password-reset', { email, redirectTo: 'http://localhost/' })
  assert.equal(await choose(linksTo()[3], 'another horse'), 200)
  assert.deepEqual(await rows('session'), [])

  assert.equal((await post('sign-in/email', { email })).status, 401)
  const cookie = (await post('sign-in/email', { email, password: 'another horse' })).headers
    .getSetCookie()[0]
    .split(';')[0]
  assert.equal((await post('delete-user', { password: undefined }, cookie)).status, 400)
  assert.equal((await post('delete-user', { password: 'another horse' }, cookie)).status, 200)
  await cluster.advance(9 * DAY)
  assert.deepEqual(cluster.rooms(), [])
})

test('a second sign-up corrects the address or the name of the first', async (t) => {
  const { post, rows } = await withAccounts(t)
  async function signUp(name, email) {
    assert.equal((await post('sign-up/email', { name, email })).status, 200)
    const users = await rows('user')
    assert.deepEqual(
      users.map((user) => [user.name, user.email]),
      [[name, email]],
    )
    await post('request-password-reset', { email })
    return mails.at(-1).text.match(/reset-password\/(\w+)/)[1]
  }
  const choose = async (token) => (await post('reset-password', { token, newPassword: 'first horse' })).status
  const strangers = await signUp('dora', 'dora@exmaple.example')
  await signUp('dora', 'dora@example.com')
  const own = await signUp('Dorothy', 'dora@example.com')
  await signUp('Dorothy', 'dora@example.com')
  // The limit belongs to the address, and not to one of its accounts.
  assert.equal((await post('request-password-reset', { email: 'DORA@example.com' })).status, 429)
  // A sign-up that could get no mail leaves the last link valid.
  assert.equal((await post('sign-up/email', { name: 'Dot', email: 'dora@example.com' })).status, 429)
  assert.deepEqual([await choose(strangers), await choose(own)], [400, 200])
})
