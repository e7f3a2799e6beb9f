// Tests the parts of the devtools page that an operator uses: failures, pending work, filters, forms and roles.
import assert from 'node:assert/strict'
import { after, before, test } from 'node:test'
import { fileURLToPath } from 'node:url'
import { freePort, until } from 'conflux/testing'
import {
  assertAccessible,
  click,
  launchBrowser,
  openPage,
  post,
  shows,
  startDev,
  startProgram,
  textOf,
  type,
} from './devtools.mjs'

const TAB = '[role=tab]'
const MARKUP = '<img src=x>'
const GUEST = `guest:${'0123456789abcdef'.repeat(4)}`
const PHONE = { width: 360, height: 740 }

const CONTRACT = {
  format: 1,
  calls: {
    'shop/add': {
      args: [
        {
          items: [
            ['string'],
            [
              {
                fields: {
                  count: ['number'],
                  size: [{ is: 'L' }, { is: 'S' }],
                  tags: ['absent', { items: [], rest: ['string'] }],
                },
              },
            ],
            ['absent', 'boolean'],
          ],
        },
      ],
      value: ['absent'],
    },
  },
  views: {},
  signals: {},
}

const SHOPS = `
const shop = {
  initialState: { items: {}, visits: 0 },
  tables: { items: { from: 'items.$name', columns: { count: 'integer' } } },
  selects: { stock: { sql: 'select count from items', public: true } },
  views: { all: ({ state }) => state },
  mutations: {
    add({ state }, name, options, isGift) { state.items[name] = { count: options.count } },
    visit({ state }) { state.visits += 1 },
    crash(context, text) { throw new Error(text) },
    plan({ schedule, time }, days) { for (const day of days) schedule('day-' + day, time + day * 864e5, 'visit', ['x'.repeat(300)]) },
    order({ run }) { run('mail', { to: 'anna' }) },
  },
}
const relay = { initialState: 0, methods: { pass: (context, action) => action }, reduce: (count) => count + 1 }
export const rooms = { shop, relay }
//# conflux-contract=${Buffer.from(JSON.stringify(CONTRACT)).toString('base64')}
// The contract is in the line before the last.`

/** @type {import('puppeteer-core').Browser} */
let browser
before(async () => (browser = await launchBrowser()))
after(() => browser.close())

/**
 * Starts one node with a shop.
 *
 * @param {import('node:test').TestContext} t
 * @param {string} fragment
 */
async function openShops(t, fragment) {
  const dev = await startDev(t, SHOPS, ['--nodes', '1'])
  const call = (room, method, args = [], caller = undefined) => dev.perform({ room, method, args, caller })
  await call('shop/anna', 'add', ['tea', { count: 7 }], 'anna')
  return { ...dev, call, ...(await openPage(t, browser, `${dev.url}#${fragment}`)) }
}

test('a failed call leads to its report, whose room and caller filter', async (t) => {
  const { page, errors, call } = await openShops(t, '')
  await call('shop/anna', 'crash', [MARKUP], 'anna')
  await call('shop/bo', 'crash', ['the other one'], 'bo')
  await click(page, MARKUP, '.call .c-result')
  await click(page, '', '#details .facts button:has(code)')
  await shows(
    page,
    '.failure[open]',
    /shop\.crash[^]*shop\/anna\s+Caller\s+anna[^]*<img src=x>[^]*app\.js:\d+/,
  )
  assert.doesNotMatch(await textOf(page, '.failures'), /the other one/)
  await shows(page, '.function-runs', /shop\.crash\s+mutation\s+2\s+0\s+0\s+2\s/)
  assert.equal(await page.$('main img'), null)
  await assertAccessible(page)

  const id = await textOf(page, '.failure[open] .facts code')
  await until('the link', () => page.url().includes(`failure=${id}`))
  await click(page, 'anna', '.failure button')
  await shows(page, '#panel-functions .filter-chip', /Caller\s+anna/)
  await click(page, 'Remove the filter Caller')
  await shows(page, '.failures', 'the other one')
  await type(page, 'Find a failure by its id', 'abc')
  await shows(page, '#panel-functions', 'not the id of a failure')
  await type(page, 'Find a failure by its id', `It failed (${id}).`)
  await shows(page, '.failure[open]', id)
  assert.deepEqual(errors, [])
})

test('a shortened caller and a part of a name find their calls', async (t) => {
  const { page, errors, call } = await openShops(t, '')
  await call('shop/bo', 'visit', [], GUEST)
  await call('shop/bo', 'visit', [], 'annabel')
  await shows(page, '.footer', /^3 calls/)
  await type(page, 'Only this caller', 'guest:01234567…')
  await shows(page, '.c-caller', /^Caller\s+guest:01234567…$/)
  await type(page, 'Only this caller', 'anna')
  await shows(page, '.footer', /^2 calls/)
  await click(page, 'anna', '.c-caller button')
  await shows(page, '.c-caller', /^Caller\s+anna$/)
  await type(page, 'Only this caller', '')

  await type(page, 'Room', 'BO')
  await page.keyboard.press('Enter')
  await shows(page, '.c-room', /^Room\s+shop\/bo\s+shop\/bo$/)
  await type(page, 'Room', 'hop/')
  await page.keyboard.press('Enter')
  await click(page, 'shop/anna', '#room-hint button')
  await shows(page, '.c-room', /^Room\s+shop\/anna$/)
  assert.deepEqual(errors, [])
})

test('timers are listed by their time, beside effects and holds', async (t) => {
  const { page, errors, call, url } = await openShops(t, 'tab=pending')
  await call('shop/anna', 'plan', [Array.from({ length: 150 }, (_, nth) => 151 - nth)])
  await call('shop/bo', 'plan', [[1]])
  await call('shop/bo', 'order')
  await post(new URL('../nodes/a/rooms/hold', url), { scope: { prefixes: ['shop/z'] } })
  await shows(page, '[aria-label=Holds]', /shop\/z\*\s+an operator/)
  await shows(page, '[aria-label="Open effects"]', /mail[^]*"anna"[^]*shop\/bo/)
  await shows(page, '[aria-label=Timers]', /shop\/bo[^]*day-1\s[^]*shop\/anna[^]*day-2\s/)
  await assertAccessible(page)

  await click(page, 'Rooms', TAB)
  await page.select('[aria-label="Order of the rooms"]', 'timer')
  await shows(page, '.room-list', /shop\/bo[^]*shop\/anna/)

  await page.select('[aria-label="Order of the rooms"]', 'name')
  await page.setViewport(PHONE)
  await type(page, 'Search rooms', 'nna')
  await shows(page, '#panel-rooms h2', /^1 room$/m)
  const bottom = await page.$eval('.room-list button', (found) => found.getBoundingClientRect().bottom)
  assert.ok(bottom < PHONE.height / 2, `the result ends at ${bottom} px`)

  await click(page, 'shop/anna', '.room-list button')
  await shows(page, '#panel-rooms [aria-label=Timers] td:first-child', /^day-2\s+day-3\s[^]*day-101$/)
  assert.deepEqual(errors, [])
})

test('a contract gives a form, a double click calls once, and a select shows its rows', async (t) => {
  const { page, errors, url } = await openShops(t, 'room=shop/anna&perform=open')
  await type(page, 'count', 'many')
  await type(page, 'name', 'jam, "fine"')
  await click(page, 'Dry run')
  await shows(page, '#drawer [role=alert]', 'count: enter a number.')
  await type(page, 'count', '3')
  await shows(page, '#drawer .preview', String.raw`add("jam, \"fine\"", {"count": 3, "size": "L"})`)
  await assertAccessible(page)
  await click(page, 'JSON')
  await type(page, 'Arguments', '"jam", {count: 4}')
  await shows(page, '#drawer .preview', 'add("jam", {"count": 4})')

  await page.select('#drawer select', 'visit')
  await type(page, 'Arguments', '')
  await page.$eval('#drawer form .primary', (perform) => (perform.click(), perform.click()))
  await shows(page, '.last-perform h3', 'committed')
  assert.equal(await textOf(page, '#drawer .recent'), '')
  const { state } = await (await fetch(new URL('../nodes/a/state?room=shop/anna', url))).json()
  assert.equal(state.visits, 1)

  await click(page, 'Close Perform')
  await click(page, 'See as', TAB)
  await type(page, 'Caller', 'anna')
  await shows(page, '#viewed', 'visits')
  await page.select('#panel-see-as select', 'stock')
  await shows(page, '#viewed pre', '[{"count": 7}]')
  await click(page, 'One action back')
  await shows(page, '#viewed', /index 1\s+\[\{"count": 7\}\]/)
  assert.deepEqual(errors, [])
})

test('schemas give a form to a script without a contract', async (t) => {
  const source = `
import * as z from ${JSON.stringify(fileURLToPath(import.meta.resolve('zod')))}
import { checked } from 'conflux/checked'
export const initialState = {}
const stay = z.object({ nights: z.int(), bed: z.enum(['single', 'double']), note: z.string().optional() })
export const mutations = {
  book: checked([z.string().meta({ id: 'Guest' }), stay, z.boolean().optional()], (call, guest, options, pays) => guest),
}`
  const dev = await startDev(t, source, ['--nodes', '1'])
  const { page, errors } = await openPage(t, browser, `${dev.url}#perform=open`)
  await type(page, 'guest', 'Anna')
  await type(page, 'nights', '2')
  await shows(page, '#drawer .preview', 'book("Anna", {"nights": 2, "bed": "single"})')
  await click(page, 'Dry run')
  await shows(page, '.dry-run', 'would be accepted')
  assert.deepEqual(errors, [])
})

test('only a real edit shows its reason, and offers its undo', async (t) => {
  const { page, errors, url, call } = await openShops(t, '')
  const patch = [{ op: 'replace', path: '/visits', value: 9 }]
  await call('relay/1', 'pass', [{ type: '(edit)', patch: [], result: { reason: 'forged', undo: patch } }])
  await click(page, 'forged', '.call .c-result')
  await shows(page, '#details', /Result[^]*forged/)
  assert.doesNotMatch(await textOf(page, '#details'), /An operator’s edit|Undo/)

  await post(new URL('../nodes/a/rooms/edit', url), { room: 'shop/anna', patch, reason: MARKUP })
  await click(page, MARKUP, '.call .c-result')
  await shows(page, '#details', /Reason: <img src=x>\s+Undo/)
  assert.equal(await page.$('main img'), null)
  assert.deepEqual(errors, [])
})

test('a follower’s read-only page names its site, opens every tab, and warns of a dead node', async (t) => {
  const names = ['a', 'b', 'c']
  const nodes = []
  for (const name of names)
    nodes.push({ name, port: await freePort(), http: `127.0.0.1:${await freePort()}` })
  const peers = nodes.map(({ name, port }) => `${name}=127.0.0.1:${port}`).join(',')
  const programs = nodes.map(({ name, port, http }) =>
    startProgram(t, { 'app.js': SHOPS }, [
      'node',
      'app.js',
      '--id',
      name,
      '--in-memory',
      '--listen',
      `127.0.0.1:${port}`,
      '--peers',
      peers,
      '--http',
      http,
    ]),
  )
  const urlOf = (nth, path) => `http://${nodes[nth].http}${path}`
  await until('the nodes', async () => {
    const answers = await Promise.all(names.map((_, nth) => fetch(urlOf(nth, '/readyz')).catch(() => null)))
    return answers.every((answer) => answer?.ok)
  })
  await post(urlOf(0, '/perform'), { room: 'shop/anna', method: 'visit', request_id: 'first' })
  const { leader } = await (await fetch(urlOf(0, '/status'))).json()
  const [shown, killed] = [0, 1, 2].filter((nth) => names[nth] !== leader)

  const { page, errors } = await openPage(t, browser, 'about:blank')
  await page.setExtraHTTPHeaders({ 'conflux-role': 'read', 'conflux-site': 'shop.example' })
  await page.goto(urlOf(shown, '/devtools/#room=shop/anna'))
  await shows(page, '#controls', /shop\.example[^]*read-only/)
  assert.doesNotMatch(await textOf(page, '#controls'), /Perform/)
  for (const [tab, text] of [
    ['Actions', 'visit'],
    ['State', 'visits'],
    ['See as', 'Choose a caller'],
    ['Rooms', 'Next timer'],
    ['Tables', 'items'],
    ['Functions', 'shop.visit'],
    ['Pending', 'Timers'],
    ['Activity', 'needs the role admin'],
    ['Nodes', 'leads in term'],
    ['Editions', 'runs now'],
  ]) {
    await click(page, tab, TAB)
    await shows(page, '.panel', text)
  }
  assert.deepEqual(errors, [])

  await programs[killed].kill()
  await shows(page, '#notices', `Node ${names[killed]} does not answer`)
})
