// Uses the cluster half of the devtools page in Chromium as a person does: performs, faults, rooms and the tour.

import assert from 'node:assert/strict'
import { after, before, test } from 'node:test'
import { freePort, until } from 'conflux/testing'
import { connect } from 'conflux/users'
import { WebSocket } from 'ws'
import { APP, SERVER } from './chat.mjs'
import {
  assertAccessible,
  click,
  launchBrowser,
  openPage,
  shows,
  startDev,
  startProgram,
  textOf,
  type,
} from './devtools.mjs'

const WORDS = `
export const initialState = []
export const methods = {
  add: ({ state, caller, claims, reject }, word) => (!word || state.some((one) => one.word === word) ? reject('not a new word') : { word, caller, team: claims?.team }),
}
export const views = { all: ({ state }) => state }
export const reduce = (state, action) => [...state, action]`

/** No guess passes its method, and the method never rejects. */
const SAFE = `
export const initialState = 0
export const methods = { open: (context, word) => (word === 'sesame' ? { type: 'OPENED' } : null) }
export const reduce = (state) => state + 1`

const SHOPS = `
export const rooms = true
export const initialState = { outbox: {}, closesAt: null }
export const methods = { open: ({ elapsed }) => ({ closesAt: elapsed + 7_200_000 }), order: ({ uuid }, to) => ({ id: uuid(), to }) }
export const internal = { close: () => ({ closesAt: null }), sent: (context, id) => ({ sent: id }) }
export const wake = ({ closesAt }) => (closesAt === null ? null : { at: closesAt, method: 'close' })
export const effects = (state) => state.outbox
export function reduce(state, action) {
  if (action.id) state.outbox[action.id] = { run: 'mail', args: { to: action.to }, method: 'sent' }
  else if (action.sent) delete state.outbox[action.sent]
  else state.closesAt = action.closesAt
}`

const MARKUP = '<img src=x>'
const TAB = '[role=tab]'
const NODES = '#panel-nodes'
const ROOMS = '#panel-rooms'
const GO = '#tour [data-key=go]'

let browser
before(async () => (browser = await launchBrowser()))
after(() => browser.close())

async function open(t, source) {
  const dev = await startDev(t, source)
  const read = async (path) => (await fetch(new URL(`..${path}`, dev.url))).json()
  return { ...dev, read, ...(await openPage(t, browser, dev.url)) }
}

/** The browser logs each error response, and here those are the subject of the test. */
const assertNoExceptions = (errors) =>
  assert.deepEqual(
    errors.filter((error) => !error.startsWith('Failed to load resource')),
    [],
  )

/** Waits until the tour's button has the focus and is enabled, and returns its label. */
const ready = (page) =>
  until(
    'the button of the tour',
    () =>
      page.evaluate(
        (go) =>
          (window.label =
            document.activeElement.matches(`${go}[aria-disabled=false]`) &&
            document.activeElement.textContent),
        GO,
      ),
    { seen: () => textOf(page, '#tour') },
  )

test('a person makes a dry run, performs as a caller, cuts the leader off and heals', async (t) => {
  const { page, errors, read } = await open(t, WORDS)
  await click(page, 'Nodes', TAB)
  await shows(page, NODES, 'leads in term')
  await click(page, 'Perform')
  await shows(page, '#drawer .preview', 'add()')
  await type(page, 'Arguments', '{word')
  await click(page, 'Dry run')
  await shows(page, '#drawer [role=alert]', 'Arguments: {word is not')

  await type(page, 'Arguments', MARKUP)
  await type(page, 'Caller', 'anna')
  await type(page, 'Claims', "{ team: 'red', }")
  await click(page, 'Dry run')
  await shows(page, '.dry-run', /would be accepted[^]*state\[0]/)
  assert.equal((await read('/nodes/a/state?linearizable=true')).index, 0)
  await click(page, 'Perform', '#drawer form button')
  await shows(page, '.last-perform', /Sent[^]*Provisional[^]*Committed/)
  assert.deepEqual((await read('/nodes/a/state?linearizable=true')).state, [
    { word: MARKUP, caller: 'anna', team: 'red' },
  ])
  assert.equal(await page.$('main img'), null)

  // A leader that is cut off stops deciding calls if it fails to append a batch of its own. The next leader is tried then.
  const heal = () =>
    click(page, 'Heal').then(() => shows(page, NODES, /leads in term \d+\s+A commit needs 2 of 3 voters/))
  let attempts = 0
  await until('a provisional outcome at a leader that is cut off', async () => {
    if (attempts++ > 0) await heal()
    const [, old] = await until('a leader', async () => /Node (\w) leads/.exec(await textOf(page, NODES)))
    await page.select('#drawer .pair > :last-child select', old)
    await type(page, 'Arguments', `late${attempts}`)
    await click(page, `Cut off node ${old}`)
    await shows(page, NODES, new RegExp(`Node [^${old}] leads in term \\d+\\s+Node ${old} is cut off`))
    await click(page, 'Perform', '#drawer form button')
    await shows(page, '.last-perform', new RegExp(`late${attempts}[^]*(Provisional|Not performed|Unknown)`))
    return (await textOf(page, '.last-perform')).includes('Provisional')
  })
  await shows(page, '.last-perform', /Provisional[^]*It may not be in any log/)
  await shows(page, '.card.node', /leader, cut off[^]*stops appending them to its log/)
  await assertAccessible(page)
  await heal()
  assertNoExceptions(errors)
})

test('a person kills, restarts and wipes a node', async (t) => {
  const { page, errors, perform, read } = await open(t, WORDS)
  const card = '.card.node[data-key="node c"]'
  const hasCaughtUp = () => shows(page, card, /Node c\s+(follower|leader)\s[^]*Index\s+1\s/)
  await click(page, 'Nodes', TAB)
  await shows(page, card, /Node c\s+(follower|leader)/)
  await click(page, 'Kill node c')
  await shows(page, card, /Node c\s+down/)
  await perform({ method: 'add', args: ['missed'] })
  await click(page, 'Restart node c')
  await hasCaughtUp()

  // The node is cut off, so that it stays empty until the network heals.
  await click(page, 'Cut off node c')
  await shows(page, card, ', cut off')
  await click(page, 'Wipe node c')
  await shows(page, card, 'Really wipe')
  assert.deepEqual((await read('/dev/cluster')).nodes[2], { name: 'c', up: true, wiped: false })
  await click(page, 'Really wipe node c')
  await shows(page, card, /waiting, cut off[^]*Index\s+0\s/)
  await click(page, 'Heal')
  await hasCaughtUp()
  assertNoExceptions(errors)
})

test('the tour makes each outcome happen, by keyboard alone', async (t) => {
  const { page, errors, read } = await open(t, WORDS)
  await click(page, 'Tour')
  // The cluster may finish a task between the look at the button and the key, which must then not leave the step.
  await page.evaluate(() =>
    addEventListener(
      'keydown',
      (event) => event.target.textContent === window.label || event.preventDefault(),
      true,
    ),
  )
  const outcomes = [
    /Committed/,
    /Rejected\s+not a new word/,
    /Provisional[^]*Committed/,
    /Provisional[^]*Unknown/,
    /Unknown[^]*Committed/,
    /Committed/,
    /^$/,
  ]
  for (const [position, outcome] of outcomes.entries()) {
    // An election on a busy machine can make the tour repeat a task, so the sequence of buttons is not fixed.
    const last = position === 6 ? 'Finish' : 'Next step'
    const pressUntil = (label) =>
      until(
        `"${label}" in step ${position + 1}`,
        async () => (await ready(page)) === label || page.keyboard.press('Enter'),
      )
    if (position === 3) {
      await pressUntil('Perform at the old leader')
      await shows(page, '#tour .is-done', 'The others elect a new leader')
    }
    await pressUntil(last)
    await shows(page, '.tour-evidence', outcome)
    await shows(page, '.tour-lesson', /\w/)
    if (position === 4) await assertAccessible(page)
    await page.keyboard.press('Enter')
  }
  await until('the end of the tour', () => page.evaluate(() => document.activeElement.id === 'start-tour'))
  const { nodes, groups, delay_ms: delay } = await read('/dev/cluster')
  assert.deepEqual([nodes.every((node) => node.up), groups, delay], [true, null, 0])
  assertNoExceptions(errors)
})

test('the tour reaches Unknown after the old leader has stopped deciding', async (t) => {
  const { page, errors, read, url } = await open(t, WORDS)
  await click(page, 'Tour')
  await click(page, 'Step 4')
  await click(page, 'Cut the leader off', GO)
  await shows(page, '#tour .is-done', 'The others elect a new leader')
  const [old] = (await read('/dev/cluster')).groups.find((group) => group.length === 1)
  const request = {
    method: 'POST',
    headers: { 'content-type': 'application/json' },
    body: JSON.stringify({ method: 'add', args: ['x'], timeout_ms: 300 }),
  }
  await until(
    'a refusal',
    async () =>
      (await (await fetch(new URL(`../nodes/${old}/perform`, url), request)).json()).error.code ===
      'never_proposed',
  )
  await click(page, 'Perform at the old leader', GO)
  await shows(page, '.tour-evidence', 'Unknown')
  await shows(page, GO, 'Next step')
  assertNoExceptions(errors)
})

test('steps stay in the chosen room, and the ids of guests are short', async (t) => {
  const { page, errors, perform } = await open(t, `export const rooms = true${WORDS}`)
  const caller = `guest:${'0123456789abcdef'.repeat(4)}`
  const add = (word, room) => perform({ method: 'add', args: [word], room, caller })
  for (const [word, room] of [...'abbabb'].entries()) await add(word + 1, room)
  await shows(page, '.call', /"word": 6[^]*"caller": "guest:01234567…"/)
  assert.doesNotMatch(await textOf(page, 'main'), /89abcdef/)
  await type(page, 'Room', 'a')
  await page.keyboard.press('Enter')
  await until('the room', () => page.url().includes('room=a'))
  // The first step starts from these calls, although the page has probably not polled since. The second is rejected.
  for (const [word, room] of [
    [7, 'a'],
    [0, 'a'],
    [8, 'b'],
  ])
    await add(word, room)
  for (const [label, index] of [
    ['back', 4],
    ['back', 1],
    ['back', 0],
    ['forward', 1],
    ['forward', 4],
    ['forward', 7],
    ['forward', 8],
  ]) {
    await click(page, `One action ${label}`)
    await until(`index ${index}`, () =>
      page.$eval('#time .jump input', (input, wanted) => input.value === wanted, String(index)),
    )
  }
  await shows(page, '#time .mode', 'Live')
  assertNoExceptions(errors)
})

test('the tour learns a call that it cannot guess, and heals when closed early', async (t) => {
  const { page, errors, read } = await open(t, SAFE)
  await click(page, 'Tour')
  assert.equal(await ready(page), 'Open the form')
  await page.keyboard.press('Enter')
  await shows(page, '#drawer .preview', 'open()')
  await type(page, 'Arguments', 'sesame')
  await click(page, 'Perform', '#drawer form button')
  await shows(page, GO, 'Next step')
  await click(page, 'Next step')
  await shows(page, '#tour', 'Your code rejected none')
  await click(page, 'Step 6')
  assert.equal(await ready(page), 'Kill a follower')
  await page.keyboard.press('Enter')
  await shows(page, '.tour-evidence', 'open("sesame")')
  await shows(page, GO, 'Perform without it')
  await click(page, 'End the tour')
  await until('all nodes', async () => (await read('/dev/cluster')).nodes.every((node) => node.up))
  assertNoExceptions(errors)
})

test('rooms show a timer and a stuck effect, in pages and in the past', async (t) => {
  const { page, errors, perform } = await open(t, SHOPS)
  await perform({ method: 'open', room: MARKUP })
  await perform({ method: 'order', room: MARKUP, args: ['anna'] })
  await Promise.all(Array.from({ length: 51 }, (_, n) => perform({ method: 'open', room: `shop ${n + 10}` })))
  await click(page, 'Rooms', TAB)
  await shows(page, '.room-list', /<img src=x>[^]*close\(\)\s+in 2 h\s+1 open\s+1 stuck/)
  await click(page, 'Next', `${ROOMS} button`)
  await shows(page, ROOMS, /page 2[^]*shop 60/)
  await type(page, 'Search rooms', '<')
  await shows(page, `${ROOMS} h2`, /^1 room$/m)
  await click(page, MARKUP, `${ROOMS} button`)
  await shows(page, ROOMS, /Room <img src=x>[^]*"to": "anna"[^]*stuck .*no function or webhook/)
  await assertAccessible(page)
  assert.equal(await page.$('main img'), null)

  await page.focus('#time input[type=range]')
  await page.keyboard.press('Home')
  await shows(page, ROOMS, /at index 0/)
  await click(page, 'Editions', TAB)
  await shows(page, '#panel-editions', /first code|ran at index 0/)
  await assertAccessible(page)
  assertNoExceptions(errors)
})

test('the nodes show the busiest room and method, and the room is a link', async (t) => {
  const { page, errors, perform } = await open(t, SHOPS)
  await click(page, 'Nodes', TAB)
  await shows(page, '.busiest', /No room was used[^]*No call ran[^]*No view ran/)
  // The figures cover only the last seconds, so the calls continue.
  const done = new AbortController()
  const calls = until('the end of the calls', () =>
    perform({ method: 'open', room: MARKUP }).then(() => done.signal.aborted),
  )
  await shows(
    page,
    '.busiest',
    /Busiest rooms\s+<img src=x>\s+[<\d. ]+% on \w\s+Busiest methods\s+open\s+[<\d. ]+% on/,
  )
  assert.equal(await page.$('main img'), null)
  await assertAccessible(page)
  await click(page, MARKUP, '.busiest button')
  await shows(page, ROOMS, 'Room <img src=x>')
  done.abort()
  await calls
  assertNoExceptions(errors)
})

test('the page shows a call’s console, signals, and the server’s requests, effects and errors', async (t) => {
  const [port] = [await freePort(), await freePort(), await freePort()]
  const program = startProgram(t, { 'app.js': APP, 'server.js': SERVER }, [
    'dev',
    'app.js',
    '--server',
    'server.js',
    '--devtools',
    '127.0.0.1:0',
    '--users',
    `127.0.0.1:${port}`,
  ])
  const [, url] = await program.prints(/devtools: (http:\S+\/devtools\/)/)
  const client = connect(`http://127.0.0.1:${port + 1}`, { WebSocket })
  t.after(() => client.close())
  const room = client.room('r')
  await room.perform('join')
  await room.perform('ask', ['refuse', null])
  await assert.rejects(client.room('other').perform('note', ['hello']), /not a member/)
  room.signal('cursor', [MARKUP], { ttl: 60_000 })
  await until('the server', async () => (await client.fetch('/api/me')).ok)
  await client.fetch('/api/throw')

  const { page, errors } = await openPage(t, browser, url)
  for (const node of ['a', 'b']) {
    await page.waitForSelector(`#controls select option[value="${node}"]`)
    await page.select('#controls select', node)
    await click(page, 'note', '.call')
    await shows(page, '#panel-actions', /It took [^]*noting \{\s+by: 'guest:/)
  }
  await click(page, 'Activity', TAB)
  for (const text of [MARKUP, 'GET /api/me', 'no credit', 'GET /api/throw 500'])
    await shows(page, '#panel-activity', text)
  await assertAccessible(page)
  if (process.env.SCREENSHOTS) await page.screenshot({ path: `${process.env.SCREENSHOTS}/activity.png` })
  await click(page, 'Errors')
  assert.doesNotMatch(await textOf(page, '#panel-activity'), /GET \/api\/me 200/)
  await click(page, 'Functions', TAB)
  await shows(page, '.failures', 'the secret plan')
  assert.equal(await page.$('main img'), null)
  assertNoExceptions(errors)
})
