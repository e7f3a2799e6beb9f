// Runs the container and the console session of docs/guide/users.md, the page of docs/guide/pages.md, and the manual's recipes for nginx and Caddy.
import assert from 'node:assert/strict'
import { once } from 'node:events'
import fs from 'node:fs'
import https from 'node:https'
import path from 'node:path'
import { test } from 'node:test'
import { freePort } from 'conflux/testing'
import { keyValue, offline } from 'conflux/users/offline'
import { WebSocket } from 'ws'
import { Programs, blockOf, manualPage } from './programs.mjs'

const PAGE = manualPage('guide/users.md')

/** Takes the place of `WebSocket` on a device without a network. */
function Unreachable() {
  throw new Error('there is no network')
}
const IDS = ['a', 'b', 'c']

/** Each starts a proxy at the port `front`. `placed` puts the nodes' addresses into a recipe. */
const PROXIES = {
  nginx: (programs, front, placed) => programs.nginx(front, placed),
  caddy(programs, front, placed) {
    const site = placed(blockOf(manualPage('operating/by-hand.md'), 'caddyfile')).replace(
      'shop.example {',
      `https://:${front} {\nbind 127.0.0.1\ntls shop.example.pem shop.example-key.pem`,
    )
    programs.write({ Caddyfile: `{\nadmin off\nauto_https off\n}\n${site}` })
    return programs.start(['run'], {
      program: 'caddy',
      env: { XDG_DATA_HOME: programs.directory, XDG_CONFIG_HOME: programs.directory },
    })
  },
}

test('the console session books a seat and shows it', async (t) => {
  const programs = new Programs(t, { 'app.js': blockOf(PAGE, 'js') })
  const [command, ...lines] = blockOf(PAGE, 'console')
    .trim()
    .split('\n')
    .map((line) => line.slice(2))
  const dev = programs.start(command.replace(':3000', ':0').split(' ').slice(1))
  dev.stdin.end(`${lines.join('\n')}\n`)
  await dev.until('the answers', () => dev.stdout.split('\n').length > lines.length)
  assert.equal(dev.status, null, dev.log)
  const answers = dev.stdout
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line))
  assert.deepEqual(
    answers.map(({ action, value }) => action ?? value),
    [
      { type: 'book', result: { seatsLeft: 99 }, patch: [{ op: 'add', path: '/seats/12', value: 'anna' }] },
      [12],
      { 12: 'anna' },
    ],
  )
})

test('the page books three seats, gets a result, and a query finds them', async (t) => {
  const guide = manualPage('guide/pages.md')
  const script = [0, 1, 2, 3]
    .map((nth) => blockOf(guide, 'js', nth))
    .join('')
    .replace(/^import .*/, '')
  const programs = new Programs(t, { 'app.js': blockOf(PAGE, 'js'), 'public/index.html': '' })
  const { users } = await programs.serving(
    blockOf(guide, 'sh').trim().replace(':3000', ':0').split(' ').slice(2),
  )
  const printed = []
  // oxlint-disable-next-line no-new-func
  const run = new Function(
    'connect',
    'location',
    'console',
    `return (async () => { ${script}; return { seatsLeft, taken } })()`,
  )
  assert.deepEqual(
    await run(
      (origin) => programs.connect(origin),
      { origin: users },
      { log: (...line) => printed.push(line) },
    ),
    { seatsLeft: 98, taken: [12, 13, 14] },
  )
  assert.deepEqual(printed.at(-1), ['ready', [12, 13, 14]])
})

test("the offline page's call waits in the storage, and runs after a reload", async (t) => {
  const script = blockOf(manualPage('guide/pages.md').split('## Work offline\n')[1], 'js')
  const programs = new Programs(t, { 'app.js': blockOf(PAGE, 'js') })
  const { users } = await programs.node(['--guests'])
  const texts = new Map()
  const storage = {
    getItem: (key) => texts.get(key) ?? null,
    setItem: (key, text) => void texts.set(key, text),
    removeItem: (key) => void texts.delete(key),
  }
  // oxlint-disable-next-line no-new-func
  const run = new Function(
    'connect',
    'offline',
    'location',
    `return (async () => { ${script.replace(/^import .*/, '')}; return client })()`,
  )
  const openPage = (link) =>
    run(
      (origin, options) => programs.connect(origin, { ...options, ...link }),
      (options) => offline({ ...options, storage: keyValue(storage) }),
      { origin: users },
    )

  const first = await openPage({ WebSocket: Unreachable, onError() {} })
  assert.equal(first.outbox.waiting.length, 1)
  first.close()

  // The second page books the same seat, which the stored call has taken by then.
  const second = await openPage()
  await programs.until(() => second.outbox.waiting.length === 0)
  assert.deepEqual(await second.view('mine', []).ready(), [15])
  assert.deepEqual(
    second.outbox.failed.map(({ error }) => error.message),
    ['that seat is taken'],
  )
})

for (const [name, startProxy] of Object.entries(PROXIES)) {
  test(`behind ${name}, a guest books and no page is blank during a rolling deploy`, async (t) => {
    const programs = new Programs(t, { 'app.js': blockOf(PAGE, 'js') })
    const free = new Set()
    while (free.size < 7) free.add(await freePort())
    const [front, ...ports] = free
    const peers = IDS.map((id, i) => `${id}=127.0.0.1:${ports[3 + i]}`).join()
    async function deploy(i, build) {
      const www = `www-${i}`
      const script = `/assets/index-BxK3_aZ${build}.js`
      fs.rmSync(path.join(programs.directory, www), { recursive: true, force: true })
      programs.write({ [`${www}/index.html`]: script, [www + script]: `// ${script}` })
      const flags = [
        '--users',
        `127.0.0.1:${ports[i]}`,
        '--www',
        www,
        '--guests',
        '--trusted-proxy',
        '127.0.0.0/8',
      ]
      const node = await programs.serving([
        'node',
        'app.js',
        '--id',
        IDS[i],
        '--data',
        IDS[i],
        '--peers',
        peers,
        ...flags,
      ])
      await programs.until(() =>
        fetch(`${node.users}/readyz`).then(
          ({ ok }) => ok,
          () => false,
        ),
      )
      return node
    }
    const nodes = await Promise.all(IDS.map((_, i) => deploy(i, 1)))
    programs.run('tls', 'init', '.', '--names', 'shop.example')
    const proxy = startProxy(programs, front, (recipe) =>
      recipe.replace(/10\.0\.0\.(\d):3000/g, (_, host) => `127.0.0.1:${ports[host - 1]}`),
    )

    const origin = `https://127.0.0.1:${front}`
    const tls = { ca: programs.read('ca.pem'), servername: 'shop.example' }
    /** Returns the body, or the status of an error. */
    async function get(target) {
      const [response] = await once(https.get(origin + target, { ...tls, agent: false }), 'response')
      const body = (await response.toArray()).join('')
      return response.statusCode === 200 ? body : response.statusCode
    }
    /** Sends an Origin header, as a browser does. */
    class PageSocket extends WebSocket {
      constructor(url) {
        super(url, { ...tls, origin })
      }
    }
    const oldScript = await proxy.until(() =>
      get('/').then(
        (body) => typeof body === 'string' && body,
        () => false,
      ),
    )
    const client = programs.connect(origin, { WebSocket: PageSocket })
    const mine = client.view('mine', [])
    await client.perform('book', [12])
    await assert.rejects(client.perform('book', [12]), { code: 'rejected', message: 'that seat is taken' })
    await assert.rejects(client.perform('clear', []), { code: 'failed' })
    await assert.rejects(client.view('all', []).ready(), { message: 'only for administrators' })

    async function loadPages() {
      for (let load = 0; load < 6; load++) {
        const script = await get('/seats/12')
        assert.equal(await get(script), `// ${script}`, programs.log)
      }
    }
    for (const i of IDS.keys()) {
      await nodes[i].stop('SIGTERM')
      await loadPages()
      nodes[i] = await deploy(i, 2)
      await loadPages()
    }
    assert.equal(await get(oldScript), `// ${oldScript}`, 'an open page can still load its own build')
    await client.perform('book', [13])
    assert.deepEqual([mine.get(), client.isOutdated()], [[12, 13], true])
    assert.doesNotMatch(programs.log, /user_proxy/)

    if (name !== 'nginx') return
    await Promise.all(nodes.map((node) => node.stop('SIGTERM')))
    assert.equal(await get('/'), 502)
    await Promise.all(IDS.map((_, i) => deploy(i, 2)))
    assert.notEqual(await get('/'), 502, 'nginx still avoids the nodes')
  })
}
