// Anna and Ben use different nodes in Chromium. With SCREENSHOTS=DIRECTORY, this also takes pictures.

import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { existsSync, readFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import path from 'node:path'
import { test } from 'node:test'
import { fileURLToPath } from 'node:url'
import { until } from 'conflux/testing'
import { createCluster } from './cluster.js'
import { click, column, fill, go, launchBrowser, picture, shows, submit, textOf } from './pages.js'

const TITLE = 'Login fails for zebras'
const IMAGE = fileURLToPath(new URL('../screenshot.png', import.meta.url))

const countCards = (page, status) => page.$$eval(`${column(status)} .card`, (cards) => cards.length)

async function pointAt(page, selector) {
  const box = await until(selector, async () => (await page.$(selector))?.boundingBox())
  await page.mouse.move(box.x + box.width / 2, box.y + 10, { steps: 2 })
}

test('a team works while nodes fail', async (t) => {
  const cluster = await createCluster()
  t.after(cluster.stop)
  const browser = await launchBrowser()
  t.after(() => browser.close())
  await Promise.all(cluster.nodes.map((node) => node.start()))
  const first = await cluster.leader()
  const [annasNode, bensNode] = cluster.nodes.filter((node) => node !== first)
  const errors = []
  const [anna, ben] = await Promise.all(
    [annasNode, bensNode].map(async ({ site }) => {
      const context = await browser.createBrowserContext({
        downloadBehavior: { policy: 'allow', downloadPath: path.join(cluster.directory, 'downloads') },
      })
      const page = await context.newPage()
      page.setDefaultTimeout(60_000)
      page.on('pageerror', (error) => errors.push(error))
      await page.goto(site)
      return page
    }),
  )

  await t.test('an owner creates a project and invites a member', async () => {
    await picture(anna, 'sign-in')
    await submit(
      anna,
      { name: 'Anna', email: 'anna@example.com', password: 'correct horse' },
      'Create an account',
    )
    await click(anna, 'Sign out')
    await click(anna, 'I have an account')
    await submit(anna, { email: 'anna@example.com', password: 'correct horse' }, 'Sign in')
    await shows(anna, 'New organisation')
    await picture(anna, 'home')
    await submit(anna, { orgName: 'Acme', slug: 'acme' }, 'Create')
    await click(anna, 'Invite')
    const link = await (await anna.waitForSelector('input[readonly]:focus')).evaluate((input) => input.value)
    await picture(anna, 'settings')
    await go(ben, new URL(link).hash)
    await submit(
      ben,
      { name: 'Ben', email: 'ben@example.com', password: 'another horse' },
      'Create an account',
    )
    await click(ben, 'Join as Ben')
    await submit(anna, { name: 'Website', key: 'WEB' }, 'Add')
    await click(ben, 'Website')
    await fill(anna, `${column('todo')} input`, TITLE)
    await anna.keyboard.press('Enter')
    await shows(ben, TITLE, column('todo'))
  })

  await t.test('imported issues appear one page at a time', async () => {
    const file = path.join(cluster.directory, 'issues.csv')
    const generated = execFileSync(
      process.execPath,
      [fileURLToPath(new URL('../scripts/issues.js', import.meta.url)), '60'],
      { encoding: 'utf8' },
    )
    writeFileSync(
      file,
      generated.replaceAll(',todo,', ',doing,') + 'WEB,Update a dependency,,done,low,2024-01-31\n'.repeat(26),
    )
    await cluster.conflux('import', file, '--method', 'import', '--room', 'project/acme/{project}')
    await until('a full page', async () => (await countCards(anna, 'done')) === 25)
    await until('a second page', async () => {
      await anna.evaluate((one) => document.querySelector(one)?.click(), `${column('done')} .more`)
      return (await countCards(anna, 'done')) > 25
    })
  })

  await t.test('a drag survives the death of the leader', async () => {
    await until('a drag', async () => {
      await pointAt(anna, `${column('todo')} .card`)
      await anna.mouse.down()
      await pointAt(anna, `${column('doing')} h2`)
      return await anna.waitForSelector('.ghost', { timeout: 5000 }).catch(() => anna.mouse.up())
    })
    const leader = await cluster.leader()
    await leader.kill()
    await anna.mouse.up()
    // The prediction shows the card as soon as it is dropped, although an election takes at least a second.
    const dropped = await until('the drop', () =>
      anna.$eval(column('doing'), (element) => !document.querySelector('.ghost') && element.textContent),
    )
    assert.match(dropped, new RegExp(`${TITLE}|Loading`))
    // After an earlier election, the leader may have been the node of one of the pages.
    if (leader !== first) await leader.start()
    await shows(ben, TITLE, `${column('doing')} .card`)
    await shows(anna, TITLE, `${column('doing')} .card`)
    assert.ok(!(await textOf(anna, column('todo'))).includes(TITLE))
    if (leader === first) await leader.start()
  })

  await t.test('an attachment reaches a user of another node', async () => {
    const file = path.join(cluster.directory, 'trace.txt')
    const saved = path.join(cluster.directory, 'downloads', 'trace.txt')
    writeFileSync(file, 'stripes')
    for (const page of [anna, ben]) await go(page, '/acme/WEB/1')
    await (await anna.waitForSelector('[type=file]')).uploadFile(file)
    await shows(anna, 'trace.txt')
    await click(ben, 'trace.txt')
    await until('the download', () => existsSync(saved) && readFileSync(saved, 'utf8') === 'stripes')
    await (await anna.waitForSelector('[type=file]')).uploadFile(IMAGE)
    await until('the image', () => ben.evaluate(() => document.querySelector('.preview')?.naturalWidth > 0))
    await ben.select(
      '[name=assignee]',
      await ben.$eval('[name=assignee] ::-p-text(Ben)', (option) => option.value),
    )
    await submit(ben, { text: 'I will take this one.' }, 'Send')
    await shows(anna, 'I will take this one.')
    await picture(anna, 'issue')
    await click(anna, 'Close')
    await until('the dialog to close', async () => !(await anna.$('dialog')))
    await picture(anna, 'board')
    await go(ben, '/acme/mine')
    await shows(ben, TITLE, '.rows')
  })

  await t.test('a node rebuilds its deleted tables', async () => {
    await bensNode.kill()
    const data = path.join(cluster.directory, bensNode.id)
    rmSync(path.join(data, 'tables'))
    await bensNode.start()
    await go(ben, '/acme/search')
    await fill(ben, '[type=search]', 'zebra')
    await shows(ben, TITLE, '.rows')
    assert.ok(readdirSync(data).includes('tables'))
    await picture(ben, 'search')
  })

  await t.test('a removed member loses an open search', async () => {
    await go(anna, '/acme/settings')
    await shows(anna, 'Members')
    await click(anna, 'Remove')
    await shows(ben, 'You are not a member')
    assert.ok(!(await textOf(ben)).includes(TITLE))
  })

  await t.test('an appointed owner sees the statistics', async () => {
    await go(anna, '/~statistics')
    await shows(anna, 'user:', 'code')
    await cluster.conflux(
      'perform',
      '--room',
      'site',
      'appoint',
      (await textOf(anna, 'code')).match(/".*"/)[0],
    )
    await shows(anna, 'Issues87', '.figures')
    await shows(anna, 'acme/WEB')
    await picture(anna, 'statistics')
  })

  await t.test('a new issue opens if a filter hides it', async () => {
    await go(anna, '/acme/WEB')
    await (await anna.waitForSelector('[aria-label="Filter by priority"]')).select('urgent')
    await fill(anna, `${column('todo')} input`, 'Feed the zebras')
    await anna.keyboard.press('Enter')
    await shows(anna, 'Feed the zebras', 'dialog')
  })

  assert.deepEqual(errors, [])
})
