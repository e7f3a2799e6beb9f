// Stand-ins for OpenAI, Stripe and Resend on loopback, so that the application runs without keys. They speak the providers' protocols.

import { serve } from '@hono/node-server'
import { Hono } from 'hono'
import { html } from 'hono/html'
import { streamSSE } from 'hono/streaming'
import { once } from 'node:events'
import type { Server } from 'node:http'
import type { AddressInfo } from 'node:net'
import { setTimeout } from 'node:timers/promises'
import { Stripe } from 'stripe'

const WEBHOOK_SECRET = 'whsec_stand_in'

export interface Options {
  /** Returns the address of the next attempt to deliver an event of Stripe. */
  webhook: () => string
  onMail: (mail: { to: string; subject: string; text: string }) => void
  /** Runs before each word of a reply. */
  beforeWord?: (position: number) => Promise<unknown>
}

export async function startStandIns({ webhook, onMail, beforeWord = () => setTimeout(60) }: Options) {
  const api = new Hono()
  const checkouts = new Map<string, Record<string, string>>()
  const mailKeys = new Set<string | undefined>()
  let isClosed = false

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
      for (const [position, content] of words.entries()) {
        await beforeWord(position)
        await stream.writeSSE({
          data: JSON.stringify({
            object: 'chat.completion.chunk',
            choices: [{ index: 0, delta: { content } }],
          }),
        })
      }
      await stream.writeSSE({
        data: JSON.stringify({
          object: 'chat.completion.chunk',
          choices: [{ index: 0, delta: {}, finish_reason: 'stop' }],
        }),
      })
      await stream.writeSSE({ data: '[DONE]' })
    })
  })

  api.post('/emails', async (c) => {
    const key = c.req.header('idempotency-key')
    if (mailKeys.size < mailKeys.add(key).size) onMail(await c.req.json())
    return c.json({ id: key })
  })

  api.post('/v1/checkout/sessions', async (c) => {
    const id = `cs_test_${crypto.randomUUID()}`
    checkouts.set(id, (await c.req.parseBody()) as Record<string, string>)
    return c.json({ id, object: 'checkout.session', url: `${url}/pay/${id}` })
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
    const object = { id, metadata, payment_status: 'paid' }
    void deliver(
      JSON.stringify(
        { id: `evt_${id}`, object: 'event', type: 'checkout.session.completed', data: { object } },
        null,
        2,
      ),
    )
    return c.redirect(checkout.success_url, 303)
  })

  async function deliver(payload: string) {
    const headers = {
      'stripe-signature': Stripe.webhooks.generateTestHeaderString({ payload, secret: WEBHOOK_SECRET }),
    }
    const response = await fetch(webhook(), { method: 'POST', headers, body: payload }).catch(() => null)
    if (!response?.ok && !isClosed) void setTimeout(500).then(() => deliver(payload))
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
    /** The variables that point server.ts to each stand-in. The first of each group is the provider's key. */
    settings: [
      { OPENAI_API_KEY: 'stand-in', OPENAI_BASE_URL: `${url}/v1` },
      { STRIPE_KEY: 'sk_test_stand_in', STRIPE_URL: url, STRIPE_WEBHOOK_SECRET: WEBHOOK_SECRET },
      { RESEND_KEY: 'stand-in', RESEND_URL: url, MAIL_FROM: 'digest@example.com' },
    ] as Record<string, string>[],
    close() {
      isClosed = true
      server.close().closeAllConnections()
    },
  }
}
