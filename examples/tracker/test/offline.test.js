// Anna works in two tabs without a network, while the cluster changes. With SCREENSHOTS=DIRECTORY, this also takes pictures.

import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import path from 'node:path'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { until } from 'conflux/testing'
import { ROOT, createCluster } from './cluster.js'
import { createLink } from './link.js'
import {
  click,
  column,
  enter,
  go,
  launchBrowser,
  picture,
  shows,
  storedTexts,
  submit,
  textOf,
} from './pages.js'

const WEB = 'project/acme/WEB'
const ANNA = { email: 'anna@example.com', password: 'correct horse' }

/** The life of request ids, and of tokens. */
const LIFE_SECONDS = 6

/** The next version gives each issue a field, so its upgrade migrates the rooms. */
const NEXT_VERSION = `
import { rooms as earlier } from ${JSON.stringify(path.join(ROOT, 'app.ts'))}
const migrate = (state) => ({ ...state, isMigrated: true })
export const rooms = { ...earlier, project: { ...earlier.project, version: 3, migrate } }
`

const titlesIn = (page, status) =>
  page.$$eval(`${column(status)} .card`, (cards) => cards.map((card) => card.firstChild.textContent))

async function showsTitles(page, status, titles) {
  const seen = () => titlesIn(page, status)
  await until(`${titles} in ${status}`, async () => String(await seen()) === String(titles)).catch(
    async (error) => assert.fail(`${error.message}, which has ${await seen()}: ${await textOf(page)}`),
  )
}

const add = (page, title) => enter(page, `${column('todo')} input`, title)

test('changes without a network take effect exactly once', async (t) => {
  const link = await createLink()
  t.after(link.close)
  const cluster = await createCluster({
    flags: ['--request-id-time', `${LIFE_SECONDS}s`],
    env: { SITES: link.site, TOKEN_LIFE: `${LIFE_SECONDS}s` },
  })
  const profile = { userDataDir: path.join(cluster.directory, 'profile') }
  let browser = await launchBrowser(profile)
  t.after(async () => {
    await browser.close()
    await cluster.stop()
  })
  await Promise.all(cluster.nodes.map((node) => node.start()))
  const firstLeader = await cluster.leader()
  link.port = new URL(cluster.nodes.find((node) => node !== firstLeader).site).port

  const errors = []
  async function openTab(hash) {
    const page = await browser.newPage()
    page.setDefaultTimeout(60_000)
    page.on('pageerror', (error) => errors.push(error))
    await page.goto(`${link.site}/#${hash}`)
    return page
  }
  const stateOf = async (room) => JSON.parse(await cluster.conflux('state', '--room', room)).state
  const titles = async () => Object.values((await stateOf(WEB)).issues).map(({ title }) => title)

  let one = await openTab('/')
  let two

  await t.test('a phone can install the page', async () => {
    await submit(one, { name: 'Anna', ...ANNA }, 'Create an account')
    await submit(one, { orgName: 'Acme', slug: 'acme' }, 'Create')
    await submit(one, { name: 'Apps', key: 'APP' }, 'Add')
    await shows(one, 'Apps', 'h1')
    await go(one, '/acme/settings')
    await submit(one, { name: 'Website', key: 'WEB' }, 'Add')
    await shows(one, 'Website', 'h1')
    for (const title of ['Pump', 'Valve']) await add(one, title)
    for (const id of [1, 2]) {
      await go(one, `/acme/WEB/${id}`)
      await shows(one, `WEB-${id}`, 'dialog:has(fieldset)')
    }
    await go(one, '/acme/WEB')
    await until('the stored issues', async () => (await storedTexts(one)).match(/"comments"/g)?.length === 2)
    await one.evaluate(async () => void (await navigator.serviceWorker.ready))
    const devtools = await one.createCDPSession()
    assert.deepEqual(await devtools.send('Page.getInstallabilityErrors'), { installabilityErrors: [] })
  })

  await t.test('a call loses its answer', async () => {
    await until('the call to run', async () => {
      // An expiring token can end the socket first. The call then stays unsent, until the link works again.
      link.losesAnswers = true
      if (!(await textOf(one)).includes('In doubt')) await add(one, 'In doubt')
      await sleep(500)
      const hasRun = (await titles()).includes('In doubt')
      link.cut()
      link.isUp = !hasRun
      // The page needs time to connect again.
      if (!hasRun) await sleep(2000)
      return hasRun
    })
  })

  await t.test('two tabs add and edit issues', async () => {
    two = await openTab('/acme/WEB')
    await add(two, 'First')
    await add(one, 'Second')
    await add(two, 'Third')
    await go(two, '/acme/WEB/1')
    await (await two.waitForSelector('[name=status]')).select('doing')
    await enter(two, '[name=text]', 'The seal is worn.')
    await go(one, '/acme/WEB/2')
    await enter(one, '[name=text]', 'It needs a new spring.')
    await go(one, '/acme/WEB/1')
    await shows(one, 'The seal is worn.', 'dialog')
    await enter(one, '[name=text]', 'I have replaced it.')
    await go(one, '/acme/WEB')
    await showsTitles(one, 'doing', ['Pump'])
  })

  await t.test('a reload and a restart of the browser keep everything', async () => {
    const todo = ['Third', 'Second', 'First', 'In doubt', 'Valve']
    await one.reload()
    await showsTitles(one, 'todo', todo)
    await browser.close()
    browser = await launchBrowser(profile)
    one = await openTab('/acme/WEB')
    two = await openTab('/acme/WEB')
    for (const page of [one, two]) await showsTitles(page, 'todo', todo)
    await showsTitles(two, 'doing', ['Pump'])
    await shows(two, 'changes are waiting')
    await picture(two, 'offline')
  })

  await t.test('the cluster gets a new version and a new leader', async () => {
    const file = path.join(cluster.directory, 'next.js')
    writeFileSync(file, NEXT_VERSION)
    // The next version has no contract, which causes a warning.
    await cluster.conflux('upgrade', file, '--force')
    const [anna] = Object.keys((await stateOf('org/acme')).members)
    await cluster.conflux('perform', 'move', '2', '"APP"', '--room', WEB, '--as', anna)
    const leader = await cluster.leader()
    await leader.kill()
    link.port = new URL((await cluster.leader()).site).port
    await sleep((LIFE_SECONDS + 2) * 1000)
    // The session is over, too, so the page gets no new token until Anna signs in again.
    await browser.deleteCookie(...(await browser.cookies()))
  })

  await t.test('back online, one change is rejected, and all others have run in order', async () => {
    link.isUp = true
    await click(two, 'I have an account')
    await submit(two, ANNA, 'Sign in')
    await shows(two, 'It needs a new spring.', '.notice')
    await shows(two, 'There is no such issue.', '.notice')
    await until('the last comment', async () => (await stateOf(WEB)).issues[1].comments.length === 2)
    await picture(two, 'rejected')
    await one.bringToFront()
    await one.reload()
    for (const page of [one, two]) {
      await showsTitles(page, 'todo', ['Third', 'Second', 'First', 'In doubt'])
      await shows(page, 'WEB-6', column('todo'))
      assert.equal((await page.$$('.notice')).length, 1)
    }

    const { issues, isMigrated } = await stateOf(WEB)
    assert.deepEqual(await titles(), ['Pump', 'In doubt', 'First', 'Second', 'Third'])
    assert.deepEqual(
      [isMigrated, issues[1].status, issues[1].comments.map(({ text }) => text)],
      [true, 'doing', ['The seal is worn.', 'I have replaced it.']],
    )
    await click(one, 'Dismiss')
    await until('the other tab to follow', async () => (await two.$('.notice')) === null)
  })

  await t.test('a sign-out leaves nothing on the device', async () => {
    await go(one, '/')
    await click(one, 'Sign out')
    await shows(one, 'Create an account')
    await until('an empty database', async () => !/Pump|Acme|seal/.test(await storedTexts(one)))
  })

  assert.deepEqual(errors, [])
})
