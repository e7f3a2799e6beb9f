// Stand-ins for OpenAI, Stripe and Resend on loopback, so that the application runs without keys. Their answers have the types of the providers' SDKs.

import { serve } from '@hono/node-server'
import { Hono } from 'hono'
import { html } from 'hono/html'
import { streamSSE } from 'hono/streaming'
import { once } from 'node:events'
import type { Server } from 'node:http'
import type { AddressInfo } from 'node:net'
import { setTimeout } from 'node:timers/promises'
import type OpenAI from 'openai'
import type { CreateEmailResponseSuccess } from 'resend'
import { Stripe } from 'stripe'
import type { Mail } from '../server/mail.ts'

const WEBHOOK_SECRET = 'whsec_stand_in'

export interface Options {
  /** Returns the address of the next attempt to deliver an event of Stripe. */
  webhook: () => string
  onMail: (mail: Mail) => void
  /** Runs before each word of a reply. */
  beforeWord?: (position: number) => Promise<unknown>
  /** Gets a copy of each request. A response that it returns replaces that of the stand-in. */
  intercept?: (request: Request) => Response | undefined | Promise<Response | undefined>
}

type Choice = OpenAI.ChatCompletionChunk.Choice

/** Returns the JSON of one event in the stream of a reply. */
export const chunkOf = (delta: Choice['delta'], reason: Choice['finish_reason'] = null): string =>
  JSON.stringify({
    id: 'chatcmpl-stand-in',
    object: 'chat.completion.chunk',
    created: 0,
    model: 'stand-in',
    choices: [{ index: 0, delta, finish_reason: reason }],
  } satisfies OpenAI.ChatCompletionChunk)

export type Session = Pick<Stripe.Checkout.Session, 'id' | 'metadata' | 'payment_status'>

/** Returns the request with which Stripe delivers an event, signed by its SDK at `timestamp`, in seconds. */
export function eventOf(
  type: Extract<Stripe.Event.Type, `checkout.session.${string}`>,
  session: Session,
  { secret = WEBHOOK_SECRET, timestamp = Math.floor(Date.now() / 1000) } = {},
): RequestInit {
  const event: Stripe.EventBase = {
    id: `evt_${crypto.randomUUID()}`,
    object: 'event',
    type,
    api_version: Stripe.API_VERSION,
    created: timestamp,
    livemode: false,
    pending_webhooks: 1,
    request: null,
    data: { object: { object: 'checkout.session', ...session } },
  }
  const payload = JSON.stringify(event, null, 2)
  const signature = Stripe.webhooks.generateTestHeaderString({ payload, secret, timestamp })
  return { method: 'POST', body: payload, headers: { 'stripe-signature': signature } }
}

export async function startStandIns({
  webhook,
  onMail,
  beforeWord = () => setTimeout(60),
  intercept,
}: Options) {
  const api = new Hono()
  const checkouts = new Map<string, Record<string, string>>()
  const mailKeys = new Set<string | undefined>()
  let isClosed = false

  api.use(async (c, next) => (await intercept?.(c.req.raw.clone())) ?? next())

  api.post('/v1/chat/completions', async (c) => {
    const { messages } = await c.req.json<{ messages: { content: string }[] }>()
    const question = messages
      .at(-1)!
      .content.replace(/@bot\b/i, '')
      .trim()
    const words =
      `You asked “${question}”. I am only a stand-in, so I have no idea. Set OPENAI_API_KEY, and a real model will answer here.`.split(
        /(?= )/,
      )
    return streamSSE(c, async (stream) => {
      await stream.writeSSE({ data: chunkOf({ role: 'assistant', content: '', refusal: null }) })
      for (const [position, content] of words.entries()) {
        await beforeWord(position)
        await stream.writeSSE({ data: chunkOf({ content }) })
      }
      await stream.writeSSE({ data: chunkOf({}, 'stop') })
      await stream.writeSSE({ data: '[DONE]' })
    })
  })

  api.post('/emails', async (c) => {
    const key = c.req.header('idempotency-key')
    if (mailKeys.size < mailKeys.add(key).size) onMail(await c.req.json())
    return c.json({ id: crypto.randomUUID() } satisfies CreateEmailResponseSuccess)
  })

  api.post('/v1/checkout/sessions', async (c) => {
    const id = `cs_test_${crypto.randomUUID()}`
    checkouts.set(id, (await c.req.parseBody()) as Record<string, string>)
    return c.json({
      id,
      object: 'checkout.session',
      url: `${url}/pay/${id}`,
    } satisfies Partial<Stripe.Checkout.Session>)
  })

  api.get('/pay/:id', (c) =>
    c.html(html`<!doctype html><meta name="viewport" content="width=device-width"><title>Checkout</title>
    <form method="post" style="font: 16px system-ui; margin: 20vh auto; max-width: 22em">
      <h1>${checkouts.get(c.req.param('id'))?.['line_items[0][price_data][product_data][name]']}</h1>
      <p>This page stands in for Stripe. It charges nothing.</p><button style="font: inherit">Pay $12</button>
    </form>`),
  )

  api.post('/pay/:id', (c) => {
    const id = c.req.param('id')
    const checkout = checkouts.get(c.req.param('id'))
    if (!checkout) return c.notFound()
    const metadata = Object.fromEntries(
      ['product', 'slug', 'workspace'].map((name) => [name, checkout[`metadata[${name}]`]]),
    )
    void deliver({ id, metadata, payment_status: 'paid' })
    return c.redirect(checkout.success_url, 303)
  })

  async function deliver(session: Session) {
    const response = await fetch(webhook(), eventOf('checkout.session.completed', session)).catch(() => null)
    if (!response?.ok && !isClosed) void setTimeout(500).then(() => deliver(session))
  }

  const server = serve({
    fetch: api.fetch,
    hostname: '127.0.0.1',
    port: 0,
    overrideGlobalObjects: false,
  }) as Server
  await once(server, 'listening')
  const url: string = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
  return {
    url,
    /** The variables that point server.ts to each stand-in. The first of each group is the provider's key. */
    settings: [
      { OPENAI_API_KEY: 'stand-in', OPENAI_BASE_URL: `${url}/v1` },
      { STRIPE_KEY: 'sk_test_stand_in', STRIPE_URL: url, STRIPE_WEBHOOK_SECRET: WEBHOOK_SECRET },
      { RESEND_KEY: 'stand-in', RESEND_BASE_URL: url, MAIL_FROM: 'digest@example.com' },
    ] as Record<string, string>[],
    close() {
      isClosed = true
      server.close().closeAllConnections()
    },
  }
}
