// Follows the README of `conflux init`. Each test continues from the state that the previous one left.
import assert from 'node:assert/strict'
import { generateKeyPair, randomUUID } from 'node:crypto'
import { once } from 'node:events'
import fs from 'node:fs'
import { createServer, request } from 'node:http'
import path from 'node:path'
import { after, before, test } from 'node:test'
import { promisify } from 'node:util'
import { freePort } from 'conflux/testing'
import Provider from 'oidc-provider'
import { hasText, hasValue, launch, openWindow, POLLING } from './browser.js'
import {
  create,
  dev,
  edit,
  followInstructions,
  killDev,
  noProcessIsLeft,
  printed,
  project,
  run,
  startDev,
  startScript,
} from './project.js'

let browser, anna, ben, dan, port
const pageErrors = []

const SLOW_ROUTE = `=> request.url.endsWith('/slow') ? (console.log('got /p/slow'), request.text().then(() => new Response())) : `
const MORE_ROUTES = `.text().then((text) => new Response(text, { status: request.url.endsWith('/gone') ? 404 : 200, headers: { secret: String((globalThis as any).process.env.SECRET) } }))
export const routes = { '/p/': {} }`

/** Checks that routes have the address of the page, their prefixes and their secrets, and that other paths get the page. */
async function checkRoutes(site) {
  await dev.until('the server', async () => (await fetch(new URL('/api/', site))).ok)
  for (const [to, status] of [
    ['/api/hello?a=1', 200],
    ['/p/1', 200],
    ['/p/gone', 404],
  ]) {
    const response = await fetch(new URL(to, site), { headers: { accept: 'text/html' } })
    assert.deepEqual(
      [response.status, await response.text(), response.headers.get('secret')],
      [status, `You asked for ${new URL(to, site)}`, 'k7$Qm'],
    )
  }
  assert.match(
    await (await fetch(new URL('/other/1', site), { headers: { accept: 'text/html' } })).text(),
    /<title>Planning poker/,
  )
}

async function open(url, context = browser) {
  const page = await openWindow(context, url)
  page.setDefaultTimeout(90_000)
  page.on('pageerror', (error) => pageErrors.push(error.message))
  await page.waitForSelector('.table')
  return page
}

const findButton = (wanted) =>
  [...document.querySelectorAll('button:enabled')].find((each) => each.textContent === wanted)

async function click(page, text) {
  await (await page.waitForFunction(findButton, POLLING, text)).evaluate((button) => button.click())
}

async function join(page, name) {
  await page.locator('[name=name]').fill(name)
  await click(page, 'Join')
}

/** Waits until the page shows each player's card, name and presence. */
const shows = (page, ...players) =>
  page.waitForFunction(
    (wanted) =>
      [...document.querySelectorAll('li')]
        .map((item) =>
          [...item.children]
            .map((part) => part.textContent)
            .join(' ')
            .trim(),
        )
        .join() === wanted,
    POLLING,
    players.join(),
  )

async function deploy() {
  dev.kill('SIGTERM')
  await noProcessIsLeft()
  startScript('start', { PORT: String(port) })
  await dev.ready(`http://127.0.0.1:${port}/readyz`)
  await dev.until('the new page', () => !fs.existsSync(path.join(project, 'dist-live-next')))
}

before(async () => {
  create('my-app')
  const example = /^ {4}(export const fetch = .*)$/m.exec(
    fs.readFileSync(path.join(project, 'README.md'), 'utf8'),
  )[1]
  fs.writeFileSync(path.join(project, 'src/server.ts'), example.replace('=> ', SLOW_ROUTE) + MORE_ROUTES)
  fs.writeFileSync(path.join(project, '.env'), "SECRET='k7$Qm'\n")
  const url = await startDev()
  browser = await launch()
  anna = await open(url)
  ben = await open(anna.url())
})

after(async () => {
  killDev()
  await browser?.close()
})

test('the server of the README answers at the address of the page', () => checkRoutes(anna.url()))

test('a request that its page aborts shows no error in another page', async () => {
  // The route answers only at the end of the body, which never comes.
  const unfinished = request(new URL('/p/slow', anna.url()), {
    method: 'POST',
    headers: { expect: '100-continue' },
  })
  unfinished.on('error', () => {}).flushHeaders()
  await once(unfinished, 'continue')
  unfinished.write('a')
  await printed(/got \/p\/slow/)
  unfinished.destroy()
  await checkRoutes(anna.url())
  assert.doesNotMatch(dev.log, /socket hang up/)
  assert.equal(await ben.$('vite-error-overlay'), null)
})

test('two players join a room, and see only their own cards', async () => {
  await join(anna, 'Anna')
  await shows(ben, 'Anna online')
  await join(ben, 'Anna')
  await hasText(ben, '[role=alert]', 'That name is taken.')
  await hasValue(ben, '[name=name]', 'Anna')
  await ben.reload()
  await hasValue(ben, '[name=name]', 'Anna')
  await join(ben, '<i>Ben')
  await click(anna, '5')
  await click(ben, '8')
  await shows(anna, '5 Anna you', '✓ <i>Ben online')
  await shows(ben, '✓ Anna online', '8 <i>Ben you')
})

test('a vote is predicted while the nodes are frozen', async () => {
  dev.kill('SIGSTOP')
  await click(anna, '13')
  await shows(anna, '13 Anna you', '✓ <i>Ben online').finally(() => dev.kill('SIGCONT'))
  await click(anna, 'Reveal')
  await hasText(ben, '[role=status]', 'The average is 10.5')
})

test('the room survives an edit of the container, and the death of the leader', async () => {
  edit('src/poker.ts', { "'21', ": "'21', '34', " })
  await click(anna, 'Next round')
  await click(anna, '34')
  await shows(ben, '✓ Anna online', '<i>Ben you')
  dev.stdin.write(':kill leader\n')
  const [, killed] = await printed(/"killed":"(\w)"/)
  await click(ben, 'Reveal')
  await hasText(anna, '[role=status]', 'The average is 34.0')
  await ben.reload()
  await shows(ben, '34 Anna online', '<i>Ben you')
  dev.stdin.write(`:restart ${killed}\n`)
  await ben.close()
})

test('the types, the tests and the simulation pass', () => {
  run(project, 'npm', 'run', 'build')
  run(project, 'npm', 'test', '--', '--testTimeout=60000')
  followInstructions()
  assert.match(run(project, 'npm', 'run', 'sim', '--', '--seeds', '2', '--seconds', '5'), /^Passed: /m)
})

test('a player who closed the page is away', async () => {
  await shows(anna, '34 Anna you', '<i>Ben away')
  await anna.close()
})

test('npm start serves the game, and neither the state nor the code', async () => {
  port = await freePort(3)
  edit('conflux.toml', { '0.0.0.0': '127.0.0.1', ':7001': `:${port + 1}`, ':8001': `:${port + 2}` })
  await deploy()
  await checkRoutes(`http://127.0.0.1:${port}`)
  anna = await open(`http://127.0.0.1:${port}`)
  await join(anna, 'Anna')
  await shows(anna, 'Anna you')
  for (const route of ['state', 'rooms', 'devtools/', 'src/app.ts', 'conflux.toml']) {
    const response = await fetch(`http://127.0.0.1:${port}/${route}`)
    assert.ok(response.status === 404 || (await response.text()).includes('<title>Planning poker'), route)
  }
})

test('two lines in .env add sign-in, and the next deploy keeps the room', async (t) => {
  const server = createServer().listen(0, '127.0.0.1')
  await once(server, 'listening')
  t.after(() => server.close().closeAllConnections())
  const issuer = `http://127.0.0.1:${server.address().port}`
  const { privateKey } = await promisify(generateKeyPair)('rsa', { modulusLength: 2048 })
  const provider = new Provider(issuer, {
    clients: [
      {
        client_id: 'my-app',
        redirect_uris: [`http://127.0.0.1:${port}/signed-in`],
        token_endpoint_auth_method: 'none',
      },
    ],
    clientBasedCORS: () => true,
    jwks: { keys: [privateKey.export({ format: 'jwk' })] },
    cookies: { keys: [randomUUID()] },
    features: { devInteractions: { enabled: false } },
  })
  // Signs each visitor in as Cleo.
  provider.use(async (context, next) => {
    if (!context.path.startsWith('/interaction/')) return next()
    const grant = new provider.Grant({ accountId: 'cleo', clientId: 'my-app' })
    grant.addOIDCScope('openid profile')
    return context.redirect(
      await provider.interactionResult(context.req, context.res, {
        login: { accountId: 'cleo' },
        consent: { grantId: await grant.save() },
      }),
    )
  })
  server.on('request', provider.callback())
  fs.writeFileSync(path.join(project, '.env'), `VITE_ISSUER=${issuer}\r\nVITE_CLIENT_ID=my-app\r\n`)
  edit('src/poker.ts', { "'34', ": "'34', '55', " })
  await deploy()
  await click(anna, '55')

  for (const isFirstDevice of [true, false]) {
    const cleo = await open(anna.url(), await browser.createBrowserContext())
    // The user takes over the seat that she had as a guest.
    if (isFirstDevice) await join(cleo, 'Cleo').then(() => cleo.waitForSelector('fieldset'))
    await click(cleo, 'Sign in')
    await hasText(cleo, 'header button:last-child', 'Sign out')
    await cleo.waitForSelector('.table')
    if (isFirstDevice) await join(cleo, 'Cleo')
    await shows(cleo, '✓ Anna online', 'Cleo you')
    await click(cleo, 'Sign out')
    await cleo.waitForSelector('[name=name]')
  }
  assert.match(
    run(project, 'npx', '--no', 'conflux', 'state', '--at', `127.0.0.1:${port + 2}`),
    /"login:cleo"/,
  )
})

test('the command of the README adds accounts with passwords', async () => {
  fs.writeFileSync(path.join(project, '.env'), `BETTER_AUTH_URL=http://127.0.0.1:${port}\n`)
  fs.rmSync(path.join(project, 'src/server.ts'))
  run(
    project,
    'sh',
    '-c',
    /^ {4}(node -p .*)$/m.exec(fs.readFileSync(path.join(project, 'README.md'), 'utf8'))[1],
  )
  await deploy()
  await dev.until('the server', async () => (await fetch(`http://127.0.0.1:${port}/api/auth/ok`)).ok)
  for (const button of ['Create an account', 'Continue']) {
    dan = await open(anna.url(), await browser.createBrowserContext())
    await click(dan, 'Sign in')
    await (await dan.waitForSelector('[name=email]')).type('dan@example.com')
    await dan.type('[name=password]', 'correct horse')
    await click(dan, button)
    await hasText(dan, 'header button:last-child', 'Sign out')
    await dan.waitForSelector('.table')
    if (button !== 'Continue') await join(dan, 'Dan')
    await dan.waitForFunction(() => document.body.textContent.includes('Danyou'), POLLING)
  }
})

test('a failed sign-out shows its error, and a second tab follows a real one', async () => {
  const other = await open(dan.url(), dan.browserContext())
  await hasText(other, 'header button', 'Sign out')
  await dan.setRequestInterception(true)
  let isDown = true
  dan.on('request', (it) =>
    isDown && it.url().endsWith('/sign-out') ? it.respond({ status: 502 }) : it.continue(),
  )
  await click(dan, 'Sign out')
  await hasText(dan, 'header [role=alert]', 'The server is not available. Try again.')
  await hasText(dan, 'header button', 'Sign out')
  isDown = false
  await click(dan, 'Sign out')
  for (const page of [dan, other]) await page.waitForSelector('[name=name]')
  assert.deepEqual(pageErrors, [])
})
