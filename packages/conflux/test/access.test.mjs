// Tests the access table of `conflux/testing`, in scripts and inside Node, with the example of docs/guide/testing.md and planted leaks.
import assert from 'node:assert/strict'
import path from 'node:path'
import { describe, test } from 'node:test'
import { start } from 'conflux/testing'
import { load } from './chat.mjs'
import { Programs, blockOf, manualPage } from './programs.mjs'

const section = manualPage('guide/testing.md').split('## Who can see and do what\n')[1]
const CLUB = blockOf(section, 'js')

/** A container with kinds, an internal method, a select, a time limit and a removal. */
const OFFICE = `
const requireRole = ({ state, caller, reject }, ...roles) => roles.includes(state.roles[caller]) || reject('no')
const office = {
  initialState: { roles: {}, jobs: {}, door: null },
  internal: { appoint: (_, user, role) => ({ roles: { [user]: role } }) },
  methods: {
    assign(call, user) {
      requireRole(call, 'boss')
      return { jobs: { [call.uuid()]: { user } }, door: call.time + 1000 }
    },
    enter: (call) => (call.time < call.state.door ? { door: null } : call.reject('closed')),
  },
  reduce: (state, { roles, jobs, door }) => ({ roles: { ...state.roles, ...roles }, jobs: { ...state.jobs, ...jobs }, door: door ?? null }),
  tables: { jobs: { from: 'jobs.$id', columns: { user: 'text' } } },
  selects: {
    mine: { sql: 'select id from jobs where user = :caller', params: (viewer) => requireRole(viewer, 'boss', 'worker') && {} },
    monthly: { sql: 'select id from jobs where user = :month', params: (_, month = '') => ({ month }) },
  },
  views: {
    board(viewer) {
      requireRole(viewer, 'boss', 'worker')
      const isBoss = viewer.state.roles[viewer.caller] === 'boss'
      const jobs = Object.values(viewer.state.jobs).filter(({ user }) => isBoss || user === viewer.caller)
      return { me: viewer.caller, jobs, 'oauth2-key': isBoss ? 'secret' : '***' }
    },
    duties: ({ state, caller }) => (state.roles[caller] ? Object.values(state.jobs).filter(({ user }) => user === caller) : []),
    roleOf: ({ state, caller, reject }, user) => (user === caller || state.roles[caller] === 'boss' ? state.roles[user] : reject('no')) },
}
export const rooms = { office }`

const fileOf = (t, source) => path.join(new Programs(t, { 'app.js': source }).directory, 'app.js')

async function playClub(site) {
  const anna = site.room('chess').as('anna')
  const ben = site.room('chess').as('ben')
  await anna.perform('found')
  await anna.perform('admit', ['ben'])
  await ben.query('summary')
}

async function playOffice(site) {
  const office = site.room('office/1')
  const roles = Object.entries({ anna: 'boss', ben: 'worker', cleo: 'worker' })
  for (const pair of roles) await office.perform('appoint', pair)
  const [anna, ben] = roles.map(([user]) => office.as(user))
  for (const user of ['ben', 'ben', 'cleo']) await anna.perform('assign', [user])
  for (const view of ['mine', 'board', 'duties']) await ben.query(view)
  for (const user of ['anna', 'ben']) await anna.query('roleOf', [user])
  await site.advance(1000)
  await assert.rejects(ben.perform('enter'), /closed/)
  await office.perform('appoint', ['ben', null])
}

test('the example of the guide passes', async (t) => {
  const programs = new Programs(t, { 'club.js': CLUB, 'club.test.mjs': blockOf(section, 'js', 1) })
  programs.link('conflux')
  const env = { NODE_TEST_CONTEXT: undefined }
  const program = programs.start(['--test', '--test-reporter=tap'], { program: process.execPath, env })
  assert.equal(await program.ended, 0, program.log)
  assert.match(program.log, /pass 1/)
})

for (const [form, formOf] of Object.entries({
  'as a script': fileOf,
  'inside Node': (_, text) => load(text),
})) {
  async function played(t, source, play, options = { access: true }) {
    const site = await start(await formOf(t, source), options)
    t.after(site.close)
    await play(site)
    return site
  }

  describe(form, () => {
    test('the notes count rows and arguments, and the trials follow the clock', async (t) => {
      const site = await played(t, OFFICE, playOffice)
      assert.deepEqual((await site.access()).split('\n'), [
        'office/1 assign()  anna',
        'office/1 board     anna, ben (2 rows of jobs, later refused), cleo (1 row of jobs); they differ in jobs, me, oauth2-key',
        'office/1 duties    ben (2 rows, later empty), cleo (1 row)',
        'office/1 mine      ben (2 rows, later refused), cleo (1 row)',
        'office/1 roleOf    anna (later empty), ben (1 of 2, later empty)',
        'untested: office enter(), office monthly',
        'a stranger is told:',
        '  "closed"',
        '  "no"',
      ])
    })

    test('each planted leak changes the table', async (t) => {
      const tableOf = async (...scenario) =>
        (await played(t, ...scenario))
          .access({ open: scenario[1] === playClub ? ['found'] : [] })
          .catch(String)
      const honest = new Set([await tableOf(CLUB, playClub), await tableOf(OFFICE, playOffice)])
      for (const [source, from, to, expected] of [
        [
          CLUB,
          "if (!state.members.includes(caller)) reject('You are not a member.')",
          '',
          /gets through chess summary/,
        ],
        [CLUB, 'caller === state.owner ? state.code : null', 'state.code', /summary +anna ben\n/],
        [CLUB, "'You are not a member.'", '`Ask ${state.owner}.`', /"Ask anna."/],
        [
          OFFICE,
          "requireRole(call, 'boss')",
          "requireRole(call, 'boss', 'worker')",
          /assign\(\) +anna cleo, ben \(later/,
        ],
        [OFFICE, 'isBoss || user', 'true || user', /they differ in me, oauth2-key\n/],
        [OFFICE, "'***'", "'secret'", /they differ in jobs, me\n/],
        [OFFICE, 'state.roles[caller] ? Object', 'true ? Object', /duties +ben \(2 rows\),/],
        [OFFICE, "call.reject('closed')", "call.reject('closed', call.state.roles)", /"closed" \{"anna"/],
        [OFFICE, ' where user = :caller', '', /mine +anna cleo \(3 rows\)/],
      ]) {
        const table = await tableOf(source.replace(from, to), source === CLUB ? playClub : playOffice)
        assert.ok(!honest.has(table), from)
        assert.match(table, expected)
      }
    })

    test('the trials change neither the state nor the random numbers', async (t) => {
      const stateWith = async (access) => {
        const site = await played(t, OFFICE, playOffice, { access })
        if (access) await site.access()
        await site.room('office/1').as('anna').perform('assign', ['anna'])
        return [site.rooms(), await site.room('office/1').state()]
      }
      assert.deepEqual(await stateWith(true), await stateWith(false))
    })

    test('a later user counts as the stranger, and claims tell users apart', async (t) => {
      const site = await played(t, CLUB, playClub)
      site.as('late')
      site.as('anna', { role: 'admin' })
      const table = await site.access({ open: ['found'] })
      assert.match(table, /found\(\) +EVERYONE\n/)
      assert.match(table, /admit\(\) +anna anna\{"role":"admin"\}\n/)
    })

    test('a result lets a user through, although nothing changes', async (t) => {
      const source = `export const initialState = { code: 7 }, views = { nothing: () => null }
        export const mutations = { peek: ({ state }) => state.code, idle: () => ({ list: [] }) }`
      const site = await played(t, source, (started) => started.as('anna').perform('peek'))
      await assert.rejects(site.access(), { message: /gets through peek\(\)/ })
      assert.match(await site.access({ open: ['peek'] }), /peek\(\) +EVERYONE\n[^]*untested: idle\(\)/)
    })

    test('a wrong use is an error', async (t) => {
      await assert.rejects((await played(t, CLUB, playClub, {})).access(), /access: true/)
      const site = await played(t, CLUB, playClub)
      await assert.rejects(site.access(), { code: 'failed', message: /gets through chess found\(\)/ })
      await assert.rejects(site.access({ open: ['fund'] }), /"fund", which is not the name/)
      await assert.rejects(site.access({ public: [] }), /not an option/)
    })
  })
}

test('a stranger who has signed in as the users of the test do is tried, too', async (t) => {
  const source = `
    export const initialState = { customers: ['Anna Smith'] }
    export const mutations = { touch() {} }
    export const views = {
      customers: ({ state, caller, reject }) => (caller.startsWith('login:') ? state.customers : reject('Sign in first.')),
    }`
  const programs = new Programs(t, { 'app.js': source })
  const site = await start(path.join(programs.directory, 'app.js'), { access: true })
  t.after(site.close)
  await site.as('login:olga').query('customers')
  await assert.rejects(site.access(), /a stranger or a guest gets through customers[^]*login:olga STRANGER/)
})
