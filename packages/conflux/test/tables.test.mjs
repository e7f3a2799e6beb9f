// Tests tables and selects in scripts and inside Node, with the examples of docs/guide/rooms.md and tables.md, and against a plain model.
import assert from 'node:assert/strict'
import fs from 'node:fs'
import path from 'node:path'
import { describe, test } from 'node:test'
import conflux from 'conflux'
import { freePort, start } from 'conflux/testing'
import { load } from './chat.mjs'
import { Programs, blockOf, manualPage } from './programs.mjs'

const page = manualPage('guide/tables.md')
const introduction = manualPage('guide/rooms.md').split('## Lists and search over all rooms\n')[1]
const CONTAINER = `${blockOf(introduction, 'js')}${blockOf(introduction, 'js', 1)}
Object.assign(selects, { ${blockOf(page, 'js')} })
`

/** The guide's container, with its other statements as further selects. */
const GUIDE = `${CONTAINER}
Object.assign(selects, { ${blockOf(page, 'js', 2)} everywhere: { sql: \`${blockOf(page, 'sql', 2)}\`, rooms: 'all', params: (_, text) => ({ text }) } })
selects.marked = { sql: \`${blockOf(page, 'sql', 3)}\`, params: (_, text) => ({ text }) }`

/** A container without rooms whose state a call can set at any path. */
const ANY = `
export const initialState = { lists: {}, name: null }
export const methods = { set: (_, path, value) => ({ path, value }), remove: (_, path) => ({ path }) }
export function reduce(state, { path, value }) {
  const [parent, key] = [path.slice(0, -1).reduce((at, part) => at?.[part], state), path.at(-1)]
  if (typeof parent !== 'object' || parent === null) return
  if (!Array.isArray(parent)) value === undefined ? delete parent[key] : parent[key] = value
  else if (typeof key === 'number') value === undefined ? parent.splice(key, 1) : parent.splice(key, key % 2, value)
}
export const tables = {
  items: { from: 'lists.$list.$position', columns: { position: 'integer', n: 'real', done: 'boolean', tags: 'json', value: 'text' } },
  whole: { from: '', columns: { name: 'text' } },
}`

/** Selects that a request without a room may and may not run. */
const ROOMLESS = `
const ofAll = (sql, params = () => ({})) => ({ sql, params, rooms: 'all' })
const list = {
  initialState: { owners: [] },
  methods: { add: ({ caller }) => caller },
  reduce: (state, owner) => ({ owners: [...state.owners, owner] }),
  tables: { owners: { from: 'owners.$position', columns: { value: 'text' } } },
  views: { view: () => 1 },
  selects: {
    mine: ofAll('select room from owners where value = :caller order by room'),
    ofOther: ofAll('select :rooms as n', ({ read }, room) => ({ rooms: read(room).owners.length })),
    own: { sql: 'select value from owners', public: true },
    beside: ofAll('select room from owners where room <> :room'),
    byState: ofAll('select :n as n', ({ state }) => ({ n: state.owners.length })),
    byName: ofAll('select :name as name', ({ room }) => ({ name: room })),
    caught: ofAll('select 1 as n', (viewer) => { try { viewer.state } catch {} return {} }),
    twice: ofAll('select 1'),
    shadowed: ofAll('select 1'),
  },
}
const first = { initialState: 0, methods: { go: () => 1 }, reduce: () => 1, views: { shadowed: () => 1 }, selects: { twice: ofAll('select 2') } }
export const rooms = { first, list }`

const withSelect = (select) => `${ANY}\nexport const selects = { it: ${select} }`
const withTable = (table) => ANY.replace('whole: {', `it: ${table}, whole: {`)

const fileOf = (t, source) => path.join(new Programs(t, { 'app.js': source }).directory, 'app.js')

/** Returns the rows of `items`, as the reference describes them. */
const itemsOf = ({ lists }) =>
  Object.entries(lists)
    .flatMap(([list, items]) =>
      Object.entries(typeof items === 'object' ? (items ?? {}) : {})
        .filter(([, item]) => item !== null)
        .map(([position, item]) => {
          const isObject = typeof item === 'object' && !Array.isArray(item)
          const { n = null, done = null, tags = null } = isObject ? item : {}
          return JSON.stringify([
            list,
            position,
            n,
            done,
            tags,
            isObject ? null : typeof item === 'string' ? item : JSON.stringify(item),
          ])
        }),
    )
    .toSorted()

async function started(t, formOf, source) {
  const site = await start(await formOf(t, source))
  t.after(site.close)
  return site
}

const ids = async (user, name, ...args) => (await user.query(name, args)).map(({ id }) => id)

for (const [form, formOf] of Object.entries({
  'as a script': fileOf,
  'inside Node': (_, source) => load(source),
}))
  describe(form, () => {
    test("the guide's highlight escapes a user's HTML", async (t) => {
      const anna = (await started(t, formOf, GUIDE)).room('web').as('anna')
      await anna.perform('join')
      await anna.perform('add', ['Login <i>now</i> & later'])
      assert.deepEqual(await anna.query('marked', ['login']), [
        { id: 1, title_html: '<mark>Login</mark> &lt;i&gt;now&lt;/i&gt; &amp; later' },
      ])
    })

    test("the guide's selects show each user only the rows of their rooms", async (t) => {
      const site = await started(t, formOf, GUIDE)
      const anna = site.room('web').as('anna')
      const ben = site.room('web/secret').as('ben')
      for (const user of [anna, ben]) await user.perform('join')
      for (let nth = 1; nth <= 10; nth++)
        await anna.perform('add', [nth === 10 ? 'Crème in C++' : `Login page ${nth}`])
      await ben.perform('add', ['Login secrets'])
      assert.deepEqual(await ids(anna, 'board', 'open', { limit: 5, after: { id: 8 } }), [9, 10])
      assert.deepEqual(await ben.query('mine', ['open']), [
        { room: 'web/secret', id: 1, title: 'Login secrets' },
      ])
      assert.deepEqual([await ids(anna, 'filtered', 'ben'), await ids(ben, 'filtered', null)], [[], [1]])
      await assert.rejects(ben.room('web').query('search', ['login']), {
        code: 'rejected',
        message: 'not a member',
      })
      for (const name of ['search', 'everywhere']) {
        assert.deepEqual(
          [await ids(anna, name, 'secr'), await ids(ben, name, 'secr'), await ids(anna, name, 'c++,CREME')],
          [[], [1], [10]],
        )
        for (const syntax of [
          '',
          '"',
          '*',
          'page OR secrets',
          'title: secrets',
          ') OR (secrets',
          '_room',
          'r776562',
          'NEAR(a b)',
          '\0',
          null,
        ]) {
          assert.deepEqual(await ids(anna, name, syntax), [], syntax)
        }
      }
      assert.deepEqual(
        await site.sql("select id from issues_text(words('page', :room))", { room: '["web"]' }),
        [],
      )
      assert.deepEqual(
        await site.sql('select count(*) as n from issues where assignee = :user', { user: 'anna' }),
        [{ n: 10 }],
      )
    })

    test('a select over all rooms needs a room only if it uses one', async (t) => {
      const site = await started(t, formOf, ROOMLESS)
      const anna = site.as('anna')
      for (const room of ['list/a', 'list/b']) await anna.room(room).perform('add')
      assert.deepEqual(await anna.query('mine'), [{ room: 'list/a' }, { room: 'list/b' }])
      assert.deepEqual(await site.as('ben').query('mine'), [])
      assert.deepEqual(await anna.query('ofOther', ['list/a']), [{ n: 1 }])
      for (const name of ['own', 'beside', 'twice', 'shadowed', 'view', 'unknown'])
        await assert.rejects(anna.query(name), { code: 'invalid', message: /so name one/ }, name)
      for (const name of ['byState', 'byName', 'caught']) {
        await assert.rejects(anna.query(name), { reason: 'room_required' }, name)
        assert.equal((await anna.room('list/a').query(name)).length, 1)
      }
      await assert.rejects(anna.room('list/\x1f').perform('add'), { code: 'invalid' })
      assert.deepEqual(await site.rooms(), ['list/a', 'list/b'])
    })

    test('the rows equal those of the state after seeded changes', async (t) => {
      const site = await started(t, formOf, ANY)
      let seed = 1
      const pick = (...choices) =>
        choices[Math.floor((seed = (seed * 48_271) % 2_147_483_647) / 7) % choices.length]
      const item = () =>
        pick(
          { n: pick(1, 2.5), done: pick(true, false) },
          { tags: pick(['a'], '7', { b: 1 }) },
          'text',
          7,
          [1],
          null,
        )
      const list = () =>
        pick(
          [],
          Array.from({ length: pick(2, 150) }, item),
          { 1: item(), '01': item(), '1\0x': item(), key: item() },
          null,
          'text',
        )
      for (let step = 0; step < 120; step++) {
        const name = pick('a', 'b', 'length')
        const position = pick(0, 1, 2, 100, 'key')
        const [method, ...args] = pick(
          ['set', ['lists', name], list()],
          ['set', ['lists', name, position], item()],
          ['set', ['lists', name, position], item()],
          ['remove', ['lists', name, position]],
          ['set', ['lists', name, position, 'n'], step],
          ['set', ['name'], `${step}`],
          ['remove', ['lists', pick(name, 'c')]],
        )
        await site.perform(method, args)
        const state = await site.state()
        const rows = await site.sql(
          'select list, cast(position as text) as position, n, done, tags, value from items',
        )
        assert.deepEqual(
          rows.map((row) => JSON.stringify(Object.values(row))).toSorted(),
          itemsOf(state),
          JSON.stringify([step, method, args]),
        )
        assert.deepEqual(await site.sql('select * from whole'), [{ room: '', name: state.name }])
      }
    })

    test("the guide's statements for paging lose no row without a value", async (t) => {
      const source = `
        export const initialState = { tasks: [] }
        export const methods = { fill: (_, tasks) => ({ tasks }) }
        export const reduce = (_, state) => state
        export const tables = { tasks: { from: 'tasks.$id', columns: { id: 'integer', due: 'integer' } } }
        const select = (sql) => ({ sql, params: (_, after) => ({ limit: 2, id: after?.id ?? null, due: after?.due ?? null }) })
        export const selects = { up: select(\`${blockOf(page, 'sql')}\`), down: select(\`${blockOf(page, 'sql', 1)}\`) }`
      const site = await started(t, formOf, source)
      await site.perform('fill', [[{}, { due: 2 }, {}, { due: 1 }, { due: 2 }, {}, { due: 1 }]])
      async function all(name, after = null) {
        const rows = await site.as('anna').query(name, [after])
        return rows.length === 0 ? [] : [...rows.map(({ id }) => id), ...(await all(name, rows.at(-1)))]
      }
      assert.deepEqual(await all('up'), [0, 2, 5, 3, 6, 1, 4])
      assert.deepEqual(await all('down'), [4, 1, 6, 3, 5, 2, 0])
    })

    test('a long id keeps its digits, and names sort as people expect', async (t) => {
      const table = "{ from: 'lists.$id', columns: { id: 'integer', value: 'name' } }"
      const select = "{ sql: 'select id, value from it order by value', public: true }"
      const site = await started(t, formOf, `${withTable(table)}\nexport const selects = { it: ${select} }`)
      await site.perform('set', [['lists'], { 7: 'Zahn', '1161380288898609915': 'Özdemir' }])
      assert.deepEqual(await site.as('anna').query('it'), [
        { id: '1161380288898609915', value: 'Özdemir' },
        { id: 7, value: 'Zahn' },
      ])
    })

    test('a wrong declaration is refused when the code loads', async (t) => {
      for (const [source, message] of [
        [
          withSelect("{ sql: 'select n\\nfrom items where titel = 1', public: true }"),
          /the select "it": no such column: titel, in line 2 of the SQL: from items where/,
        ],
        [withSelect("{ sql: 'select n from items' }"), /needs a function `params`/],
        [withSelect("{ sql: 'select n from items', public: true, room: 'all' }"), /has no option "room"/],
        [withSelect("{ sql: 'delete from _items returning n', public: true }"), /must be a `select`/],
        [
          withSelect('{ sql: "select date(\'now\')", public: true }'),
          /date\('now'\) could have another result/,
        ],
        [withSelect("{ sql: 'select ?', public: true }"), /with a colon and a name/],
        [withSelect("{ sql: 'select n from main.items', public: true }"), /would see other rooms/],
        [
          withTable("{ from: 'a.$b', columns: { c: 'string' } }"),
          /the table "it": the column "c" has the unknown type "string"/,
        ],
        [withTable("{ from: 'a.$b', indexes: [['c']] }"), /an index names "c"/],
      ]) {
        await assert.rejects(async () => (await start(await formOf(t, source))).close(), message)
      }
    })

    test('selects and operators cannot exceed their limits', async (t) => {
      t.mock.method(console, 'error', () => {})
      const endless = 'with recursive up(n) as (select 1 union all select n + 1 from up)'
      const sql = {
        slow: `${endless} select max(n) from up, whole`,
        large: 'select hex(zeroblob(600000))',
        one: 'select :n as n',
      }
      const site = await started(
        t,
        formOf,
        withSelect(`{ sql: ${JSON.stringify(sql)}, params: (_, params) => params }`),
      )
      const query = (params) => site.as('anna').query('it', [params])
      for (const statement of ['slow', 'large'])
        await assert.rejects(query({ statement }), { code: 'failed', reason: 'limit' })
      await assert.rejects(query({ statement: 'one', n: 1, caller: 'ben' }), /must not return `caller`/)
      await assert.rejects(query({ statement: 'one' }), /returned no `n`/)
      await assert.rejects(query({ statement: 'other' }), /the statements are slow, large, one/)
      assert.deepEqual(await query({ statement: 'one', n: "'; drop table items" }), [
        { n: "'; drop table items" },
      ])
      for (const wrong of [
        'delete from _items',
        "attach ':memory:' as other",
        'pragma query_only = 1',
        'begin',
        'select 1; select 2',
        '',
        'select :n',
        'select 1 as a, 2 as a',
      ]) {
        await assert.rejects(site.sql(wrong), { code: 'invalid' }, wrong)
      }
    })
  })

/** Starts a node with a data directory. `run` resolves with the exit status and the output of a command that asks it. */
async function operated(t, files, flags = []) {
  const programs = new Programs(t, files)
  const operator = `127.0.0.1:${await freePort()}`
  const node = await programs.node(['--guests', '--http', operator, '--data', 'data', ...flags])
  await programs.until(() =>
    fetch(`http://${operator}/readyz`).then(
      (response) => response.ok,
      () => false,
    ),
  )
  async function run(words, input = '') {
    const child = programs.start([...words, '--at', operator])
    child.stdin.end(input)
    const status = await child.ended
    return [status, child.stdout]
  }
  return { programs, node, run }
}

test('the commands query, export and feed an import, and an upgrade changes a live select', async (t) => {
  const renamed = GUIDE.replace("title: 'text',", "title: 'text', points: 'integer',").replace(
    'select room, id, title from issues join',
    'select room, id, points from issues join',
  )
  const { programs, node, run } = await operated(t, {
    'app.js': GUIDE,
    'next.js': renamed,
    'wrong.js': GUIDE.replace('order by rank', 'order by rang'),
  })
  const client = programs.connect(node.users)
  const mine = client.view('mine', ['open'])
  await client.perform('join', [], { room: 'web' })
  await client.perform('add', ['=1+1, "quoted"'], { room: 'web' })
  assert.deepEqual(await mine.ready(), [{ room: 'web', id: 1, title: '=1+1, "quoted"' }])

  assert.deepEqual(await run(['sql', blockOf(page, 'sh').split("'")[1]]), [
    0,
    '{"status":"open","issues":1}\n',
  ])
  assert.deepEqual(
    await run([
      'sql',
      'select -id, title, null as none from issues where id = :id',
      '--param',
      'id=1',
      '--csv',
    ]),
    [0, `"'-id","title","none"\n-1,"'=1+1, ""quoted""",\n`],
  )
  const [, csv] = await run([
    'sql',
    'select title || char(1, 13, 10) as text from issues',
    '--csv',
    '--exact',
  ])
  assert.deepEqual(await run(['import', '-', '--method', 'add', '--room', 'copy'], csv), [0, ''])
  const [, copy] = await run(['sql', "select title ->> 'text' as text from issues where room = 'copy'"])
  assert.deepEqual(JSON.parse(copy), { text: '=1+1, "quoted"\x01\r\n' })
  assert.deepEqual(await run(['sql', 'select titel from issues']), [2, ''])
  const [, calls] = await run(['sql', "select room, 'join' as method from members"])
  assert.deepEqual(await run(['import', '-'], calls), [0, ''])
  assert.deepEqual(await run(['sql', '--output', 'all.db']), [0, ''])
  assert.ok(['CREATE TABLE "issues"', '=1+1'].every((part) => programs.read('all.db').includes(part)))

  assert.equal((await run(['upgrade', 'wrong.js']))[0], 2)
  assert.equal((await run(['upgrade', 'next.js']))[0], 0, programs.log)
  await programs.until(() => mine.get()?.[0].points === null)
  programs.write({ 'none.js': CONTAINER.replaceAll(/export (?=const (tables|selects))/g, '') })
  assert.equal((await run(['upgrade', 'none.js', '--force']))[0], 0, programs.log)
  await programs.until(
    () =>
      mine.status() === 'refused' &&
      mine.error().reason !== 'behind' &&
      !fs.existsSync(path.join(programs.directory, 'data/tables')),
  )
})

/** Each room has tasks of teams. The function of the select reads the room `site`, which can ban a user. */
const TEAMS = `
export const rooms = true
export const initialState = { tasks: {}, banned: [], visits: 0 }
export const mutations = {
  set({ state }, id, fields) { state.tasks[id] = { ...state.tasks[id], ...fields } },
  ban({ state }, user) { state.banned.push(user) },
  visit({ state }) { state.visits += 1 },
}
export const tables = {
  tasks: { from: 'tasks.$id', columns: { team: 'text', title: 'text', points: 'integer' }, indexes: [['team']] },
}
export const selects = {
  ofTeam: {
    sql: 'select title from tasks where team = :team order by room, id',
    rooms: 'all',
    params: ({ read, caller, reject }, team) => (read('site').banned.includes(caller) ? reject('banned') : { team }),
  },
  total: { sql: 'select count(*) as n from tasks', rooms: 'all', public: true },
  broken: { sql: 'select json(title) as parsed from tasks', rooms: 'all', public: true },
}`

test('an open select follows its rows, its function and the rows that make it fail', async (t) => {
  const { programs, node } = await operated(t, { 'app.js': TEAMS })
  const [reader, editor] = [programs.connect(node.users, { onError() {} }), programs.connect(node.users)]
  const red = reader.view('ofTeam', ['red'])
  const broken = reader.view('broken')
  assert.deepEqual([await red.ready(), await broken.ready()], [[], []])
  const shows = (...titles) =>
    programs.until(() => String(red.get().map(({ title }) => title)) === String(titles))

  await editor.room('a').perform('set', [1, { team: 'red', title: 'not JSON' }])
  await shows('not JSON')
  await programs.until(() => broken.status() === 'refused')
  await editor.room('site').perform('visit')
  await editor.room('a').perform('set', [1, { title: '1' }])
  await shows('1')
  await programs.until(() => broken.get()?.length === 1)
  await editor.room('a').perform('set', [1, { team: 'blue' }])
  await shows()
  await editor.room('site').perform('ban', [reader.caller])
  await programs.until(() => red.status() === 'refused')
})

test('a deploy that changes no row of a sleeping room interrupts no select', async (t) => {
  const next = TEAMS.replace('visits: 0', 'visits: 0, note: null')
  const { programs, node, run } = await operated(t, { 'app.js': TEAMS, 'next.js': next }, [
    '--rooms-awake',
    '10',
  ])
  const calls = Array.from({ length: 2000 }, (_, nth) => ({ room: `r${nth}`, method: 'set', args: [1, {}] }))
  assert.equal((await run(['import', '-'], calls.map((call) => JSON.stringify(call)).join('\n')))[0], 0)
  const client = programs.connect(node.users)
  const total = client.view('total')
  assert.deepEqual(await total.ready(), [{ n: 2000 }])
  const statuses = new Set()
  total.subscribe(() => statuses.add(total.status()))

  assert.equal((await run(['upgrade', 'next.js']))[0], 0, programs.log)
  await client.room('new').perform('set', [1, {}])
  assert.deepEqual(total.get(), [{ n: 2001 }])
  assert.deepEqual([...statuses], ['ready'])
})

test('a deploy that only reorders the keys of a stored object changes its rows', async (t) => {
  const next = `${TEAMS}
    export const version = 2
    export const migrate = (state) => ({ ...state, tasks: { 1: { title: { b: 2, a: 1 } } } })`
  const { programs, run } = await operated(t, { 'app.js': TEAMS, 'next.js': next }, ['--rooms-awake', '2'])
  const args = [1, { title: { a: 1, b: 2 } }]
  const calls = Array.from({ length: 600 }, (_, nth) =>
    JSON.stringify({ room: `r${nth}`, method: 'set', args }),
  )
  assert.equal((await run(['import', '-'], calls.join('\n')))[0], 0)
  assert.equal((await run(['upgrade', 'next.js']))[0], 0, programs.log)
  const titles = ['sql', 'select distinct title from tasks']
  await programs.until(async () => (await run(titles))[0] === 0)
  assert.deepEqual(JSON.parse((await run(titles))[1]), { title: '{"b":2,"a":1}' })
})

test('check keeps the selects of its lines open, and runs their SQL', async (t) => {
  const calls = `:room a
    :view anna ofTeam "red"
    :view anna total
    set 1 {"team":"red","title":"1"}
    set 1 {"points":2}
    set 1 {"team":"blue","title":"not JSON"}`
  const programs = new Programs(t, {
    'app.js': TEAMS,
    'good.txt': calls,
    'bad.txt': `:view anna broken\n${calls}\n:view anna broken`,
  })
  const good = programs.start(['check', 'app.js', 'good.txt'])
  assert.equal(await good.ended, 0, programs.log)
  const bad = programs.start(['check', 'app.js', 'bad.txt'])
  assert.equal(await bad.ended, 1)
  assert.match(
    bad.stdout,
    /line 7: .*the open select broken now fails: .*malformed JSON.*\nline 8: view broken: failed/,
  )
})

test('an earlier export named tables is only a warning', async (t) => {
  const source =
    "export const tables = { lunch: { from: '12:00', to: '14:00' } }\n" + ANY.split('export const tables')[0]
  await assert.rejects((await started(t, fileOf, source)).sql('select 1'), /declares no tables/)
})

test('the leak check finds a select that lacks its condition', (t) => {
  const disguised = `${CONTAINER}
export const sample = ({ random }) => (random() < 0.3 ? ['join'] : ['add', 'title'])
export function disguise(state, caller, random) {
  if (!Object.hasOwn(state.members, caller)) for (const issue of Object.values(state.issues)) issue.title = String(random())
}
selects.mine.params = () => ({ status: 'open' })`
  const programs = new Programs(t, {
    'app.js': disguised,
    'leaky.js': disguised.replace('user = :caller and assignee = :caller and ', ''),
  })
  const simulate = (file) => programs.run('sim', file, '--seeds', '1', '--seconds', '1', '--nodes', '1')
  simulate('app.js')
  assert.throws(
    () => simulate('leaky.js'),
    ({ stdout, stderr }) => /:view \S+ mine/.test(stdout + stderr),
  )
})

test('a page keeps a select without a room current, while its rooms sleep', async (t) => {
  const programs = new Programs(t, { 'app.js': ROOMLESS })
  const { users } = await programs.node(['--guests', '--rooms-awake', '2', '--data', 'data'])
  const client = programs.connect(users)
  const mine = client.view('mine')
  const count = client.view('ofOther', ['list/0'])
  assert.deepEqual([await mine.ready(), await count.ready()], [[], [{ n: 0 }]])
  for (let nth = 0; nth < 6; nth++) {
    await client.room(`list/${nth}`).perform('add')
    assert.equal(mine.get().length, nth + 1)
  }
  await programs.connect(users).room('list/0').perform('add')
  await programs.until(() => count.get()[0].n === 2)
  for (const name of ['own', 'twice', 'view', 'byState'])
    await assert.rejects(client.view(name).ready(), { reason: 'room_required' }, name)
})

test('a query without a room hides no leak from the access table', async (t) => {
  const source = `export const rooms = {
    list: { initialState: 0, methods: { add: () => 1 }, reduce: () => 1, views: { peek: () => ({ n: 1 }) } },
    site: { initialState: 0, methods: {}, internal: { go: () => 1 }, reduce: () => 1, selects: { news: { sql: 'select 1 as n', rooms: 'all', public: true } } },
  }`
  const site = await start(await load(source), { access: true })
  t.after(site.close)
  await site.as('anna').room('list/a').perform('add')
  await site.as('anna').query('news')
  await assert.rejects(site.as('anna').query('peek'), { code: 'invalid' })
  await assert.rejects(site.access({ open: ['add', 'site.news'] }), /gets through list\/a peek\. /)
  assert.doesNotMatch(await site.access({ open: ['add', 'site.news', 'peek'] }), /untested/)
})

test('the rows of an object end when an array replaces it, whatever its keys are', async (t) => {
  const site = await start({
    initialState: { sizes: {} },
    mutations: { set: ({ state }, sizes) => void (state.sizes = sizes) },
    tables: { sizes: { from: 'sizes.$name', columns: { value: 'integer' } } },
  })
  t.after(site.close)
  await site.perform('set', [{ width: 2, length: 5 }])
  assert.equal((await site.sql('select name from sizes')).length, 2)
  await site.perform('set', [[7]])
  assert.deepEqual(await site.sql('select name, value from sizes'), [{ name: '0', value: 7 }])
})

test('the view of a node inside Node runs a select without a room', async (t) => {
  const channel = { name: 'memory', channelName: 'roomless' }
  const node = conflux({ ...(await load(ROOMLESS)), id: 'a', clusterSize: 1, channel })
  t.after(() => node.close())
  await node.perform('add', [], { room: 'list/a', caller: 'anna' })
  assert.deepEqual(await node.view('mine', [], { caller: 'anna' }), [{ room: 'list/a' }])
  await assert.rejects(node.view('own', [], { caller: 'anna' }), {
    code: 'invalid',
    message: /pass \{ room \}/,
  })
})

test("the guide's page lists and searches a user's issues", async (t) => {
  const programs = new Programs(t, { 'app.js': CONTAINER })
  const client = programs.connect((await programs.node(['--guests'])).users)
  await client.room('web').perform('join')
  await client.room('web').perform('add', ['Login page'])
  const { show } = await load(
    `export async function show(client) { ${blockOf(introduction, 'js', 2)} return [await mine.ready(), found] }`,
  )
  const issue = { id: 1, title: 'Login page' }
  assert.deepEqual(await show(client), [[{ room: 'web', ...issue }], [issue]])
})
