// Anna, Ben and Cleo each use their own node in Chromium.

import assert from 'node:assert/strict'
import { createHash, randomBytes } from 'node:crypto'
import { readdirSync, rmSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { once } from 'node:events'
import path from 'node:path'
import { test } from 'node:test'
import { filesWith, freePort, launch, until } from 'conflux/testing'
import { startStandIns } from '../dev/stand-ins.ts'
import { ROOT, createCluster } from './cluster.js'
import {
  PASSWORD,
  choosePassword,
  click,
  fill,
  go,
  launchBrowser,
  mails,
  picture,
  say,
  shows,
  signUp,
  submit,
  textOf,
} from './pages.js'

/** Returns a PNG of a chart. Bytes after its end make it as large as the limit allows. */
async function largeImage(page) {
  const url = await page.evaluate(() => {
    const canvas = Object.assign(document.createElement('canvas'), { width: 760, height: 400 })
    const pen = canvas.getContext('2d')
    for (const [nth, height] of [400, 90, 130, 120, 200, 250, 330].entries()) {
      pen.fillStyle = nth ? `hsl(${220 + nth * 12} 70% 60%)` : '#eeedfb'
      pen.fillRect(nth && nth * 115 - 65, 400 - height, nth ? 85 : 760, height)
    }
    return canvas.toDataURL()
  })
  const image = Buffer.from(url.split(',')[1], 'base64')
  return Buffer.concat([image, randomBytes(50_000_000 - image.length)])
}

const deliver = ({ site }, { body, headers }) =>
  fetch(`${site}/api/stripe`, {
    method: 'POST',
    body,
    headers: { 'stripe-signature': headers['stripe-signature'] },
  })

test('a team works through two killed leaders, and a deleted account leaves no text', async (t) => {
  /** The bot stops after its fourth word, and Stripe's events wait at a proxy, until the test lets them continue. */
  let pause = new Promise(() => {})
  const events = []
  const proxy = createServer(async (request, response) =>
    events.push({ body: Buffer.concat(await request.toArray()), headers: request.headers, response }),
  )
  await once(proxy.listen(0, '127.0.0.1'), 'listening')
  t.after(() => proxy.close().closeAllConnections())
  const standIns = await startStandIns({
    webhook: () => `http://127.0.0.1:${proxy.address().port}`,
    onMail: (mail) => mails.push(mail),
    beforeWord: async (position) => position === 4 && pause,
  })
  t.after(standIns.close)

  const cluster = await createCluster(Object.assign({}, ...standIns.settings))
  t.after(cluster.stop)
  const browser = await launchBrowser()
  t.after(() => browser.close())
  await Promise.all(cluster.nodes.map((node) => node.start()))

  const pageErrors = []
  const pages = await Promise.all(
    cluster.nodes.map(async ({ site }) => {
      const page = await (await browser.createBrowserContext()).newPage()
      page.setDefaultTimeout(60_000)
      page.on('pageerror', (error) => pageErrors.push(String(error)))
      await page.goto(site)
      return page
    }),
  )
  const [anna, ben, cleo] = pages
  const [a, b] = cluster.nodes
  let image
  /** A later step needs the earlier ones. */
  async function step(name, work) {
    try {
      await work()
    } catch (error) {
      for (const [i, node] of cluster.nodes.entries())
        t.diagnostic(`${await textOf(pages[i])}\n${node.log()}`)
      throw new Error(`failed: ${name}`, { cause: error })
    }
  }

  await step('names are unique, and invitations admit members', async () => {
    await picture(anna, 'sign-in')
    await signUp(anna, 'anna', 'anna@example.com')
    await fill(anna, 'main [placeholder=Acme]', 'Acme\n')
    await shows(anna, 'This is the start of #general')
    await go(anna, '/acme/~settings')
    for (const count of [1, 2]) {
      await click(anna, 'Invite a member')
      await until('a link', async () => (await anna.$$('.invitation')).length === count)
    }
    const links = await anna.$$eval('.invitation', (inputs) =>
      inputs.map((input) => new URL(input.value).hash),
    )
    await submit(ben, { name: 'ÁNNA', email: 'ben@example.com' }, 'Create account')
    await shows(ben, 'That name is taken.')
    await Promise.all(
      [
        [ben, 'ben', 'ben@example.com'],
        [cleo, 'cleopatra', 'queen@nile.example'],
      ].map(async ([page, name, email], i) => {
        await go(page, links[i])
        await signUp(page, name, email)
        await click(page, 'Join')
        await shows(page, 'This is the start of #general')
      }),
    )
    await until('all to be online', async () => (await anna.$$('.here')).length === 3)
  })

  await step('a forgotten password is replaced', async () => {
    const page = await (await browser.createBrowserContext()).newPage()
    await page.goto(a.site)
    await signUp(page, 'José', 'jose@example.com')
    await page.waitForSelector('main [placeholder=Acme]')
    await go(page, '/~account')
    for (const label of ['Sign out', 'I have an account', 'I forgot my password']) await click(page, label)
    await submit(page, { email: 'jose@example.com' }, 'Send me a link')
    await shows(page, 'sent a mail')
    await picture(page, 'forgot')
    await choosePassword(page, 'jose@example.com', 'another horse')
    await shows(page, 'Signed in as José')
    await page.close()
  })

  await step('typing, unread counts and search', async () => {
    await fill(cleo, 'textarea', 'The ')
    await until('the indicator', async () => {
      await cleo.keyboard.type('x')
      await cleo.keyboard.press('Backspace')
      return (await textOf(ben, '.typing')) === 'cleopatra is typing…'
    })
    await say(cleo, 'launch moves to Thursday. <b>Really.</b>')
    await until('the indicator to end', async () => (await textOf(ben, '.typing')) === '')
    await say(ben, 'Thursday works for me. Do we have the numbers?')
    await shows(anna, '2', 'nav .badge')
    await go(anna, '/acme/~search')
    await fill(anna, '[type=search]', 'LAUNCH')
    await shows(anna, 'The launch moves to Thursday. <b>Really.</b>No more results.')
    await go(anna, '/acme/general')
    await until('the badge to go', async () => !(await anna.$('nav .badge')))
  })

  await step('an image of 50 MB reaches members only', async () => {
    const bytes = await largeImage(cleo)
    const file = path.join(cluster.directory, 'chart.png')
    writeFileSync(file, bytes)
    await (await cleo.$('[type=file]')).uploadFile(file)
    await cleo.waitForSelector('.composer .thumbnail')
    await say(cleo, 'Sign-ups by month')
    rmSync(file)
    await ben.waitForFunction(() => document.querySelector('.post img')?.naturalWidth === 760)
    image = await ben.$eval('.post img', (element) => element.getAttribute('src'))
    const hash = await ben.evaluate(
      async (url) => [
        ...new Uint8Array(await crypto.subtle.digest('SHA-256', await (await fetch(url)).arrayBuffer())),
      ],
      image,
    )
    assert.deepEqual(Buffer.from(hash), createHash('sha256').update(bytes).digest())
    assert.equal((await fetch(b.site + image)).status, 401)
  })

  await step('the bot finishes its reply under a new leader', async () => {
    await say(cleo, '@bot name our pyramid')
    for (const page of pages) await shows(page, 'You asked “name our', '.pending')
    await fill(ben, 'textarea', 'Good question')
    await picture(anna, 'chat')
    pause = null
    const leader = await cluster.leader()
    await leader.kill()
    for (const [i, page] of pages.entries())
      if (cluster.nodes[i] !== leader) await shows(page, 'a real model will answer here.', '.post.bot')
    await leader.start()
    for (const page of pages) {
      await shows(page, 'a real model will answer here.', '.post.bot')
      assert.equal((await page.$$('.post.bot, .post.pending')).length, 1)
    }
  })

  await step('a payment counts once, although its leader dies', async () => {
    await go(anna, '/acme/~settings')
    await click(anna, 'Buy 30 days of Pro')
    await click(anna, 'Pay $12')
    await shows(anna, 'Free plan')
    const first = await until('the event', () => events.shift())
    assert.equal((await deliver(a, { ...first, body: `${first.body} ` })).status, 400)
    // The leader dies as it handles the event, so Stripe gets no answer and repeats it.
    const leader = await cluster.leader()
    await Promise.allSettled([deliver(leader, first), leader.status().then(leader.kill)])
    first.response.destroy()
    const second = await until('the repeated event', () => events.shift())
    for (const node of cluster.nodes)
      if (node !== leader) await until('a delivery', async () => (await deliver(node, second)).status === 204)
    second.response.end()
    await leader.start()
    await shows(anna, 'Pro until')
    const { payments, proUntil } = JSON.parse(
      await cluster.conflux('state', '--room', 'workspace/acme'),
    ).state
    assert.deepEqual([payments.length, Math.round((proUntil - Date.now()) / 86_400_000)], [1, 30])
  })

  await step('the public page shows announcements as text', async () => {
    assert.equal((await fetch(`${b.site}/w/acme`)).status, 404)
    await anna.click('[type=checkbox]')
    await shows(anna, '/w/acme')
    await picture(anna, 'settings')
    await go(anna, '/acme/announcements')
    await shows(anna, 'This is the start of #announcements')
    await say(anna, 'Version 2 is out <script>alert(1)</script>')
    await until('the public page', async () =>
      (await (await fetch(`${b.site}/w/acme`)).text()).includes('Version 2 is out &lt;script&gt;'),
    )
  })

  await step('deleting an account and purging removes its text from all files', async () => {
    const texts = ['cleopatra', 'queen@nile', 'launch moves', 'our pyramid', 'Sign-ups by month']
    for (const { id } of cluster.nodes)
      for (const text of texts)
        assert.notDeepEqual(filesWith(path.join(cluster.directory, id), text), [], text)
    await go(cleo, '/~account')
    await fill(cleo, '.danger [name=password]', `${PASSWORD}\n`)
    await shows(cleo, 'Create account')
    await until(
      'the erasure',
      async () =>
        (await ben.$$('.erased')).length === 4 &&
        readdirSync(path.join(cluster.directory, 'files'), { recursive: true }).every(
          (name) => name === '.partial',
        ),
    )
    await cluster.conflux('purge')
    for (const text of texts) assert.deepEqual(filesWith(cluster.directory, text), [], text)
    for (const node of cluster.nodes)
      for (const text of texts) assert.ok(!node.log().includes(text), node.log())
    assert.equal(
      await ben.evaluate(async (url) => (await fetch(url, { cache: 'no-store' })).status, image),
      403,
    )
    await shows(ben, 'Thursday works for me.')
  })
  assert.deepEqual(pageErrors, [])
})

test('npm run dev serves the page and signs up a user, without any keys', async (t) => {
  // `dev` also takes the next two ports.
  const port = await freePort(3)
  const dev = launch(['run', 'dev', '--', '--devtools', 'off'], {
    program: 'npm',
    cwd: ROOT,
    env: { PORT: String(port) },
    group: true,
  })
  t.after(() => dev.stop())
  const site = `http://127.0.0.1:${port}`
  await dev.ready(`${site}/api/auth/ok`)
  assert.match(await (await fetch(site)).text(), /<title>Workspace/)
  const response = await fetch(`${site}/api/auth/sign-up/email`, {
    method: 'POST',
    headers: { 'content-type': 'application/json', origin: `http://localhost:${port + 1}` },
    body: JSON.stringify({ name: 'anna', email: 'anna@example.com', password: PASSWORD }),
  })
  assert.equal(response.status, 200, dev.log)
})
