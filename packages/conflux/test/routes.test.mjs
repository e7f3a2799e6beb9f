// Sends the same generated requests to the same handlers here and under @hono/node-server, directly and behind the manual's recipe for nginx.
import assert from 'node:assert/strict'
import { once } from 'node:events'
import http from 'node:http'
import https from 'node:https'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import zlib from 'node:zlib'
import conflux from 'conflux'
import { freePort } from 'conflux/testing'
import { APP, load } from './chat.mjs'
import { BY_NODE, Programs, TIMEOUT_MS } from './programs.mjs'
import * as server from './routes/handlers.mjs'

const HANDLERS = new URL('routes/handlers.mjs', import.meta.url)
const [FIRST_SEED, END_SEED] = (process.env.ROUTE_SEEDS ?? '0..20').split('..').map(Number)
const SIZES = [0, 1, 1000, 65_537, 262_144, 262_145, 3_000_000]

const PEER = `
import { serve } from '@hono/node-server'
import { fetch } from '${HANDLERS}'
// Node's own streams can throw after an abort.
process.on('uncaughtException', console.error)
serve({ fetch, hostname: '127.0.0.1', port: Number(process.env.PORT), overrideGlobalObjects: false }, () => console.log('listening'))`

function planOf(seed) {
  let draws = 0
  const pick = (...items) =>
    items[Number.parseInt(server.hashOf(`${seed} ${draws++}`).slice(-8), 16) % items.length]
  const method = pick('GET', 'GET', 'HEAD', 'POST', 'POST', 'PUT', 'PATCH', 'DELETE', 'OPTIONS')
  const upload = method === 'GET' || method === 'HEAD' ? null : pick(null, ...SIZES, 8_000_000)
  const abort =
    method === 'HEAD'
      ? null
      : pick(null, null, null, null, null, 'waiting', 'download', upload > 1 ? 'upload' : null)
  const status = pick(200, 200, 200, 201, 204, 304, 302, 401, 404, 503)
  const failure =
    abort || method === 'HEAD' ? null : pick(null, null, null, pick(...Object.keys(server.FAILURES)))
  const reads = abort
    ? 'all'
    : pick('all', 'all', 'none', 'a part', 'and cancels', upload <= 1000 ? 'afterwards' : 'none')
  return {
    method,
    upload,
    abort,
    status,
    failure,
    reads,
    isChunked: pick(false, true),
    keepsAlive: pick(false, true),
    path: pick('', 'a%20b/%C3%A9', 'a//b?c=d+e&c=%FF'),
    body: status === 204 || status === 304 ? 'none' : pick(...Object.keys(server.BODIES)),
    size: pick(...SIZES),
    hasLength: pick(false, true),
  }
}

/** A server under test. */
class Target {
  #count = 0

  constructor(url, tls) {
    this.url = url
    this.tls = tls
    this.agent = new (tls ? https : http).Agent({ keepAlive: true })
  }

  open(to, options) {
    return (this.tls ? https : http).request(this.url + to, { agent: false, ...this.tls, ...options })
  }

  async get(to, headers) {
    const [response] = await once(this.open(to, { headers }).end(), 'response')
    return Buffer.concat(await response.toArray())
  }

  /** Returns what the client and the handler have seen. */
  async run(given) {
    const plan = { ...given, id: `${this.url} ${this.#count++}` }
    const { method, upload, abort, isChunked, keepsAlive } = plan
    const id = encodeURIComponent(plan.id)
    const framing =
      upload === null ? {} : isChunked ? { 'transfer-encoding': 'chunked' } : { 'content-length': upload }
    const headers = {
      'x-plan': JSON.stringify(plan),
      cookie: 'a=1; b=2',
      'x-twice': ['a', 'b'],
      'content-type': 'text/x-sent',
      ...framing,
    }
    // A connection whose upload was not read may be closed at any time, so only the others are kept.
    const request = this.open(`/api/${plan.path}`, {
      method,
      headers,
      agent: keepsAlive && (plan.reads === 'all' || !upload) && this.agent,
    })
    const answered = new Promise((resolve) => {
      request.on('response', resolve).on('error', () => resolve(null))
    })
    if (abort === 'upload') request.write(server.bytesOf(upload >> 1))
    else request.end(upload === null ? undefined : server.bytesOf(upload))
    if (abort === 'upload') await this.get(`/api/started?id=${id}`)
    if (abort === 'waiting') await this.get(`/api/record?id=${id}`)
    if (abort === 'download')
      await once(
        (await answered).on('error', () => {}),
        'data',
      )
    const client = abort ? void request.destroy() : await seenOf(await answered, plan)
    const handler = JSON.parse(await this.get(`/api/record?id=${id}${abort ? '&aborted' : ''}`))
    // Whether the client had left in time for the signal depends on timing.
    if (plan.failure || (upload && plan.reads !== 'all')) handler.signal = undefined
    // A response whose body fails ends the request, so an upload that is still arriving fails too. It must not look shorter.
    const breaksRequest = plan.failure && !plan.failure.startsWith('throws')
    if (breaksRequest && plan.reads === 'afterwards' && handler.body === 'broken')
      handler.body = server.hashOf(server.bytesOf(upload ?? 0))
    return { client, handler }
  }
}

async function seenOf(response, { method, failure, size, body: kind }) {
  const body = await response?.toArray().then(Buffer.concat, () => undefined)
  // A failure shows as a status or as a broken body, depending on when it happens.
  if (body === undefined || (failure && response.statusCode >= 500)) return 'failed'
  const {
    'content-type': type,
    'set-cookie': cookies,
    'x-own': own,
    'content-length': length,
  } = response.headers
  return {
    status: response.statusCode,
    type,
    cookies,
    own,
    body: server.hashOf(body),
    claimsNothing: method === 'HEAD' && length === '0' && size > 0 && kind !== 'none',
  }
}

async function targetsOf(t) {
  const programs = new Programs(t, { 'app.js': APP, 'peer.mjs': PEER })
  programs.link('hono', '@hono/node-server')
  programs.run('tls', 'init', '.', '--names', 'shop.example')
  const [peerPort, ...fronts] = [await freePort(), await freePort(), await freePort()]
  const peer = programs.start(['peer.mjs'], { program: process.execPath, env: { PORT: peerPort } })
  const own = await programs.node(
    [
      '--server',
      fileURLToPath(HANDLERS),
      '--guests',
      '--trusted-proxy',
      '127.0.0.1',
      '--address-rate',
      '100000',
    ],
    BY_NODE,
  )
  const node = conflux({
    ...(await load(APP)),
    server,
    id: 'a',
    clusterSize: 1,
    channel: { name: 'memory', channelName: programs.directory },
  })
  t.after(() => node.close())
  const inNode = await node.listenForUsers({ guests: true, limits: { addressRate: 100_000 } })
  await programs.until(async () => peer.log.includes('listening') && (await fetch(`${own.users}/readyz`)).ok)
  const urls = [own.users, `http://127.0.0.1:${peerPort}`]
  const behind = await Promise.all(
    urls.map(async (url, nth) => {
      programs.nginx(fronts[nth], (recipe) => recipe.replace(/10\.0\.0\.\d:3000/g, new URL(url).host))
      const target = new Target(`https://127.0.0.1:${fronts[nth]}`, {
        ca: programs.read('ca.pem'),
        servername: 'shop.example',
      })
      await programs.until(() => target.get('/api/samples').catch(() => false))
      return target
    }),
  )
  const [direct, directPeer, inside] = [...urls, `http://127.0.0.1:${inNode.port}`].map(
    (url) => new Target(url),
  )
  t.after(() => [direct, directPeer, inside, ...behind].forEach(({ agent }) => agent.destroy()))
  return {
    programs,
    own,
    direct,
    inside,
    behind,
    pairs: [
      [[direct, inside], directPeer],
      [[behind[0]], behind[1]],
    ],
  }
}

/** Returns a variant of a plan that avoids the peer's own defects. */
function planForPeer(plan) {
  const isRead = plan.reads === 'all' || !plan.upload
  return {
    ...plan,
    // The peer may reset a connection whose upload it has not read, and lose its answer.
    upload: isRead ? plan.upload : Math.min(plan.upload, 1000),
    // It reads the whole body of a response to HEAD. Until then, it does not notice that the next request is aborted.
    keepsAlive: plan.keepsAlive && plan.method !== 'HEAD',
  }
}

/** Asserts that each of our servers handles the request of a seed as the peer does. */
async function compare({ seed, ours, peer, node }) {
  const plan = planOf(seed)
  const isLost = ({ client }) => !plan.failure && (client === 'failed' || client?.status === 502)
  let expected = await peer.run(planForPeer(plan))
  for (let tries = 0; tries < 10 && isLost(expected); tries++) expected = await peer.run(planForPeer(plan))
  assert.equal(expected.client === 'failed', plan.failure !== null, `the peer, with seed ${seed}`)
  // Its context lasts for a whole connection, and its signal may also abort just after a whole response.
  expected.handler.signal &&= plan.abort !== null
  expected.handler.store = null
  for (const target of ours) {
    const seen = await target.run(plan)
    assert.deepEqual(
      seen,
      expected,
      `seed ${seed} at ${target.url}: ${JSON.stringify(plan)}\n${node.log.slice(-300)}`,
    )
  }
}

/** Returns the result of `work`, or fails with its description if it hangs. */
function inTime(description, work) {
  const timeout = sleep(TIMEOUT_MS, undefined, { ref: false })
  const failure = timeout.then(() => assert.fail(`${description} did not finish in ${TIMEOUT_MS} ms`))
  return Promise.race([work, failure])
}

test('routes behave as under a plain Node server', async (t) => {
  t.mock.method(console, 'error', () => {})
  const { programs, own, direct, inside, behind, pairs } = await targetsOf(t)

  await t.test('for generated requests', async () => {
    for (let seed = FIRST_SEED; seed < END_SEED; seed++) {
      const compared = Promise.all(pairs.map(([ours, peer]) => compare({ seed, ours, peer, node: own })))
      await inTime(`seed ${seed}`, compared)
    }
  })

  await t.test('the body of a response to HEAD does not hold up the connection', async () => {
    const plan = { upload: null, reads: 'all', path: '', keepsAlive: true }
    for (const target of [direct, inside]) {
      const head = await inTime('HEAD', target.run({ ...plan, method: 'HEAD', stalls: true }))
      assert.equal(head.client.status, 200)
      const next = await inTime('the next request', target.run({ ...plan, method: 'GET', abort: 'waiting' }))
      assert.equal(next.handler.signal, true)
    }
  })

  await t.test('an odd response fails, and does not look complete', async () => {
    for (const failure of Object.keys(server.ODDITIES)) {
      for (const target of [direct, inside])
        assert.equal(
          (await target.run({ method: 'GET', upload: null, reads: 'all', path: '', failure })).client,
          'failed',
          failure,
        )
    }
  })

  await t.test('typed arrays keep their bytes, and a response of fetch can be passed on', async () => {
    assert.equal((await direct.get('/api/samples')).toString('hex'), 'feff07')
    const text = JSON.stringify(Array.from({ length: 200 }, (_, id) => ({ id })))
    const port = await programs.listen(
      http.createServer(({ url }, response) => {
        const body = { '/gzip': zlib.gzipSync, '/br': zlib.brotliCompressSync, '/deflate': zlib.deflateSync }[
          url
        ](text)
        response.writeHead(200, { 'content-encoding': url.slice(1), 'content-length': body.length }).end(body)
      }),
    )
    for (const query of ['gzip', 'br', 'deflate', 'gzip&copy', 'br&copy'])
      assert.equal(
        await (await fetch(`${direct.url}/api/passed?url=http://127.0.0.1:${port}/${query}`)).text(),
        text,
        query,
      )
  })

  await t.test(
    'behind nginx, a refusal of an upload arrives, and a visitor cannot choose an address',
    async () => {
      for (let nth = 0; nth < 5; nth++) {
        const [response] = await once(
          behind[0]
            .open('/api/', { method: 'POST' })
            .on('error', () => {})
            .end(server.bytesOf(21_000_000)),
          'response',
        )
        assert.equal(response.resume().statusCode, 413)
      }
      const forged = {
        'x-forwarded-for': '203.0.113.9',
        'x-forwarded-proto': 'http',
        'x-forwarded-host': 'other.example',
      }
      assert.deepEqual(JSON.parse(await behind[0].get('/api/visitor', forged)), [
        '127.0.0.1',
        `${behind[0].url}/api/visitor`,
        null,
      ])
    },
  )

  assert.doesNotMatch(own.log, /is down/)
})
