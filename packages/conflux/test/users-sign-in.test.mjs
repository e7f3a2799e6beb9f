// Runs the lines and the container of docs/guide/sign-in.md. Each provider is a mock on loopback.
import assert from 'node:assert/strict'
import { generateKeyPair, sign } from 'node:crypto'
import http from 'node:http'
import https from 'node:https'
import { test } from 'node:test'
import { promisify } from 'node:util'
import { cluster } from './cluster.js'
import { Programs, blockOf, manualPage } from './programs.mjs'
import { LOGIN, claimsOf, tokenOf } from './token.js'

const PAGE = manualPage('guide/sign-in.md')
const CARTS = blockOf(PAGE.slice(PAGE.indexOf('## Guests')), 'js')
const LINES = new Map(
  [...PAGE.matchAll(/^\| (.+) \| (.+) \| `'(.+)'` \|$/gm)].map(([, provider, token, line]) => [
    `${provider}: ${token}`,
    line,
  ]),
)
const newKeys = promisify(generateKeyPair)
const KEYS = {
  RS256: await newKeys('rsa', { modulusLength: 2048 }),
  ES256: await newKeys('ec', { namedCurve: 'P-256' }),
  EdDSA: await newKeys('ed25519'),
}
const jwkOf = (alg) => ({ ...KEYS[alg].publicKey.export({ format: 'jwk' }), kid: alg })

function signed(alg, claims, kid = alg) {
  const text = [
    { alg, kid },
    { sub: 'anna', exp: Date.now() / 1000 + 3600, ...claims },
  ]
    .map((part) => Buffer.from(JSON.stringify(part)).toString('base64url'))
    .join('.')
  return `${text}.${sign(alg === 'EdDSA' ? null : 'sha256', Buffer.from(text), { key: KEYS[alg].privateKey, dsaEncoding: 'ieee-p1363' }).toString('base64url')}`
}

const entra = (tenant) => `https://login.microsoftonline.com/${tenant}/v2.0`
const COGNITO = 'https://cognito-idp.REGION.amazonaws.com/POOL'

/** The claims of each provider's token, and changes that must be refused. One with `jwks` has no discovery. */
const PROVIDERS = {
  'Apple: ID token': { claims: { iss: 'https://appleid.apple.com', aud: 'IOS_CLIENT' } },
  'Auth0: access token': {
    claims: {
      iss: 'https://NAME.auth0.com/',
      aud: ['API', 'https://NAME.auth0.com/userinfo'],
      azp: 'CLIENT',
    },
  },
  'Azure B2C: ID token': {
    claims: { iss: 'https://NAME.b2clogin.com/TENANT/v2.0/', aud: 'CLIENT' },
    jwks: 'https://NAME.b2clogin.com/NAME.onmicrosoft.com/POLICY/discovery/v2.0/keys',
  },
  'better-auth: token of its `jwt` plugin': {
    claims: { iss: 'https://SITE', aud: 'https://SITE' },
    alg: 'EdDSA',
    jwks: 'https://SITE/api/auth/jwks',
  },
  'Clerk: session token': {
    claims: { iss: 'https://NAME.clerk.accounts.dev', azp: 'https://SITE' },
    refused: [{ azp: 'https://OTHER' }, { azp: null }],
  },
  'Cognito: ID token': { claims: { iss: COGNITO, aud: 'CLIENT', token_use: 'id' } },
  'Cognito: access token': {
    claims: { iss: COGNITO, client_id: 'CLIENT', token_use: 'access' },
    refused: [{ client_id: 'OTHER' }, { token_use: 'id' }],
  },
  'Entra, one tenant: ID token': { claims: { iss: entra('TENANT'), aud: 'CLIENT', tid: 'TENANT' } },
  'Entra, many tenants: ID token': {
    claims: { iss: entra('TENANT'), aud: 'CLIENT', tid: 'TENANT' },
    issuer: entra('{tenantid}'),
    id: 'TENANT:anna',
    refused: [
      { iss: entra('THIRD'), tid: 'THIRD' },
      { tid: 'OTHER_TENANT' },
      { iss: entra('{tenantid}') },
      { aud: 'OTHER' },
      { kid: 'consumers' },
    ],
  },
  'Firebase: ID token': { claims: { iss: 'https://securetoken.google.com/PROJECT', aud: 'PROJECT' } },
  'Google: ID token': {
    claims: { iss: 'accounts.google.com', aud: 'CLIENT' },
    issuer: 'https://accounts.google.com',
  },
  'Keycloak: access or ID token': {
    claims: { iss: 'https://HOST/realms/REALM', aud: 'account', azp: 'CLIENT' },
    refused: [{ azp: 'OTHER' }],
  },
  'Okta, custom server: access token': {
    claims: { iss: 'https://NAME.okta.com/oauth2/default', aud: 'api://default', cid: 'CLIENT' },
    refused: [{ cid: 'OTHER' }],
  },
  'Okta, organization server: ID token': { claims: { iss: 'https://NAME.okta.com', aud: 'CLIENT' } },
  'Privy: access token': {
    claims: { iss: 'privy.io', aud: 'PROJECT' },
    alg: 'ES256',
    jwks: 'https://api.privy.io/v1/apps/PROJECT/jwks.json',
  },
  'Stytch: session JWT': {
    claims: { iss: 'stytch.com/PROJECT', aud: ['PROJECT'] },
    jwks: 'https://api.stytch.com/v1/sessions/jwks/PROJECT',
  },
  'Supabase: access token': {
    claims: { iss: 'https://PROJECT.supabase.co/auth/v1', aud: 'authenticated' },
    alg: 'ES256',
    jwks: 'https://PROJECT.supabase.co/auth/v1/.well-known/jwks.json',
  },
  'WorkOS: access token': {
    claims: { iss: 'https://api.workos.com/user_management/CLIENT' },
    jwks: 'https://api.workos.com/sso/jwks/CLIENT',
    refused: [{ iss: 'https://api.workos.com/user_management/OTHER' }],
  },
  'other OpenID Connect: ID token': { claims: { iss: 'https://HOST', aud: 'CLIENT' } },
}

/** Returns the caller whom a token signs in, or the error's message. */
async function signIn(programs, address, token) {
  const client = programs.connect(address, { token })
  return client
    .ready()
    .then(
      () => client.caller,
      (error) => error.message,
    )
    .finally(client.close)
}

test("each provider's line admits its tokens, and not those of another application", async (t) => {
  assert.deepEqual([...LINES.keys()], Object.keys(PROVIDERS))
  const programs = new Programs(t)
  const documents = new Map()
  const origin = `http://127.0.0.1:${await programs.listen(
    http.createServer(({ url }, response) => {
      response
        .writeHead(documents.has(origin + url) ? 200 : 404)
        .end(JSON.stringify(documents.get(origin + url)))
    }),
  )}`
  const local = (value) => JSON.parse(JSON.stringify(value).replaceAll('https://', `${origin}/`))
  const [node] = cluster(
    { initialState: 0, methods: { none: () => null }, views: { all: () => 0 }, reduce: (state) => state },
    ['a'],
  )
  await Promise.all(
    [...LINES].map(async ([name, line]) => {
      const {
        claims,
        issuer = claims.iss,
        alg = 'RS256',
        jwks,
        id = 'anna',
        refused = [{ aud: 'OTHER' }, { aud: null }],
      } = local(PROVIDERS[name])
      const base = issuer.replace('{tenantid}', 'common').replace(/\/$/, '')
      if (!jwks)
        documents.set(`${base}/.well-known/openid-configuration`, { issuer, jwks_uri: `${base}/keys` })
      documents.set(jwks ?? `${base}/keys`, {
        keys: [
          { ...jwkOf(alg), issuer },
          { ...jwkOf(alg), kid: 'consumers', issuer: entra('CONSUMERS') },
        ],
      })
      const address = `http://127.0.0.1:${(await node.listenForUsers({ issuer: local(line) })).port}`
      assert.equal(await signIn(programs, address, signed(alg, claims)), `${line.split('=')[0]}:${id}`, name)
      for (const change of refused) {
        assert.match(
          await signIn(programs, address, signed(alg, { ...claims, ...change }, change.kid)),
          /could not be signed in/,
          `${name} ${JSON.stringify(change)}`,
        )
      }
    }),
  )
})

test('dev takes several issuers and a private authority, and names the remedy', async (t) => {
  const programs = new Programs(t, { 'app.js': CARTS, key: LOGIN.secret })
  programs.run('tls', 'init', '.', '--names', 'localhost')
  const tls = { cert: programs.read('localhost.pem'), key: programs.read('localhost-key.pem') }
  const iss = `https://localhost:${await programs.listen(https.createServer(tls, (_, response) => response.end(JSON.stringify({ keys: [jwkOf('ES256')] }))))}`
  const { users } = await programs.serving(
    [
      'dev',
      'app.js',
      '--devtools',
      'off',
      '--users',
      '127.0.0.1:0',
      '--issuer',
      `office=${iss} jwks=${iss}/keys`,
      '--audience',
      'web',
      '--audience',
      'ios',
      '--issuer',
      'app=my login aud=shop jwks=file',
      '--issuer-key',
      'key',
    ],
    { SSL_CERT_FILE: 'ca.pem' },
  )
  const outcomeOf = (token) => signIn(programs, users, token)
  assert.equal(await outcomeOf(signed('ES256', { iss, aud: 'ios' })), 'office:anna')
  assert.equal(await outcomeOf(tokenOf(claimsOf('ben', { iss: 'my login', aud: 'shop' }))), 'app:ben')
  assert.match(await outcomeOf(signed('ES256', { iss, aud: 'shop' })), /expected "web" or "ios"/)
  assert.match(await outcomeOf(signed('ES256', { iss, aud: 'account', azp: 'web' })), /add azp=/)
  assert.match(await outcomeOf(signed('ES256', { iss })), /add aud=\*/)
  assert.match(await outcomeOf(undefined), /--guests/)
})

test('a mistaken issuer is refused at the start', (t) => {
  const programs = new Programs(t, { 'app.js': CARTS })
  for (const [issuer, message, ...more] of [
    ['https://a.invalid', /requires an audience/],
    ['https://a.invalid claim.role=user tid=1', /requires an audience/],
    ['https://a.invalid audience=a', /not a setting/],
    ['https://a.invalid aud=a, b', /lacks a value/],
    ['https://a.invalid azp=*', /no pattern/],
    ['https://a.invalid azp=a', /would not be checked/, '--audience', 'b'],
    ['https://a.invalid/{tenantid} aud=a', /list yours with tid/],
    ['https://a.invalid aud=a jwks=http://a.invalid/keys', /use https/],
    ['https://a.invalid aud=a jwks=file', /no key file/],
    ['https://a.invalid aud=a iss=https://b.invalid/{tenantid}', /all spellings/],
    ['my-login aud=a', /NAME=ISS/],
    ['a=my-login aud=a', /needs jwks=URL or a key file/],
  ])
    assert.throws(
      () => programs.run('dev', 'app.js', '--users', '127.0.0.1:0', '--issuer', issuer, ...more),
      { stderr: message },
      issuer,
    )
})

test('a guest who signs in keeps their cart, and no token can claim it', async (t) => {
  const programs = new Programs(t, { 'app.js': CARTS, key: LOGIN.secret })
  const { users } = await programs.node([
    '--guests',
    '--issuer',
    LOGIN.url,
    '--audience',
    LOGIN.audience,
    '--issuer-key',
    'key',
  ])
  let token = null
  const anna = programs.connect(users, { token: () => token })
  await anna.perform('add', ['tea'])
  const mallory = programs.connect(users, {
    token: tokenOf(claimsOf('mallory', { conflux_guest: anna.caller })),
  })
  await mallory.perform('adopt')
  token = tokenOf(claimsOf('anna'))
  anna.reconnect()
  await anna.perform('adopt')
  assert.deepEqual([await anna.view('cart').ready(), await mallory.view('cart').ready()], [['tea'], []])
})
