// Lookups, unique values, jobs and the hook through `conflux/testing`, a test's first rooms, and the refusals of a node inside Node.
import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { load } from './chat.mjs'
import { onBothHosts, startOn } from './hosts.mjs'
import { blockOf, manualPage } from './programs.mjs'

const MINUTE = 60_000
const START = Date.UTC(2030, 0, 1)

/** Version 1 of `user` had handles in any case, and the notes that `inbox` has now. */
const MARKET = `
const user = {
  version: 2,
  initialState: { profile: null, following: {}, isBanned: false, isBroken: false },
  migrate: (state) => ({ ...state, profile: state.profile && { ...state.profile, handle: state.profile.handle.toLowerCase() } }),
  invariant: ({ profile }) => profile?.handle !== '' || 'the handle is empty',
  tables: {
    users: { from: '' },
    profiles: {
      from: 'profile',
      columns: { handle: 'text', age: 'integer' },
      indexes: [['age']],
      unique: [{ columns: ['handle'], message: 'That handle is taken.' }],
    },
    follows: { from: 'following.$other', indexes: [['other']] },
  },
  beforeMutation({ state, reject }, name, args) {
    if (state.isBanned) reject('You are banned.', { name, args })
  },
  views: { profile: ({ state }) => state.profile },
  mutations: {
    setProfile({ state }, handle, age = null) { state.profile = { handle, age } },
    follow({ state, count, reject }, other) {
      if (count('follows', { other }) >= 2) reject('That user has enough followers.')
      state.following[other] = true
    },
    swap({ state, read, also }, room) {
      also(room, 'setProfile', [state.profile.handle])
      state.profile.handle = read(room).profile.handle
    },
    buy({ also }, items) { for (const item of items) also('shop/anna', 'reserve', [item]) },
  },
  internalMutations: {
    look: ({ find }, ...lookup) => find(...lookup),
    oldestBelow: ({ find }, age) => find('profiles', { age: { lt: age } }, { desc: true, limit: 1 }),
    set({ state }, fields) { Object.assign(state, fields) },
    listed({ state, room, also, reject }, text) {
      if (state.isBroken) state.missing.field = 1
      if (state.isBanned) reject()
      also(room.replace('user', 'inbox'), 'adopt', [[text]])
    },
    moveNotes({ state, room, also, cancel }) {
      if (state.notes) also(room.replace('user', 'inbox'), 'adopt', [state.notes])
      delete state.notes
      cancel('digest')
    },
  },
}
const inbox = {
  initialState: { notes: [] },
  internalMutations: { adopt({ state }, notes) { state.notes.push(...notes) } },
}
const shop = {
  initialState: { stock: { bike: 1, lamp: 2 }, announced: null },
  views: { stock: ({ state }) => state.stock },
  mutations: {
    announce: ({ each }, text) => each('follows', { other: 'anna' }, 'listed', [text], { done: 'announced' }),
    stop({ cancel }, id) { cancel(id) },
  },
  internalMutations: {
    reserve({ state, reject }, item) { if (--state.stock[item] < 0) reject('That is sold.') },
    announced({ state }, counts, text) { state.announced = { ...counts, text } },
  },
}
export const rooms = { user, inbox, shop }
`

/** Returns the rooms of users, each with these fields in the state of a version. */
function usersOf(version, users) {
  const empty = { profile: null, following: {}, isBanned: false, isBroken: false }
  const roomOf = ([name, { timers, ...fields }]) => [
    `user/${name}`,
    { version, state: { ...empty, ...fields }, timers },
  ]
  return Object.fromEntries(Object.entries(users).map(roomOf))
}

const named = (handle) => ({ profile: { handle } })

const digest = (time) => ({ digest: { time, mutation: 'moveNotes' } })

async function market(t, rooms) {
  const site = await startOn(t, 'script', MARKET, [], { rooms })
  const notesOf = async (name) => (await site.room(`inbox/${name}`).state()).notes
  return { site, notesOf, user: (name) => site.room(`user/${name}`).as(name) }
}

describe('in a script', () => {
  test('lookups see the rows of all rooms', async (t) => {
    const { site, user } = await market(t)
    for (const [name, age] of Object.entries({ anna: 30, ben: 20, cleo: 40 }))
      await user(name).perform('setProfile', [name, age])
    const look = (...lookup) => site.room('user/anna').perform('look', lookup)
    assert.deepEqual(await look('profiles', { handle: 'ben' }), [
      { room: 'user/ben', handle: 'ben', age: 20 },
    ])
    const oldest = await site.room('user/anna').perform('oldestBelow', [40])
    assert.deepEqual(oldest, [{ room: 'user/anna', handle: 'anna', age: 30 }])
    await assert.rejects(look('profiles', { age: 20, handle: 'ben' }), {
      code: 'failed',
      message: /no index/,
    })

    await user('ben').perform('follow', ['anna'])
    await user('cleo').perform('follow', ['anna'])
    await assert.rejects(user('dora').perform('follow', ['anna']), { message: /enough followers/ })
  })

  test('a unique value has one owner, and can be swapped', async (t) => {
    const { site, user } = await market(t)
    await user('anna').perform('setProfile', ['sun'])
    await user('ben').perform('setProfile', ['moon'])
    await assert.rejects(user('ben').perform('setProfile', ['sun']), {
      code: 'rejected',
      message: 'That handle is taken.',
    })
    await user('anna').perform('swap', ['user/ben'])
    assert.deepEqual(await site.sql('select room, handle from profiles order by room'), [
      { room: 'user/anna', handle: 'moon' },
      { room: 'user/ben', handle: 'sun' },
    ])
  })

  test('several mutations in one room succeed together or not at all', async (t) => {
    const { user } = await market(t)
    const stock = () => user('ben').room('shop/anna').query('stock')
    await assert.rejects(user('ben').perform('buy', [['lamp', 'bike', 'bike']]), { message: 'That is sold.' })
    assert.deepEqual(await stock(), { bike: 1, lamp: 2 })
    await user('ben').perform('buy', [['lamp', 'bike', 'lamp']])
    assert.deepEqual(await stock(), { bike: 0, lamp: 0 })
  })

  test('the hook guards the public mutations that have a caller', async (t) => {
    const { site, user } = await market(
      t,
      usersOf(2, { anna: named('sun'), ben: { ...named('moon'), isBanned: true } }),
    )
    await assert.rejects(user('ben').perform('follow', ['anna']), {
      data: { name: 'follow', args: ['anna'] },
    })
    await assert.rejects(user('anna').perform('swap', ['user/ben']), { message: 'You are banned.' })
    await site.room('user/ben').perform('follow', ['anna'])
  })

  const following = { anna: true }

  test('a job has ended when its call resolves', async (t) => {
    const { site, notesOf } = await market(
      t,
      usersOf(2, { ben: { following }, cleo: { following, isBanned: true }, dora: {} }),
    )
    const shop = site.room('shop/anna')
    await shop.as('anna').perform('announce', ['bike'])
    assert.deepEqual(await Promise.all(['ben', 'cleo', 'dora'].map(notesOf)), [['bike'], [], []])
    assert.deepEqual((await shop.state()).announced, { rooms: 1, rejected: 1, text: 'bike' })
    assert.deepEqual(site.jobs(), [])
  })

  test('a room that a job sets aside fails the step, and is tried again', async (t) => {
    const { site, notesOf } = await market(
      t,
      usersOf(2, { ben: { following, isBroken: true }, cleo: { following } }),
    )
    const shop = site.room('shop/anna')
    await assert.rejects(shop.perform('announce', ['bike']), { code: 'failed', message: /job of listed/ })
    const [{ room, rooms, aside, failure }] = site.jobs()
    assert.deepEqual({ room, rooms, aside }, { room: 'shop/anna', rooms: 1, aside: 1 })
    assert.match(failure, /TypeError/)

    await site.room('user/ben').perform('set', [{ isBroken: false }])
    await site.advance(MINUTE)
    assert.deepEqual([site.jobs(), await notesOf('ben')], [[], ['bike']])
    assert.deepEqual((await shop.state()).announced, { rooms: 2, rejected: 0, text: 'bike' })
  })

  test('a cancelled job is no longer open', async (t) => {
    const { site } = await market(t, usersOf(2, { ben: { following, isBroken: true } }))
    const shop = site.room('shop/anna')
    await assert.rejects(shop.perform('announce', ['bike']), { code: 'failed' })
    await shop.perform('stop', [site.jobs()[0].id])
    assert.deepEqual([site.jobs(), (await shop.state()).announced], [[], null])
  })

  test('old rooms are migrated, and a backfill splits their kind', async (t) => {
    const { site, notesOf } = await market(
      t,
      usersOf(1, {
        anna: { profile: { handle: 'Anna' }, notes: ['a'], timers: digest(START - 1) },
        ben: { notes: ['b'], timers: digest(new Date(START + MINUTE)) },
        cleo: { notes: ['c'] },
      }),
    )
    const notes = () => Promise.all(['anna', 'ben', 'cleo'].map(notesOf))
    assert.equal((await site.room('user/anna').state()).profile.handle, 'anna')
    assert.deepEqual(await notes(), [['a'], [], []])
    await site.advance(MINUTE)
    assert.deepEqual(await notes(), [['a'], ['b'], []])

    const { rooms, rejected } = await site.room('shop/anna').each('users', {}, 'moveNotes')
    assert.deepEqual([rooms, rejected, await notes()], [3, 0, [['a'], ['b'], ['c']]])
    await assert.rejects(
      site.room('shop/anna').each('follows', { other: undefined }, 'moveNotes'),
      /undefined/,
    )
  })

  test('the example of the reference moves the notes', async (t) => {
    const example = blockOf(manualPage('reference/testing.md'), 'js')
    const { run } = await load(`export async function run(start) { ${example} return { site, rooms } }`)
    const { site, rooms } = await run((_, options) => startOn(t, 'script', MARKET, [], options))
    assert.deepEqual([rooms, (await site.room('inbox/anna').state()).notes], [1, ['Welcome!']])
  })

  test('first rooms that a deploy would refuse fail the start', async (t) => {
    const timers = { old: { time: START, mutation: 'gone' } }
    for (const [rooms, message] of [
      [usersOf(1, { anna: named('Sun'), ben: named('sun') }), /user\/anna.*user\/ben|user\/ben.*user\/anna/s],
      [usersOf(1, { anna: named('') }), /user\/anna.*the handle is empty/],
      [usersOf(3, { anna: {} }), /it has version 3/],
      [usersOf(1, { anna: { timers } }), /the mutation "gone"/],
    ])
      await assert.rejects(market(t, rooms), { code: 'invalid', message })
  })
})

const COUNTER = `
export const rooms = true
export const initialState = { n: 0 }
export const mutations = {
  add({ state }) { state.n += 1 },
  use: (call, name) => call[name]('counters', {}, 'add'),
  twice({ also }) { also('b', 'add'); also('b', 'add') },
}
export const ended = ({ n }) => n === 9
`

onBothHosts((host) => {
  test('a test begins with rooms and their timers', async (t) => {
    const timers = { later: { time: START + MINUTE, mutation: 'add' } }
    const site = await startOn(t, host, COUNTER, [], {
      rooms: { a: { version: 1, state: { n: 5 }, timers } },
    })
    assert.deepEqual([site.rooms(), (await site.room('a').state()).n], [['a'], 5])
    await site.advance(MINUTE)
    assert.equal((await site.room('a').state()).n, 6)
  })

  test('first rooms need a container with rooms', async (t) => {
    const rooms = { a: { version: 1, state: { n: 5 } } }
    const source = 'export const initialState = { n: 0 }, mutations = { add() {} }'
    await assert.rejects(startOn(t, host, source, [], { rooms }), { code: 'invalid', message: /no rooms/ })
  })
})

test('a mistake in the first rooms is named before a node starts', async (t) => {
  for (const [a, message] of [
    [{ n: 5 }, /"n" is not an option of rooms\.a/],
    [{ state: {} }, /"rooms\.a\.version" is undefined/],
    [{ version: 1 }, /"rooms\.a\.state" is required/],
    [{ version: 1, state: { n: NaN } }, /NaN/],
    [{ version: 1, state: {}, timers: { x: { time: 'soon', mutation: 'add' } } }, /timers\.x\.time/],
  ])
    await assert.rejects(startOn(t, 'script', COUNTER, [], { rooms: { a } }), { message })
})

describe('inside Node', () => {
  const message = /does not work inside Node: run the container as a script/

  test('a call that needs a script fails', async (t) => {
    const site = await startOn(t, 'Node', COUNTER)
    for (const name of ['find', 'count', 'each'])
      await assert.rejects(site.room('a').perform('use', [name]), { code: 'failed', message })
    await assert.rejects(site.room('a').perform('twice'), { code: 'failed', message })
    await assert.rejects(site.room('a').each('counters', {}, 'add'), { code: 'invalid', message })
    await assert.rejects(site.room('a').edit([]), { message: /only in the test of a script/ })
    assert.deepEqual(site.rooms(), [])
  })

  test('a container with a hook or a unique value does not load', async (t) => {
    const unique = "{ from: '', columns: { n: 'integer' }, unique: [{ columns: ['n'], message: 'Taken.' }] }"
    const kind = 'initialState: {}, mutations: { add() {} }'
    for (const source of [
      `${COUNTER} export function beforeMutation() {}`,
      `${COUNTER} export const tables = { counters: ${unique} }`,
      `export const rooms = { a: { ${kind}, beforeMutation() {} } }`,
      `export const rooms = { a: { ${kind}, tables: { counters: ${unique} } } }`,
      `export const rooms = { a: { ${kind} } }; export function beforeMutation() {}`,
    ])
      await assert.rejects(startOn(t, 'Node', source), { message })
  })

  test('an imported job is reported', async (t) => {
    const job = { table: 'counters', where: {}, mutation: 'add', args: [] }
    const jobs = { backfill: { ...job, cursor: null, rooms: 0, rejected: 0, aside: {} } }
    const $conflux = { timers: {}, order: [], failures: {}, effects: {}, effectCount: 0, jobs }
    const rooms = { a: { version: 1, state: { n: 9, $conflux } } }
    await assert.rejects(startOn(t, 'Node', COUNTER, [], { rooms }), { code: 'failed', message })
  })
})
