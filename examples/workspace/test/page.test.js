// Uses one page through outages, refusals, reloads and double clicks. The tests run in order, and share a node and their users.

import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import path from 'node:path'
import { after, before, test } from 'node:test'
import { until } from 'conflux/testing'
import { startStandIns } from '../dev/stand-ins.ts'
import { POSTS_A_MINUTE } from '../rules.ts'
import { createCluster } from './cluster.js'
import {
  PASSWORD,
  choosePassword,
  click,
  fill,
  go,
  launchBrowser,
  mails,
  openLink,
  picture,
  say,
  shows,
  submit,
  textOf,
} from './pages.js'

let areProvidersDown = false
const standIns = await startStandIns({
  webhook: () => '',
  onMail: (mail) => mails.push(mail),
  intercept: () => (areProvidersDown ? new Response('down', { status: 500 }) : undefined),
})
after(standIns.close)
const cluster = await createCluster(Object.assign({}, ...standIns.settings), ['a'])
after(cluster.stop)
const [node] = cluster.nodes
const browser = await launchBrowser()
after(() => browser.close())

const questions = []
async function openTab() {
  const tab = await browser.newPage()
  tab.setDefaultTimeout(60_000)
  tab.on('dialog', (dialog) => {
    questions.push(dialog.message())
    return dialog.accept()
  })
  await tab.goto(node.site)
  return tab
}

let page
before(async () => {
  await node.start()
  page = await openTab()
})

const state = async () => JSON.parse(await cluster.conflux('state', '--room', 'workspace/acme')).state
const valueOf = async (selector) => (await page.waitForSelector(selector)).evaluate(({ value }) => value)
const holds = (selector, text) =>
  until(`"${text}" in ${selector}`, async () => (await valueOf(selector)) === text)
const doubleClick = (label) => page.locator(`button::-p-text(${label})`).click({ count: 2, delay: 100 })
const count = async (selector) => (await page.$$(selector)).length

test('a sign-up reports a failed mail, and its address can be corrected', async () => {
  areProvidersDown = true
  await submit(page, { name: 'anna', email: 'anna@exmaple.example' }, 'Create account')
  await shows(page, 'We could not send the mail.')
  await picture(page, 'mail-failed')
  areProvidersDown = false
  await page.reload()
  await holds('[name=name]', 'anna')
  await click(page, 'Create account')
  await shows(page, 'We have sent a mail to anna@exmaple.example')
  await click(page, 'I am new here')
  await submit(page, { email: 'anna@example.com' }, 'Create account')
  await choosePassword(page, 'anna@example.com', PASSWORD)
  await shows(page, 'Give your team a home')
})

test('a channel keeps its name, and a refused name stays in its field', async () => {
  await fill(page, '[placeholder=Acme]', 'Acme')
  await doubleClick('Create')
  await fill(page, 'nav input', 'c++\n')
  await shows(page, 'Could not create a channel in acme. A channel’s name has')
  await picture(page, 'problem')
  await page.reload()
  await holds('nav input', 'c++')
  await page.locator('nav input').fill('größe')
  await page.keyboard.press('Enter')
  await click(page, '#größe')
  await shows(page, 'This is the start of #größe')
  await holds('nav input', '')
})

test('a double click invites once, and revokes one invitation', async () => {
  await go(page, '/acme/~settings')
  for (const total of [1, 2, 3]) {
    await doubleClick('Invite a member')
    await until('a link', async () => (await count('.invitation')) >= total)
  }
  await doubleClick('Revoke')
  await page.click('[type=checkbox]', { count: 2, delay: 100 })
  await shows(page, '/w/acme')
  const { invitations, isPublic } = await state()
  assert.deepEqual([invitations.length, isPublic], [2, true])
})

test('a failure appears on the screen that the user has gone to', async () => {
  areProvidersDown = true
  await click(page, 'Buy 30 days of Pro')
  await go(page, '/acme/~search')
  await shows(page, 'Could not begin the payment. The payment service is not available')
  areProvidersDown = false
  await fill(page, '[type=search]', '100% a/b')
  await page.reload()
  await holds('[type=search]', '100% a/b')
})

test('a message and a draft survive an outage in which the page is left', async () => {
  await go(page, '/acme/general')
  await shows(page, 'This is the start of #general')
  await say(page, 'Before the outage')
  await until('the answer', async () => (await count('.unsent')) === 0)
  await node.kill()
  await shows(page, 'Reconnecting…')
  await fill(page, 'textarea', 'During the outage')
  await doubleClick('Send')
  await shows(page, '1 message is waiting.')
  await fill(page, 'textarea', 'Half a thought')
  await picture(page, 'outage')
  await page.goto('about:blank')
  await node.start()
  await page.goto(node.site)
  await shows(page, 'During the outage', '.post:not(.unsent):last-child')
  await holds('textarea', 'Half a thought')
  assert.deepEqual(
    (await state()).messages.map(({ text }) => text),
    ['Before the outage', 'During the outage'],
  )
})

test('a refused image returns with its caption, also after a reload', async () => {
  const file = path.join(cluster.directory, 'page.png')
  writeFileSync(file, await page.screenshot())
  await go(page, '/~new')
  await fill(page, '[placeholder=Acme]', 'Busy\n')
  await page.locator('textarea').click()
  for (let sent = 0; sent <= POSTS_A_MINUTE; sent++) {
    await page.keyboard.sendCharacter(`flood ${sent}`)
    await page.keyboard.press('Enter')
  }
  await (await page.$('[type=file]')).uploadFile(file)
  await page.waitForSelector('.composer .thumbnail')
  await fill(page, 'textarea', 'The caption\n')
  await page.waitForSelector('.refused .thumbnail')
  await go(page, '/~account')
  await page.reload()
  await shows(page, 'Not sent to #general in busy. You can post 30 messages a minute.')
  await page.waitForSelector('.refused .thumbnail')
  await doubleClick('Discard')
  await until('one fewer', async () => (await count('.refused .problem')) === 1)
  await picture(page, 'refused')
  await page.click('.refused .thumbnail + button')
  await holds('textarea', 'The caption')
  await page.waitForFunction(() => document.querySelector('.composer .thumbnail')?.naturalWidth > 0)
  await picture(page, 'returned')
})

test('a link opens its form while another user is signed in, and other tabs follow', async () => {
  const post = (route, body) =>
    fetch(`${node.site}/api/auth/${route}`, {
      method: 'POST',
      headers: { 'content-type': 'application/json', origin: node.site },
      body: JSON.stringify({ email: 'ben@example.com', ...body }),
    })
  await post('sign-up/email', { name: 'ben', password: PASSWORD })
  await post('request-password-reset', { redirectTo: node.site })
  const second = await openTab()
  await openLink(second, 'ben@example.com')
  await shows(second, 'Continue as anna')
  await second.reload()
  await picture(second, 'link')
  await submit(second, { password: PASSWORD }, 'Set the password')
  await submit(second, { email: 'ben@example.com', password: PASSWORD }, 'Sign in')
  for (const tab of [second, page]) await shows(tab, 'ben', 'nav .me')
  await shows(page, 'You are not a member')
  assert.doesNotMatch(await textOf(page), /caption|flood/)

  await go(second, '/~account')
  await click(second, 'Sign out')
  await shows(page, 'Create account')
  await second.close()
  await page.bringToFront()
  await click(page, 'I have an account')
  await submit(page, { email: 'anna@example.com', password: PASSWORD }, 'Sign in')
  await holds('textarea', 'The caption')
  assert.deepEqual(questions, [])
})

test('a former member can still read their draft', async () => {
  await go(page, '/busy/~settings')
  await click(page, 'Leave')
  await shows(page, 'This is the start of #general')
  await go(page, '/busy/general')
  await shows(page, 'Your draft: The caption')
  await picture(page, 'stranded')
})

test('a failed sign-out says so, and deletes no draft', async () => {
  await go(page, '/~account')
  await page.setOfflineMode(true)
  await click(page, 'Sign out')
  await shows(page, 'Could not sign out.')
  assert.match(questions.join(), /not saved/)
  await page.setOfflineMode(false)
  await go(page, '/busy/general')
  await shows(page, 'Your draft: The caption')

  await go(page, '/~account')
  await click(page, 'Sign out')
  await shows(page, 'Create account')
  await page.waitForFunction(() => !JSON.stringify(localStorage).includes('The caption'))
})
