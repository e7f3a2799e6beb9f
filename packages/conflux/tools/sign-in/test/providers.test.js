// Signs in with tokens from the real better-auth and oidc-provider, by their lines in docs/guide/sign-in.md.
import assert from 'node:assert/strict'
import { createHash, generateKeyPair, randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { createServer } from 'node:http'
import { test } from 'node:test'
import { promisify } from 'node:util'
import { betterAuth } from 'better-auth'
import { memoryAdapter } from 'better-auth/adapters/memory'
import { toNodeHandler } from 'better-auth/node'
import { jwt } from 'better-auth/plugins'
import conflux from 'conflux'
import { connect } from 'conflux/users'
import Provider from 'oidc-provider'
import { WebSocket } from 'ws'

const secret = () => randomBytes(32).toString('hex')

/** Starts a provider. Returns its origin, and a `fetch` that keeps cookies. */
async function serve(t, handlerAt) {
  const server = createServer().listen(0, '127.0.0.1')
  await once(server, 'listening')
  t.after(() => server.close().closeAllConnections())
  const origin = `http://127.0.0.1:${server.address().port}`
  const cookies = new Map()
  server.on('request', handlerAt(origin))
  return [
    origin,
    async (path, body, headers) => {
      const response = await fetch(new URL(path, origin), {
        method: body ? 'POST' : 'GET',
        body,
        redirect: 'manual',
        headers: { cookie: [...cookies.values()].join('; '), ...headers },
      })
      for (const line of response.headers.getSetCookie()) cookies.set(line.split('=')[0], line.split(';')[0])
      return response
    },
  ]
}

async function callerOf(t, issuer, token) {
  const container = {
    initialState: 0,
    methods: { none: () => null },
    views: { me: ({ caller }) => caller },
    reduce: (state) => state,
  }
  const node = conflux({
    id: 'a',
    clusterSize: 1,
    channel: { name: 'memory', channelName: t.name },
    ...container,
  })
  t.after(() => node.close())
  const client = connect(`http://127.0.0.1:${(await node.listenForUsers({ issuer })).port}`, {
    token,
    WebSocket,
  })
  return client.view('me').ready().finally(client.close)
}

test('a user of better-auth signs in', async (t) => {
  const database = memoryAdapter({ user: [], session: [], account: [], verification: [], jwks: [] })
  const options = {
    database,
    secret: secret(),
    emailAndPassword: { enabled: true },
    telemetry: { enabled: false },
    plugins: [jwt()],
  }
  const [origin, ask] = await serve(t, (baseURL) => toNodeHandler(betterAuth({ baseURL, ...options })))
  const form = JSON.stringify({ name: 'Anna', email: 'anna@example.test', password: secret() })
  const { user } = await (
    await ask('/api/auth/sign-up/email', form, { 'content-type': 'application/json', origin })
  ).json()
  const token = async () => (await (await ask('/api/auth/token')).json()).token
  assert.equal(
    await callerOf(t, `app=${origin} aud=${origin} jwks=${origin}/api/auth/jwks`, token),
    `app:${user.id}`,
  )
})

test('a user of oidc-provider signs in', async (t) => {
  const { privateKey } = await promisify(generateKeyPair)('rsa', { modulusLength: 2048 })
  const [origin, ask] = await serve(t, (issuer) =>
    new Provider(issuer, {
      clients: [
        { client_id: 'shop', redirect_uris: [`${issuer}/callback`], token_endpoint_auth_method: 'none' },
      ],
      jwks: { keys: [privateKey.export({ format: 'jwk' })] },
      cookies: { keys: [secret()] },
    }).callback(),
  )
  const follow = async (path, form) =>
    (await ask(path, form && new URLSearchParams(form))).headers.get('location')
  const client = { client_id: 'shop', redirect_uri: `${origin}/callback` }
  const verifier = secret()
  const challenge = {
    code_challenge: createHash('sha256').update(verifier).digest('base64url'),
    code_challenge_method: 'S256',
  }
  let next = await follow(
    `/auth?${new URLSearchParams({ ...client, ...challenge, response_type: 'code', scope: 'openid' })}`,
  )
  for (const form of [{ prompt: 'login', login: 'anna' }, { prompt: 'consent' }])
    next = await follow(await follow(next, form))
  const grant = {
    ...client,
    grant_type: 'authorization_code',
    code: new URL(next).searchParams.get('code'),
    code_verifier: verifier,
  }
  const tokens = await (await ask('/token', new URLSearchParams(grant))).json()
  assert.equal(await callerOf(t, `login=${origin} aud=shop`, tokens.id_token), 'login:anna')
})
