// Run by the Rust test `slow::javascript::the_client_works_in_node`, which starts a cluster and says where it is.
//   CONFLUX_AT     addresses of the nodes of one cluster, with commas
//   CONFLUX_TOKEN  the address of a server that wants a token, a comma, and a token for reading
//   CONFLUX_FORGETFUL  the address of a node that forgets request ids after a moment
import assert from 'node:assert/strict'
import { once } from 'node:events'
import http from 'node:http'
import { after, test } from 'node:test'
import { freePort } from '../../../../packages/conflux/lib/launcher.js'
import conflux, { ConfluxError } from '../../browser/client.js'

const nodes = process.env.CONFLUX_AT.split(',')
const clients = []

function connect(addresses = nodes, options) {
  const client = conflux(addresses, options)
  clients.push(client)
  return client
}

const servers = []

// What a failed test has left open would keep the process from ending.
after(() => {
  servers.forEach((server) => server.close())
  return Promise.all(clients.map((client) => client.close()))
})

/** Serves on a port of its own. `cut` ends the connections, `close` the server, too. */
async function serve(answer) {
  const server = http.createServer(answer).listen(0, '127.0.0.1')
  await once(server, 'listening')
  const cut = () => server.closeAllConnections()
  const made = { url: `http://127.0.0.1:${server.address().port}`, cut, close: () => (server.close(), cut()) }
  servers.push(made)
  return made
}

async function textOf(request) {
  const parts = []
  for await (const part of request) parts.push(part)
  return Buffer.concat(parts).toString()
}

/** What a subscriber has heard, and a way to wait for more. */
class Heard {
  events = []
  #waiting = []

  hear = (event) => {
    this.events.push(event)
    this.#waiting = this.#waiting.filter((look) => !look())
  }

  /** Waits for the first event that fits. */
  find(fits) {
    return new Promise((resolve) => {
      const look = () => {
        const event = this.events.find(fits)
        if (event) resolve(event)
        return event !== undefined
      }
      if (!look()) this.#waiting.push(look)
    })
  }

  words() {
    return this.events.map((event) => event.action.appended)
  }
}

function assertContiguous(events) {
  for (let nth = 1; nth < events.length; nth += 1) assert.equal(events[nth].index, events[nth - 1].index + 1)
}

/**
 * Something between the client and a node. `mood(request, nth)` says what becomes of each request: `pass`, `lose` (it
 * arrives, its answer does not), `refuse` (it does not arrive), `hang` (nothing comes of it), `mute` (a stream opens, and
 * nothing comes of it), or a status with a body that is not conflux's. `time` says the same of what asks for the cluster's time
 * only, which is neither counted nor seen.
 */
async function proxy(target, mood, time = () => 'pass') {
  let nth = 0
  const seen = []
  const made = await serve(async (request, response) => {
    const text = await textOf(request)
    const asksTime = request.url === '/time'
    if (!asksTime) seen.push({ url: request.url, body: text, lastEventId: request.headers['last-event-id'] })
    const what = await (asksTime ? time() : mood(request, nth++))
    if (what === 'refuse') return request.socket.destroy()
    if (what === 'hang') return
    if (what === 'mute')
      return response.writeHead(200, { 'content-type': 'text/event-stream' }).flushHeaders()
    if (typeof what === 'number')
      return response.writeHead(what, { 'content-type': 'text/html' }).end('<h1>Sorry</h1>')
    const { method, url, headers } = request
    const passed = http.request(new URL(url, target), {
      method,
      headers: { ...headers, host: new URL(target).host },
    })
    request.socket.on('close', () => passed.destroy())
    passed.on('error', () => request.socket.destroy())
    passed.on('response', (answer) => {
      if (what === 'lose') {
        answer.resume().on('end', () => request.socket.destroy())
        return
      }
      response.writeHead(answer.statusCode, answer.headers)
      answer.pipe(response)
    })
    passed.end(text)
  })
  return { ...made, seen }
}

/** Something that answers as a node would: `answer(body, nth)` gives the status and the value for each perform, `time()` for the time. */
async function scripted(answer, time = () => [200, { time: '1-1' }]) {
  const seen = []
  const made = await serve(async (request, response) => {
    const text = await textOf(request)
    const asksTime = request.url === '/time'
    if (!asksTime) seen.push(text && JSON.parse(text))
    const [status, value] = asksTime ? time() : answer(seen.at(-1), seen.length - 1)
    response.writeHead(status, { 'content-type': 'application/json' }).end(JSON.stringify(value))
  })
  return { ...made, seen }
}

const refusal = (code) => ({ error: { code, message: `${code} it is` } })
const NOT_VISIBLE = [202, { code: 'not_visible', index: 7, request_id: 'x' }]

/** An address at which nobody listens. */
async function nobody() {
  return `http://127.0.0.1:${await freePort()}`
}

test('perform gives the action, by promise and by callback', async () => {
  const client = connect()
  assert.deepEqual(await client.perform('append', ['foo']), { appended: 'foo' })
  assert.deepEqual(await client.perform('append', ['bar'], 5000), { appended: 'bar' })
  const called = await new Promise((resolve) => {
    const nothing = client.perform('append', ['baz'], (...told) => resolve(told))
    assert.equal(nothing, undefined)
  })
  assert.deepEqual(called, [null, { appended: 'baz' }])
  const timed = await new Promise((resolve) =>
    client.perform('append', ['qux'], 5000, (...told) => resolve(told)),
  )
  assert.deepEqual(timed, [null, { appended: 'qux' }])
  const state = await client.getState()
  assert.deepEqual(state.slice(-4), ['foo', 'bar', 'baz', 'qux'])
  assert.deepEqual((await client.getProvisionalState()).slice(-4), ['foo', 'bar', 'baz', 'qux'])
  assert.deepEqual(await new Promise((resolve) => client.getState((error, value) => resolve(value))), state)
})

test('a perform without an action returns null', async () => {
  const client = connect()
  await client.perform('clear')
  assert.equal(await client.perform('clear', []), null)
})

test('a rejection is an error with message, data and index', async () => {
  const client = connect()
  const error = await client.perform('append', ['x'.repeat(81)]).catch((error) => error)
  assert.ok(error instanceof ConfluxError && error instanceof Error)
  assert.equal(error.message, 'too long')
  assert.equal(error.code, 'rejected')
  assert.deepEqual(error.rejection, { message: 'too long' })
  assert.equal(typeof error.index, 'number')
  const called = await new Promise((resolve) =>
    client.perform('append', ['x'.repeat(81)], (...told) => resolve(told)),
  )
  assert.equal(called.length, 1)
  assert.equal(called[0].message, 'too long')
})

test('an invalid perform fails with a reason', async () => {
  const client = connect()
  await assert.rejects(client.perform('apend', ['x']), { code: 'unknown_method', near: ['append'] })
  await assert.rejects(client.perform('append', [1]), { code: 'bad_arguments' })
  await assert.rejects(client.perform('crash'), { code: 'failed' })
  await assert.rejects(client.perform('append', 'foo'), TypeError)
  await assert.rejects(client.perform('append', ['foo'], 0), TypeError)
  await assert.rejects(client.perform('append', [1n]), TypeError)
  // What no timer can hold would be tried again and again, or be over at once.
  for (const timeout of [Infinity, NaN, 2 ** 31, -1, '5000']) {
    await assert.rejects(client.perform('append', ['foo'], timeout), TypeError)
    assert.throws(() => conflux(nodes, { timeout }), { name: 'TypeError', message: /from 1 to 2147478647/ })
  }
  assert.throws(() => client.subscribe(), TypeError)
  assert.throws(() => conflux([]), TypeError)
  assert.throws(() => conflux('ftp://x'), TypeError)
})

test('a subscriber receives new actions in order until it unsubscribes', async () => {
  const client = connect()
  const first = new Heard()
  const second = new Heard()
  const unsubscribe = client.subscribe(first.hear)
  client.subscribe(second.hear)
  const words = Array.from({ length: 50 }, (_, n) => `heard ${n}`)
  // At once: it is heard, although the stream cannot be open yet.
  for (const word of words) await client.perform('append', [word])
  await Promise.all(
    [first, second].map((heard) => heard.find((event) => event.action?.appended === 'heard 49')),
  )
  assert.deepEqual(first.words(), words)
  assert.deepEqual(second.words(), words)
  assertContiguous(first.events)
  const [event] = first.events
  assert.equal(event.type, 'change')
  assert.ok(event.time instanceof Date && typeof event.origin === 'string')
  unsubscribe()
  unsubscribe()
  await client.perform('append', ['not heard'])
  await second.find((event) => event.action.appended === 'not heard')
  assert.equal(first.events.length, 50)
})

test('a throwing subscriber does not affect the others', async () => {
  const client = connect()
  const heard = new Heard()
  const thrown = once(process, 'uncaughtException')
  // The test runner has its own ideas of uncaught errors.
  const listeners = process
    .listeners('uncaughtException')
    .filter((listener) => !listener.name.startsWith('bound'))
  const removed = listeners.slice(0, -1)
  removed.forEach((listener) => process.removeListener('uncaughtException', listener))
  client.subscribe(() => {
    throw new Error('its own affair')
  })
  client.subscribe(heard.hear)
  await client.perform('append', ['said'])
  await heard.find((event) => event.action.appended === 'said')
  assert.equal((await thrown)[0].message, 'its own affair')
  removed.forEach((listener) => process.on('uncaughtException', listener))
  await client.close()
})

test('a subscription may begin in the past', async () => {
  const client = connect()
  const heard = new Heard()
  client.subscribe(heard.hear, { from: 0 })
  const first = await heard.find(() => true)
  assert.equal(first.index, 1)
})

test('a position from another history causes a reset', async () => {
  const client = connect()
  const heard = new Heard()
  client.subscribe(heard.hear, { from: '99.0-1' })
  const reset = await heard.find(() => true)
  assert.equal(reset.type, 'reset')
  assert.deepEqual(reset.state, await client.getState())
  await client.perform('append', ['after the reset'])
  const { index } = await heard.find((event) => event.action?.appended === 'after the reset')
  assert.ok(index > reset.index)
})

test('a broken stream resumes where it stopped', async () => {
  const between = await proxy(nodes[0], () => 'pass')
  const client = connect(between.url)
  const direct = connect(nodes[0])
  const heard = new Heard()
  client.subscribe(heard.hear)
  await client.perform('append', ['before'])
  const before = await heard.find((event) => event.action.appended === 'before')
  for (let round = 0; round < 3; round += 1) {
    between.cut()
    // While nobody listens.
    for (let n = 0; n < 5; n += 1) await direct.perform('append', [`${round} ${n}`])
    await heard.find((event) => event.action.appended === `${round} 4`)
  }
  assert.deepEqual(heard.words().length, 16)
  assertContiguous(heard.events)
  const resumed = between.seen.filter(({ url }) => url === '/subscribe').map(({ lastEventId }) => lastEventId)
  assert.match(resumed[1], new RegExp(`^[0-9a-f]+\\.0-${before.index}$`))
  await client.close()
  between.close()
})

test('an address that hangs leaves time for the others', async () => {
  const hung = await proxy(nodes[0], () => 'hang')
  const begun = Date.now()
  const client = connect([hung.url, nodes[1]], { timeout: 4000 })
  assert.deepEqual(await client.perform('append', ['in time']), { appended: 'in time' })
  const reader = connect([hung.url, nodes[1]], { timeout: 4000 })
  assert.ok(Array.isArray(await reader.getState()))
  assert.ok(Date.now() - begun < 7000, `${Date.now() - begun} ms`)
  assert.equal(hung.seen.length, 2)
  assert.ok(JSON.parse(hung.seen[0].body).timeout_ms < 2000)
  hung.close()
})

test('a silent stream continues at the next node', async () => {
  const { setTimeout } = globalThis
  // A minute of silence is half a second here.
  globalThis.setTimeout = (work, ms, ...more) => setTimeout(work, ms === 60_000 ? 500 : ms, ...more)
  try {
    const mute = await proxy(nodes[0], (request) => (request.url === '/subscribe' ? 'mute' : 'pass'))
    const client = connect([mute.url, nodes[1]])
    const heard = new Heard()
    client.subscribe(heard.hear)
    await client.perform('append', ['after the silence'])
    await heard.find((event) => event.action.appended === 'after the silence')
    assert.equal(mute.seen.filter(({ url }) => url === '/subscribe').length, 1)
    await client.close()
    mute.close()
  } finally {
    globalThis.setTimeout = setTimeout
  }
})

test('a perform whose answer is lost takes effect once', async () => {
  const between = await proxy(nodes[0], (request, nth) => (nth < 2 ? 'lose' : 'pass'))
  const client = connect(between.url)
  const before = await connect(nodes[0]).getState()
  assert.deepEqual(await client.perform('append', ['once']), { appended: 'once' })
  assert.equal(between.seen.length, 3)
  const ids = new Set(between.seen.map(({ body }) => JSON.parse(body).request_id))
  assert.equal(ids.size, 1)
  assert.deepEqual(await connect(nodes[0]).getState(), [...before, 'once'])
  between.close()
})

test('an undelivered perform is retried at another node', async () => {
  const gone = await nobody()
  const sorry = await proxy(nodes[0], () => 502)
  const lost = await proxy(nodes[1], () => 'lose')
  const client = connect([gone, sorry.url, lost.url, nodes[2]])
  assert.deepEqual(await client.perform('append', ['elsewhere']), { appended: 'elsewhere' })
  const state = await client.getState()
  assert.equal(state.filter((word) => word === 'elsewhere').length, 1)
  sorry.close()
  lost.close()
})

test('an unreadable success leaves the outcome unknown', async () => {
  const spoiled = await proxy(nodes[0], () => 200)
  const error = await connect(spoiled.url)
    .perform('append', ['spoiled'], 300)
    .catch((error) => error)
  assert.equal(error.code, 'unknown')
  assert.ok(spoiled.seen.length > 1)
  assert.deepEqual(await connect([spoiled.url, nodes[0]]).perform('append', ['spoiled']), {
    appended: 'spoiled',
  })
  spoiled.close()
})

test('an unanswered perform is unknown, and can be queried', async () => {
  const between = await proxy(nodes[0], () => 'lose')
  const client = connect(between.url)
  const error = await client.perform('append', ['who knows'], 300).catch((error) => error)
  assert.equal(error.code, 'unknown')
  const outcome = await fetch(`${nodes[1]}/outcome/${error.requestId}`)
  assert.deepEqual((await outcome.json()).action, { appended: 'who knows' })
  between.close()
})

test('a possibly forgotten call is not repeated, despite clock skew', async () => {
  const now = Date.now
  const forgetful = process.env.CONFLUX_FORGETFUL
  const between = await proxy(forgetful, async (request, nth) => {
    if (nth === 0) return 'lose'
    // The clock was set back, and the machine slept until the node had forgotten the call.
    Date.now = () => now() - 3_600_000
    const { request_id: id } = JSON.parse(between.seen[0].body)
    while ((await fetch(`${forgetful}/outcome/${id}`)).status !== 404)
      await new Promise((wake) => setTimeout(wake, 50))
    return 'pass'
  })
  try {
    const client = connect(between.url)
    const error = await client.perform('append', ['slept']).catch((error) => error)
    assert.equal(error.code, 'unknown')
    assert.match(error.message, /may have forgotten/)
    assert.equal(between.seen.length, 2)
    assert.deepEqual(await client.getState(), ['slept'])
    // The time that it knows is too old for nothing that it performs next.
    assert.deepEqual(await client.perform('append', ['awake']), { appended: 'awake' })
  } finally {
    Date.now = now
    between.close()
  }
})

test('no perform is sent without the cluster time', async () => {
  const between = await proxy(
    nodes[0],
    () => 'pass',
    () => 'lose',
  )
  await assert.rejects(connect(between.url).perform('append', ['x'], 300), { code: 'unreachable' })
  assert.equal(between.seen.length, 0)
  // Another node knows it.
  const client = connect([between.url, nodes[1]])
  await Promise.all(['one', 'two'].map((word) => client.perform('append', [word])))
  between.close()
})

test('performs succeed through a proxy that allows nothing else', async () => {
  // A page of its own, one to log in at, a refusal, or what a load balancer always says.
  for (const status of [200, 302, 401, 403, 404, 503]) {
    const between = await proxy(
      nodes[0],
      () => 'pass',
      () => status,
    )
    assert.deepEqual(await connect(between.url).perform('append', [`past ${status}`]), {
      appended: `past ${status}`,
    })
    between.close()
  }
})

test('a committed call is not repeated once forgotten', async () => {
  let time = 0
  const node = await scripted(
    (_, nth) => [NOT_VISIBLE, [410, refusal('forgotten')], [200, { index: 8, action: 'twice' }]][nth],
    () => [200, { time: `1-${(time += 1)}` }],
  )
  await assert.rejects(connect(node.url).perform('pay', [1]), { code: 'not_visible', index: 7 })
  assert.deepEqual(
    node.seen.map(({ first_try: first }) => first),
    ['1-1', '1-1'],
  )
})

test('a committed outcome overrides answers from other nodes', async () => {
  for (const [status, code] of [
    [503, 'closed'],
    [504, 'unknown'],
    [401, 'unauthorized'],
    [422, 'bad_body'],
  ]) {
    const behind = await scripted(() => NOT_VISIBLE)
    const other = await scripted(() => [status, refusal(code)])
    await assert.rejects(
      connect([behind.url, other.url]).perform('pay', [1], 1500),
      { code: 'not_visible' },
      code,
    )
    assert.ok(other.seen.length > 0)
  }
})

test('a long call is resent with timeouts that nodes accept', async () => {
  const node = await scripted((_, nth) =>
    nth === 0 ? [503, refusal('never_proposed')] : [200, { index: 1, action: 1 }],
  )
  assert.equal(await connect(node.url).perform('x', [], 7_200_000), 1)
  assert.deepEqual(
    node.seen.map(({ timeout_ms: told }) => told),
    [240_000, 240_000],
  )
})

test('an unready node is retried slowly, and its reason reported', async () => {
  let asked = 0
  const node = await scripted(
    () => assert.fail('nothing is performed'),
    () => {
      asked += 1
      return [503, refusal('not_ready')]
    },
  )
  await assert.rejects(connect(node.url).perform('x', [], 1500), {
    code: 'not_ready',
    message: 'not_ready it is',
  })
  assert.ok(asked > 2 && asked < 12, `it was asked ${asked} times`)
})

test('the last node error is reported despite an unreachable node', async () => {
  const gone = await nobody()
  const opening = await scripted(
    () => [503, refusal('not_ready')],
    () => [503, refusal('not_ready')],
  )
  const silent = await scripted(() => [503, refusal('never_proposed')])
  for (const addresses of [
    [opening.url, gone],
    [gone, opening.url],
  ]) {
    await assert.rejects(connect(addresses).perform('x', [], 500), { code: 'not_ready' })
    await assert.rejects(connect(addresses, { timeout: 500 }).getState(), { code: 'not_ready' })
  }
  await assert.rejects(connect([silent.url, gone]).perform('x', [], 500), { code: 'never_proposed' })
})

test('without cluster time, a possibly forgotten id is not resent', async () => {
  const now = Date.now
  let later = 0
  Date.now = () => now() + later
  try {
    const between = await proxy(
      nodes[0],
      () => {
        // Six minutes go by before the answer is lost.
        later = 360_000
        return 'lose'
      },
      () => 404,
    )
    const client = connect(between.url)
    const error = await client.perform('append', ['forgotten'], 1_200_000).catch((error) => error)
    assert.equal(error.code, 'unknown')
    assert.equal(between.seen.length, 1)
    assert.ok(JSON.parse(between.seen[0].body).timeout_ms <= 240_000)
    between.close()
  } finally {
    Date.now = now
  }
})

test('requests fail as unreachable when no node listens', async () => {
  const client = connect(await nobody())
  await assert.rejects(client.perform('append', ['x'], 300), { code: 'unreachable' })
  const quick = connect(await nobody(), { timeout: 300 })
  await assert.rejects(quick.getState(), { code: 'unreachable' })
})

test('the state never regresses after switching nodes', async () => {
  const between = await proxy(nodes[0], () => 'pass')
  const client = connect([between.url, nodes[1], nodes[2]])
  for (let n = 0; n < 20; n += 1) {
    await client.perform('append', [`forward ${n}`])
    // The next one has to ask another node, which may be behind.
    between.cut()
    if (n === 0) between.close()
    assert.equal((await client.getState()).at(-1), `forward ${n}`)
  }
})

test('the token is sent, and insufficient rights are reported', async () => {
  const [address, token] = process.env.CONFLUX_TOKEN.split(',')
  const reader = connect(address, { token })
  assert.ok(Array.isArray(await reader.getState()))
  await assert.rejects(reader.perform('append', ['x']), { code: 'forbidden', status: 403 })
  await assert.rejects(connect(address).getState(), { code: 'unauthorized', status: 401 })
  // A subscription that is refused ends, and says so once.
  const refused = new Promise((resolve) => connect(address, { onError: resolve }).subscribe(() => {}))
  assert.equal((await refused).code, 'unauthorized')
})

test('closing awaits calls in flight, and ends the rest', async () => {
  const client = connect()
  const heard = new Heard()
  client.subscribe(heard.hear)
  const performed = client.perform('append', ['the last'])
  await client.close()
  assert.deepEqual(await performed, { appended: 'the last' })
  await assert.rejects(client.perform('append', ['x']), { code: 'closed' })
  await assert.rejects(client.getState(), { code: 'closed' })
  assert.throws(() => client.subscribe(() => {}), { code: 'closed' })
  await new Promise((resolve) => client.close(resolve))
})
