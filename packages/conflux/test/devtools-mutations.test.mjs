// Tests how the devtools page shows mutations, their timers and effects, and the rooms of accounts.
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { assertAccessible, click, launchBrowser, openPage, shows, startDev, textOf } from './devtools.mjs'

const TRACKER = `
const project = {
  initialState: { issues: { 1: { status: 'todo', title: 'One' } } },
  mutations: {
    move({ state }, id, status) { state.issues[id].status = status },
    rename({ state }, id, title) { state.issues[id].title = title; return title.length },
    remove({ state }, id) { delete state.issues[id] },
    plan({ schedule, run }) {
      schedule('late', Date.UTC(2099, 5, 15, 12), 'move', [1, 'late'])
      schedule('soon', Date.UTC(2098, 5, 15, 12), 'move', [1, 'soon'])
      run('mail', { to: 'anna' })
    },
    finish({ schedule }) { schedule('once', Date.UTC(2099, 0), 'remove', [1]) },
    unfinish({ cancel }) { cancel('once') },
    unplan({ cancel }) { cancel('late') },
  },
}
const auth = { initialState: { count: 0 }, mutations: { write({ state }) { state.count += 1 } } }
export const rooms = { auth, project }`

const ROOM = 'project/acme/WEBSITE'

test('the page shows what mutations did, and the rooms of the application first', async (t) => {
  const dev = await startDev(t, TRACKER, ['--nodes', '1'])
  for (let nth = 0; nth < 110; nth++) await dev.perform({ room: `auth/${nth}`, method: 'write', args: [] })
  for (const [method, ...args] of [['move', 1, 'done'], ['rename', 1, '<b>a title'], ['plan'], ['remove', 1]])
    await dev.perform({ room: ROOM, method, args })
  const browser = await launchBrowser()
  t.after(() => browser.close())
  const { page, errors } = await openPage(t, browser, dev.url)

  await shows(page, '.call', 'issues.1.status: todo → done')
  await shows(page, '.call', 'issues.1.title: One → "<b>a title" · returns 10')
  await shows(page, '.call', 'issues.1: removed')
  await shows(page, '.call', 'sets the timer late · sets the timer soon · sets the effect mail')
  assert.doesNotMatch(await textOf(page, '.call'), /"op"|\$conflux/)
  const isCut = await page.$eval('.call .c-room', (cell) => cell.scrollWidth > cell.clientWidth)
  assert.equal(isCut, false)

  await click(page, 'plan()', '.call')
  await shows(
    page,
    '#details',
    /timer\s+late\s+move\(1, "late"\) at 2099-06-1[^]*effect\s+\S+\s+mail\(\{"to": "anna"\}\)/,
  )
  await assertAccessible(page)

  await click(page, 'State', '[role=tab]')
  await shows(page, '.tree', new RegExp(`^state\\s+\\{111\\}\\s+\\S+ kB\\s+${ROOM}`))

  await click(page, 'Rooms', '[role=tab]')
  await shows(page, '.room-list', /WEBSITE[^]*soon in .* and 1 more/)
  assert.doesNotMatch(await textOf(page, '.room-list'), /auth\//)
  await click(page, 'the rooms of the accounts')
  await shows(page, '.room-list', 'auth/10')

  await click(page, 'Perform')
  await shows(page, '.perform .preview', /^move\(/)

  await click(page, 'project', 'table button, table a')
  await click(page, ROOM, '.room-list button, .room-list a')
  await shows(
    page,
    '[aria-label=Timers]',
    /soon\s+move\(1, "soon"\)\s+2098-06-1[^]*late\s+move\(1, "late"\)\s+2099/,
  )
  await dev.perform({ room: ROOM, method: 'unplan', args: [] })
  await click(page, 'Actions', '[role=tab]')
  await shows(page, '.call', 'ends the timer late')
  await click(page, 'Rooms', '[role=tab]')
  await click(page, 'All rooms')
  await click(page, 'Actions', '[role=tab]')
  for (const method of ['finish', 'unfinish']) await dev.perform({ room: 'project/other', method, args: [] })
  await shows(page, '.call', /unfinish\(\)\s+ends the last timer, effect or job/)
  assert.deepEqual(errors, [])
})
