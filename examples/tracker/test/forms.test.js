// Ben's work meets reloads, outages, refusals, double clicks and sign-outs. With SCREENSHOTS=DIRECTORY, this also takes pictures.

import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import path from 'node:path'
import { test } from 'node:test'
import { until } from 'conflux/testing'
import { createCluster } from './cluster.js'
import { createLink } from './link.js'
import {
  NARROW,
  WIDE,
  click,
  column,
  enter,
  fill,
  go,
  launchBrowser,
  picture,
  shows,
  storedTexts,
  submit,
  textOf,
} from './pages.js'

const ORG = 'org/acme'
const WEB = 'project/acme/WEB'
const BEN = { email: 'ben@example.com', password: 'correct horse' }
const NEW_ISSUE = `${column('todo')} input`
const DESCRIPTION = '[name=description]'
const COMMENT = '[name=text]'

const holds = (page, selector, text) =>
  until(`"${text}" in ${selector}`, async () =>
    (await page.$(selector))?.evaluate((field, one) => field.value === one, text),
  )

/** Waits until a notice with these words is on the screen, and nothing covers it. */
const displays = (page, words) =>
  until(`"${words}" in view`, () =>
    page.$$eval(
      '.notice, .offline',
      (notices, text) =>
        notices.some((notice) => {
          const { x, y, width, height } = notice.getBoundingClientRect()
          const top = document.elementFromPoint(x + width / 2, y + height / 2)
          return notice.textContent.includes(text) && notice.contains(top)
        }),
      words,
    ),
  ).catch(async (error) => assert.fail(`${error.message}, but the page has: ${await textOf(page)}`))

/** Makes the second click of a double click after the first one has had its effect, as on a fast network. */
async function doubleClick(page, selector, hasEffect) {
  const { x, y } = await (await page.waitForSelector(selector, { visible: true })).clickablePoint()
  const devtools = await page.createCDPSession()
  async function press(clickCount) {
    for (const type of ['mousePressed', 'mouseReleased'])
      await devtools.send('Input.dispatchMouseEvent', { type, x, y, button: 'left', clickCount })
  }
  await press(1)
  await until(`the effect of ${selector}`, hasEffect)
  // A view can change before its call has an answer.
  await until('the end of the call', async () => (await page.$('[aria-busy=true]')) === null)
  await press(2)
  // `useAction` takes a script's click for a part of the double click until the page's timers have run.
  await page.evaluate(() => new Promise((resolve) => setTimeout(resolve)))
}

test('nothing that a user has typed or sent is lost', async (t) => {
  const link = await createLink()
  t.after(link.close)
  const cluster = await createCluster({ env: { SITES: link.site } })
  t.after(cluster.stop)
  const browser = await launchBrowser()
  t.after(() => browser.close())
  await Promise.all(cluster.nodes.map((node) => node.start()))
  link.port = new URL((await cluster.leader()).site).port

  const as = (user, room, method, ...args) =>
    cluster.conflux(
      'perform',
      method,
      ...args.map((arg) => JSON.stringify(arg)),
      '--room',
      room,
      '--as',
      user,
    )
  const stateOf = async (room) => JSON.parse(await cluster.conflux('state', '--room', room)).state
  async function invite(role) {
    await as('anna', ORG, 'invite', role)
    return Object.keys((await stateOf(ORG)).invitations)[0]
  }
  await as('anna', ORG, 'create', 'Acme', 'Anna')
  await as('anna', ORG, 'addProject', 'WEB', 'Website')
  await as('anna', WEB, 'add', 'Pump', 'todo')

  const errors = []
  async function openTab(hash) {
    const tab = await browser.newPage()
    tab.setDefaultTimeout(60_000)
    tab.on('pageerror', (error) => errors.push(error))
    await tab.goto(`${link.site}/#${hash}`)
    return tab
  }
  const page = await openTab(`/acme/join/${await invite('admin')}`)
  await submit(page, { name: 'Ben', ...BEN }, 'Create an account')
  await click(page, 'Join as Ben')
  await shows(page, 'My issues')
  await page.evaluate(async () => void (await navigator.serviceWorker.ready))
  const ben = Object.keys((await stateOf(ORG)).members).find((user) => user !== 'anna')

  const count = async (selector) => (await page.$$(selector)).length
  const links = () => count('input[readonly]')
  async function goOffline() {
    link.cut()
    await displays(page, 'Offline')
  }
  async function goOnline() {
    link.isUp = true
    link.failing = null
    await until('the connection', async () => (await count('.offline')) === 0)
  }
  async function dismissAll() {
    await until('no notices', async () => {
      await page.evaluate(() => document.querySelector('.notice button')?.click())
      return (await count('.notice')) === 0
    })
  }
  /** Presses "Sign out", and answers the warning that must follow. */
  async function signOutWith(answer) {
    await go(page, '/')
    const warning = new Promise((resolve) => page.once('dialog', resolve))
    const clicked = click(page, 'Sign out')
    assert.match((await warning).message(), /not saved/)
    await (await warning)[answer]()
    await clicked
  }

  await t.test('every field keeps its text at a reload', async () => {
    for (const [place, selector] of [
      ['/', '[name=orgName]'],
      ['/', '[name=slug]'],
      ['/acme/settings', '[name=name]'],
      ['/acme/settings', '[name=key]'],
      ['/acme/search', '[type=search]'],
      ['/acme/WEB', NEW_ISSUE],
      ['/acme/WEB/1', COMMENT],
    ]) {
      await go(page, place)
      await fill(page, selector, 'typed')
      await page.reload()
      await holds(page, selector, 'typed')
      await fill(page, selector, 'x')
      await page.keyboard.press('Backspace')
    }
  })

  await t.test('a description survives a reload and the way back', async () => {
    await fill(page, DESCRIPTION, 'It leaks.')
    await page.reload()
    await holds(page, DESCRIPTION, 'It leaks.')
    await shows(page, 'This description is not saved yet.')
    await picture(page, 'draft')
    await click(page, 'Save')
    await until('the description', async () => (await stateOf(WEB)).issues[1].body === 'It leaks.')
    await fill(page, DESCRIPTION, 'It leaks badly.')
    await page.goBack()
    await until('the board', async () => (await count('dialog')) === 0)
    await page.goForward()
    await holds(page, DESCRIPTION, 'It leaks badly.')
    await page.focus(DESCRIPTION)
    await page.keyboard.press('Escape')
    await until('the description', async () => (await stateOf(WEB)).issues[1].body === 'It leaks badly.')
  })

  await t.test('a refused form keeps its text until a retry succeeds', async () => {
    await go(page, '/acme/settings')
    await submit(page, { name: 'Models', key: '3D' }, 'Add')
    await displays(page, 'failed. A key has 2 to 6 capital letters or digits, and begins with a letter.')
    await holds(page, '[name=name]', 'Models')
    await picture(page, 'refused')
    await submit(page, { key: 'CAD' }, 'Add')
    await shows(page, 'Models', 'h1')
    assert.equal(await count('.notice'), 0)
  })

  await t.test('an issue with a draft does not move', async () => {
    await go(page, '/acme/WEB/1')
    await fill(page, COMMENT, 'Wait.')
    await page.select('[name=project]', 'CAD')
    await displays(page, 'Moving "Pump" has failed.')
    await enter(page, COMMENT, 'Wait.')
    await dismissAll()
  })

  await t.test('a failed upload is shown until it succeeds', async () => {
    const file = path.join(cluster.directory, 'trace.txt')
    writeFileSync(file, 'stripes')
    link.failing = /^PUT /
    await (await page.waitForSelector('[type=file]')).uploadFile(file)
    await displays(page, 'Uploading a file to WEB-1 has failed.')
    link.failing = null
    await goOffline()
    await goOnline()
    await page.waitForSelector('a::-p-text(trace.txt)')
    await until('no notice', async () => (await count('.notice')) === 0)
  })

  await t.test('a double click acts once', async () => {
    for (const user of ['carl', 'dora']) await as(user, ORG, 'join', await invite('member'), user)
    await go(page, '/acme/settings')
    await doubleClick(page, 'button::-p-text(Invite)', async () => (await links()) === 1)
    await click(page, 'Invite')
    await until('two invitations', async () => (await links()) === 2)
    await doubleClick(page, 'button::-p-text(Revoke)', async () => (await links()) === 1)
    await doubleClick(
      page,
      '[aria-label="Role of carl"] + button',
      async () => !(await textOf(page)).includes('carl'),
    )
    // Calls of one page run in order, so this one ends after those of all earlier clicks.
    await submit(page, { name: 'Apps', key: 'APP' }, 'Add')
    await shows(page, 'Apps', 'h1')
    const { invitations, members } = await stateOf(ORG)
    assert.ok('dora' in members)
    assert.equal(Object.keys(invitations).length, 1)
    await as('anna', ORG, 'revoke', Object.keys(invitations)[0])
  })

  await t.test('a phone shows a refusal above the open issue', async () => {
    await page.setViewport(NARROW)
    await go(page, '/acme/WEB/1')
    await page.waitForSelector(COMMENT)
    await goOffline()
    await enter(page, COMMENT, 'The seal is worn.')
    await enter(page, COMMENT, 'I have ordered one.')
    await displays(page, '2 changes are waiting')
    await picture(page, 'offline-issue')
    await fill(page, COMMENT, 'It arrives on')
    await as('anna', ORG, 'setRole', ben, 'viewer')
    await goOnline()
    await displays(page, 'Not saved: The seal is worn. That needs the role member.')
    await displays(page, 'Not saved: I have ordered one.')
    await shows(page, 'Not sent: It arrives on', 'dialog')
    await picture(page, 'refused-issue')
    await as('anna', ORG, 'setRole', ben, 'member')
    await holds(page, COMMENT, 'It arrives on')
    await page.setViewport(WIDE)
    await dismissAll()
  })

  await t.test('a removed member sees the refused texts, and is warned at a sign-out', async () => {
    await goOffline()
    await fill(page, DESCRIPTION, 'The housing is cracked.')
    await enter(page, COMMENT, 'We need a new pump.')
    await fill(page, COMMENT, 'It costs')
    await as('anna', ORG, 'setRole', ben, null)
    await goOnline()
    await shows(page, 'You are not a member', '.refused')
    await displays(page, 'Not saved: The housing is cracked.')
    await displays(page, 'Not saved: We need a new pump.')
    await displays(page, 'Not sent: It costs')
    await picture(page, 'removed')
    await click(page, 'Dismiss')
    await signOutWith('dismiss')
    await doubleClick(page, '.notice:last-child button', async () => (await count('.notice')) === 1)
    await page.reload()
    await displays(page, 'Not saved: The housing is cracked.')
    await dismissAll()
    await as(ben, ORG, 'join', await invite('member'), 'Ben')
  })

  await t.test('a page that has loaded offline knows the name of its user', async () => {
    await until('the stored list', async () => (await storedTexts(page)).includes('Acme'))
    await goOffline()
    await page.reload()
    await displays(page, 'Offline')
    await goOnline()
    await submit(page, { orgName: 'Bikes', slug: 'bikes' }, 'Create')
    await shows(page, 'Members')
    assert.equal((await stateOf('org/bikes')).members[ben].name, 'Ben')
  })

  await t.test('a failed sign-out says so, and deletes nothing', async () => {
    await go(page, '/acme/WEB')
    await shows(page, 'Pump', column('todo'))
    await goOffline()
    link.failing = /^(GET|POST) /
    link.isUp = true
    await enter(page, NEW_ISSUE, 'Valve')
    await signOutWith('accept')
    await displays(page, 'Signing out has failed.')
    await picture(page, 'sign-out')
    await goOnline()
    await until('the issue', async () => (await stateOf(WEB)).issues[2]?.title === 'Valve')
  })

  await t.test('a tab follows a sign-in as another user in a second tab', async () => {
    await fill(page, '[name=orgName]', 'Secret plan')
    const second = await openTab('/')
    await shows(second, 'Sign out Ben')
    await as('anna', ORG, 'addProject', 'OPS', 'Operations')
    await go(page, '/acme/WEB/1')
    await shows(page, 'Operations', '[name=project]')
    link.losesAnswers = true
    await page.select('[name=project]', 'OPS')
    await go(page, '/')
    second.once('dialog', (warning) => warning.accept())
    await click(second, 'Sign out')
    await shows(page, 'Create an account')
    link.cut()
    link.isUp = true
    await shows(page, 'failed')
    assert.doesNotMatch(await textOf(page), /Pump/)
    await submit(
      second,
      { name: 'Cleo', email: 'cleo@example.com', password: 'another horse' },
      'Create an account',
    )
    await shows(page, 'Sign out Cleo')
    await holds(page, '[name=orgName]', '')
    assert.doesNotMatch(await textOf(page), /Acme|Bikes|failed/)
    await submit(second, { orgName: 'Cats', slug: 'cats' }, 'Create')
    await shows(page, 'Cats', '.rows')
  })

  assert.deepEqual(errors, [])
})
