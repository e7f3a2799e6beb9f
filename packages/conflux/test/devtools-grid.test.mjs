// Tests the grid of the devtools page, its editor, and the cancelling of a statement.
import assert from 'node:assert/strict'
import { after, before, test } from 'node:test'
import { fileURLToPath } from 'node:url'
import { until } from 'conflux/testing'
import { sourceOf } from '../../../crates/http/devtools/grid-sources.js'
import { PAGE_ROWS, marksOf, pageStatement } from '../../../crates/http/devtools/grid-sql.js'
import {
  assertAccessible,
  click,
  launchBrowser,
  openPage,
  post,
  shows,
  startDev,
  textOf,
  type,
} from './devtools.mjs'

const SHOP = `
import { authKind } from ${JSON.stringify(fileURLToPath(new URL('../browser/auth-kind.js', import.meta.url)))}
const accounts = authKind()
export const rooms = {
  auth: { ...accounts, methods: accounts.internal, internal: {} },
  shop: {
    initialState: { items: {}, queue: [] },
    tables: {
      items: { from: 'items.$id', columns: { id: 'integer', title: 'name', order: 'real', sold: 'boolean', tags: 'json' } },
    },
    mutations: {
      put({ state }, items) { Object.assign(state.items, items) },
      parse({ state }, json) { Object.assign(state.items, JSON.parse(json)) },
      line({ state }, queue) { state.queue = queue },
    },
    invariant(state) {
      if (Object.values(state.items).some(({ order }) => order < 0)) return 'an order is negative'
    },
  },
}`

const MARKUP = '<img src=x onerror=alert(1)>'
const TITLES = [
  null,
  'Özdemir',
  'zahn',
  "50%_o'ff",
  MARKUP,
  `${'long '.repeat(300)}a`,
  `${'long '.repeat(300)}b`,
]
const ROWS = '.data-grid tbody tr'

let browser
before(async () => (browser = await launchBrowser()))
after(() => browser.close())

/** Starts a node with two shops of 126 items. An integer column stores the key `01` as a blob. */
async function startShops(t) {
  const dev = await startDev(t, SHOP, ['--nodes', '1'])
  const ids = [...Array.from({ length: 125 }, (_, id) => id), '01']
  const items = ids.map((id, nth) => [
    id,
    { title: TITLES[nth % 7], order: nth % 2 === 0 ? null : nth / 10, sold: nth % 3 === 0, tags: [nth % 4] },
  ])
  for (const room of ['shop/a', 'shop/b'])
    await dev.perform({ room, method: 'put', args: [Object.fromEntries(items)] })
  const sql = (statement) => post(new URL('../nodes/a/sql', dev.url), statement)
  return { ...dev, sql }
}

test('the pages of each order have each row once, and filters keep the right rows', async (t) => {
  const dev = await startShops(t)
  const { tables } = await (await fetch(new URL('../nodes/a/tables', dev.url))).json()
  const source = sourceOf(tables.find(({ name }) => name === 'items'))
  const rowsAt = async (position) => {
    const answer = await dev.sql(pageStatement(source, position))
    return answer.rows ?? assert.fail(answer.error.message)
  }

  for (const { name: sort } of source.columns) {
    for (const descending of [false, true]) {
      const direction = descending ? 'desc' : 'asc'
      const sql = `select room, id from items order by "${sort}" ${direction}, room ${direction}, id ${direction}`
      const found = []
      // Short pages begin at many kinds of value.
      for (let beyond; found.length < 252;) {
        const rows = (await rowsAt({ sort, descending, beyond })).slice(0, 42)
        found.push(...rows.map((row) => row.slice(0, 2)))
        beyond = marksOf(source, { sort }, rows.at(-1))
      }
      assert.deepEqual(found, (await dev.sql({ sql })).rows, sql)
    }
  }

  const matches = async (filters) => (await rowsAt({ filters: { room: '=shop/a', ...filters } })).length
  for (const title of ['özDEM', 'ZAHN', '%', '_', "o'ff", '=null', '=zahn'])
    assert.equal(await matches({ title }), 18, title)
  assert.equal(await matches({ title: '=Zahn' }), 0)
  assert.equal(await matches({ title: 'ö*' }), 0)
  assert.equal(await matches({ order: '>= 12.3', sold: 'true' }), 1)
  assert.equal(await matches({ order: '!=0.1' }), PAGE_ROWS + 1)
  await assert.rejects(matches({ order: '<many' }), /needs a number/)

  // JSON has 2 ** 60 as an integer with other digits.
  const large = { title: 'οδος', order: 2 ** 60 }
  await dev.perform({ room: 'shop/a', method: 'parse', args: [JSON.stringify({ 200: large, 201: large })] })
  assert.equal(await matches({ order: String(large.order), title: 'ΟΔΟΣ' }), 2)
  const position = { sort: 'order', descending: true }
  const [first, second] = await rowsAt(position)
  const [next] = await rowsAt({ ...position, beyond: marksOf(source, position, first) })
  assert.deepEqual(next, second)
})

test('a person sorts, filters and pages, finds a user, and cancels a statement', async (t) => {
  const dev = await startShops(t)
  const records = [
    { model: 'person', id: 'u1', patch: { name: MARKUP, email: 'anna@example.com', emailVerified: true } },
    { model: 'account', id: 'a1', patch: { userId: 'u1', password: 'a secret' } },
  ]
  assert.ifError((await dev.perform({ room: 'auth/0', method: 'write', args: [records] })).error)
  const { page, errors } = await openPage(t, browser, `${dev.url}#tab=tables`)
  await shows(page, '.data-grid', '100 of 252 rows')
  await shows(page, ROWS, MARKUP)

  await click(page, 'integer', '.data-grid th button')
  await shows(page, `${ROWS}:nth-child(2)`, /shop\/b\s+0\s/)
  await click(page, 'Next')
  await shows(page, `${ROWS}:first-child`, /shop\/a\s+50\s/)
  await until('the position in the address', () => page.url().includes('beyond'))
  await page.reload()
  await shows(page, `${ROWS}:first-child`, /shop\/a\s+50\s/)
  await click(page, 'Last')
  await shows(page, `${ROWS}:first-child`, /shop\/a\s+76\s/)
  await click(page, 'Previous')
  await shows(page, `${ROWS}:first-child`, /shop\/a\s+26\s/)

  await type(page, 'Filter order', '0.1')
  await shows(page, '.data-grid [role=status]', /^2 rows$/)
  await assertAccessible(page)
  await click(page, 'Open state.items[1] of shop/b')
  await shows(page, '#panel-state', /Room shop\/b[^]*state\.items\[1\][^]*"title": "Özdemir"/)

  await click(page, 'Tables', '[role=tab]')
  await click(page, 'Users')
  await shows(page, ROWS, /<img src=x onerror=alert\(1\)>\s+anna@example.com\s+true\s+null\s+u1/)
  assert.doesNotMatch(await textOf(page, '#panel-tables'), /a secret/)
  await click(page, 'Open state.records.person.u1')
  await shows(page, '.value-text', 'anna@example.com')
  await click(page, 'Tables', '[role=tab]')
  await dev.perform({ room: 'shop/a', method: 'line', args: [['anna']], caller: 'login:u1' })
  await click(page, 'u1', `${ROWS} button.link`)
  await shows(page, '.c-caller', 'login:u1')
  await shows(page, '.footer', /^2 calls/)
  await click(page, 'Tables', '[role=tab]')

  await type(
    page,
    'Statement',
    'with recursive up(n) as (select 1 union all select n from up) select count(*) from up',
  )
  // Four statements would take all of the node's places, if they outlived their requests.
  for (let nth = 0; nth < 4; nth++) {
    await click(page, 'Run')
    assert.deepEqual((await dev.sql({ sql: 'select count(*) from items' })).rows, [[252]])
    await click(page, 'Cancel')
    await shows(page, '#sql-result', 'cancelled')
  }
  await type(page, 'Statement', "select 'still' || ' here'")
  await click(page, 'Run')
  await shows(page, '#sql-result td', 'still here')
  assert.deepEqual(errors, [])
})

test('a person edits a value, meets a guard and a later change, and undoes', async (t) => {
  const dev = await startShops(t)
  const addressOf = (...path) =>
    `${dev.url}#${new URLSearchParams({ tab: 'state', room: 'shop/a', path: JSON.stringify(path) })}`
  const { page, errors } = await openPage(t, browser, addressOf('items', '1'))
  const EDITOR = '#panel-state .pane button'
  async function save(value) {
    if (value !== undefined) await type(page, 'New value', value)
    await type(page, 'Reason', 'ticket 17')
    await click(page, 'Save', EDITOR)
  }

  await shows(page, '.value-text', '"order": 0.1')
  await click(page, 'Edit', EDITOR)
  await type(page, 'New value', '{"order": 12345678901234567891}')
  await shows(page, '.edit-form', 'would be rounded')
  await save('{"title": "Özdemir", "order": -1, "sold": false, "tags": [1]}')
  await shows(page, '.edit-form [role=alert]', /Nothing was changed[^]*an order is negative/)
  await type(page, 'New value', '{"title": "Özdemir", "order": 7, "tags": [1], "a/b": 1}')
  await shows(page, '.edit-preview', /\.order[^]*0\.1[^]*7[^]*\.sold[^]*false[^]*"a\/b"/)
  await assertAccessible(page)
  await save()
  await shows(page, '.value-text', /"order": 7,\s+"tags": \[1\],\s+"a\/b": 1/)
  await click(page, 'Undo', EDITOR)
  await click(page, 'Undo the edit', EDITOR)
  await shows(page, '.value-text', /"order": 0.1[^]*"sold": false/)

  await click(page, 'Add entry', EDITOR)
  await type(page, 'Key', 'title')
  await save('"taken"')
  await shows(page, '.edit-form [role=alert]', 'Nothing was changed')
  await click(page, 'Cancel', EDITOR)

  // Another item with the same old value moves to the position of the edited one.
  const queue = ['anna', 'bo'].map((name) => ({ name, paid: false }))
  await dev.perform({ room: 'shop/a', method: 'line', args: [queue] })
  await page.goto(addressOf('queue', '0', 'paid'))
  await shows(page, '.value-text', /^false$/)
  await click(page, 'Edit', EDITOR)
  await type(page, 'New value', 'true')
  await dev.perform({ room: 'shop/a', method: 'line', args: [queue.slice(1)] })
  await save()
  await shows(page, '.edit-form [role=alert]', 'has changed since you opened it')
  await click(page, 'Cancel', EDITOR)
  await click(page, 'Remove', EDITOR)
  await save()
  await shows(page, '#panel-state .pane', 'no value at this path')

  await page.goto(`${addressOf('items')}&index=2`)
  await shows(page, '#panel-state .pane', 'Only the live state can be edited')
  assert.deepEqual(
    errors.filter((error) => !error.includes('409')),
    [],
  )
})
