// Signs in with OpenID Connect: the authorization code flow with PKCE (RFC 7636). Nothing here is specific to conflux, so your
// provider's library can replace this file.

/** @typedef {{ access: string, refresh?: string, id: string, renewAt: number, expiresAt: number }} Session */

/** @type {{ issuer: string, clientId: string, parameters: Record<string, string> }} */
const { issuer, clientId, parameters } = await (await fetch('config.json')).json()
const here = location.origin + location.pathname

/** @type {Promise<void> | null} */
let renewal = null

/** Leaves for the provider, which returns to this page with a code. */
export async function signIn() {
  const { authorization_endpoint } = await discover()
  const state = randomText()
  const verifier = randomText()
  sessionStorage.setItem('attempt', JSON.stringify({ state, verifier }))
  const challenge = base64url(await crypto.subtle.digest('SHA-256', new TextEncoder().encode(verifier)))
  leaveFor(authorization_endpoint, {
    ...parameters,
    response_type: 'code',
    redirect_uri: here,
    state,
    code_challenge: challenge,
    code_challenge_method: 'S256',
  })
}

/** Exchanges the code for tokens, if the provider has just returned to this page. */
export async function finishSignIn() {
  const answer = new URLSearchParams(location.search)
  if (!answer.has('state')) return
  const attempt = stored('attempt')
  sessionStorage.removeItem('attempt')
  history.replaceState(null, '', here)
  // Without this check, a link could sign the visitor in to another person's account.
  if (answer.get('state') !== attempt?.state)
    throw new Error('This sign-in did not start in this tab. Sign in again.')
  const code = answer.get('code')
  if (code === null)
    throw new Error(`The sign-in failed: ${answer.get('error_description') ?? answer.get('error')}`)
  await requestTokens({
    grant_type: 'authorization_code',
    code,
    redirect_uri: here,
    code_verifier: attempt.verifier,
  })
}

/** Returns the access token, or null for a visitor who is not signed in. Renews the token after half of its life. */
export async function token() {
  /** @type {Session | null} */
  const session = stored('session')
  if (session !== null && Date.now() >= session.renewAt) {
    // A refresh token works only once, so concurrent callers share one request.
    renewal ??= renew(session).finally(() => (renewal = null))
    await renewal
  }
  return /** @type {string | null} */ (stored('session')?.access ?? null)
}

/** Forgets the tokens, and leaves for the provider to end its session. Fails if the provider is down, whose session would stay open. */
export async function signOut() {
  const { end_session_endpoint: endpoint } = await discover()
  await renewal
  const session = stored('session')
  sessionStorage.removeItem('session')
  if (endpoint && session) leaveFor(endpoint, { id_token_hint: session.id, post_logout_redirect_uri: here })
  else location.reload()
}

/** If the renewal fails, the old token stays in use until it expires. @param {Session} session */
async function renew({ refresh, expiresAt }) {
  const isRenewed =
    refresh !== undefined &&
    (await requestTokens({ grant_type: 'refresh_token', refresh_token: refresh }).then(
      () => true,
      () => false,
    ))
  if (!isRenewed && Date.now() >= expiresAt) sessionStorage.removeItem('session')
}

/** @param {Record<string, string>} grant */
async function requestTokens(grant) {
  const { token_endpoint } = await discover()
  const tokens = await request(token_endpoint, {
    method: 'POST',
    body: new URLSearchParams({ ...grant, client_id: clientId }),
  })
  const old = stored('session')
  const now = Date.now()
  const lifeMs = tokens.expires_in * 1000
  /** @type {Session} */
  const session = {
    access: tokens.access_token,
    refresh: tokens.refresh_token ?? old?.refresh,
    id: tokens.id_token ?? old?.id,
    renewAt: now + lifeMs / 2,
    expiresAt: now + lifeMs,
  }
  sessionStorage.setItem('session', JSON.stringify(session))
}

const discover = () => request(`${issuer.replace(/\/$/, '')}/.well-known/openid-configuration`)

/** @param {string} url @param {RequestInit} [options] */
async function request(url, options) {
  const response = await fetch(url, { ...options, signal: AbortSignal.timeout(5000) }).catch(() => null)
  const body = await response?.json().catch(() => null)
  if (!body) throw new Error('The sign-in service is not reachable. Try again later.')
  if (!response?.ok) throw new Error(`The sign-in failed: ${body.error_description ?? body.error}`)
  return body
}

/** @param {string} endpoint @param {Record<string, string>} query */
function leaveFor(endpoint, query) {
  const url = new URL(endpoint)
  for (const [name, value] of Object.entries({ ...query, client_id: clientId }))
    url.searchParams.set(name, value)
  location.assign(url)
}

/** @param {string} key */
const stored = (key) => JSON.parse(sessionStorage.getItem(key) ?? 'null')

const randomText = () => base64url(crypto.getRandomValues(new Uint8Array(32)).buffer)

/** @param {ArrayBuffer} bytes */
const base64url = (bytes) =>
  btoa(String.fromCharCode(...new Uint8Array(bytes)))
    .replaceAll('+', '-')
    .replaceAll('/', '_')
    .replaceAll('=', '')
