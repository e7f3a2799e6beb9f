// Runs server.ts against providers that refuse, fail and hang. Each request passes through the provider's own SDK, and `tsc` checks the
// answers here against that SDK's types.

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { type TestContext, after, test } from 'node:test'
import { start, until } from 'conflux/testing'
import type OpenAI from 'openai'
import type { ErrorResponse } from 'resend'
import type { Stripe } from 'stripe'
import { type Session, chunkOf, eventOf, startStandIns } from '../dev/stand-ins.ts'
import { DAY, PRO_PRICE, TEXT_MAX, callerOf } from '../rules.ts'
import type { Mail } from '../server/mail.ts'

type Answer = (request: Request) => Response | Promise<undefined>

/** These replace the next answers of the stand-ins. */
let answers: Answer[] = []
let requests: Request[] = []
let mails: Mail[] = []
const standIns = await startStandIns({
  webhook: () => '',
  onMail: (mail) => mails.push(mail),
  beforeWord: async () => {},
  intercept(request) {
    requests.push(request)
    return answers.shift()?.(request)
  },
})
after(standIns.close)
Object.assign(process.env, ...standIns.settings, {
  SITE: 'http://localhost',
  BETTER_AUTH_SECRET: 'only for tests: 8f1c2b7e6d0a49358c41',
  FILES_DIRECTORY: '',
  S3_BUCKET_URL: `${standIns.url}/bucket`,
  S3_KEY_ID: 'stand-in',
  S3_SECRET: 'stand-in',
})
const server = await import('../server.ts')

const json =
  (status: number, body: object, headers?: HeadersInit): Answer =>
  () =>
    Response.json(body, { status, headers })
const openaiError = (status: number, type: string, code: string | null, headers?: HeadersInit) =>
  json(
    status,
    { error: { type, code, message: `${code}`, param: null } satisfies OpenAI.ErrorObject },
    headers,
  )
const resendError = (
  statusCode: number,
  name: Exclude<ErrorResponse['name'], 'resource_in_use'>,
  headers?: HeadersInit,
) => json(statusCode, { statusCode, name, message: name } satisfies ErrorResponse, headers)
const stripeError = (status: number, type: Stripe.PaymentIntent.LastPaymentError.Type) =>
  json(status, { error: { type, message: type } satisfies Stripe.PaymentIntent.LastPaymentError })
const badGateway: Answer = () => new Response('<h1>Bad Gateway</h1>', { status: 502 })
const hang: Answer = () => new Promise(() => {})

/** Streams events. Without `[DONE]` as the last, the stream then hangs. */
const stream =
  (...events: string[]): Answer =>
  () => {
    const body = new ReadableStream({
      start(controller) {
        for (const event of events) controller.enqueue(Buffer.from(`data: ${event}\n\n`))
        if (events.at(-1) === '[DONE]') controller.close()
      },
    })
    return new Response(body, { headers: { 'content-type': 'text/event-stream' } })
  }

/** Shortens the wait for a provider while `work` runs. */
async function impatiently<Result>(work: () => Promise<Result>): Promise<Result> {
  process.env.PROVIDER_TIMEOUT_MS = '200'
  try {
    return await work()
  } finally {
    delete process.env.PROVIDER_TIMEOUT_MS
  }
}

/** Starts the workspace `acme`, which Anna owns and Ben is a member of. */
async function acme(t: TestContext, effectTimeouts = server.effectTimeouts) {
  answers = []
  requests = []
  mails = []
  t.mock.method(console, 'log', () => {})
  const errors = t.mock.method(console, 'error', () => {})
  const cluster = await start(new URL('../app.ts', import.meta.url), {
    server: { ...server, effectTimeouts },
    time: Date.now(),
  })
  t.after(cluster.close)
  const room = cluster.room('workspace/acme')
  const [anna, ben] = ['anna', 'ben'].map((name) =>
    room.as(callerOf(name), { name, email: `${name}@example.com` }),
  )
  await anna.perform('create', ['Acme'])
  await ben.perform('join', [await anna.perform('invite', ['member'])])

  const reply = async (): Promise<string> => (await anna.query('page', ['#general', 0])).at(-1).text
  async function ask(...given: Answer[]) {
    answers = given
    await anna.perform('post', ['#general', '@bot why?'])
    await cluster.advance(0)
    return reply()
  }
  const log = () => errors.mock.calls.map((call) => call.arguments.join(' ')).join('\n')
  return { cluster, room, anna, ben, ask, reply, log }
}

test('the default model is one that OpenAI’s SDK lists', async (t) => {
  const { ask } = await acme(t)
  assert.match(await ask(), /^You asked “why\?”/)
  const { model } = await requests[0].json()
  const types = readFileSync(new URL('resources/shared.d.ts', import.meta.resolve('openai')), 'utf8')
  assert.ok(types.includes(`'${model}'`), model)
  assert.equal(requests[0].headers.get('authorization'), 'Bearer stand-in')
})

test('the bot shows a refusal, and marks a reply that is cut short', async (t) => {
  const { ask } = await acme(t)
  assert.equal(
    await ask(stream(chunkOf({ content: null, refusal: 'I cannot help.' }), chunkOf({}, 'stop'), '[DONE]')),
    'I cannot help.',
  )
  for (const reason of ['length', 'content_filter'] as const)
    assert.equal(
      await ask(stream(chunkOf({ content: 'Because' }), chunkOf({}, reason), '[DONE]')),
      'Because…',
    )
  assert.match(await ask(stream(chunkOf({}, 'content_filter'), '[DONE]')), /^I could not answer/)
  assert.equal(
    await ask(stream(chunkOf({ content: 'a'.repeat(TEXT_MAX + 1) }))),
    `${'a'.repeat(TEXT_MAX - 1)}…`,
  )
})

test('the bot gives up at once if a retry cannot help', async (t) => {
  const { ask, log } = await acme(t)
  for (const [status, type, code] of [
    [400, 'invalid_request_error', 'invalid_prompt'],
    [401, 'invalid_request_error', 'invalid_api_key'],
    [404, 'invalid_request_error', 'model_not_found'],
    [429, 'insufficient_quota', 'insufficient_quota'],
  ] as const) {
    assert.match(await ask(openaiError(status, type, code)), /^I could not answer/)
    assert.ok(log().includes(code))
  }
  assert.equal(requests.length, 4)
})

test('the bot retries a failure, after the pause that OpenAI asks for', async (t) => {
  const { cluster, ask, reply } = await acme(t)
  const begun = chunkOf({ content: 'Lost' })
  await ask(
    openaiError(429, 'requests', 'rate_limit_exceeded', { 'retry-after': '20' }),
    openaiError(500, 'server_error', null),
    badGateway,
    stream(begun, JSON.stringify({ error: { type: 'server_error', message: 'failed' } }), '[DONE]'),
    stream(begun, '[DONE]'),
  )
  await cluster.advance(19_000)
  assert.equal(requests.length, 1)
  await cluster.advance(100_000)
  assert.match(await reply(), /^You asked/)
  assert.equal(requests.length, 6)
})

test('the bot leaves a model that does not begin its reply', { timeout: 60_000 }, async (t) => {
  const { cluster, ask, reply } = await acme(t)
  assert.equal(await impatiently(() => ask(hang)), '')
  answers = []
  await cluster.advance(60_000)
  assert.match(await reply(), /^You asked/)
})

test('the bot gives up on a model that keeps hanging in its reply', async (t) => {
  const { cluster, ask, reply } = await acme(t, { reply: 100 })
  await ask(...Array(20).fill(stream(chunkOf({ content: 'Because' }))))
  await cluster.advance(300_000)
  assert.match(await reply(), /^I could not answer/)
})

test('a digest is retried under one key, unless Resend refuses the mail itself', async (t) => {
  const { cluster, room, anna, log } = await acme(t)
  await anna.perform('post', ['#general', 'hello'])
  answers = [
    resendError(429, 'rate_limit_exceeded', { 'retry-after': '20' }),
    resendError(500, 'internal_server_error'),
    resendError(409, 'concurrent_idempotent_requests'),
    resendError(403, 'invalid_api_key'),
    badGateway,
  ]
  await cluster.advance(0)
  await room.perform('digest')
  await cluster.advance(19_000)
  assert.equal(requests.length, 1)
  await cluster.advance(100_000)
  const keys = requests.map(({ headers }) => headers.get('idempotency-key')!)
  assert.deepEqual([keys.length, new Set(keys).size, mails.map(({ to }) => to)], [6, 1, ['ben@example.com']])
  assert.match(keys[0], /^.{1,256}$/)

  for (const refusal of [
    resendError(422, 'invalid_from_address'),
    resendError(409, 'invalid_idempotent_request'),
  ]) {
    answers = [refusal]
    await room.perform('digest')
    await cluster.advance(100_000)
  }
  assert.equal(mails.length, 1)
  assert.match(log(), /invalid_from_address/)
})

test('a failed mail is reported alike for all addresses, and does not count', async (t) => {
  const { cluster } = await acme(t)
  async function post(route: string, body: object) {
    const response = await cluster.fetch(`/api/auth/${route}`, {
      method: 'POST',
      body: JSON.stringify(body),
      headers: { 'content-type': 'application/json', origin: 'http://localhost' },
    })
    return `${response.status} ${(await response.json()).message}`
  }
  await post('sign-up/email', { name: 'dora', email: 'dora@example.com', password: 'correct horse' })
  for (const email of ['dora@example.com', 'unknown@example.com']) {
    const request = () => post('request-password-reset', { email })
    for (const answer of [
      resendError(500, 'application_error'),
      resendError(429, 'daily_quota_exceeded'),
      badGateway,
    ]) {
      answers = [answer]
      assert.match(await request(), /^424 We could not send the mail/)
    }
    answers = [hang]
    assert.match(await impatiently(request), /^424 We could not send the mail/)
    answers = []
    assert.match(await request(), /^200/)
  }
  assert.deepEqual(
    [...new Set(mails.map(({ subject }) => subject))],
    ['Choose your password', 'This address has no account'],
  )
})

test('a checkout has the price and the workspace, and its failure is explained', async (t) => {
  const { anna, ben, log } = await acme(t)
  const buy = (user = anna) => user.fetch('/api/checkout/acme', { method: 'POST' })
  assert.equal((await buy(ben)).status, 403)
  answers = [stripeError(500, 'api_error')]
  assert.ok((await (await buy()).json()).url.startsWith(`${standIns.url}/pay/`))
  const keys = requests.map(({ headers }) => headers.get('idempotency-key'))
  assert.deepEqual(keys, [keys[0] ?? 'a key', keys[0]])
  const sent = new URLSearchParams(await requests[1].text())
  assert.deepEqual(
    ['mode', 'line_items[0][price_data][unit_amount]', 'metadata[workspace]'].map((name) => sent.get(name)),
    ['payment', String(PRO_PRICE.cents), (await anna.query('summary')).id],
  )

  answers = [stripeError(401, 'invalid_request_error')]
  const refused = await buy()
  assert.match(log(), /invalid_request_error/)
  answers = [hang, hang]
  for (const response of [refused, await impatiently(buy)])
    assert.match(`${response.status} ${await response.text()}`, /^424 .* nothing was charged/)
})

test('only a signed event of a payment for this workspace buys Pro, once', async (t) => {
  const { cluster, anna, log } = await acme(t)
  const deliver = async (event: RequestInit) => (await cluster.fetch('/api/stripe', event)).status
  const metadata = { product: 'pro', slug: 'acme', workspace: (await anna.query('summary')).id }
  const paid: Session = { id: 'cs_1', metadata, payment_status: 'paid' }
  const unpaid: Session = { ...paid, payment_status: 'unpaid' }
  const completed = eventOf('checkout.session.completed', paid)
  for (const event of [
    { ...completed, headers: {} },
    { ...completed, body: `${completed.body} ` },
    eventOf('checkout.session.completed', paid, { secret: 'whsec_other' }),
    eventOf('checkout.session.completed', paid, { timestamp: Math.floor(Date.now() / 1000) - 600 }),
  ])
    assert.equal(await deliver(event), 400)
  for (const event of [
    eventOf('checkout.session.completed', { ...paid, metadata: null }),
    eventOf('checkout.session.completed', {
      ...paid,
      metadata: { ...metadata, workspace: 'an earlier one' },
    }),
    eventOf('checkout.session.completed', unpaid),
    eventOf('checkout.session.async_payment_failed', unpaid),
    eventOf('checkout.session.expired', unpaid),
  ])
    assert.equal(await deliver(event), 204)
  assert.equal((await anna.query('settings')).proUntil, 0)
  assert.match(log(), /refund the payment cs_1/)

  // Stripe repeats events, and does not keep their order.
  for (const event of [eventOf('checkout.session.async_payment_succeeded', paid), completed, completed]) {
    assert.equal(await deliver(event), 204)
    assert.equal((await anna.query('settings')).proUntil, cluster.now() + 30 * DAY)
  }
})

test('an image that the bucket refuses keeps no storage', async (t) => {
  const { cluster, room, anna } = await acme(t)
  answers = [
    () => new Response('<Error><Code>AccessDenied</Code></Error>', { status: 403 }),
    () => new Response(null, { status: 204 }),
  ]
  const headers = { 'content-type': 'image/png', 'content-length': '6' }
  await assert.rejects(anna.fetch('/api/files/acme', { method: 'POST', body: 'pixels', headers }), /403/)
  await cluster.advance(0)
  await until('the removal', () => requests.at(-1)?.method === 'DELETE')
  assert.equal((await room.state()).fileBytes, 0)
})
