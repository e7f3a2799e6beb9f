// Uses the devtools page in Chromium as a person does. devtools-cluster.test.mjs covers the nodes and the tour.

import assert from 'node:assert/strict'
import { readFileSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { after, before, test } from 'node:test'
import { freePort, until } from 'conflux/testing'
import {
  PAGE_FILES,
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

const BANK = `
export const initialState = { accounts: {}, serials: Array.from({ length: 250 }, (_, n) => 'serial ' + n) }
export const methods = {
  open: (context, name) => ({ type: 'OPENED', name }),
  pay: ({ state, reject }, name, amount) => (name in state.accounts ? { type: 'PAID', name, amount } : reject('no account ' + name)),
}
export const views = { mine: ({ state, caller, claims }) => (claims.auditor ? state.accounts : { balance: state.accounts[caller]?.balance }) }
export function reduce(state, { type, name, amount }) {
  if (type === 'OPENED') state.accounts[name] = { balance: 0 }
  else state.accounts[name].balance += amount
}`

const ROW = '.call'
const ITEM = '#panel-state [role=treeitem]'
const TAB = '[role=tab]'

let browser
before(async () => (browser = await launchBrowser()))
after(() => browser.close())

/** Starts a cluster in which anna has an account with 12, at index 3. */
async function openBank(t, args) {
  const dev = await startDev(t, BANK, args)
  await dev.perform({ method: 'open', args: ['anna'], caller: 'anna' })
  for (const amount of [5, 7]) await dev.perform({ method: 'pay', args: ['anna', amount], caller: 'ben' })
  await dev.perform({ method: 'pay', args: ['cleo', 1] })
  return { ...dev, ...(await openPage(t, browser, dev.url)) }
}

test('the source has no way to turn text into markup', () => {
  const sinks =
    /innerHTML|outerHTML|insertAdjacentHTML|setHTML|parseHTML|DOMParser|createContextualFragment|srcdoc|document\.write|\beval\(|new Function/
  for (const name of readdirSync(PAGE_FILES))
    assert.doesNotMatch(readFileSync(join(PAGE_FILES, name), 'utf8'), sinks, name)
})

test('a person inspects, travels, edits, watches and sees as a user', async (t) => {
  const { page, errors, perform, url } = await openBank(t)
  await shows(page, ROW, /rejected\s+no account cleo/)
  await click(page, 'pay("anna", 5)', ROW)
  await shows(page, '#details .diff', /state\.accounts\.anna\.balance\s+before:\s+0\s+after:\s+5/)
  await shows(page, '#details', /State before[^]*"balance": 0[^]*State after[^]*"balance": 5/)

  await click(page, 'Edit')
  await type(page, 'Action to apply instead', '{"type": "PAID", "name": "anna", "amount": 100')
  await click(page, 'Apply to a copy')
  await shows(page, '#details [role=alert]', 'is not JSON')
  await type(page, 'Action to apply instead', '{"type": "PAID", "name": "anna", "amount": 100}')
  await click(page, 'Apply to a copy')
  await shows(page, '#what-if', /before:\s+12\s+after:\s+107/)
  await until('the link', () => page.url().includes('edits='))
  const link = page.url()
  await page.reload()
  await shows(page, '#what-if', /after:\s+107/)
  await page.evaluate((other) => (location.href = other), link.replace('%3A100', '%3A200'))
  await shows(page, '#offered', /has not applied[^]*"amount": 200/)
  assert.equal(await textOf(page, '#what-if'), '')
  await click(page, 'Apply the link’s edits')
  await shows(page, '#what-if', /after:\s+207/)
  await click(page, 'open("anna")', ROW)
  await click(page, 'Leave out')
  await shows(page, '#what-if', '2 actions failed')
  await assertAccessible(page)
  await click(page, 'Clear what-if')

  await click(page, 'pay("anna", 5)', ROW)
  await click(page, 'Travel here')
  await click(page, 'State', TAB)
  await until('the link', () => page.url().includes('tab=state'))
  await page.reload()
  await shows(page, '#time', /Past[^]*1 action ago/)
  await shows(page, ITEM, '"balance": 5')
  await click(page, 'See as', TAB)
  await type(page, 'Caller', 'anna')
  await shows(page, '#viewed', '{"balance": 5}')
  await assertAccessible(page)
  await click(page, 'Back to live')
  await type(page, 'Caller', 'ben')
  await type(page, 'Claims', '{"auditor": true}')
  await shows(page, '#viewed', '{"anna": {"balance": 12}}')

  await click(page, 'State', TAB)
  await type(page, 'Search the state', 'balance')
  await click(page, 'state.accounts.anna.balance')
  await shows(page, '#panel-state h2', 'state.accounts.anna.balance')
  await click(page, 'Watch')
  await perform({ method: 'pay', args: ['anna', 30] })
  await shows(page, '.watch', /4 changes[^]*Action 4\s+before:\s+12\s+after:\s+42/)
  await assertAccessible(page)
  await type(page, 'Search the state', 'serial 249')
  await click(page, 'state.serials[249]')
  await shows(page, `${ITEM}:focus`, 'serial 249')
  await click(page, 'Next 100', ITEM)
  await shows(page, ITEM, 'serial 199')
  await click(page, 'Action 4')
  await shows(page, '#details', '"amount": 30')

  // The pause puts all calls between two refreshes. The notice is brief, so an observer records it.
  await shows(page, `${ROW}:first-child .c-index`, '4')
  await click(page, 'Pause')
  await Promise.all(Array.from({ length: 110 }, () => perform({ method: 'pay', args: ['anna', 1] })))
  await page.$eval('#panel-actions .footer', (footer) =>
    new MutationObserver(() => (window.footers ??= []).push(footer.textContent)).observe(footer, {
      childList: true,
      subtree: true,
    }),
  )
  await click(page, 'Resume')
  await until('the notice', () =>
    page.evaluate(() =>
      window.footers?.some((text) => text.startsWith('Sampling: only the newest 100 calls')),
    ),
  )
  await shows(page, `${ROW}:first-child .c-index`, '114')
  assert.equal((await textOf(page, `${ROW} .c-index`)).split('\n').length, 100)
  await click(page, 'Older')
  await shows(page, ROW, 'open("anna")')
  await type(page, 'Only this caller', 'ben')
  await shows(page, '.footer', /^2 calls/)
  assert.deepEqual(errors, [])

  await post(new URL('../dev/control', url), { op: 'kill', node: 'a' })
  await until('another node', () => page.url().includes('node=b'))
  await perform({ method: 'pay', args: ['anna', 77], caller: 'ben' }, 'b')
  await shows(page, ROW, 'pay("anna", 77)')
})

test('the list and a watch disclose a gap', async (t) => {
  const { page, errors } = await openBank(t, ['--nodes', '1'])
  await shows(page, ROW, 'no account cleo')
  // The node seems to lack both payments, and to have reached index 3000 instead of 3.
  await page.evaluateOnNewDocument(() => {
    const real = fetch
    window.fetch = async (url, options) => {
      const response = await real(url, {
        ...options,
        body: options.body?.replace('"index":3000', '"index":3'),
      })
      const body = await response.json()
      if (body.gaps) Object.assign(body, { last: 3000, gaps: [[2, 2999]] })
      if (body.calls)
        Object.assign(body, {
          missed: !url.searchParams.has('after'),
          calls: body.calls.filter(({ index, outcome }) => index < 2 || outcome === 'rejected'),
        })
      for (const call of body.calls ?? []) if (call.index === 3) call.index = 3000
      return Response.json(body, response)
    }
  })
  await page.reload()
  await shows(page, '.calls', /no account cleo[^]*Gap: calls from index 2 to 3000[^]*open\("anna"\)/)
  await type(page, 'Search calls', 'zed')
  await shows(
    page,
    '.empty',
    /No call matches\s+Calls in a gap .* were not searched\. Another node may have them/,
  )
  await click(page, 'State', TAB)
  await click(page, 'accounts', ITEM)
  await shows(page, '#panel-state h2', 'state.accounts')
  await click(page, 'Watch')
  await shows(
    page,
    '.watch',
    /1 change [^]*Changed in the gap from 2 to 3000\s+before:.*\s+.*0}}\s+after:\s+.*12}}/,
  )
  await click(page, 'Search the whole history')
  await shows(page, '.watch', /2 changes[^]*in the gap[^]*Action 1/)
  assert.deepEqual(errors, [])
})

test('the keyboard alone performs, inspects and travels', async (t) => {
  const { page, errors } = await openBank(t, ['--nodes', '1'])
  const press = async (...keys) => {
    for (const key of keys) await page.keyboard.press(key)
  }
  const tabTo = (selector) =>
    until(`the focus on ${selector}`, async () => {
      await press('Tab')
      return page.evaluate((one) => document.activeElement.matches(one), selector)
    })
  await shows(page, ROW, 'no account cleo')
  await tabTo(ROW)
  await press('ArrowDown', 'Enter')
  await shows(page, '#details .diff', /5\s+after:\s+12/)

  await tabTo('#open-perform')
  await press('Enter')
  await shows(page, '#drawer select', 'pay')
  await tabTo('#drawer textarea')
  await page.keyboard.type('"dora"')
  await tabTo('#drawer .primary')
  await press('Enter')
  await shows(page, ROW, 'open("dora")')
  await press('Escape')

  await tabTo(TAB)
  await press('ArrowRight')
  await shows(page, ITEM, 'accounts')
  await tabTo('[type=range]')
  await press('Home', 'ArrowRight', 'ArrowRight')
  await shows(page, ITEM, '"balance": 5')
  await tabTo(ITEM)
  await press('ArrowDown', 'ArrowRight')
  await shows(page, `${ITEM}[aria-level="3"]`, 'anna')
  await press('ArrowRight')
  // The open nodes and the focus survive a change of the state.
  await page.evaluate(() => (location.hash = 'tab=state&path=["accounts","anna"]'))
  await shows(page, `${ITEM}:focus`, /anna\s+\{"balance": 12\}/)
  assert.deepEqual(errors, [])
})

test('markup in any text stays text', async (t) => {
  const dev = await startDev(
    t,
    `
    export const rooms = true
    export const initialState = {}
    export const methods = { put: (context, text) => ({ type: text, text }), refuse: ({ reject }, text) => reject(text) }
    export const views = { all: ({ state }) => state }
    export const reduce = (state, { text }) => ({ [text]: text })`,
    ['--nodes', '1'],
  )
  const text = '<img src=x onerror=alert(1)><marquee>'
  for (const method of ['put', 'refuse'])
    await dev.perform({ method, args: [text], room: text, caller: text, claims: { [text]: text } })
  const { page, errors } = await openPage(t, browser, `${dev.url}#${new URLSearchParams({ room: text })}`)
  async function showsAsText(...selectors) {
    for (const selector of selectors) await shows(page, selector, text)
    assert.equal(await page.$('main img, marquee'), null)
  }
  await click(page, 'refuse', ROW)
  await showsAsText('.c-room', '.c-call', '.c-caller', '.rejected .c-result', '.type', '#details .notice')
  await click(page, 'put', ROW)
  await showsAsText('#details .diff', '#details .tree')
  await click(page, 'State', TAB)
  await click(page, text, ITEM)
  await shows(page, '#panel-state h2', text)
  await click(page, 'Watch')
  await showsAsText('.tree .key', '.watch .diff')
  await click(page, 'See as', TAB)
  await type(page, 'Caller', text)
  await showsAsText('#viewed h2', '#viewed pre')
  await click(page, 'Rooms', TAB)
  await showsAsText('#panel-rooms')

  const exact = await page.evaluate(async () => {
    const { parseJson, pretty } = await import(new URL('values.js', location.href))
    return pretty(parseJson('{"id":18446744073709551615}'))
  })
  assert.equal(exact, '{"id": 18446744073709551615}')
  assert.deepEqual(errors, [])
})

test('a person reads the tables with SQL', async (t) => {
  const dev = await startDev(
    t,
    `
    export const initialState = { notes: [] }
    export const tables = { notes: { from: 'notes.$at', columns: { at: 'integer', text: 'text' } } }
    export const selects = { every: { sql: 'select text from notes', rooms: 'all', public: true, scans: true } }
    export const methods = { add: (context, text) => ({ type: 'ADDED', text }) }
    export const reduce = (state, { text }) => ({ notes: [...state.notes, { text }] })`,
    ['--nodes', '1'],
  )
  const text = '<img src=x onerror=alert(1)>'
  await dev.perform({ method: 'add', args: [text] })
  const { page, errors } = await openPage(t, browser, dev.url)
  await click(page, 'Tables', TAB)
  await shows(page, '#panel-tables', /text text\s+ready[^]*every[^]*all of notes/)
  await shows(page, '#panel-tables .plan', 'SCAN notes')
  await shows(page, '.data-grid td', text)
  await type(page, 'Statement', 'select text from notes')
  await click(page, 'Run')
  await shows(page, '#sql-result td', text)
  await assertAccessible(page)
  await type(
    page,
    'Statement',
    `select value from json_each('[${Array.from({ length: 250 }, (_, n) => n)}]')`,
  )
  await click(page, 'Run')
  await shows(page, '#sql-result', /250 rows.*Only the first 200 are shown[^]*199\s*$/)
  assert.deepEqual(errors, [])
  await type(page, 'Statement', 'select missing from notes')
  await click(page, 'Run')
  await shows(page, '#sql-result [role=alert]', 'no such column')
})

test('the role read gets no arguments, edits or Perform', async (t) => {
  const reader = 'reader-0123456789abcdef'
  const admin = 'admin-0123456789abcdef'
  const listen = `127.0.0.1:${await freePort()}`
  const http = `127.0.0.1:${await freePort()}`
  startProgram(t, { 'app.js': BANK, tokens: `read ${reader}\nadmin ${admin}\n` }, [
    'node',
    'app.js',
    '--id',
    'a',
    '--in-memory',
    '--listen',
    listen,
    '--cluster-size',
    '1',
    '--http',
    http,
    '--token-file',
    'tokens',
    '--audit',
  ])
  await until('the node', () =>
    fetch(`http://${http}/readyz`).then(
      ({ ok }) => ok,
      () => false,
    ),
  )
  await post(
    `http://${http}/perform`,
    { method: 'open', args: ['anna'] },
    { authorization: `Bearer ${admin}` },
  )

  const { page, errors } = await openPage(
    t,
    browser,
    `http://${http}/#${new URLSearchParams({ edits: '[{"index": 1, "action": {}}]' })}`,
  )
  await page.setViewport({ width: 360, height: 740 })
  await type(page, 'Token', 'wrong')
  await click(page, 'Sign in')
  await shows(page, '[role=alert]', 'does not accept this token')
  await assertAccessible(page)
  await type(page, 'Token', reader)
  await click(page, 'Sign in')
  await shows(page, ROW, 'OPENED')
  await shows(page, '#offered', 'needs the role admin')
  await assertAccessible(page)
  assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 360)
  await click(page, 'open(…)', ROW)
  await shows(page, '#details', 'Only the role admin sees arguments')
  assert.doesNotMatch(await textOf(page, 'button'), /Perform|Tour|Apply|Edit$/m)
  assert.deepEqual(
    await page.evaluate(() => [localStorage.length, document.cookie, location.href.includes('reader')]),
    [0, '', false],
  )
  assert.deepEqual(errors, [])
})
