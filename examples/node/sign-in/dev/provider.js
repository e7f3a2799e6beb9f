// Stands in for your identity provider during development. It asks for no password, so it listens on loopback only.

import { createPrivateKey, generateKeyPairSync, randomUUID } from 'node:crypto'
import { once } from 'node:events'
import { createServer } from 'node:http'
import Provider from 'oidc-provider'
import { createMemoryAdapter } from 'oidc-provider/lib/adapters/memory_adapter.js'

/** The `aud` claim of the access tokens, which the nodes require. */
export const AUDIENCE = 'booking'
const RESOURCE = 'urn:example:booking'

/** @type {Record<string, { name: string, roles: string[] }>} */
const ACCOUNTS = {
  anna: { name: 'Anna Berg', roles: [] },
  ben: { name: 'Ben Okafor', roles: [] },
  olga: { name: 'Olga Marin', roles: ['admin'] },
}

/**
 * Starts the provider. `pages` are the addresses to which it may return users.
 *
 * @param {{ port: number, clientId: string, pages: string[] }} options
 */
export async function startProvider({ port, clientId, pages }) {
  // The cookies and the stored sessions outlast a rotation of the key.
  const options = { clientId, pages, cookieKey: randomUUID(), adapter: createMemoryAdapter() }
  const server = createServer((request, response) => handle(request, response))
  const start = () => once(server.listen(port, '127.0.0.1'), 'listening')
  const provider = {
    issuer: `http://127.0.0.1:${port}`,
    /** The private signing key, as a JWK. */
    key: newKey(),
    /** Signs with a new key, and withdraws the old one. */
    rotateKey() {
      provider.key = newKey()
      handle = handlerOf(provider, options)
    },
    start,
    stop: () => new Promise((resolve) => server.close(resolve).closeAllConnections()),
  }
  let handle = handlerOf(provider, options)
  await start()
  return provider
}

function newKey() {
  // Node can deadlock while it exports a newly generated key object as a JWK, so the key is parsed from its text.
  const { privateKey } = generateKeyPairSync('rsa', {
    modulusLength: 2048,
    publicKeyEncoding: { type: 'spki', format: 'pem' },
    privateKeyEncoding: { type: 'pkcs8', format: 'pem' },
  })
  return {
    ...createPrivateKey(privateKey).export({ format: 'jwk' }),
    kid: randomUUID(),
    alg: 'RS256',
    use: 'sig',
  }
}

/**
 * @param {{ issuer: string, key: object }} provider
 * @param {{ clientId: string, pages: string[], cookieKey: string, adapter: Function }} options
 * @returns {import('node:http').RequestListener}
 */
function handlerOf(provider, { clientId, pages, cookieKey, adapter }) {
  const addresses = pages.map((page) => `${page}/`)
  const oidc = new Provider(provider.issuer, {
    // A page cannot keep a secret, so the client has none. The provider then requires PKCE.
    clients: [
      {
        client_id: clientId,
        token_endpoint_auth_method: 'none',
        grant_types: ['authorization_code', 'refresh_token'],
        redirect_uris: addresses,
        post_logout_redirect_uris: addresses,
      },
    ],
    adapter,
    clientBasedCORS: (_, origin) => pages.includes(origin),
    jwks: { keys: [provider.key] },
    cookies: { keys: [cookieKey], long: { sameSite: 'lax' } },
    claims: { profile: ['name'] },
    findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub, name: ACCOUNTS[sub].name }) }),
    // The container reads `name` and `roles` from its `claims`.
    extraTokenClaims: (_, token) => ('accountId' in token ? ACCOUNTS[token.accountId] : undefined),
    issueRefreshToken: () => true,
    ttl: {
      AccessToken: 600,
      IdToken: 3600,
      Interaction: 3600,
      RefreshToken: 86_400,
      Grant: 86_400,
      Session: 86_400,
    },
    features: {
      devInteractions: { enabled: false },
      // The nodes verify tokens without asking the provider, so access tokens must be JWTs.
      resourceIndicators: {
        defaultResource: () => RESOURCE,
        useGrantedResource: () => true,
        getResourceServerInfo: () => ({ audience: AUDIENCE, scope: '', accessTokenFormat: 'jwt' }),
      },
      rpInitiatedLogout: {
        logoutSource: (context, form) =>
          show(
            context,
            'Sign out?',
            `${form}<button form="op.logoutForm" name="logout" value="yes">Yes, sign out</button>`,
          ),
        postLogoutSuccessSource: (context) => show(context, 'You are signed out', ''),
      },
    },
    renderError(context, { error, error_description }) {
      context.body = `${error}: ${error_description}`
      context.type = 'text'
    },
  })

  oidc.use(async (context, next) => {
    if (!context.path.startsWith('/interaction/')) return next()
    const accountId = String(context.query.account)
    if (!Object.hasOwn(ACCOUNTS, accountId)) {
      const buttons = Object.entries(ACCOUNTS).map(
        ([id, { name, roles }]) =>
          `<button name="account" value="${id}">${name}${roles.includes('admin') ? ' (administrator)' : ''}</button>`,
      )
      return show(context, 'Choose an account', `<form>${buttons.join('')}</form>`)
    }
    const grant = new oidc.Grant({ accountId, clientId })
    grant.addOIDCScope('openid profile')
    const result = { login: { accountId }, consent: { grantId: await grant.save() } }
    return context.redirect(await oidc.interactionResult(context.req, context.res, result))
  })
  return oidc.callback()
}

/** @param {{ body: unknown }} context @param {string} title @param {string} html */
function show(context, title, html) {
  context.body = `<!doctype html>
<html lang="en">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>${title}</title>
<link rel="icon" href="data:,">
<style>
  :root { color-scheme: light dark; font: 1rem/1.4 system-ui, sans-serif }
  main { max-width: 22rem; margin: 15vh auto; padding: 1rem }
  button { width: 100%; margin-top: .75rem; padding: .75rem; font: inherit; cursor: pointer }
</style>
<main><h1>${title}</h1><p>This identity provider is for development only.</p>${html}</main>`
}
