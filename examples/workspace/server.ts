// The impure part of the application. Each node runs it in Node, with `--server server.ts`.

import { directoryStore, s3Store } from 'conflux/files'
import type { CheckedEffects, Context, Routes } from 'conflux/server'
import { Hono } from 'hono'
import { HTTPException } from 'hono/http-exception'
import { Stripe } from 'stripe'
import type * as app from './app.ts'
import { IMAGE_BYTES_MAX, IMAGE_TYPES, PRO_PRICE, SERVER, callerOf, workspaceRoom } from './rules.ts'
import { auth } from './server/auth.ts'
import { env } from './server/env.ts'
import { sendMail } from './server/mail.ts'
import { askModel } from './server/model.ts'
import { providerTimeout } from './server/providers.ts'
import { publicPage } from './server/public-page.ts'

const site = env('SITE')
const store = process.env.FILES_DIRECTORY
  ? directoryStore(process.env.FILES_DIRECTORY)
  : s3Store(env('S3_BUCKET_URL'), {
      accessKeyId: env('S3_KEY_ID'),
      secretAccessKey: env('S3_SECRET'),
      region: env('S3_REGION', 'us-east-1'),
    })
const stripeApi = new URL(env('STRIPE_URL', 'https://api.stripe.com'))
const stripe = new Stripe(env('STRIPE_KEY'), {
  host: stripeApi.hostname,
  port: stripeApi.port || 443,
  protocol: stripeApi.protocol === 'http:' ? 'http' : 'https',
  maxNetworkRetries: 1,
})
const stripeSecret = env('STRIPE_WEBHOOK_SECRET')

export const effectTimeouts = { reply: 120_000 }

export const effects: CheckedEffects<typeof app> = {
  reply: ({ id, question }, { signal, publish }) =>
    askModel(question, signal, (text) => publish('reply', { id, text })),

  digest({ to, workspace, slug, channels }, { key, signal }) {
    const text = [
      ...channels.map(({ channel, unread }) => `${channel}: ${unread} unread`),
      '',
      `${site}/#/${slug}`,
    ].join('\n')
    return sendMail({ to, subject: `New messages in ${workspace}`, text }, key, signal)
  },

  /** Unlike a job or the effect `room`, this can set the timer of an erasure in a room that is full. */
  operate: ({ room, method, args }, { asOperator }) => asOperator.room(room).perform(method, args),

  removeFile: ({ id }) => store.remove(id),
}

export const routes: Routes = {
  '/api/auth/': { bodyBytes: 8192 },
  '/api/files/': { bodyBytes: IMAGE_BYTES_MAX },
  '/w/': {},
}

const api = new Hono<{ Bindings: Context<typeof app> }>()
export default api

function refuse(status: 400 | 401 | 403 | 404 | 411 | 415 | 424, message: string): never {
  throw new HTTPException(status, { message })
}

api.onError((error) => {
  if (error instanceof HTTPException) return error.getResponse()
  if ('code' in error && error.code === 'rejected') return new Response(error.message, { status: 403 })
  throw error
})

api.all('/api/auth/*', (c) => auth.fetch(c.req.raw, c.env))

api.post('/api/files/:slug', async (c) => {
  const { caller, asUser, asOperator } = c.env
  const id = crypto.randomUUID()
  const room = workspaceRoom(c.req.param('slug'))
  const type = c.req.header('content-type') ?? ''
  const bytes = Number(c.req.header('content-length'))
  if (caller === null) refuse(401, 'Sign in first.')
  if (!IMAGE_TYPES.includes(type)) refuse(415, 'Choose a PNG, JPEG, GIF or WebP image.')
  if (!(bytes > 0)) refuse(411, 'The image is empty.')
  await asOperator.room(room).perform('upload', [id, { user: caller, type, bytes }])
  // An upload that breaks off must not keep its share of the storage.
  await store.write(id, c.req.raw.body!, bytes).catch((error) =>
    asOperator
      .room(room)
      .perform('expireUpload', [id])
      .then(() => Promise.reject(error)),
  )
  // The account may have been deleted during the upload.
  await asUser
    .room(room)
    .query('file', [id])
    .catch((error) => store.remove(id).then(() => Promise.reject(error)))
  return c.json({ id })
})

api.get('/api/files/:slug/:id', async (c) => {
  const { slug, id } = c.req.param()
  // An <img> sends the session's cookie, but no token.
  const session = await auth.of(c.env.asOperator).api.getSession({ headers: c.req.raw.headers })
  const caller = c.env.caller ?? callerOf(session?.user.id ?? refuse(401, 'Sign in first.'))
  const { type, bytes } = await c.env.as(caller).room(workspaceRoom(slug)).query('file', [id])
  return c.body((await store.read(id)) ?? refuse(404, 'The upload has not finished.'), 200, {
    'content-type': type,
    'content-length': String(bytes),
    'cache-control': 'private, max-age=300',
    'x-content-type-options': 'nosniff',
    'content-security-policy': 'sandbox',
  })
})

api.post('/api/checkout/:slug', async (c) => {
  const slug = c.req.param('slug')
  const { id, name, role } = await (c.env.asUser ?? refuse(401, 'Sign in first.'))
    .room(workspaceRoom(slug))
    .query('summary')
  if (role !== 'owner') refuse(403, 'Only an owner may pay.')
  const checkout: Stripe.Checkout.SessionCreateParams = {
    // Only this server can set the metadata. A buyer can choose the `client_reference_id` of any Payment Link.
    metadata: { product: 'pro', slug, workspace: id },
    mode: 'payment',
    success_url: `${site}/#/${slug}/~settings`,
    cancel_url: `${site}/#/${slug}/~settings`,
    line_items: [
      {
        quantity: 1,
        price_data: {
          currency: PRO_PRICE.currency,
          unit_amount: PRO_PRICE.cents,
          product_data: { name: `30 days of Pro for ${name}` },
        },
      },
    ],
  }
  const { url } = await stripe.checkout.sessions
    .create(checkout, { timeout: providerTimeout() })
    .catch((error: Error) => {
      console.error(`Stripe has not created a checkout: ${error.message}`)
      return refuse(424, 'The payment service is not available, and nothing was charged. Try again later.')
    })
  return c.json({ url })
})

/** Stripe repeats an event until it gets a 2xx, so the answer waits for the commit. */
api.post('/api/stripe', async (c) => {
  const event = await stripe.webhooks
    .constructEventAsync(await c.req.text(), c.req.header('stripe-signature') ?? '', stripeSecret)
    .catch(() => refuse(400, 'The signature is wrong.'))
  if (
    event.type === 'checkout.session.completed' ||
    event.type === 'checkout.session.async_payment_succeeded'
  ) {
    // The account may sell other things, too.
    const { id, metadata, payment_status: status } = event.data.object
    if (metadata?.product === 'pro' && status === 'paid') {
      // Stripe leaves out an empty value, such as the id of a workspace from before ids.
      await c.env.asOperator
        .room(workspaceRoom(metadata.slug))
        .perform('paid', [id, metadata.workspace ?? ''])
        .catch((error) => {
          if (error.code !== 'rejected') throw error
          console.error(`refund the payment ${id}: its workspace is closed`)
        })
    } else if (status === 'paid') console.log(`the payment ${id} is not for Pro`)
  }
  return c.body(null, 204)
})

api.get('/w/:slug{[a-z0-9-]{2,30}}', async (c) => {
  const workspace = await c.env
    .as(SERVER)
    .room(workspaceRoom(c.req.param('slug')))
    .query('publicPage')
    .catch((error) => (error.code === 'rejected' ? refuse(404, error.message) : Promise.reject(error)))
  return c.html(publicPage(workspace))
})
