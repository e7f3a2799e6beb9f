// Sign-in with OpenID Connect. The page loads this file only if .env names a provider.
import { UserManager } from 'oidc-client-ts'

const manager = new UserManager({
  authority: import.meta.env.VITE_ISSUER,
  client_id: import.meta.env.VITE_CLIENT_ID,
  redirect_uri: `${location.origin}/signed-in`,
  // Some providers give a refresh token only if you add `offline_access`.
  scope: 'openid profile',
  automaticSilentRenew: false,
})

if (location.pathname === '/signed-in') {
  await manager.signinRedirectCallback().catch((error: Error) => alert(`Signing in failed: ${error.message}`))
  history.replaceState(null, '', sessionStorage.returnTo ?? '/')
}

/** The client asks for the token before each call, so renewals keep a distance. */
let renewedAt = 0

/** Returns the ID token, which the nodes verify, or `null` for a guest. Renews a token that is about to expire. */
export async function token(): Promise<string | null> {
  let user = await manager.getUser()
  const secondsLeft = () => (user?.profile.exp ?? 0) - Date.now() / 1000
  const mayRenew = secondsLeft() <= 0 || Date.now() - renewedAt > 10_000
  if (user?.refresh_token && secondsLeft() < 120 && mayRenew) {
    renewedAt = Date.now()
    user = await manager.signinSilent().catch(() => user)
  }
  return secondsLeft() > 0 ? (user?.id_token ?? null) : null
}

export function signIn(): Promise<void> {
  sessionStorage.returnTo = location.pathname
  return manager.signinRedirect()
}

export const signOut = (): Promise<void> => manager.removeUser()
